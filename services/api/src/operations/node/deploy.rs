//! The operations that give a node a deployment.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::machine::rules::tenancy::Derivation;
use bessemer_domain::model::node::{DeploymentSpec, Node, PlanKind, ProvisionState};
use bessemer_domain::model::order::{Content, Part, Terms};
use bessemer_domain::model::site::settings::AUTOMATIC_LESSEE;
use bessemer_domain::queries::access::check_instance;
use bessemer_domain::queries::disks::{Destination, check_installer_disk};
use bessemer_domain::queries::preview::preview;
use bessemer_domain::queries::warnings::of_installer_disk;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_proto::v1::node_order::Action;
use bessemer_wire::source_request;

use super::order::Target;
use crate::operations::api::{Api, Freshness};
use crate::operations::caller::{Caller, Requester};
use crate::operations::deployment::network_data;
use crate::operations::deployment::pipeline::{Pinned, Purpose};
use crate::operations::deployment::preflight::{check_networks, refusal};
use crate::operations::deployment::rebuild::{
    DELETION_LEFT_OUT, Rebuild, names_deletion, reset_hidden_parts,
};
use crate::operations::instance_info::{describes_deployment, has_stored_drive};
use crate::operations::project;
use crate::operations::resource::expected;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    Adopt,
    Deploy,
    ProvideAndDeploy,
    Rebuild,
    Stage,
}

impl Intent {
    fn purpose(self, node: &Node) -> Purpose<'_> {
        match self {
            Self::Stage => Purpose::Stage(node),
            Self::Adopt => Purpose::Adopt(node),
            _ => Purpose::Deploy(node),
        }
    }
}

