//! Heartbeats whose responses take longer than the heartbeat interval.
//!
//! openraft sends no heartbeat while one is in flight, so a distant member would get too few. The
//! caller therefore waits for one interval only. The request continues, and its response
//! acknowledges the next heartbeat. That makes the leader's lease slightly too long, which is safe
//! because no read relies on it: see `read::confirm_vote`.

use std::time::Duration;

use openraft::raft::{AppendError, AppendResult};
use tokio::task::JoinSet;
use tonic::Status;

use super::within;
use crate::raft::TypeConfig;

type Response = Result<AppendResult<TypeConfig>, Status>;

/// The heartbeats in flight to one member.
#[derive(Debug)]
pub(super) struct Heartbeats {
    in_flight: JoinSet<Response>,
    timeout: Duration,
}

impl Heartbeats {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { in_flight: JoinSet::new(), timeout }
    }

    /// Sends a heartbeat, and returns the next usable response to it or to an earlier one.
    pub(super) async fn send(
        &mut self,
        request: impl Future<Output = Response> + Send + 'static,
    ) -> Response {
        let own = self.in_flight.spawn(within(self.timeout, request)).id();
        let mut late = None;
        loop {
            let next = match late {
                Some(_) => self.in_flight.try_join_next_with_id(),
                None => self.in_flight.join_next_with_id().await,
            };
            match next {
                None => {
                    return late.ok_or_else(|| Status::cancelled("the API service is stopping"));
                }
                Some(Ok((id, response))) if id == own => return response,
                // A conflict refers to the log position of its own request.
                Some(Ok((_, Ok(Err(AppendError::Conflict { .. })) | Err(_))) | Err(_)) => {}
                Some(Ok((_, Ok(response)))) => late = Some(response),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(100);

    async fn acknowledged(round_trip: Duration) -> usize {
        let mut heartbeats = Heartbeats::new(INTERVAL * 10);
        let mut count = 0;
        for _ in 0..20 {
            let request = async move {
                sleep(round_trip).await;
                Ok(Ok(None))
            };
            let (sent, ()) =
                tokio::join!(timeout(INTERVAL, heartbeats.send(request)), sleep(INTERVAL));
            count += usize::from(matches!(sent, Ok(Ok(Ok(_)))));
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_counts_until_the_timeout() {
        assert_eq!(acknowledged(Duration::from_millis(1)).await, 20);
        assert_eq!(acknowledged(Duration::from_millis(150)).await, 19);
        assert_eq!(acknowledged(Duration::from_millis(1050)).await, 0);
    }
}
