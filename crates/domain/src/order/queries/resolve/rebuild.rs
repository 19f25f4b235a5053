//! The deployment from which a rebuild of one node is completed.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::deployment::{DeployInterface, Deployment, DeploymentSpec};
use crate::machine::State;
use crate::model::Invalid;
use crate::node::Node;
use crate::order::{DeployRequest, DeploymentInput, Origin, Part, Reset};
use crate::plan::RequestedStep;
use crate::plan::template::TemplateKind;
use crate::tenant::queries::{Refusal, View, check_replacement};
use crate::tenant::rules::Derivation;

/// The warning for a request from which a step that deletes volumes was removed.
pub(super) const DELETION_LEFT_OUT: &str = "the operation does not repeat raid.apply_configuration, \
    which deletes the volumes; name the step or its trait in the request to run it";

/// Whether a request has chosen the step that deletes volumes, or that step's template.
pub(super) fn names_deletion(state: &State, input: &DeploymentInput, origin: Origin) -> bool {
    let deletes_volumes = |name: &String| {
        let Ok(name) = name.parse() else { return false };
        let template = state.templates().find(&(TemplateKind::DeployTemplate, name));
        template.is_some_and(|it| it.spec.steps.iter().any(RequestedStep::deletes_volumes))
    };
    // The traits in `instance_info` are left over from the first deployment.
    (origin == Origin::Caller && input.traits.iter().any(deletes_volumes))
        || input.deploy_steps.iter().any(|step| step.step == "raid.apply_configuration")
}

/// Keeps a project's rebuild from inheriting a deployment that it may not read. Returns a warning.
pub(super) fn reset_hidden_parts(
    state: &State,
    node: &Node,
    project: Option<&str>,
    request: &mut DeployRequest,
) -> Result<Option<String>, Refusal> {
    use Part::{BootWait, ConfigDrive, Content, DeploySteps, Options, Partitions};
    let view = View::new(project, state, node);
    if (is_repeat(request) && !view.hides_deployment()) || !view.hides_basis() {
        return Ok(None);
    }
    check_replacement(project, state, node, !names_source(request))?;
    request.reset.0.extend([BootWait, ConfigDrive, Content, DeploySteps, Options, Partitions]);
    let warning = "the deployment is older than the lease, so the rebuild keeps only its root \
                   disk, and none of its SSH keys or user data";
    Ok(Some(warning.to_owned()))
}

fn is_repeat(request: &DeployRequest) -> bool {
    request.input.is_none() && request.reset.0.is_empty()
}

fn names_source(request: &DeployRequest) -> bool {
    request.input.as_ref().is_some_and(|input| input.source.is_some())
}

/// A rebuild of a node that has a deployment.
pub(super) struct Rebuild<'a> {
    state: &'a State,
    node: &'a Node,
    /// The deployment that completes the request.
    basis: Cow<'a, Deployment>,
    /// If the request corrects a failed one, the parts that that had reset.
    corrects: Option<BTreeSet<Part>>,
    pub(super) names_source: bool,
}

impl<'a> Rebuild<'a> {
    pub(super) fn new(state: &'a State, node: &'a Node, request: &DeployRequest) -> Option<Self> {
        let own = node.deployment.as_deref()?;
        let names_source = names_source(request);
        let (basis, corrects) = match state.corrected_attempt(node, &request.reset) {
            _ if is_repeat(request) => (Cow::Borrowed(own), None),
            Some((attempt, reset)) if !names_source => (Cow::Owned(attempt), Some(reset)),
            Some(_) | None => {
                let input = request.input.as_ref();
                let uses_disks = match input.and_then(|input| input.interface) {
                    Some(interface) => interface != DeployInterface::Ramdisk,
                    None => input.is_some_and(|input| input.image().is_some()),
                };
                (Cow::Borrowed(state.rebuild_basis(node, uses_disks)?), None)
            }
        };
        Some(Self { state, node, basis, corrects, names_source })
    }

    /// Gives the request the source and options that it omits. One from `instance_info` is
    /// complete, as in Ironic, except for the root disk and an absent config drive.
    pub(super) fn complete(&self, request: &mut DeployRequest, from: &mut Derivation) {
        if is_repeat(request) {
            return;
        }
        let input = request.input.get_or_insert_default();
        if request.origin != Origin::Caller {
            if input.config_drive.is_some() {
                request.reset.0.insert(Part::ConfigDrive);
            }
            if input.interface.is_some() {
                use Part::{BootWait, DeploySteps, Options, Partitions};
                return request.reset.0.extend([DeploySteps, Partitions, BootWait, Options]);
            }
        }
        let own_count = input.count_private();
        *input = request.reset.complete(&self.basis, std::mem::take(input));
        if input.count_private() > own_count {
            from.inherit(&self.basis);
        }
    }

    /// Completes a checked request with the rest of what it keeps.
    pub(super) fn inherit(
        &self,
        input: &DeploymentInput,
        mut spec: DeploymentSpec,
        reset: &mut Reset,
        from: &mut Derivation,
    ) -> Result<DeploymentSpec, Invalid> {
        let Self { state, node, .. } = *self;
        // The steps of the allocation's templates are not a request to replace the others.
        let names_steps = !input.traits.is_empty() || !input.deploy_steps.is_empty();
        let implied = if names_steps { Vec::new() } else { std::mem::take(&mut spec.deploy_steps) };
        let intact = state.rebuild_basis(node, spec.uses_disks());
        if let Some(reset_by_attempt) = &self.corrects {
            spec = state.inherit(node, &self.basis, reset, &spec, from)?;
            reset.0.extend(reset_by_attempt);
        }
        if let Some(intact) = intact {
            spec = state.inherit(node, intact, reset, &spec, from)?;
        }
        if spec.deploy_steps.is_empty() {
            spec.deploy_steps = implied;
        }
        Ok(spec)
    }

    /// The deployment whose bytes a request for the same image repeats.
    pub(super) fn with_same_source(&self, spec: &DeploymentSpec) -> Option<&Deployment> {
        let own = self.node.deployment.as_deref();
        [Some(&*self.basis), own].into_iter().flatten().find(|old| spec.image == old.spec.image)
    }

    /// Reports what the rebuild omits. `requested` is `None` for a repeat.
    pub(super) fn warnings(
        &self,
        requested: Option<&DeploymentSpec>,
        merged: &DeploymentSpec,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        let deletes =
            |spec: &DeploymentSpec| spec.deploy_steps.iter().any(RequestedStep::deletes_volumes);
        if !deletes(merged) && (deletes(&self.basis.spec) || requested.is_some_and(deletes)) {
            warnings.push(DELETION_LEFT_OUT.to_owned());
        }
        let Some(attempt) = self.node.deployment.as_deref() else { return warnings };
        let system = self.state.system(self.node).map(|system| system.deployment.id);
        if attempt.id == self.basis.id || Some(attempt.id) == system {
            return warnings;
        }
        if !self.names_source
            && let (Some(failed), Some(own)) = (attempt.source(), self.basis.source())
            && failed != own
        {
            warnings.push(format!(
                "the request names no image, so the rebuild installs {own} of the last intact \
                 deployment, and not {failed} of the request that failed"
            ));
        }
        let options = |spec: &DeploymentSpec| (spec.root_device.clone(), spec.config_drive.clone());
        if ![options(merged), options(&self.basis.asked())].contains(&options(&attempt.asked())) {
            warnings.push(
                "the rebuild takes what its request omits from the last intact deployment, and \
                 not from the request that failed"
                    .to_owned(),
            );
        }
        warnings
    }
}
