//! Status reports from the installers that deploy machines.

use crate::deployment::{Deployment, InstallerStatus};
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, Subject};
use crate::model::ErrorKind;
use crate::node::Node;

/// The first installer after a boot gets the node's token with its kickstart, and only that token
/// is accepted afterwards. A report that is retried after a lost response is recorded once.
pub(crate) fn report(
    node: &Node,
    token_digest: &str,
    status: InstallerStatus,
    message: &str,
) -> Decision {
    if !node.expects_installer() {
        return Err(ErrorKind::AgentNotExpected {
            node: node.label(),
            state: node.provision.state,
        }
        .into());
    }
    let mut events = Vec::new();
    match &node.agent {
        Some(agent) if agent.token_digest == token_digest => {}
        None if status == InstallerStatus::Fetched => {
            events.push(Event::AgentBound { token_digest: token_digest.to_owned() });
        }
        Some(_) | None => return Err(ErrorKind::AgentAlreadyBound { node: node.label() }.into()),
    }
    let reported = node.deployment.as_deref().and_then(Deployment::installer_status);
    if reported.is_none_or(|reported| reported < status) {
        events.push(Event::InstallerReported { status, message: message.to_owned() });
    }
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}
