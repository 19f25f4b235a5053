//! Facts about a machine: its identity, its boot settings, and lookups that could not be resolved.

use std::net::IpAddr;

use crate::identity::{Likeness, MachineFact, likeness};
use crate::machine::{Event, State, Subject};
use crate::model::Invalid;
use crate::model::ids::{CommandId, NodeId};
use crate::node::Node;

/// Records the facts that are new.
pub(crate) fn record(state: &State, node: &Node, facts: &[MachineFact]) -> Vec<(Subject, Event)> {
    let mut events = Vec::new();
    for fact in facts.iter().filter(|fact| fact.is_new_to(&node.machine)).cloned() {
        events.push(match fact {
            MachineFact::Identity(identity) => Event::IdentityRecorded { identity },
            MachineFact::BootTokenRequired(is_required) => {
                Event::BootTokenRuleChanged { is_required }
            }
            MachineFact::BootToken(token_digest) => Event::BootTokenIssued { token_digest },
            MachineFact::BootMode(mode, cause) => Event::BootModeChanged { mode, cause },
            MachineFact::SecureBoot(enabled, cause) => Event::SecureBootChanged { enabled, cause },
            MachineFact::Model(model) => Event::ModelRecorded { model },
            MachineFact::EarlyBoot(phase) => Event::EarlyBootAdvanced { phase },
            MachineFact::BootTime(seconds) => Event::BootTimed { seconds },
            MachineFact::Health(health) => {
                events.extend(crate::fitness::decide::health_read(state, node, health, None));
                continue;
            }
        });
    }
    events.into_iter().map(|event| (Subject::Node(node.id), event)).collect()
}

/// Records the first report of the system that a deployment waits for. Any other is ignored.
pub(crate) fn booted(
    node: &Node,
    deployment: CommandId,
    addresses: &[IpAddr],
) -> Vec<(Subject, Event)> {
    let event =
        || (Subject::Node(node.id), Event::InstanceBooted { addresses: addresses.to_vec() });
    node.expects_boot_report(deployment).then(event).into_iter().collect()
}

/// A node keeps its first conflict: lookups are unauthenticated, and must not be able to fill the
/// history.
pub(crate) fn lookup_conflict(
    state: &State,
    nodes: &[NodeId],
    message: &str,
) -> Vec<(Subject, Event)> {
    let nodes = nodes.iter().filter_map(|id| state.node(*id));
    let event = || Event::LookupConflictRecorded { message: message.to_owned() };
    let without = nodes.filter(|node| node.machine.lookup_conflict.is_none());
    without.map(|node| (Subject::Node(node.id), event())).collect()
}

/// Refuses facts that would overwrite the recorded identity with another one.
pub(crate) fn check_identity(node: &Node, facts: &[MachineFact]) -> Result<(), Invalid> {
    let recorded = &node.machine.identity;
    let overwrites = |fact: &MachineFact| matches!(fact, MachineFact::Identity(it) if likeness(recorded, it) != Likeness::Same);
    if facts.iter().any(overwrites) {
        return Err(Invalid::new("identity", "", "differs from the recorded one"));
    }
    Ok(())
}
