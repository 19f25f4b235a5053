//! Passes a rebuild's request to the core, which decides what it keeps.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bessemer_domain::machine::rules::tenancy::Derivation;
use bessemer_domain::model::node::{
    DeployInterface, Deployment, DeploymentSpec, Node, RequestedStep,
};
use bessemer_domain::model::order::{Part, Terms};
use bessemer_domain::model::template::TemplateKind;
use bessemer_domain::queries::access::{Refusal, View, check_replacement};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::{redact, source_request};

use super::kept;

pub(crate) fn reset_terms(names: &[String], is_rebuild: bool) -> Result<Terms, Invalid> {
    if let Some(name) = names.first().filter(|_| !is_rebuild) {
        return Err(Invalid::new("reset", name, "applies only to a rebuild; omit it"));
    }
    let terms = Terms {
        reset: names.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
        ..Terms::default()
    };
    Ok(terms)
}

/// The warning for a request from which a step that deletes volumes was removed.
pub(crate) const DELETION_LEFT_OUT: &str = "the order does not repeat raid.apply_configuration, \
    which deletes the volumes; name the step or its trait in the request to run it";

/// Whether a request has chosen the step that deletes volumes, or that step's template.
pub(crate) fn names_deletion(
    state: &State,
    given: &v1::DeploymentSpec,
    is_from_instance_info: bool,
) -> bool {
    let deletes_volumes = |name: &String| {
        let key = name.parse().ok().map(|name| (TemplateKind::DeployTemplate, name));
        let template = key.and_then(|key| state.templates().find(&key));
        template.is_some_and(|it| it.spec.steps.iter().any(RequestedStep::deletes_volumes))
    };
    let mut steps = given.deploy_steps.iter().map(|it| it.step.trim_start_matches("raid."));
    // The traits in `instance_info` are left over from the first deployment.
    (!is_from_instance_info && given.traits.iter().any(deletes_volumes))
        || steps.any(|step| step == "apply_configuration")
}

/// Keeps a project's rebuild from inheriting a deployment that it may not read. Returns a warning.
pub(crate) fn reset_hidden_parts(
    project: Option<&str>,
    state: &State,
    node: &Node,
    given: Option<&v1::DeploymentSpec>,
    terms: &mut Terms,
) -> Result<Option<String>, Refusal> {
    use Part::{BootWait, ConfigDrive, Content, DeploySteps, Options, Partitions};
    let view = View::new(project, state, node);
    let repeats_own = given.is_none() && terms.reset.is_empty() && !view.hides_deployment();
    if repeats_own || !view.hides_basis() {
        return Ok(None);
    }
    let names_source = given.is_some_and(|it| source_request::from_proto(it).names_source());
    check_replacement(project, state, node, !names_source)?;
    terms.reset.extend([BootWait, ConfigDrive, Content, DeploySteps, Options, Partitions]);
    let warning = "the deployment is older than the lease, so the rebuild keeps only its root \
                   disk, and none of its SSH keys or user data";
    Ok(Some(warning.to_owned()))
}

/// A rebuild of a node that has a deployment.
pub(crate) struct Rebuild<'a> {
    state: &'a State,
    node: &'a Node,
    /// The deployment that completes the request.
    pub(crate) basis: Cow<'a, Deployment>,
    /// If the request corrects a failed one, the parts that that had reset.
    corrects: Option<BTreeSet<Part>>,
    names_source: bool,
    /// Whether the request has steps or traits of its own.
    names_steps: bool,
    /// Whether it has chosen the step that deletes volumes, or that step's template.
    names_deletion: bool,
    is_from_instance_info: bool,
}

impl<'a> Rebuild<'a> {
    /// `given` is `None` for a request to repeat the last one.
    pub(crate) fn new(
        state: &'a State,
        node: &'a Node,
        given: Option<&v1::DeploymentSpec>,
        terms: &Terms,
        is_from_instance_info: bool,
    ) -> Option<Self> {
        let own = node.deployment.as_deref()?;
        let source = given.map(source_request::from_proto).unwrap_or_default();
        let attempt = state.corrected_attempt(node, terms).filter(|_| !source.names_source());
        let (basis, corrects) = match attempt {
            _ if given.is_none() && terms.reset.is_empty() => (Cow::Borrowed(own), None),
            Some((attempt, reset)) => (Cow::Owned(attempt), Some(reset)),
            None => {
                let is_live = source.deploy_interface == DeployInterface::Ramdisk.as_str()
                    || (source.image.is_none() && source.deploy_interface.is_empty());
                (Cow::Borrowed(state.rebuild_basis(node, !is_live)?), None)
            }
        };
        let steps = given.map_or(&[][..], |it| &it.deploy_steps);
        let traits = given.map_or(&[][..], |it| &it.traits);
        Some(Self {
            state,
            node,
            basis,
            corrects,
            names_source: source.names_source(),
            names_steps: !traits.is_empty() || !steps.is_empty(),
            names_deletion: given
                .is_some_and(|it| names_deletion(state, it, is_from_instance_info)),
            is_from_instance_info,
        })
    }

