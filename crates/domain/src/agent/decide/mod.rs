//! Binds agents to nodes.

pub(crate) mod owners_ramdisk;

use crate::boot::kexec::KexecPhase;
use crate::identity::rules::TOKEN_REVOKED;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{ErrorKind, Invalid, Timestamp};
use crate::node::Node;

/// The first agent after a boot gets the node's token. A later one must present the token that it
/// replaces, so other hosts on the provisioning network cannot obtain one.
pub(crate) fn bind(
    state: &State,
    node: &Node,
    token_digest: &str,
    held_digest: Option<&str>,
) -> Decision {
    let revoked = &state.parts(node.id).agent.revoked_tokens;
    if revoked.iter().any(|it| it == token_digest || Some(it.as_str()) == held_digest) {
        return Err(Invalid::new("token", "", TOKEN_REVOKED).into());
    }
    if !node.expects_agent() || state.kexec(node.id).is_some_and(KexecPhase::follows_agent) {
        return Err(ErrorKind::AgentNotExpected {
            node: node.label(),
            state: node.provision.state,
        }
        .into());
    }
    match &node.agent {
        Some(agent) if held_digest != Some(agent.token_digest.as_str()) => {
            Err(ErrorKind::AgentAlreadyBound { node: node.label() }.into())
        }
        Some(_) | None => Ok(vec![(
            Subject::Node(node.id),
            Event::AgentBound { token_digest: token_digest.to_owned() },
        )]),
    }
}

pub(crate) fn reset(node: &Node) -> Vec<(Subject, Event)> {
    match node.agent {
        Some(_) => vec![(Subject::Node(node.id), Event::AgentReset {})],
        None => Vec::new(),
    }
}

/// Powers the machine off, unless a plan or a power request came first.
pub(crate) fn expire_idle(state: &State, node: &Node, until: Timestamp) -> Vec<(Subject, Event)> {
    let is_due = node.machine.idle.as_ref().is_some_and(|idle| idle.until == until)
        && node.current_step().is_none()
        && node.power.request.is_none();
    is_due
        .then(|| (Subject::Node(node.id), crate::order::decide::provision::power_off(state)))
        .into_iter()
        .collect()
}
