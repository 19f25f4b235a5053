//! The latest readings of a [`Scope`](crate::Scope).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::resource::Resource;

/// A caller that has sent no request for this long is waiting for the machine to change.
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Latest {
    /// Keyed by BMC address and path.
    resources: HashMap<(String, String), Resource>,
    active_at: Option<Instant>,
}

#[derive(Clone, Default)]
pub(crate) struct Readings(Arc<Mutex<Latest>>);

impl Readings {
    pub(crate) fn clear(&self) {
        self.0.lock().resources.clear();
    }

    /// Drops the readings if there was a pause. Called before each request and each use.
    pub(super) fn expire(&self) {
        let mut latest = self.0.lock();
        if latest.active_at.is_some_and(|at| at.elapsed() > PAUSE_MAX) {
            latest.resources.clear();
        }
    }

    pub(super) fn note_response(&self) {
        self.0.lock().active_at = Some(Instant::now());
    }

    pub(super) fn get(&self, address: String, path: &str) -> Option<Resource> {
        self.expire();
        self.0.lock().resources.get(&(address, path.to_owned())).cloned()
    }

    pub(super) fn keep(&self, resource: &Resource) {
        let key = (resource.request.address.clone(), resource.path.clone());
        self.0.lock().resources.insert(key, resource.clone());
    }
}