impl Api {
    pub(crate) async fn adopt_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("adopt_node", request)?;
        let given =
            request.deployment.ok_or_else(|| Invalid::new("deployment", "", "is required"))?;
        let state = self.state(Freshness::Latest).await?;
        let target = Target::find(requester, &state, &request.node);
        let body = async {
            let node = target.clone()?.node;
            let mut terms = Terms::default();
            let intact = self.intact_system(&state, node).filter(|_| given == Default::default());
            let spec;
            (spec, terms.content) = match intact {
                Some(system) => system,
                None => {
                    let checked =
                        self.check_request(requester, &state, Purpose::Adopt(node), given).await?;
                    (checked.spec, checked.content)
                }
            };
            let body = command(&state, Intent::Adopt, node, expected(request.version), Some(spec))?;
            Ok(body.with_terms(terms))
        };
        let body = Box::pin(body).await;
        self.commit_order(requester, caller, request.node, target.ok(), body).await
    }

    /// The system that a failed order has left intact, which an empty adoption describes again.
    /// That of an earlier tenant must not pass to the current one.
    fn intact_system(&self, state: &State, node: &Node) -> Option<(DeploymentSpec, Content)> {
        if !state.has_failed_before_writing(node) || state.has_changed_hands(node) {
            return None;
        }
        let state = &self.with_open_requests(state, node.id);
        let node = state.node(node.id)?;
        let deployment = state.system(node)?.deployment;
        Some((deployment.asked(), state.content_of_deployment(node, deployment)))
    }

    pub(crate) async fn deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("deploy_node", request)?;
        self.order(requester, caller, Action::Deploy(request), Terms::default()).await
    }

    pub(crate) async fn provide_and_deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("provide_and_deploy_node", request)?;
        self.order(requester, caller, Action::ProvideAndDeploy(request), Terms::default()).await
    }

    pub(crate) async fn rebuild_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("rebuild_node", request)?;
        self.order(requester, caller, Action::Rebuild(request), Terms::default()).await
    }

    pub(crate) async fn stage_image(
        &self,
        requester: &Requester,
        request: v1::StageImageRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("stage_image", request)?;
        self.order(requester, caller, Action::Stage(request), Terms::default())
            .await
            .map_err(with_request_fields)
    }

    /// Resolves and checks a request. Adds to `terms` what it is bound to, and to `warnings` what
    /// a rebuild keeps.
    pub(super) async fn deployment(
        &self,
        target: Target<'_>,
        intent: Intent,
        mut request: v1::DeployNodeRequest,
        terms: &mut Terms,
        warnings: &mut Vec<String>,
    ) -> Result<CommandBody, RequestError> {
        let state = &self.with_open_requests(target.state, target.node.id);
        let node = state.node(target.node.id).unwrap_or(target.node);
        if std::mem::take(&mut terms.node_network_data) {
            let view = project::View::new(target.requester.who.project(), state, node);
            network_data::add(&view.node_with_settings(), &mut request.deployment)?;
        }
        if intent == Intent::Deploy
            && target.requester.expects_ironic
            && target.requester.who.project().is_none()
        {
            check_instance(state, node)?;
        }
        let leases_instances = state.site().setting(AUTOMATIC_LESSEE) == Some(true);
        if leases_instances && intent == Intent::Deploy && !target.requester.expects_ironic {
            terms.automatic_lessee = Some(false);
        }
        let target = Target { state, node, ..target };
        Box::pin(self.deployment_command(target, intent, request, terms, warnings)).await
    }

    /// [`Self::deployment`], on a state without sealed config drives.
    async fn deployment_command(
        &self,
        target: Target<'_>,
        mut intent: Intent,
        request: v1::DeployNodeRequest,
        terms: &mut Terms,
        warnings: &mut Vec<String>,
    ) -> Result<CommandBody, RequestError> {
        let Target { requester, state, node, needs_digest } = target;
        let project = requester.who.project();
        project::check_replacement(project, state, node, false)?;
        let mut given = request.deployment;
        let is_rest = requester.expects_ironic;
        let may_refuse = !is_rest && given.as_ref().is_some_and(|it| it.config_drive.is_some());
        let is_retry = is_rest && retries_rebuild(state, node, intent);
        if is_retry {
            // It replaces a system, but reads the image's source again as any deployment does.
            intent = Intent::Rebuild;
            terms.reset.insert(Part::Content);
        }
        if intent == Intent::Rebuild {
            warnings.extend(reset_hidden_parts(project, state, node, given.as_ref(), terms)?);
        }
        let rebuild = (intent == Intent::Rebuild)
            .then(|| Rebuild::new(state, node, given.as_ref(), terms, is_rest))
            .flatten();
        // Ironic's clients name the image in every request.
        let may_repeat = requester.expects_ironic
            || !given.as_ref().is_some_and(|it| source_request::from_proto(it).names_source());
        let mut from = Derivation::default();
        if let Some(rebuild) = &rebuild {
            given = rebuild.complete(given, terms, &mut from);
        }
        let (mut spec, mut requested, mut image) = (None, None, None);
        if let Some(given) = given {
            let seen = &*project::View::new(project, state, node).node_with_settings();
            let is_named = names_deletion(state, &given, is_rest);
            let has_changed_hands = state.has_changed_hands(node);
            let reads_info = is_rest && has_changed_hands && describes_deployment(seen);
            let has_its_drive = reads_info && has_stored_drive(self.keys.as_ref(), seen, &given);
            let mut checked =
                self.check_request(requester, state, intent.purpose(seen), given).await?;
            warnings.extend(checked.warning.take());
            from.request(&checked.spec);
            if reads_info {
                from.read_instance_info(seen, &checked.spec, has_its_drive);
            }
            if is_retry {
                keep_last_config_drive(seen, &mut checked.spec, terms, &mut from);
            }
            spec = Some(if let Some(rebuild) = &rebuild {
                requested = Some(checked.spec.clone());
                rebuild.inherit(checked.spec, terms, &mut from)?
            } else {
                warnings.extend(keep_volumes(state, node, &mut checked.spec, is_named));
                checked.spec
            });
            terms.labels = has_changed_hands.then(|| state.inherited_labels(node, project, &from));
            terms.content = checked.content;
            image = checked.image;
        } else if let Some(rebuild) = &rebuild {
            self.check_deployment_enabled(&rebuild.basis.spec)?;
        }
        let repeated = rebuild.as_ref().and_then(|it| it.with_same_source(spec.as_ref()));
        if let Some(old) =
            repeated.filter(|_| may_repeat && image.is_none() && terms.keeps(Part::Content))
        {
            terms.content = state.content_of_deployment(node, old);
            // Ironic's response has no body for a warning.
            if !is_rest {
                warnings.extend(Box::pin(self.changed_source_warning(project, node, old)).await);
            }
        }
        let body = command(state, intent, node, expected(request.version), spec.clone())?;
        let Some(spec) = spec.or_else(|| state.repeated_request(node)) else { return Ok(body) };
        if let Some(drive) = spec.config_drive.as_ref().filter(|_| !is_rest) {
            self.check_drive_opens(drive)?;
        }
        warnings.extend(rebuild.iter().flat_map(|it| it.warnings(requested.as_ref(), &spec)));
        warnings.extend(of_installer_disk(state, node, &spec));
        let is_open = needs_digest && terms.content == Content::default();
        let pinned = if is_open { Pinned::ListedAndLocal } else { Pinned::None };
        let booted = (intent != Intent::Stage).then_some(node);
        self.check_first_boot(&spec, booted.as_slice(), may_refuse, terms).await?;
        self.bind_deployment(project, &spec, pinned, terms).await?;
        if !is_rest {
            self.check_preflight(target, &body, terms, &spec, image.as_ref())?;
        }
        Ok(body)
    }

    fn check_preflight(
        &self,
        Target { state, node, .. }: Target<'_>,
        body: &CommandBody,
        terms: &Terms,
        spec: &DeploymentSpec,
        image: Option<&v1::Image>,
    ) -> Result<(), RequestError> {
        let accepted = || {
            let trial = self.with_terms(state, body.clone(), terms.clone()).ok()?;
            let mut after = state.clone();
            after.apply(&Caller::once(String::new()).command(trial)).0.ok().map(|_| after)
        };
        let is_staging = matches!(body, CommandBody::StageImage { .. });
        let kind = if is_staging { PlanKind::Stage } else { PlanKind::Deploy };
        // The new system may be another tenant's than the old one, and so have other networks.
        let check_ordered = |()| {
            let after =
                (state.has_changed_hands(node) || spec.installation.is_some()).then(accepted);
            let Some(after) = &after.flatten() else { return Ok(()) };
            let Some(node) = after.node(node.id) else { return Ok(()) };
            check_installer_disk(after, node)?;
            check_networks(after, node, spec, kind)
        };
        let destination = image.map(|_| destination(state, body, terms));
        let checked = self.preflight_for(state, node, spec, kind, image.zip(destination.as_ref()));
        match checked.and_then(check_ordered) {
            // The ledger's own rejection, such as for a wrong state, comes first.
            Err(problem) if accepted().is_some() => Err(refusal(node, &problem)),
            _ => Ok(()),
        }
    }
}

