//! What installers say: those that a machine boots to be deployed by.

use super::Decision;
use crate::machine::{Event, Subject};
use crate::model::Rejection;
use crate::model::node::{Deployment, InstallerStatus, Node};

/// The first installer after a boot gets the node's token with its kickstart, and is heard by that alone. What it says twice,
/// because an answer was lost, is taken once.
pub(super) fn report(
    node: &Node,
    token_digest: &str,
    status: InstallerStatus,
    message: &str,
) -> Decision {
    if !node.expects_installer() {
        return Err(Rejection::AgentNotExpected {
            node: node.label(),
            state: node.provision.state,
        });
    }
    let mut events = Vec::new();
    match &node.agent {
        Some(agent) if agent.token_digest == token_digest => {}
        None if status == InstallerStatus::Fetched => {
            events.push(Event::AgentBound { token_digest: token_digest.to_owned() });
        }
        Some(_) | None => return Err(Rejection::AgentAlreadyBound { node: node.label() }),
    }
    let said = node.deployment.as_deref().and_then(Deployment::installer_status);
    if said.is_none_or(|said| said < status) {
        events.push(Event::InstallerReported { status, message: message.to_owned() });
    }
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}
