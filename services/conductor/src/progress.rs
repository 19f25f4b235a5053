//! Step progress and queue positions. This is soft state: it is sent with heartbeats, and lost when
//! the process ends.

use std::collections::HashMap;
use std::sync::Arc;

use bessemer_domain::model::ids::NodeId;
use bessemer_image::permit::masked;
use bessemer_proto::v1::{NodeProgress, Progress};
use parking_lot::Mutex;

/// The newest progress of each node that has any.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProgressBoard {
    boards: Arc<Mutex<Boards>>,
}

#[derive(Debug, Default)]
struct Boards {
    running: HashMap<NodeId, Progress>,
    waiting: HashMap<NodeId, Progress>,
    /// The errors that steps retry.
    retries: HashMap<NodeId, String>,
    /// The evidence of the boots that steps wait for.
    boots: HashMap<NodeId, String>,
}

/// Shows the error that a request outside a plan retries, until it is dropped.
pub(crate) struct RetryNote<'a> {
    board: &'a ProgressBoard,
    node: NodeId,
}

impl RetryNote<'_> {
    pub(crate) fn show(&self, error: &str) {
        self.board.note_retry(self.node, Some(masked(error)));
    }
}

impl Drop for RetryNote<'_> {
    fn drop(&mut self) {
        self.board.note_retry(self.node, None);
    }
}

/// See [`ProgressBoard::boot_note`].
pub(crate) struct BootNote<'a> {
    board: &'a ProgressBoard,
    node: NodeId,
}

impl Drop for BootNote<'_> {
    fn drop(&mut self) {
        self.board.note_boot(self.node, None);
    }
}

impl ProgressBoard {
    pub(crate) const fn retry_note(&self, node: NodeId) -> RetryNote<'_> {
        RetryNote { board: self, node }
    }

    /// Updates the progress of a node's step.
    pub(crate) fn note(&self, node: NodeId, progress: Progress) {
        let progress = Progress { at: Some(bessemer_runtime::clock::now().into()), ..progress };
        self.boards.lock().running.insert(node, progress);
        self.note_retry(node, None);
    }

    /// Shows or removes the error that a node's step retries.
    pub(crate) fn note_retry(&self, node: NodeId, error: Option<String>) {
        let retries = &mut self.boards.lock().retries;
        retries.remove(&node);
        retries.extend(error.map(|error| (node, error)));
    }

    /// Shows or removes what was seen of a node's boot.
    pub(crate) fn note_boot(&self, node: NodeId, summary: Option<String>) {
        let boots = &mut self.boards.lock().boots;
        boots.remove(&node);
        boots.extend(summary.map(|summary| (node, summary)));
    }

    /// Shows `summary` as the progress of a node's boot, until the result is dropped.
    pub(crate) fn boot_note(&self, node: NodeId, summary: String) -> BootNote<'_> {
        self.note_boot(node, Some(summary));
        BootNote { board: self, node }
    }

    /// The bytes that a node's step has processed and received, if it reports progress.
    pub(crate) fn bytes(&self, node: NodeId) -> Option<(u64, u64)> {
        self.boards
            .lock()
            .running
            .get(&node)
            .map(|progress| (progress.done_bytes, progress.wire_bytes))
    }

    /// Forgets a node whose step is over.
    pub(crate) fn clear(&self, node: NodeId) {
        self.boards.lock().running.remove(&node);
    }

    /// Replaces the positions of queued nodes.
    pub(crate) fn note_waiting(&self, waiting: HashMap<NodeId, Progress>) {
        self.boards.lock().waiting = waiting;
    }

    /// The progress of running steps.
    pub(crate) fn running(&self) -> Vec<NodeProgress> {
        let boards = self.boards.lock();
        let mut running = boards.running.clone();
        for (node, error) in &boards.retries {
            running.entry(*node).or_default().retried_error.clone_from(error);
        }
        for (node, summary) in &boards.boots {
            running.entry(*node).or_default().boot.clone_from(summary);
        }
        entries(&running)
    }

    /// The positions of waiting nodes.
    pub(crate) fn waiting(&self) -> Vec<NodeProgress> {
        entries(&self.boards.lock().waiting)
    }
}

fn entries(board: &HashMap<NodeId, Progress>) -> Vec<NodeProgress> {
    let entry = |(node, progress): (&NodeId, &Progress)| NodeProgress {
        node_id: node.to_string(),
        progress: Some(progress.clone()),
    };
    board.iter().map(entry).collect()
}
