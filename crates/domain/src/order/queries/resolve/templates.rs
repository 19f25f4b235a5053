//! The steps that deploy templates add to a deployment.

use crate::deployment::DeploymentSpec;
use crate::machine::State;
use crate::model::Invalid;
use crate::model::ids::NodeId;
use crate::node::Trait;
use crate::plan::template::{TemplateKind, add_steps};

/// Adds the steps of the deploy templates that the traits select: the request's traits, or else
/// those of the node's allocation.
pub(super) fn add_template_steps(
    state: &State,
    node: NodeId,
    traits: &[String],
    spec: &mut DeploymentSpec,
) -> Result<(), Invalid> {
    let of_allocation = || {
        let allocation = state.allocation(state.node(node)?.allocation?)?;
        Some(allocation.spec.traits.iter().cloned().collect::<Vec<_>>())
    };
    if !traits.is_empty() {
        check_known(state, node, traits)?;
        return add_steps_of_traits(state, traits, spec);
    }
    // A live system that replaces a deployment runs no steps.
    if !spec.uses_disks() && state.node(node).is_some_and(|it| it.deployment.is_some()) {
        return Ok(());
    }
    add_steps_of(state, &of_allocation().unwrap_or_default(), spec)
}

/// Refuses a trait that would select nothing and that the node does not have: most likely it is
/// misspelt.
fn check_known(state: &State, node: NodeId, traits: &[String]) -> Result<(), Invalid> {
    for text in traits {
        let name: Trait = text.parse().map_err(|invalid: Invalid| invalid.under("deployment"))?;
        let is_of_node = state.node(node).is_some_and(|node| node.spec.traits.contains(&name));
        if !is_of_node && state.templates().find(&(TemplateKind::DeployTemplate, name)).is_none() {
            let reason = "is neither a trait of the node nor the name of a deploy template";
            return Err(Invalid::new("deployment.traits", text, reason));
        }
    }
    Ok(())
}

/// Adds the template steps for the request's traits only.
pub(super) fn add_steps_of_traits(
    state: &State,
    traits: &[String],
    spec: &mut DeploymentSpec,
) -> Result<(), Invalid> {
    let named =
        traits.iter().map(|name| name.parse().map_err(|it: Invalid| it.under("deployment")));
    add_steps_of(state, &named.collect::<Result<Vec<_>, _>>()?, spec)
}

fn add_steps_of(state: &State, traits: &[Trait], spec: &mut DeploymentSpec) -> Result<(), Invalid> {
    let templates = traits
        .iter()
        .filter_map(|name| state.templates().find(&(TemplateKind::DeployTemplate, name.clone())))
        .map(|template| &template.spec);
    add_steps(&mut spec.deploy_steps, templates);
    spec.check().map_err(|invalid| invalid.under("deployment"))
}
