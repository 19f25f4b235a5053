//! Passes a rebuild's request to the core, which decides what it keeps.

use bessemer_domain::Invalid;
use bessemer_domain::model::node::{Deployment, DeploymentSpec, Node};
use bessemer_domain::model::order::{Part, Terms};
use bessemer_proto::v1;
use bessemer_wire::source_request;

pub(crate) fn reset_terms(names: &[String], is_rebuild: bool) -> Result<Terms, Invalid> {
    if let Some(name) = names.first().filter(|_| !is_rebuild) {
        return Err(Invalid::new("reset", name, "applies only to a rebuild; omit it"));
    }
    let mut terms = Terms::default();
    terms.reset = names.iter().map(|name| name.parse()).collect::<Result<_, _>>()?;
    Ok(terms)
}

/// `None` repeats `previous`. A request that `is_from_instance_info` is complete, as in Ironic,
/// except for the root disk and an absent config drive.
pub(crate) fn complete(
    given: Option<v1::DeploymentSpec>,
    previous: &Deployment,
    terms: &mut Terms,
    is_from_instance_info: bool,
) -> Option<v1::DeploymentSpec> {
    terms.replaces = Some(previous.id);
    let new = given.or_else(|| (!terms.reset.is_empty()).then(Default::default))?;
    if is_from_instance_info {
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
    let source = terms.complete(previous, source_request::from_proto(&new));
    Some(source_request::to_proto(source, new))
}

/// `names_steps` is whether the request has steps or traits of its own.
pub(crate) fn inherit(
    node: &Node,
    mut spec: DeploymentSpec,
    names_steps: bool,
    terms: &Terms,
) -> Result<DeploymentSpec, Invalid> {
    // The steps of the allocation's templates are not a request to replace the others.
    let implied = if names_steps { Vec::new() } else { std::mem::take(&mut spec.deploy_steps) };
    let mut spec = terms.inherit(node, spec)?;
    if spec.deploy_steps.is_empty() {
        spec.deploy_steps = implied;
    }
    Ok(spec)
}
