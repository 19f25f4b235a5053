//! Compares a machine with the one that is recorded for a node.

use crate::State;
use crate::node::{Node, ProvisionState, SystemIdentity};

/// The reason in the refusal of a token whose agent was given up. The agent exits when it gets it.
pub const TOKEN_REVOKED: &str = "belongs to an agent that was given up";

/// Whether `seen` is not the machine that the same source reported as `recorded`.
///
/// Nothing differs from an unknown machine. A report with none of the recorded values does differ.
#[must_use]
pub fn differs(recorded: &SystemIdentity, seen: &SystemIdentity) -> bool {
    match [recorded.same_uuid(seen), recorded.same_serial(seen)] {
        [None, None] => *recorded != SystemIdentity::default(),
        compared => compared.contains(&Some(false)),
    }
}

/// The values of `seen`, and those of `recorded` that it lacks.
#[must_use]
pub fn completed(recorded: &SystemIdentity, mut seen: SystemIdentity) -> SystemIdentity {
    seen.uuid = seen.uuid.or_else(|| recorded.uuid.clone());
    if seen.serials.is_empty() {
        seen.serials.clone_from(&recorded.serials);
    }
    seen
}

/// The nodes other than `node` that have this identity.
pub(crate) fn other_nodes<'a>(
    state: &'a State,
    node: &Node,
    seen: &SystemIdentity,
) -> Vec<&'a Node> {
    let forms = seen.uuid_forms();
    let found = forms.iter().flat_map(|uuid| state.nodes_by_system_uuid(uuid));
    found.filter(|it| it.id != node.id && it.identity().same_serial(seen) != Some(false)).collect()
}

/// Says so if a node that was enrolled earlier has the same UUID and serial number.
pub(crate) fn duplicate(state: &State, node: &Node) -> Option<String> {
    let identity = node.identity();
    let other = other_nodes(state, node, &identity).into_iter().find(|other| {
        other.identity().same_serial(&identity) == Some(true)
            && other.provision.state != ProvisionState::Enroll
            && (other.created_at, other.id) < (node.created_at, node.id)
    })?;
    Some(format!(
        "node {} has the same machine ({identity}); delete one of them, or accept the other's \
         new board. If two machines report these values, set properties.system_serial",
        other.label_for(node)
    ))
}

/// Describes a difference that `source` has reported. Events store this text.
#[must_use]
pub fn describe_change(
    state: &State,
    node: &Node,
    source: &str,
    recorded: &SystemIdentity,
    seen: &SystemIdentity,
) -> String {
    let name = node.label();
    let remedy = match other_nodes(state, node, seen).first() {
        Some(other) => format!("That is node {}: correct the BMC addresses", other.label_for(node)),
        None => format!(
            "Correct the BMC's address or, if the board was replaced, run `bessemer node \
             accept-machine {name}`"
        ),
    };
    format!("node {name} has {recorded}, but the {source} reports a machine with {seen}. {remedy}")
}

impl Node {
    /// Its name if everyone who may see `viewer` may also see this node, and else its id.
    pub(crate) fn label_for(&self, viewer: &Self) -> String {
        let sees = |own: &String, others: &String| own.is_empty() || own == others;
        let is_visible = sees(&viewer.spec.owner, &self.spec.owner)
            && sees(&viewer.spec.lessee, &self.spec.lessee);
        if is_visible { self.label() } else { self.id.to_string() }
    }
}
