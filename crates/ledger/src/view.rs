//! Shared access to a member's applied state.
//!
//! The state is updated in place, so commands normally copy nothing. A reader blocks applying, and
//! must be brief. A slower reader clones the state, which is cheap, but makes later commands copy
//! on write.

use std::sync::Arc;

use bessemer_domain::{FeatureLevel, State};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;

use crate::raft::LogId;

/// The state machine's progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Progress {
    /// The newest applied entry. `None` while the data waits for its conversion.
    pub(crate) last_applied: Option<LogId>,
    /// Whether the cluster has its identity.
    pub(crate) is_named: bool,
    /// Set while the data is an earlier release's. The state then has only the site.
    pub(crate) unconverted: Option<Unconverted>,
}

/// Data that waits for its conversion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unconverted {
    pub(crate) level: FeatureLevel,
    /// The newest committed entry that the state machine has passed without applying it.
    pub(crate) last_skipped: Option<LogId>,
}

impl Progress {
    /// Whether the entry at `index` has been applied.
    pub(crate) fn covers(&self, index: u64) -> bool {
        self.last_applied.is_some_and(|applied| applied.index >= index)
    }
}

/// Read access to the applied state. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct View {
    state: Arc<RwLock<State>>,
    reached: watch::Receiver<Progress>,
}

/// Write access to the applied state.
#[derive(Debug)]
pub(crate) struct ViewWriter {
    state: Arc<RwLock<State>>,
    reached: watch::Sender<Progress>,
}

impl ViewWriter {
    pub(crate) fn new() -> (Self, View) {
        let state = Arc::new(RwLock::new(State::default()));
        let (sender, reached) = watch::channel(Progress::default());
        let view = View { state: Arc::clone(&state), reached };
        (Self { state, reached: sender }, view)
    }

    /// A panic during an update stops the member, and the state stays readable until then.
    pub(crate) fn change(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    /// Notifies waiters that the state has reached `last_applied`.
    pub(crate) fn publish(&self, last_applied: Option<LogId>, old_level: Option<FeatureLevel>) {
        self.reached.send_replace(match old_level {
            None => Progress {
                last_applied,
                is_named: self.state().cluster_id().is_some(),
                unconverted: None,
            },
            Some(level) => Progress {
                unconverted: Some(Unconverted { level, last_skipped: last_applied }),
                ..Progress::default()
            },
        });
    }

    pub(crate) fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }
}

impl View {
    /// Reads the state. Applying is blocked meanwhile.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.read())
    }

    /// A copy of the state.
    pub(crate) fn state(&self) -> State {
        self.look(State::clone)
    }

    pub(crate) fn reached(&self) -> Progress {
        *self.reached.borrow()
    }

    /// Waits until the progress satisfies the predicate. Returns false if the member stops first.
    pub(crate) async fn until(&self, so_far: impl FnMut(&Progress) -> bool) -> bool {
        self.reached.clone().wait_for(so_far).await.is_ok()
    }
}
