//! Turns a requested deployment into a checked one, and binds it to its content.

use bessemer_domain::model::node::{DeployInterface, DeploymentSpec, ImageChecksum, Node};
use bessemer_domain::model::order::{Content, Terms};
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::deployment::spec_from_proto;

use super::config_drive;
use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::template::{add_steps_of_traits, add_template_steps};

/// What a deployment is requested for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// A deployment or rebuild, its preview, or its validation.
    Deploy(&'a Node),
    Stage(&'a Node),
    /// The description of a system that is already on the machine.
    Adopt(&'a Node),
    /// `interface` is the default that all nodes of the rollout share.
    Rollout {
        first: Option<&'a Node>,
        interface: DeployInterface,
    },
}

/// A request that is resolved and checked.
#[derive(Debug, Clone)]
pub(crate) struct Checked {
    pub(crate) spec: DeploymentSpec,
    /// The bytes that the name or id of a prepared image has chosen.
    pub(crate) content: Content,
    /// That image.
    pub(crate) image: Option<v1::Image>,
    /// The failure of an optional read.
    pub(crate) warning: Option<String>,
}

/// The sources whose digest is read when the order is given, instead of when it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pinned {
    None,
    /// Those with a checksum file.
    Listed,
    /// Those with a checksum file, and local files.
    ListedAndLocal,
}

impl Api {
    /// Resolves a request with the image caches, and checks it.
    pub(crate) async fn check_request(
        &self,
        requester: &Requester,
        state: &State,
        purpose: Purpose<'_>,
        given: v1::DeploymentSpec,
    ) -> Result<Checked, RequestError> {
        let resolved = Box::pin(self.resolve(requester, purpose, given)).await?;
        let spec = self.check_resolved(state, purpose, &resolved.spec)?;
        let content = resolved.content();
        Ok(Checked { spec, content, image: resolved.image, warning: resolved.warning })
    }

    /// The part of [`Self::check_request`] without I/O: defaults, checks and deploy templates.
    pub(crate) fn check_resolved(
        &self,
        state: &State,
        purpose: Purpose<'_>,
        given: &v1::DeploymentSpec,
    ) -> Result<DeploymentSpec, Invalid> {
        let parse = |node, interface| spec_from_proto(&self.with_defaults(given, node), interface);
        let for_node = |node: &Node| {
            let mut spec = spec_from_proto(
                &self.with_defaults(given, Some(node)),
                node.spec.instance_deploy_interface()?,
            )?;
            add_template_steps(state, node.id, &given.traits, &mut spec)?;
            Ok::<_, Invalid>(spec)
        };
        let enabled = |spec| self.check_deployment_enabled(&spec).map(|()| spec);
        let spec = match purpose {
            Purpose::Deploy(node) => enabled(for_node(node)?),
            Purpose::Stage(node) => enabled(parse(Some(node), DeployInterface::Direct)?),
            Purpose::Adopt(node) => for_node(node),
            Purpose::Rollout { interface, .. } => parse(None, interface)
                .and_then(enabled)
                .and_then(|mut spec| {
                    add_steps_of_traits(state, &given.traits, &mut spec).map(|()| spec)
                })
                .map_err(|invalid| invalid.under("spec")),
        }?;
        Ok(spec)
    }

    /// Adds to `terms` the warning about the first boot on `nodes`. A drive that `may_refuse` and
    /// that is certainly useless is refused: Ironic's clients cannot correct theirs, and an
    /// inherited one has served the running system.
    pub(crate) async fn check_first_boot(
        &self,
        spec: &DeploymentSpec,
        nodes: &[&Node],
        may_refuse: bool,
        terms: &mut Terms,
    ) -> Result<(), Invalid> {
        let found = config_drive::findings(&self.ledger.state(), spec, nodes, terms).await;
        if let Some((field, finding)) = found.iter().find(|it| may_refuse && it.1.is_certain) {
            let reason = format!("is of no use: {}", finding.message);
            return Err(Invalid::new(field, "", reason).under("deployment.config_drive"));
        }
        let warnings = found.into_iter().map(|it| it.1.message);
        terms.first_boot_warning =
            warnings.reduce(|first, second| format!("{first}. Also, {second}"));
        Ok(())
    }

    /// Adds to `terms` the digest of the source.
    pub(crate) async fn bind_deployment(
        &self,
        project: Option<&str>,
        spec: &DeploymentSpec,
        pinned: Pinned,
        terms: &mut Terms,
    ) -> Result<(), RequestError> {
        let Some(image) = spec.image.as_ref().filter(|_| pinned != Pinned::None) else {
            return Ok(());
        };
        let is_local = image.checksum.is_none() && image.source.starts_with("file://");
        if matches!(image.checksum, Some(ImageChecksum::File { .. })) {
            terms.content.checksum = self.source_digest(project, image).await?;
        } else if is_local && pinned == Pinned::ListedAndLocal {
            match self.source_digest(project, image).await {
                // A large file is not read in time.
                Err(error) if error.is_unavailable() => {}
                digest => terms.content.checksum = digest?,
            }
        }
        Ok(())
    }
}
