//! Whether a connection has a request in progress.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use http_body::{Frame, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

/// The requests of one connection. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Activity(Arc<Mutex<Requests>>);

#[derive(Debug, Default)]
struct Requests {
    in_progress: usize,
    last_ended_at: Option<Instant>,
}

impl Activity {
    fn lock(&self) -> MutexGuard<'_, Requests> {
        self.0.lock()
    }

    /// Counts a request until the result is dropped.
    pub(super) fn begin(&self) -> InProgress {
        self.lock().in_progress += 1;
        InProgress(self.clone())
    }

    /// Returns when no request has come within `first`, or none has been in progress for `later`.
    pub(super) async fn idle(&self, first: Duration, later: Duration) {
        let mut deadline = Instant::now() + first;
        loop {
            sleep_until(deadline).await;
            let (requests, now) = (self.lock(), Instant::now());
            deadline = match (requests.in_progress, requests.last_ended_at) {
                (0, Some(at)) if at + later > now => at + later,
                (0, _) => return,
                (_, _) => now + later,
            };
        }
    }
}

/// A request in progress.
#[derive(Debug)]
pub(super) struct InProgress(Activity);

impl InProgress {
    /// Keeps the request in progress until its response has been sent.
    pub(super) fn until_sent(self, body: Body) -> Sending {
        Sending { body, _in_progress: self }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut requests = self.0.lock();
        requests.in_progress -= 1;
        requests.last_ended_at = Some(Instant::now());
    }
}

/// The body of a response.
#[derive(Debug)]
pub(super) struct Sending {
    body: Body,
    _in_progress: InProgress,
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