/// A `deploy` that retries a failed rebuild finds the volumes of the earlier system.
fn keep_volumes(
    state: &State,
    node: &Node,
    spec: &mut DeploymentSpec,
    is_named: bool,
) -> Option<String> {
    node.deployment.as_ref()?;
    let count = spec.deploy_steps.len();
    state.drop_destructive_steps(node, spec, |_| is_named);
    (spec.deploy_steps.len() < count).then(|| DELETION_LEFT_OUT.to_owned())
}

/// Whether this is the `active` with which Ironic's clients retry a rebuild that has not written.
fn retries_rebuild(state: &State, node: &Node, intent: Intent) -> bool {
    intent == Intent::Deploy
        && node.provision.state == ProvisionState::DeployFailed
        && state.has_failed_before_writing(node)
}

/// Gives a retry without a config drive that of the failed rebuild, and not the previous system's.
fn keep_last_config_drive(
    node: &Node,
    spec: &mut DeploymentSpec,
    terms: &mut Terms,
    from: &mut Derivation,
) {
    if spec.config_drive.is_none() && spec.uses_disks() {
        node.deployment.iter().for_each(|it| from.inherit(it));
        spec.config_drive = node.deployment.as_ref().and_then(|it| it.spec.config_drive.clone());
        terms.reset.insert(Part::ConfigDrive);
    }
}

/// The place to which the order would write its image.
fn destination(state: &State, body: &CommandBody, terms: &Terms) -> Destination {
    let mut terms = terms.clone();
    terms.expected = None;
    let trial = Caller::once(String::new()).command(body.clone().with_terms(terms));
    preview(state, &trial).map_or(Destination::Inventory, |it| it.destination)
}

fn command(
    state: &State,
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
            if ephemeral.is_some_and(|it| it.preserve)
                && node.spec.automated_clean.unwrap_or_else(|| state.automated_clean())
            {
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
fn with_request_fields(failure: RequestError) -> RequestError {
    failure.map_invalid(|it| it.field = it.field.trim_start_matches("deployment.").to_owned())
}
