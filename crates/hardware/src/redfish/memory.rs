//! The knowledge of each BMC that outlives a single call.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::RwLock;
use tokio::time::Instant;

use super::access::{Access, Login};
use super::history::History;
use super::layout::Layout;

/// Longer than any step, so that a BMC that restarts during an erasure is still known.
const UNUSED_TIMEOUT: Duration = Duration::from_hours(7 * 24);

#[derive(Default)]
pub(super) struct Known {
    pub(super) history: History,
    pub(super) layout: Layout,
    used_at: Option<Instant>,
}

/// The knowledge of one BMC, with one login.
#[derive(Clone, Default)]
pub(super) struct Memory {
    known: Arc<Mutex<Known>>,
    /// Requests share it, and a change of the password excludes them.
    pub(super) login: Arc<RwLock<()>>,
}

impl Memory {
    pub(super) fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

/// The address, the service root and the login.
type Key = (String, String, Option<Login>);

/// The knowledge of all BMCs.
#[derive(Clone, Default)]
pub(super) struct Memories(Arc<Mutex<HashMap<Key, Memory>>>);

impl Memories {
    pub(super) fn of(&self, access: &Access) -> Memory {
        let key = (access.origin.to_string(), access.root_path.clone(), access.login.clone());
        let memory = self.lock().entry(key).or_default().clone();
        memory.lock().used_at = Some(Instant::now());
        memory
    }

    pub(super) fn prune(&self) {
        let is_used = |at: Instant| at.elapsed() < UNUSED_TIMEOUT;
        self.lock().retain(|_, memory| memory.lock().used_at.is_none_or(is_used));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Memory>> {
        self.0.lock()
    }
}
