//! Retries: each member is tried in turn, with backoff between rounds.

use std::future::Future;
use std::time::Duration;

use bessemer_proto::{REPEAT_METADATA, SLOW_METHODS};
use bessemer_runtime::Backoff;
use bessemer_runtime::deadline::BRIEF;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt;

use crate::error::{is_of_upstream, is_transient};
use crate::{Client, DEADLINE_DEFAULT, Error};

/// The timeout of one attempt. Longer than an election, so that a member can wait for one and still
/// respond.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The attempt timeout for RPCs that wait for BMCs or process the whole fleet.
const SLOW_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(150);

/// The reason with which a member refuses calls until its data is converted.
const UPGRADING: &str = "UPGRADING";

/// The bounds of the backoff between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Previews and probes, which report a failed service within seconds, whatever the deadline.
const BRIEF_PREFIXES: [&str; 4] = ["preview_", "probe_", "plan_", "compare_"];

/// The other calls that change nothing.
const READ_PREFIXES: [&str; 3] = ["get_", "list_", "validate_"];

pub(crate) fn attempt_timeout(operation: &str) -> Duration {
    if SLOW_METHODS.contains(&operation) { SLOW_ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT }
}

/// The retry state of one call.
#[derive(Debug)]
pub(crate) struct Attempts {
    operation: &'static str,
    started: Instant,
    failures: usize,
    backoff: Backoff,
    /// The start of the latest attempt.
    attempted: Instant,
    /// The latest error that a member has sent itself, unless a change has timed out since.
    answer: Option<Status>,
    /// Whether a member has reported an upgrade.
    has_met_upgrade: bool,
}

impl Attempts {
    pub(crate) fn new(operation: &'static str) -> Self {
        Self {
            operation,
            started: Instant::now(),
            failures: 0,
            attempted: Instant::now(),
            answer: None,
            has_met_upgrade: false,
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
        }
    }

    /// Resets the backoff and the deadline.
    pub(crate) fn succeeded(&mut self) {
        self.started = Instant::now();
        self.failures = 0;
        self.attempted = self.started;
        self.answer = None;
        self.has_met_upgrade = false;
        self.backoff.reset();
    }

    fn is_read(&self) -> bool {
        READ_PREFIXES.iter().chain(&BRIEF_PREFIXES).any(|it| self.operation.starts_with(it))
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
        if let Some(info) = status.get_details_error_info() {
            self.has_met_upgrade |= info.reason == UPGRADING;
            self.answer = Some(status.clone());
        } else if status.code() == Code::DeadlineExceeded && !self.is_read() {
            // That attempt may have taken effect.
            self.answer = None;
        }
        if let Some(answer) = self.answer.as_ref().filter(|it| is_of_upstream(it)) {
            let is_brief = BRIEF_PREFIXES.iter().any(|it| self.operation.starts_with(it));
            let next_end = waited + pause + self.attempted.elapsed();
            let is_late = waited + pause >= client.deadline && (tried_all || next_end >= BRIEF);
            if is_late || (is_brief && next_end >= BRIEF) {
                return Err(answer.clone().into());
            }
        }
        // A member without a leader can use up the deadline while the others have a quorum.
        let may_give_up = server_delay.is_some() || self.failures >= members.len();
        let least = if self.has_met_upgrade { DEADLINE_DEFAULT } else { Duration::ZERO };
        if may_give_up && waited + pause >= client.deadline.max(least) {
            let status = self.answer.take().unwrap_or(status);
            if server_delay.is_some() || is_of_upstream(&status) {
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
        self.attempted = Instant::now();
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
        let limit = attempt_timeout(operation);
        loop {
            let index = self.endpoints.current();
            let channel = self.endpoints.member(index).channel.clone();
            // Boxed, because it would add kilobytes to the future of every caller.
            let answer = Box::pin(call(channel, attempts.marked(self.request(message.clone()))));
            let status = match timeout(limit, answer).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                // The channel enforces the same timeout, and may notice it first.
                Ok(Err(status))
                    if attempts.attempted.elapsed() < limit || status.code() != Code::Cancelled =>
                {
                    status
                }
                Ok(Err(_)) | Err(_) => {
                    Status::deadline_exceeded(format!("no answer within {limit:?}"))
                }
            };
            attempts.failed(self, index, status).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_read_keeps_an_answer_beside_a_silent_member() {
        let urls = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
        let client = Client::new(&urls).unwrap().with_deadline(Duration::ZERO);
        for (operation, reason) in [("get_node", Some("NO_IMAGE_CACHE")), ("deploy_node", None)] {
            let details = tonic_types::ErrorDetails::with_error_info("NO_IMAGE_CACHE", "", []);
            let answer = Status::with_error_details(Code::Unavailable, "", details);
            let mut attempts = Attempts::new(operation);
            attempts.failed(&client, 0, answer).await.unwrap();
            let error = attempts.failed(&client, 1, Status::deadline_exceeded("")).await;
            assert_eq!(error.unwrap_err().reason(), reason, "{operation}");
        }
    }

    #[tokio::test]
    async fn call_outlasts_a_short_deadline_only_during_an_upgrade() {
        let client = Client::new(&["http://127.0.0.1:1"]).unwrap().with_deadline(Duration::ZERO);
        for (reason, seconds, goes_on) in
            [(UPGRADING, 10, true), (UPGRADING, 31, false), ("NO_QUORUM", 10, false)]
        {
            let details = tonic_types::ErrorDetails::with_error_info(reason, "", []);
            let answer = Status::with_error_details(Code::Unavailable, "", details);
            let started = Instant::now() - Duration::from_secs(seconds);
            let mut attempts = Attempts { started, ..Attempts::new("get_node") };
            assert_eq!(
                attempts.failed(&client, 0, answer).await.is_ok(),
                goes_on,
                "{reason} {seconds}"
            );
        }
    }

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
