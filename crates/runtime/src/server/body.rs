//! The timeout of a request's body, and the bound on the memory of bodies that have not ended.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Bytes, HttpBody};
use axum::http::StatusCode;
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

/// The timeout of a body, plus a second for every [`BYTES_PER_SECOND_MIN`] that have arrived.
const TIMEOUT: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: usize = 256 << 10;

/// Memory for the unfinished bodies of a listener: two of the largest that any route takes.
const LARGE_BUDGET_BYTES: usize = 128 << 20;

/// The start of each body comes from a budget of its own, so that large uploads cannot keep ordinary requests out.
const SMALL_BUDGET_BYTES: usize = 32 << 20;
const SMALL_BYTES: usize = 64 << 10;

/// The memory of one listener for unfinished bodies. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            small: Arc::new(Semaphore::new(SMALL_BUDGET_BYTES)),
            large: Arc::new(Semaphore::new(LARGE_BUDGET_BYTES)),
        }
    }
}

/// A request's body. One that arrives without a pause costs neither a timer nor budget.
#[derive(Debug)]
pub(super) struct Limited {
    body: Incoming,
    budget: Budget,
    /// Set to the HTTP status for the client when the body is refused.
    refusal: Arc<OnceLock<StatusCode>>,
    received_bytes: usize,
    small: Option<OwnedSemaphorePermit>,
    large: Option<OwnedSemaphorePermit>,
    /// When the body was first waited for, and its deadline.
    timer: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl Limited {
    pub(super) const fn new(
        body: Incoming,
        budget: Budget,
        refusal: Arc<OnceLock<StatusCode>>,
    ) -> Self {
        Self { body, budget, refusal, received_bytes: 0, small: None, large: None, timer: None }
    }

    /// Ready when the body may not be waited for any longer.
    fn poll_refusal(&mut self, cx: &mut Context<'_>) -> Poll<(StatusCode, Status)> {
        let small_bytes = self.received_bytes.min(SMALL_BYTES);
        let fits = reserve(&self.budget.small, &mut self.small, small_bytes).and_then(|()| {
            reserve(&self.budget.large, &mut self.large, self.received_bytes - small_bytes)
        });
        if fits.is_none() {
            let status = Status::unavailable("too many uploads are in progress; retry later");
            return Poll::Ready((StatusCode::SERVICE_UNAVAILABLE, status));
        }
        let (since, timer) = self
            .timer
            .get_or_insert_with(|| (Instant::now(), Box::pin(sleep_until(Instant::now()))));
        let deadline = *since
            + TIMEOUT
            + Duration::from_secs((self.received_bytes / BYTES_PER_SECOND_MIN) as u64);
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        ready!(timer.as_mut().poll(cx));
        Poll::Ready((
            StatusCode::REQUEST_TIMEOUT,
            Status::deadline_exceeded("the request's body did not arrive in time"),
        ))
    }
}

/// Raises `held` to `bytes`; `None` if the budget does not have that.
fn reserve(
    budget: &Arc<Semaphore>,
    held: &mut Option<OwnedSemaphorePermit>,
    bytes: usize,
) -> Option<()> {
    let missing = bytes - held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
    if missing > 0 {
        let more = Arc::clone(budget).try_acquire_many_owned(u32::try_from(missing).ok()?).ok()?;
        match held {
            Some(held) => held.merge(more),
            None => *held = Some(more),
        }
    }
    Some(())
}

impl HttpBody for Limited {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            let (http, grpc) = ready!(self.poll_refusal(cx));
            self.refusal.set(http).ok();
            return Poll::Ready(Some(Err(grpc.into())));
        };
        if let Some(Ok(frame)) = &frame {
            self.received_bytes += frame.data_ref().map_or(0, Bytes::len);
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
