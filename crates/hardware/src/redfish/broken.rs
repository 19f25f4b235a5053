//! Optional resources that a BMC links to, and fails to serve.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::StatusCode;

use super::answer::Answer;
use crate::HardwareError;

/// Other errors, such as 503 during the host's start, say that a later attempt will succeed.
const STATUSES: [StatusCode; 2] = [StatusCode::BAD_REQUEST, StatusCode::INTERNAL_SERVER_ERROR];

const PAUSE: Duration = Duration::from_secs(1);
const RETRIES: usize = 2;

/// The errors of the resources that one reading has left out.
#[derive(Debug, Clone, Default)]
pub(super) struct Broken(Arc<Mutex<Vec<String>>>);

impl Broken {
    /// The response, unless the resource is broken. Only the first broken ones are retried, so
    /// that a shelf of them does not take minutes.
    pub(super) async fn skip<F>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<Option<Answer>, HardwareError>
    where
        F: Future<Output = Result<Answer, HardwareError>>,
    {
        let mut retries = if self.errors().is_empty() { RETRIES } else { 0 };
        loop {
            let answer = read().await?;
            if !STATUSES.contains(&answer.status) {
                return Ok(Some(answer));
            }
            if retries == 0 {
                let error = format!("{}: {}", answer.request.line, answer.status);
                self.0.lock().push(error);
                return Ok(None);
            }
            retries -= 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(super) fn errors(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}
