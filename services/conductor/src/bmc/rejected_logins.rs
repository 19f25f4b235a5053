//! Keeps background polling from repeating a password that a BMC has rejected, which would lock the
//! account.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::bmc::login::ATTEMPT_PERIOD;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_hardware::HardwareError;
use parking_lot::Mutex;
use tokio::time::Instant;

/// After this time the login is tried again, since it may have been repaired in the BMC.
const RETRY_AFTER: Duration = Duration::from_secs(3600);

/// The pauses after a BMC has first and again rejected a login that has worked before. The first
/// covers its restart, and after the second it has forgotten both failures.
const PAUSES: [Duration; 2] = [Duration::from_secs(30), ATTEMPT_PERIOD];

/// The parts of a node that decide whether it is polled.
#[derive(Clone, Copy)]
struct Polled<'a> {
    id: NodeId,
    version: u64,
    spec: &'a Arc<NodeSpec>,
}

#[derive(Debug)]
struct Rejection {
    /// The polls in a row that have met a rejection.
    count: usize,
    version: u64,
    spec: Arc<NodeSpec>,
    at: Instant,
    error: Arc<HardwareError>,
}

impl Rejection {
    /// A final rejection is tried again after any change of the node, and another after a new login.
    fn holds(&self, node: Polled<'_>) -> bool {
        if self.error.is_login_rejected() {
            return self.version == node.version && self.at.elapsed() < RETRY_AFTER;
        }
        self.spec.driver_info == node.spec.driver_info
            && self.at.elapsed() < PAUSES[self.count.min(PAUSES.len()) - 1]
    }
}

/// The nodes whose login was rejected.
#[derive(Debug, Default)]
pub(crate) struct RejectedLogins(Mutex<HashMap<NodeId, Rejection>>);

impl RejectedLogins {
    /// Runs `poll`, unless the node's login was rejected recently.
    pub(crate) async fn guard<T>(
        &self,
        node: &Node,
        poll: impl Future<Output = Result<T, HardwareError>>,
    ) -> Result<T, Arc<HardwareError>> {
        self.run(Polled { id: node.id, version: node.version, spec: &node.spec }, poll).await
    }

    async fn run<T>(
        &self,
        node: Polled<'_>,
        poll: impl Future<Output = Result<T, HardwareError>>,
    ) -> Result<T, Arc<HardwareError>> {
        let count = match self.0.lock().get(&node.id) {
            Some(rejection) if rejection.holds(node) => return Err(Arc::clone(&rejection.error)),
            Some(rejection) if rejection.spec.driver_info == node.spec.driver_info => {
                rejection.count + 1
            }
            Some(_) | None => 1,
        };
        let result = poll.await.map_err(Arc::new);
        let mut rejections = self.0.lock();
        match &result {
            Ok(_) => drop(rejections.remove(&node.id)),
            Err(error) if error.is_login_rejected() || error.is_login_paused() => {
                rejections.retain(|_, rejection| rejection.at.elapsed() < RETRY_AFTER);
                let (version, spec, error) =
                    (node.version, Arc::clone(node.spec), Arc::clone(error));
                rejections
                    .insert(node.id, Rejection { count, version, spec, at: Instant::now(), error });
            }
            Err(_) => {}
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use bessemer_hardware::Reaction;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn polls_send_two_rejected_logins_and_a_third_once_those_are_forgotten() {
        let (logins, spec, start) = (RejectedLogins::default(), Arc::default(), Instant::now());
        let node = Polled { id: uuid::Uuid::nil().into(), version: 1, spec: &spec };
        let mut sent = Vec::new();
        while start.elapsed() < Duration::from_mins(20) {
            let poll = async {
                sent.push(start.elapsed().as_secs());
                let (address, request, answer) = Default::default();
                let reaction = Some(Reaction::RejectsLogin);
                Err::<(), _>(HardwareError::Bmc {
                    address,
                    request,
                    answer,
                    retryable: sent.len() < 3,
                    reaction,
                })
            };
            logins.run(node, poll).await.unwrap_err();
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
        assert_eq!(sent, [0, 30, 930]);
    }
}
