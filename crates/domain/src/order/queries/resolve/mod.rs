//! Resolves a request for a deployment into its order.
//!
//! A member first looks up the [`source_of`] the request in the image caches, and passes what it
//! has found to [`resolve`].

mod facts;
mod rebuild;
mod templates;

pub use self::facts::Facts;
use self::rebuild::{DELETION_LEFT_OUT, Rebuild, names_deletion, reset_hidden_parts};
use super::warnings::of_installer_disk;
use crate::deployment::{DeployInterface, Deployment, DeploymentSpec};
use crate::machine::State;
use crate::model::ids::CommandId;
use crate::model::{Invalid, RequestError};
use crate::node::{Node, ProvisionState};
use crate::order::{Action, DeployOrder, DeployRequest, DeployVerb, DeploymentInput, Origin, Part};
use crate::tenant::queries::{View, check_instance, check_replacement};
use crate::tenant::rules::Derivation;

/// A request as an order.
#[derive(Debug, Clone)]
pub struct Resolved {
    pub action: Action,
    /// The deployment from which a rebuild was completed, and which the node must still have.
    pub replaces: Option<CommandId>,
    /// The deployment before it inherited anything; `None` for a repeat.
    pub requested: Option<DeploymentSpec>,
    /// The deployment whose bytes are installed again.
    pub same_content: Option<Box<Deployment>>,
    /// What the caller should know about the order. It may name URLs with their secrets.
    pub warnings: Vec<String>,
}

/// The request with the source that it inherits; `None` if there is nothing to look up.
///
/// # Errors
/// As [`resolve`].
pub fn source_of(
    state: &State,
    node: &Node,
    project: Option<&str>,
    request: DeployRequest,
) -> Result<Option<DeploymentInput>, RequestError> {
    Ok(Draft::new(state, node, project, request)?.request.input)
}

/// Resolves a request of a caller with this project. The node's own requests must not be sealed.
///
/// # Errors
/// If the request is invalid, or would inherit what the caller may not read.
pub fn resolve(
    state: &State,
    node: &Node,
    project: Option<&str>,
    request: DeployRequest,
    facts: &Facts,
) -> Result<Resolved, RequestError> {
    let mut draft = Draft::new(state, node, project, request)?;
    let (mut order, requested) = match draft.request.input.take() {
        Some(input) => draft.order_for(&input, facts)?,
        None => (draft.order_without_input()?, None),
    };
    let Draft { request, rebuild, mut warnings, .. } = draft;
    order.reset = request.reset;
    order.options = request.options;
    order.manifest_digest = request.manifest_digest;
    order.is_instance = request.origin != Origin::Caller;
    let (mut replaces, mut same_content) = (None, None);
    if let Some(rebuild) = rebuild {
        // `instance_info` names the image in every request.
        let may_repeat = !rebuild.names_source || order.is_instance;
        if may_repeat
            && facts.prepared.is_none()
            && order.reset.keeps(Part::Content)
            && let Some(old) = rebuild.with_same_source(&order.spec)
        {
            order.content = state.content_of_deployment(node, old);
            same_content = Some(Box::new(old.clone()));
        }
        replaces = node.deployment.as_ref().map(|own| own.id);
        warnings.extend(rebuild.warnings(requested.as_ref(), &order.spec));
    }
    if request.verb != DeployVerb::Adopt {
        warnings.extend(of_installer_disk(state, node, &order.spec));
    }
    let action = action(state, node, request.verb, order)?;
    Ok(Resolved { action, replaces, requested, same_content, warnings })
}

/// A request that has its source, and is not checked yet.
struct Draft<'a> {
    state: &'a State,
    node: &'a Node,
    project: Option<&'a str>,
    request: DeployRequest,
    rebuild: Option<Rebuild<'a>>,
    /// Whether it is the `active` with which Ironic's clients retry a rebuild that has not written.
    retries_rebuild: bool,
    from: Derivation,
    warnings: Vec<String>,
}

impl<'a> Draft<'a> {
    fn new(
        state: &'a State,
        node: &'a Node,
        project: Option<&'a str>,
        mut request: DeployRequest,
    ) -> Result<Self, RequestError> {
        if std::mem::take(&mut request.options.node_network_data) {
            let seen = View::new(project, state, node).node_with_settings();
            let drive = request.input.get_or_insert_default().config_drive.get_or_insert_default();
            drive.check_no_network_data()?;
            drive.network_data = Some(seen.own_network_data()?);
        }
        let deploys_instance =
            request.verb == DeployVerb::Deploy && request.origin != Origin::Caller;
        if deploys_instance && project.is_none() {
            check_instance(state, node)?;
        }
        if request.verb == DeployVerb::Adopt {
            // An empty adoption describes the system that a failed order has left intact. That of
            // an earlier tenant must not pass to the current one.
            let has_intact = state.has_failed_before_writing(node)
                && !state.has_changed_hands(node)
                && state.system(node).is_some();
            request.input.take_if(|input| has_intact && *input == DeploymentInput::default());
        } else {
            check_replacement(project, state, node, false)?;
        }
        let retries_rebuild = deploys_instance
            && node.provision.state == ProvisionState::DeployFailed
            && state.has_failed_before_writing(node);
        if retries_rebuild {
            // It replaces a system, but reads the image's source again as any deployment does.
            request.verb = DeployVerb::Rebuild;
            request.reset.0.insert(Part::Content);
        }
        let (mut rebuild, mut from, mut warnings) = (None, Derivation::default(), Vec::new());
        if request.verb == DeployVerb::Rebuild {
            warnings.extend(reset_hidden_parts(state, node, project, &mut request)?);
            rebuild = Rebuild::new(state, node, &request);
        }
        if let Some(rebuild) = &rebuild {
            rebuild.complete(&mut request, &mut from);
        }
        Ok(Self { state, node, project, request, rebuild, retries_rebuild, from, warnings })
    }

