//! The latest repeated report of each installer. An installer sends it to every conductor.

use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use tokio::time::Instant;

use super::Boots;

/// Longer than any step waits for the next report.
const RETENTION: Duration = Duration::from_hours(24);

#[derive(Debug, Clone)]
pub(crate) struct Heard {
    /// Identifies the installer among those of the node.
    pub(crate) token_digest: String,
    pub(crate) at: Instant,
    /// The end of its log.
    pub(crate) message: String,
}

impl Boots {
    pub(crate) fn note_installer(&self, node: NodeId, token_digest: String, message: String) {
        let mut installers = self.installers.lock();
        let heard = Heard { token_digest, at: Instant::now(), message };
        if installers.insert(node, heard).is_none() {
            installers.retain(|_, it| it.at.elapsed() < RETENTION);
        }
    }

    pub(crate) fn installer(&self, node: NodeId) -> Option<Heard> {
        self.installers.lock().get(&node).cloned()
    }
}
