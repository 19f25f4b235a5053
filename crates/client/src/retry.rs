//! Retries: each member is tried in turn, with backoff between rounds.

use std::future::Future;
use std::time::Duration;

use bessemer_proto::{REPEAT_METADATA, SLOW_METHODS};
use bessemer_runtime::Backoff;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tonic_types::StatusExt;

use crate::error::is_transient;
use crate::{Client, Error};

/// The timeout of one attempt. Longer than an election, so that a member can wait for one and still
/// respond.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The attempt timeout for RPCs that wait for BMCs or process the whole fleet.
const SLOW_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(150);

/// The bounds of the backoff between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The retry state of one call.
#[derive(Debug)]
pub(crate) struct Attempts {
    operation: &'static str,
    started: Instant,
    failures: usize,
    backoff: Backoff,
}

impl Attempts {
    pub(crate) fn new(operation: &'static str) -> Self {
        Self {
            operation,
            started: Instant::now(),
            failures: 0,
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
        }
    }

    /// Resets the backoff and the deadline.
    pub(crate) fn succeeded(&mut self) {
        self.started = Instant::now();
        self.failures = 0;
        self.backoff.reset();
    }

    /// Adds the time since the first attempt to a retry, so that the server can refuse a late one
    /// instead of executing it twice.
    fn marked<Q>(&self, mut request: Request<Q>) -> Request<Q> {
        if self.failures > 0 {
            let milliseconds = self.started.elapsed().as_micros().div_ceil(1000);
            let milliseconds = u64::try_from(milliseconds).unwrap_or(u64::MAX);
            request.metadata_mut().insert(REPEAT_METADATA, milliseconds.into());
        }
        request
    }

    /// Fails over from the member at `index`, and backs off after a full round.
    ///
    /// # Errors
    /// The call's final error, if the failure is permanent or the deadline has passed.
    pub(crate) async fn failed(
        &mut self,
        client: &Client,
        index: usize,
        status: Status,
    ) -> Result<(), Error> {
        // A rate-limited response carries the delay for the retry.
        let server_delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
        if server_delay.is_none() && !is_transient(&status) {
            return Err(status.into());
        }
        self.failures += 1;
        let members = client.endpoints.all();
        client.endpoints.fail_over(index);
        let waited = self.started.elapsed();
        let tried_all = self.failures.is_multiple_of(members.len());
        let pause = if tried_all { self.backoff.next_delay() } else { Duration::ZERO };
        let pause = server_delay.map_or(pause, |server_delay| server_delay.max(pause));
        tracing::debug!(
            operation = self.operation,
            endpoint = client.endpoints.member(index).address,
            error = status.message(),
            "asking again"
        );
        // A member without a leader can use up the deadline while the others have a quorum.
        let may_give_up = server_delay.is_some() || self.failures >= members.len();
        if may_give_up && waited + pause >= client.deadline {
            if server_delay.is_some() {
                return Err(status.into());
            }
            return Err(Error::Unreachable {
                operation: self.operation,
                endpoints: members.iter().map(|member| member.address.clone()).collect(),
                waited,
                last: status.message().to_owned(),
            });
        }
        sleep(pause).await;
        Ok(())
    }
}

impl Client {
    /// Makes a call, with failover and retries.
    pub(crate) async fn call<Q, A, F, Fut>(
        &self,
        operation: &'static str,
        message: Q,
        call: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        let mut attempts = Attempts::new(operation);
        let limit =
            if SLOW_METHODS.contains(&operation) { SLOW_ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
        loop {
            let index = self.endpoints.current();
            let channel = self.endpoints.member(index).channel.clone();
            // Boxed, because it would add kilobytes to the future of every caller.
            let answer = Box::pin(call(channel, attempts.marked(self.request(message.clone()))));
            let status = match timeout(limit, answer).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_elapsed) => Status::deadline_exceeded(format!("no answer within {limit:?}")),
            };
            attempts.failed(self, index, status).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_carry_elapsed_time() {
        let started = Instant::now() - Duration::from_secs(7);
        let said = |failures| {
            let request =
                Attempts { started, failures, ..Attempts::new("test") }.marked(Request::new(()));
            Some(
                request.metadata().get(REPEAT_METADATA)?.to_str().unwrap().parse::<u128>().unwrap(),
            )
        };
        assert_eq!(said(0), None);
        let milliseconds = said(1).unwrap();
        assert!((7000..=started.elapsed().as_millis() + 1).contains(&milliseconds));
    }
}
