//! Pauses the heartbeats of a leader that no quorum responds to, so that the others can elect one.
//!
//! openraft's own check does so after a single lease, which a busy host exceeds now and then.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::sleep;

use crate::membership::is_followed;
use crate::raft::Raft;

/// The pause, and the silence before it, in leases. Followers start an election within two.
const LEASES: u32 = 3;

pub(crate) async fn run(raft: Raft, lease: Duration) {
    let is_cut_off = || {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.state.is_leader() && !is_followed(&metrics, lease)
    };
    // Counted, not timed: a leader that was itself stalled has had no chance to get a response.
    let mut silent_leases = 0;
    loop {
        sleep(lease).await;
        silent_leases = if is_cut_off() { (silent_leases + 1) % (2 * LEASES) } else { 0 };
        raft.runtime_config().heartbeat(silent_leases < LEASES);
    }
}
