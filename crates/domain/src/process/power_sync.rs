//! Keeping the recorded power of machines true, by the rules of Ironic's `sync_power_state` and `power_failure_recovery`:
//! whom a conductor looks at, how often when the BMC is silent, and what is worth a word.

use std::collections::BTreeMap;

use crate::machine::State;
use crate::machine::rules::power::{is_power_change, needs_power_sync};
use crate::model::ids::{ConductorId, NodeId};
use crate::model::node::{Node, PowerState};

/// A conductor's rounds through its nodes. In each it looks once at every watched one, but for those whose BMC is silent: they
/// are passed over once, then three times, then seven times, and so on up to a limit.
#[derive(Debug)]
pub struct PowerSyncSchedule {
    /// Looks in vain, one after the other, that are a fault.
    tries: u32,
    /// Most rounds in a row in which a silent one is passed over.
    passed_max: u32,
    silent: BTreeMap<NodeId, Silence>,
}

/// A BMC that does not answer.
#[derive(Debug, Default)]
struct Silence {
    /// Looks in vain so far.
    looks: u32,
    /// Rounds in which it is still to be passed over.
    to_pass: u32,
}

impl PowerSyncSchedule {
    /// The first round is still to come.
    #[must_use]
    pub const fn new(tries: u32, passed_max: u32) -> Self {
        Self { tries, passed_max, silent: BTreeMap::new() }
    }

    /// Begins a round: the nodes to look at.
    pub fn begin(&mut self, state: &State, conductor: &ConductorId) -> Vec<NodeId> {
        let is_ours = |node: &Node| needs_power_sync(node) && state.owner(node) == Some(conductor);
        self.silent.retain(|id, _| state.node(*id).is_some_and(is_ours));
        let ours = state.nodes().filter(|node| is_ours(node)).map(|node| node.id);
        ours.filter(|id| !self.passes(*id)).collect()
    }

    fn passes(&mut self, id: NodeId) -> bool {
        let Some(silence) = self.silent.get_mut(&id) else { return false };
        let passes = silence.to_pass > 0;
        silence.to_pass = silence.to_pass.saturating_sub(1);
        passes
    }

    /// Notes a look at a node as it was then. Whether it is to be reported.
    pub fn note(&mut self, node: &Node, seen: &Result<PowerState, String>) -> bool {
        if seen.is_ok() {
            self.silent.remove(&node.id);
            return is_power_change(node, seen);
        }
        let silence = self.silent.entry(node.id).or_default();
        // 0, 1, 3, 7, …
        let to_pass = 1_u32.checked_shl(silence.looks).map_or(u32::MAX, |rounds| rounds - 1);
        silence.to_pass = to_pass.min(self.passed_max);
        silence.looks = silence.looks.saturating_add(1);
        silence.looks >= self.tries && is_power_change(node, seen)
    }
}
