//! Neither an agent nor a BMC executes an order of an older claim after one of a newer claim.
//!
//! With two conductors on one machine, one could power it off during a write, or boot a disk that
//! the other is erasing. Agents reject stale epochs. BMCs have no fencing token, so only the lease
//! stops the old conductor.

use std::collections::BTreeMap;

use bessemer_domain::model::ids::NodeId;

use super::{Verdict, Violation};

const NAME: &str = "one_driver";

/// The highest epoch that each BMC and agent has accepted.
#[derive(Debug, Default)]
pub(crate) struct OneDriver {
    bmcs: BTreeMap<NodeId, u64>,
    agents: BTreeMap<NodeId, u64>,
}

impl OneDriver {
    pub(crate) fn bmc_obeyed(&mut self, node: NodeId, epoch: u64) -> Verdict {
        obeyed("the BMC", &mut self.bmcs, node, epoch)
    }

    /// An agent remembers its epoch only until the machine's next boot.
    pub(crate) fn agent_booted(&mut self, node: NodeId) {
        self.agents.remove(&node);
    }

    pub(crate) fn agent_obeyed(&mut self, node: NodeId, epoch: u64) -> Verdict {
        obeyed("the agent", &mut self.agents, node, epoch)
    }
}

fn obeyed(who: &str, newest: &mut BTreeMap<NodeId, u64>, node: NodeId, epoch: u64) -> Verdict {
    let newest = newest.entry(node).or_default();
    if epoch < *newest {
        let what = format!("{who} of node {node} obeyed epoch {epoch} after epoch {newest}");
        return Err(Violation::new(NAME, what));
    }
    *newest = epoch;
    Ok(())
}
