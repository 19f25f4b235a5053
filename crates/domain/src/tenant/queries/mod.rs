//! The rules for a caller with a project, which are those of Ironic's default policy.
//!
//! The project's nodes are those that it owns or leases. All others are reported as missing.

mod changes;
mod grants;
mod hardware;
mod view;

pub use self::changes::{check_change, check_instance};
pub use self::grants::check_granted;
pub use self::hardware::{check_enrollment, check_port_change};
pub use self::view::View;
use crate::machine::State;
use crate::model::{Cause, Invalid, RequestError};
use crate::network::rules::isolation::may_be_on_service_network;
use crate::node::{Node, ProvisionState};
use crate::tenant::Item;

/// Why a project may not give a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The project's relation to the node does not allow the action.
    #[error("project {project} may not {action} node {node}: {reason}")]
    Denied {
        /// The caller's project.
        project: String,
        /// The action, as a verb phrase that takes the node as its object.
        action: String,
        /// The node's name or id.
        node: String,
        /// The rule that applies.
        reason: String,
    },
    /// The node does not exist for the project, or is not in a state that it may use.
    #[error(transparent)]
    Rejected(RequestError),
    /// An operator must first release the node after a restore.
    #[error(
        "project {project} may not change node {node}: an operator has not released it since a restore"
    )]
    Held {
        /// The caller's project.
        project: String,
        /// The node's name or id.
        node: String,
    },
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> Self {
        let message = refusal.to_string();
        match refusal {
            Refusal::Denied { project, action, .. } => {
                Self::denied_to_project(&project, &action, message)
            }
            Refusal::Held { project, .. } => {
                Self::denied_to_project(&project, "change", message).because(Cause::RestoreHold)
            }
            Refusal::Rejected(error) => error,
        }
    }
}

impl From<Invalid> for Refusal {
    fn from(invalid: Invalid) -> Self {
        Self::Rejected(invalid.into())
    }
}

/// Whether a node is shown to a caller with this project, or with none.
#[must_use]
pub fn is_seen(project: Option<&str>, node: &Node) -> bool {
    project.is_none_or(|project| node.spec.owner == project || node.spec.lessee == project)
}

/// Whether the caller has a project that is not the node's owner.
#[must_use]
pub fn is_lessee(project: Option<&str>, node: &Node) -> bool {
    project.is_some_and(|project| node.spec.owner != project)
}

/// The refusal of an action on a node.
#[must_use]
pub fn denied(project: Option<&str>, action: &str, node: &Node, reason: &str) -> Refusal {
    Refusal::Denied {
        project: project.unwrap_or_default().to_owned(),
        action: action.to_owned(),
        node: node.label(),
        reason: reason.to_owned(),
    }
}

/// Refuses a lessee.
///
/// # Errors
/// The [`Refusal`].
pub fn check_owner(project: Option<&str>, action: &str, node: &Node) -> Result<(), Refusal> {
    if is_lessee(project, node) {
        return Err(denied(project, action, node, "it is its lessee, not its owner"));
    }
    Ok(())
}

/// Refuses a held node, which may have gone to another project since the backup.
///
/// # Errors
/// The [`Refusal`].
pub fn check_released(project: Option<&str>, state: &State, node: &Node) -> Result<(), Refusal> {
    if let Some(project) = project.filter(|_| state.is_held(node.id)) {
        return Err(Refusal::Held { project: project.to_owned(), node: node.label() });
    }
    Ok(())
}

/// Refuses a lessee the disks of an earlier one whose cleaning has not succeeded.
///
/// # Errors
/// The [`Refusal`].
pub fn check_cleaned(project: Option<&str>, state: &State, node: &Node) -> Result<(), Refusal> {
    if !View::new(project, state, node).admits(&Item::Disks) {
        let reason = state.uncleaned_reason(node);
        return Err(Refusal::Rejected(RequestError::of_node(
            &node.label(),
            Cause::NodeNotCleaned,
            reason,
        )));
    }
    Ok(())
}

/// Refuses a project access to disks with another tenant's data, other than by a deployment, which
/// erases them first.
///
/// # Errors
/// The [`Refusal`].
pub fn check_erased(project: Option<&str>, state: &State, node: &Node) -> Result<(), Refusal> {
    check_cleaned(project, state, node)?;
    if project.is_none_or(|it| !state.awaits_erasure_for(node, it)) {
        return Ok(());
    }
    let remedy = if node.deployment.is_some() || node.provision.state.is_transient() {
        "a deployment or a cleaning has yet to erase it"
    } else if node.provision.state == ProvisionState::Available {
        "to erase it, deploy the node, or manage and provide it"
    } else {
        "to erase it, provide the node"
    };
    let reason = format!("may still hold the data of an earlier tenant or of the site; {remedy}");
    Err(Refusal::Rejected(RequestError::of_node(&node.label(), Cause::NodeNotCleaned, reason)))
}

/// Refuses a lessee a deployment that would be completed from an inherited one.
///
/// # Errors
/// The [`Refusal`].
pub fn check_own_deployment(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Refusal> {
    if View::new(project, state, node).hides_deployment() {
        let reason =
            "has a deployment that is older than the lease or ownership; undeploy it first";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// Refuses a project a new deployment in the place of another tenant's system. One that was handed
/// to it without its request can be replaced, by an order that `inherits` nothing.
///
/// # Errors
/// The [`Refusal`].
pub fn check_replacement(
    project: Option<&str>,
    state: &State,
    node: &Node,
    inherits: bool,
) -> Result<(), Refusal> {
    let view = View::new(project, state, node);
    if view.hides_system() {
        return check_own_deployment(project, state, node);
    }
    if inherits && view.hides_basis() {
        let reason = "has a deployment that is older than the lease, which a rebuild cannot \
                      repeat; name an image of your own, or undeploy it";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// Refuses a project the console of a machine that it may not use.
///
/// # Errors
/// The [`Refusal`].
pub fn check_console(project: Option<&str>, state: &State, node: &Node) -> Result<(), Refusal> {
    check_released(project, state, node)?;
    check_own_system(project, state, node)?;
    check_erased(project, state, node)
}

/// Refuses a project's input to the console while the machine may be on a service network. The
/// firmware and the boot loader would start any code there.
///
/// # Errors
/// The [`Refusal`].
pub fn check_console_input(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Refusal> {
    if project.is_some() && node.spec.separates_tenants() && may_be_on_service_network(state, node)
    {
        let reason = "the machine is on a service network, where the console only shows output";
        return Err(denied(project, "type on the console of", node, reason));
    }
    Ok(())
}

/// Refuses a project the system and disks of an earlier tenant.
///
/// # Errors
/// The [`Refusal`].
pub fn check_own_system(project: Option<&str>, state: &State, node: &Node) -> Result<(), Refusal> {
    if View::new(project, state, node).hides_system() {
        let reason = "holds an earlier tenant's system; undeploy it first";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}
