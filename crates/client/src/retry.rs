//! Asking again: one member after the other, then after a pause.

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

/// How long one member is waited for. Longer than an election, so that a member that waits for one can still answer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for RPCs that wait for BMCs, or work through the whole fleet.
const SLOW_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(150);

/// First pause once every member was tried, and the one that pauses grow to.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// One call's attempts: which member is next, and until when.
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

    /// Forgets the failures: the deadline counts from now.
    pub(crate) fn succeeded(&mut self) {
        self.started = Instant::now();
        self.failures = 0;
        self.backoff.reset();
    }

    /// Has every attempt but the first say how long ago that was, so that it is refused rather than done twice.
    fn marked<Q>(&self, mut request: Request<Q>) -> Request<Q> {
        if self.failures > 0 {
            let milliseconds = self.started.elapsed().as_micros().div_ceil(1000);
            let milliseconds = u64::try_from(milliseconds).unwrap_or(u64::MAX);
            request.metadata_mut().insert(REPEAT_METADATA, milliseconds.into());
        }
        request
    }

    /// Passes on from the member at `place`, after a pause if all were tried.
    ///
    /// # Errors
    /// What to tell the caller, when it will not get better or the deadline has passed.
    pub(crate) async fn failed(
        &mut self,
        client: &Client,
        place: usize,
        status: Status,
    ) -> Result<(), Error> {
        // Who asked too much is told when to come back.
        let told = status.get_details_retry_info().and_then(|info| info.retry_delay);
        if told.is_none() && !is_transient(&status) {
            return Err(status.into());
        }
        self.failures += 1;
        let members = client.endpoints.all();
        client.endpoints.leave(place);
        let waited = self.started.elapsed();
        let tried_all = self.failures.is_multiple_of(members.len());
        let pause = if tried_all { self.backoff.next_delay() } else { Duration::ZERO };
        let pause = told.map_or(pause, |told| told.max(pause));
        tracing::debug!(
            operation = self.operation,
            endpoint = client.endpoints.member(place).address,
            error = status.message(),
            "asking again"
        );
        // A member without a leader can use up the deadline while the others have a quorum.
        let may_give_up = told.is_some() || self.failures >= members.len();
        if may_give_up && waited + pause >= client.deadline {
            if told.is_some() {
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
    /// Makes the same request of one member after the other until one answers it.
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
            let place = self.endpoints.current();
            let channel = self.endpoints.member(place).channel.clone();
            // Boxed, because it would add kilobytes to the future of every caller.
            let answer = Box::pin(call(channel, attempts.marked(self.request(message.clone()))));
            let status = match timeout(limit, answer).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_elapsed) => Status::deadline_exceeded(format!("no answer within {limit:?}")),
            };
            attempts.failed(self, place, status).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_attempt_but_the_first_says_how_late_it_is() {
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
