//! Keeps the recorded power state of machines accurate, following Ironic's `sync_power_state` and
//! `power_failure_recovery`: which nodes a conductor polls, how it backs off from an unresponsive
//! BMC, and which results it reports.

use std::collections::BTreeMap;

use crate::bmc::PowerState;
use crate::bmc::rules::{is_power_change, needs_power_sync};
use crate::machine::State;
use crate::model::ids::{ConductorId, NodeId};
use crate::node::Node;

/// A conductor's polling schedule. Each round polls every monitored node once. Nodes with an
/// unresponsive BMC get exponential backoff: they are skipped for one round, then three, then
/// seven, and so on up to a limit.
#[derive(Debug)]
pub struct PowerSyncSchedule {
    /// The number of consecutive failed polls that count as a fault.
    tries: u32,
    /// The maximum number of consecutive rounds in which a node is skipped.
    skips_max: u32,
    unresponsive: BTreeMap<NodeId, Backoff>,
}

/// The backoff state of an unresponsive BMC.
#[derive(Debug, Default)]
struct Backoff {
    /// The number of consecutive failed polls.
    failures: u32,
    /// The number of rounds left to skip.
    to_skip: u32,
}

impl PowerSyncSchedule {
    /// A schedule that reports a fault after `tries` consecutive failures, and skips a node for at
    /// most `skips_max` rounds in a row.
    #[must_use]
    pub const fn new(tries: u32, skips_max: u32) -> Self {
        Self { tries, skips_max, unresponsive: BTreeMap::new() }
    }

    /// Starts a round and returns the nodes to poll.
    pub fn begin(&mut self, state: &State, conductor: &ConductorId) -> Vec<NodeId> {
        let is_ours = |node: &Node| needs_power_sync(node) && state.owner(node) == Some(conductor);
        self.unresponsive.retain(|id, _| state.node(*id).is_some_and(is_ours));
        let ours = state.nodes().filter(|node| is_ours(node)).map(|node| node.id);
        ours.filter(|id| !self.skips(*id)).collect()
    }

    fn skips(&mut self, id: NodeId) -> bool {
        let Some(backoff) = self.unresponsive.get_mut(&id) else { return false };
        let skips = backoff.to_skip > 0;
        backoff.to_skip = backoff.to_skip.saturating_sub(1);
        skips
    }

    /// Records the result of a poll. `node` is the node as of that poll. Returns whether the result
    /// must be reported.
    pub fn note(&mut self, node: &Node, seen: &Result<PowerState, String>) -> bool {
        if seen.is_ok() {
            self.unresponsive.remove(&node.id);
            return is_power_change(node, seen);
        }
        let backoff = self.unresponsive.entry(node.id).or_default();
        // 0, 1, 3, 7, …
        let to_skip = 1_u32.checked_shl(backoff.failures).map_or(u32::MAX, |rounds| rounds - 1);
        backoff.to_skip = to_skip.min(self.skips_max);
        backoff.failures = backoff.failures.saturating_add(1);
        backoff.failures >= self.tries && is_power_change(node, seen)
    }
}