    fn order_without_input(&self) -> Result<Box<DeployOrder>, Invalid> {
        let Self { state, node, .. } = *self;
        match (self.request.verb, state.system(node)) {
            (DeployVerb::Rebuild, _) => {
                let mut order = DeployOrder::repeat();
                state.complete_rebuild(node, self.project, &mut order)?;
                Ok(order)
            }
            (DeployVerb::Adopt, Some(system)) => {
                let content = state.content_of_deployment(node, system.deployment);
                Ok(Box::new(DeployOrder { content, ..system.deployment.asked().into() }))
            }
            _ => Err(Invalid::new("deployment", "", "is required")),
        }
    }

    /// The order, and its deployment before it inherited anything.
    fn order_for(
        &mut self,
        input: &DeploymentInput,
        facts: &Facts,
    ) -> Result<(Box<DeployOrder>, Option<DeploymentSpec>), Invalid> {
        let Self { state, node, project, .. } = *self;
        let DeployRequest { verb, origin, .. } = self.request;
        let seen = &*View::new(project, state, node).node_with_settings();
        let mut spec = match verb {
            DeployVerb::Stage => {
                facts.complete(input, Some(seen), origin)?.check(DeployInterface::Direct)?
            }
            DeployVerb::Adopt => {
                let spec = facts.check_for_node(state, node, input, origin)?;
                return Ok((
                    Box::new(DeployOrder { content: facts.content(), ..spec.into() }),
                    None,
                ));
            }
            DeployVerb::Deploy | DeployVerb::ProvideAndDeploy | DeployVerb::Rebuild => {
                facts.check_for_node(state, seen, input, origin)?
            }
        };
        self.from.request(&spec);
        if let Origin::Instance { has_its_drive } = origin
            && seen.spec.describes_deployment()
        {
            self.from.read_instance_info(seen, &spec, has_its_drive);
        }
        // A retry without a config drive gets that of the failed rebuild, not the previous system's.
        if self.retries_rebuild
            && spec.config_drive.is_none()
            && spec.uses_disks()
            && let Some(failed) = &seen.deployment
        {
            self.from.inherit(failed);
            spec.config_drive.clone_from(&failed.spec.config_drive);
            self.request.reset.0.insert(Part::ConfigDrive);
        }
        let requested = spec.clone();
        // Also a `deploy` that retries a failed rebuild finds the volumes of the earlier system.
        if node.deployment.is_some() {
            let is_named = names_deletion(state, input, origin);
            state.drop_destructive_steps(node, &mut spec, |_| is_named);
        }
        if let Some(rebuild) = &self.rebuild {
            spec = rebuild.inherit(input, spec, &mut self.request.reset, &mut self.from)?;
        } else if spec.deploy_steps != requested.deploy_steps {
            self.warnings.push(DELETION_LEFT_OUT.to_owned());
        }
        if verb != DeployVerb::Stage {
            state.add_drive_for_address(node, &mut spec)?;
        }
        let mut order = Box::new(DeployOrder { content: facts.content(), ..spec.into() });
        if state.has_changed_hands(node) {
            order.labels = Some(state.inherited_labels(node, project, &self.from));
        }
        Ok((order, Some(requested)))
    }
}

fn action(
    state: &State,
    node: &Node,
    verb: DeployVerb,
    order: Box<DeployOrder>,
) -> Result<Action, Invalid> {
    Ok(match verb {
        DeployVerb::Adopt => Action::Adopt(order),
        DeployVerb::Rebuild => Action::Rebuild(order),
        DeployVerb::Stage => Action::Stage(order),
        DeployVerb::ProvideAndDeploy if node.provision.state == ProvisionState::Manageable => {
            let layout = order.spec.partitions.as_ref();
            if layout.and_then(|it| it.ephemeral.as_ref()).is_some_and(|it| it.preserve)
                && node.spec.automated_clean.unwrap_or_else(|| state.automated_clean())
            {
                let field = "deployment.partitions.preserve_ephemeral";
                let reason = "conflicts with cleaning; omit it, or disable automated_clean";
                return Err(Invalid::new(field, "true", reason));
            }
            Action::ProvideAndDeploy(order)
        }
        DeployVerb::Deploy | DeployVerb::ProvideAndDeploy => Action::Deploy(order),
    })
}