    /// `None` repeats the last request. One from `instance_info` is complete, as in Ironic, except
    /// for the root disk and an absent config drive.
    pub(crate) fn complete(
        &self,
        given: Option<v1::DeploymentSpec>,
        terms: &mut Terms,
        from: &mut Derivation,
    ) -> Option<v1::DeploymentSpec> {
        terms.replaces = self.node.deployment.as_ref().map(|it| it.id);
        let new = given.or_else(|| (!terms.reset.is_empty()).then(Default::default))?;
        if self.is_from_instance_info {
            terms.reset.extend(new.config_drive.as_ref().map(|_| Part::ConfigDrive));
            if !new.deploy_interface.is_empty() {
                terms.reset.extend([
                    Part::DeploySteps,
                    Part::Partitions,
                    Part::BootWait,
                    Part::Options,
                ]);
                return Some(new);
            }
        }
        let own = source_request::from_proto(&new);
        let count = own.count_private();
        let source = terms.complete(&self.basis, own);
        if source.count_private() > count {
            from.inherit(&self.basis);
        }
        Some(source_request::to_proto(source, new))
    }

    /// Completes a checked request with the rest of what it keeps.
    pub(crate) fn inherit(
        &self,
        mut spec: DeploymentSpec,
        terms: &mut Terms,
        from: &mut Derivation,
    ) -> Result<DeploymentSpec, Invalid> {
        let Self { state, node, .. } = *self;
        state.drop_destructive_steps(node, &mut spec, |_| self.names_deletion);
        // The steps of the allocation's templates are not a request to replace the others.
        let implied =
            if self.names_steps { Vec::new() } else { std::mem::take(&mut spec.deploy_steps) };
        let attempt = self.corrects.as_ref().map(|_| &*self.basis);
        let intact = state.rebuild_basis(node, spec.uses_disks());
        let requested = spec;
        let mut spec = state.inherit(node, attempt, terms, requested.clone())?;
        attempt.or(intact).into_iter().for_each(|it| from.complete(it, terms, &requested, &spec));
        // The ledger completes the request from the intact deployment again.
        terms.reset.extend(self.corrects.iter().flatten());
        if let Some(intact) = intact.filter(|_| attempt.is_some()) {
            from.complete(intact, terms, &spec, &state.inherit(node, None, terms, spec.clone())?);
        }
        if spec.deploy_steps.is_empty() {
            spec.deploy_steps = implied;
        }
        Ok(spec)
    }

    /// The deployment whose bytes a request for the same image repeats.
    pub(crate) fn with_same_source(&self, spec: Option<&DeploymentSpec>) -> Option<&Deployment> {
        let own = self.node.deployment.as_deref();
        let mut candidates = [Some(&*self.basis), own].into_iter().flatten();
        candidates.find(|old| spec.is_none_or(|it| it.image == old.spec.image))
    }

    /// Reports what the rebuild keeps and omits. `requested` is `None` for a repeat.
    pub(crate) fn warnings(
        &self,
        requested: Option<&DeploymentSpec>,
        merged: &DeploymentSpec,
    ) -> Vec<String> {
        let mut warnings = kept::warnings(requested, merged);
        let deletes =
            |spec: &DeploymentSpec| spec.deploy_steps.iter().any(RequestedStep::deletes_volumes);
        if !deletes(merged) && (deletes(&self.basis.spec) || requested.is_some_and(deletes)) {
            warnings.push(DELETION_LEFT_OUT.to_owned());
        }
        let attempt = self.node.deployment.as_deref().filter(|it| {
            it.id != self.basis.id
                && self.state.system(self.node).is_none_or(|own| own.deployment.id != it.id)
        });
        if !self.names_source
            && let Some((failed, own)) =
                attempt.and_then(Deployment::source).zip(self.basis.source())
            && failed != own
        {
            warnings.push(redact::text(&format!(
                "the request names no image, so the rebuild installs {own} of the last intact \
                 deployment, and not {failed} of the request that failed"
            )));
        }
        let options = |spec: &DeploymentSpec| (spec.root_device.clone(), spec.config_drive.clone());
        if attempt.is_some_and(|it| {
            options(&it.asked()) != options(merged)
                && options(&it.asked()) != options(&self.basis.asked())
        }) {
            warnings.push(
                "the rebuild takes what its request omits from the last intact deployment, and \
                 not from the request that failed"
                    .to_owned(),
            );
        }
        warnings
    }
}
