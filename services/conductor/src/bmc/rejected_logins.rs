//! Keeps background polling from repeating a password that a BMC has rejected, which would lock the
//! account.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_hardware::HardwareError;

/// After this time the login is tried again, since it may have been repaired in the BMC.
const RETRY_AFTER: Duration = Duration::from_secs(3600);

/// The node's version, the time, and the error.
type Rejection = (u64, Instant, Arc<HardwareError>);

/// The nodes whose login was rejected.
#[derive(Debug, Default)]
pub(crate) struct RejectedLogins(Mutex<HashMap<NodeId, Rejection>>);

impl RejectedLogins {
    /// Runs `poll`, unless the node's login was rejected recently and the node has not changed
    /// since.
    pub(crate) async fn guard<T>(
        &self,
        node: &Node,
        poll: impl Future<Output = Result<T, HardwareError>>,
    ) -> Result<T, Arc<HardwareError>> {
        if let Some((_, _, error)) = self
            .lock()
            .get(&node.id)
            .filter(|(version, at, _)| *version == node.version && at.elapsed() < RETRY_AFTER)
        {
            return Err(Arc::clone(error));
        }
        poll.await.map_err(Arc::new).inspect_err(|error| {
            if error.is_login_rejected() {
                let mut rejections = self.lock();
                rejections.retain(|_, (_, at, _)| at.elapsed() < RETRY_AFTER);
                rejections.insert(node.id, (node.version, Instant::now(), Arc::clone(error)));
            }
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Rejection>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
