//! The operations that give a node a deployment.

use bessemer_domain::command::ProvisionVerb;
use bessemer_domain::node::{DeployInterface, DeploymentSpec, Node, ProvisionState};
use bessemer_domain::{CommandBody, Invalid, Rejection};
use bessemer_proto::v1;
use bessemer_wire::{Failure, deployment};

use super::known;
use crate::operations::api::{Api, Freshness};
use crate::operations::caller::{Caller, Requester};
use crate::operations::project;
use crate::operations::resource::expected;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Intent {
    Adopt,
    Deploy,
    ProvideAndDeploy,
    Rebuild,
    Stage,
}

impl Api {
    pub(crate) async fn adopt_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("adopt_node", request)?;
        self.deploy(Intent::Adopt, requester, caller, request).await
    }

    pub(crate) async fn deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("deploy_node", request)?;
        self.deploy(Intent::Deploy, requester, caller, request).await
    }

    pub(crate) async fn provide_and_deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("provide_and_deploy_node", request)?;
        self.deploy(Intent::ProvideAndDeploy, requester, caller, request).await
    }

    pub(crate) async fn rebuild_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("rebuild_node", request)?;
        self.deploy(Intent::Rebuild, requester, caller, request).await
    }

    pub(crate) async fn stage_image(
        &self,
        requester: &Requester,
        request: v1::StageImageRequest,
    ) -> Result<v1::Node, Failure> {
        let (caller, request) = requester.identify("stage_image", request)?;
        let v1::StageImageRequest { command_id, node, version, image, root_device, partitions } =
            request;
        let deployment =
            Some(v1::DeploymentSpec { image, root_device, partitions, ..Default::default() });
        let request = v1::DeployNodeRequest { command_id, node, version, deployment };
        self.deploy(Intent::Stage, requester, caller, request).await.map_err(with_request_fields)
    }

    async fn deploy(
        &self,
        intent: Intent,
        requester: &Requester,
        caller: Caller,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, Failure> {
        // Its error counts only if the request is not a retry of one that has an outcome.
        let resolved = match request.deployment {
            Some(given) if intent == Intent::Adopt => {
                Box::pin(self.resolve_image(requester, given)).await.map(Some)
            }
            Some(given) => Box::pin(self.resolve(requester, given)).await.map(Some),
            None => Ok(None),
        };
        let trial = caller.clone();
        let node = self.mutate(caller, &request.node, Freshness::Latest, |state, node| {
            let node = known(state, node)?;
            project::check_look(requester.who.project(), node)?;
            let resolved = resolved?;
            let spec = match resolved.as_ref().map(|it| &it.spec) {
                Some(given) if intent == Intent::Stage => {
                    let given = self.with_defaults(given, Some(node));
                    Some(deployment::spec_from_proto(&given, DeployInterface::Direct)?)
                }
                Some(given) => Some(self.deployment_for(state, node, given)?),
                None => None,
            };
            let body = command(intent, node, expected(request.version), spec.clone())?;
            let spec = spec.or_else(|| Some(node.deployment.as_ref()?.asked()));
            if let Some(spec) = spec.filter(|_| intent != Intent::Adopt) {
                self.check_deployment_enabled(&spec)?;
                let image = resolved.and_then(|it| it.image);
                // The ledger's own rejection, such as for a wrong state, comes first.
                if !requester.expects_ironic
                    && let Err(refusal) = self.require_ready(state, node, &spec, image.as_ref())
                    && state.check(&trial.command(body.clone())).is_ok()
                {
                    return Err(refusal.into());
                }
            }
            Ok(body)
        });
        self.committed_node(node.await?)
    }
}

fn command(
    intent: Intent,
    node: &Node,
    expected_version: Option<u64>,
    spec: Option<DeploymentSpec>,
) -> Result<CommandBody, Invalid> {
    let verb = match (intent, spec.map(Box::new)) {
        (Intent::Rebuild, spec) => ProvisionVerb::Rebuild(spec),
        (_, None) => return Err(Invalid::new("deployment", "", "is required")),
        (Intent::Stage, Some(spec)) => {
            return Ok(CommandBody::StageImage { node: node.id, expected_version, spec });
        }
        (Intent::Adopt, Some(spec)) => ProvisionVerb::Adopt(spec),
        (Intent::ProvideAndDeploy, Some(spec))
            if node.provision.state == ProvisionState::Manageable =>
        {
            let ephemeral = spec.partitions.as_ref().and_then(|layout| layout.ephemeral.as_ref());
            if ephemeral.is_some_and(|it| it.preserve) && node.spec.automated_clean != Some(false) {
                let field = "deployment.partitions.preserve_ephemeral";
                let reason = "conflicts with cleaning; omit it, or disable automated_clean";
                return Err(Invalid::new(field, "true", reason));
            }
            return Ok(CommandBody::ProvideAndDeploy { node: node.id, expected_version, spec });
        }
        (Intent::Deploy | Intent::ProvideAndDeploy, Some(spec)) => ProvisionVerb::Deploy(spec),
    };
    Ok(CommandBody::Provision { node: node.id, expected_version, verb })
}

/// The request has no `deployment` around its fields.
fn with_request_fields(failure: Failure) -> Failure {
    match failure {
        Failure::Invalid(invalid) | Failure::Rejected(Rejection::Invalid(invalid)) => {
            let field = invalid.field.trim_start_matches("deployment.").to_owned();
            Invalid { field, ..invalid }.into()
        }
        other => other,
    }
}
