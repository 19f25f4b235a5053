//! A user's open call. It is charged to the user's quota until its last byte is sent, and is ended
//! if the client stops reading or its token is revoked.

use std::pin::Pin;
use std::sync::{Arc, Once, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_access::{Guard, SiteToken};
use bessemer_runtime::server::Disconnect;
use http_body::{Body as HttpBody, Frame};
use parking_lot::{Mutex, MutexGuard};
use prost::bytes::Bytes;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

use super::quota::{Charge, Quota, Resource};

/// The time for which a response may stay unread, plus a second per [`BYTES_PER_SECOND_MIN`].
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// Smaller unary responses are not watched.
const WATCHED_BYTES: usize = 16 << 10;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time in which the client of a revoked token can read the end of its stream.
const REVOKED_GRACE: Duration = Duration::from_secs(5);

pub(super) struct Call {
    quota: Arc<Quota>,
    _open: (Charge, Option<Charge>),
    disconnect: Disconnect,
    unsent: Mutex<Unsent>,
    watchdog: Once,
    revoked: CancellationToken,
}

struct Unsent {
    /// The messages that are not in a frame yet.
    messages: Vec<Charge>,
    bytes: usize,
    progressed_at: Instant,
}

impl Call {
    pub(super) fn open(
        quota: Arc<Quota>,
        is_stream: bool,
        disconnect: Disconnect,
    ) -> Result<Arc<Self>, Status> {
        let charge = |resource| {
            quota.charge(resource, 1).map_err(|it| Status::resource_exhausted(it.to_string()))
        };
        let open =
            (charge(Resource::Calls)?, is_stream.then(|| charge(Resource::Streams)).transpose()?);
        let unsent = Unsent { messages: Vec::new(), bytes: 0, progressed_at: Instant::now() };
        let call = Arc::new(Self {
            quota,
            _open: open,
            disconnect,
            unsent: Mutex::new(unsent),
            watchdog: Once::new(),
            revoked: CancellationToken::new(),
        });
        if is_stream {
            call.watch();
        }
        Ok(call)
    }

    pub(super) fn charge_request(&self, bytes: usize) -> Result<Charge, Status> {
        let charge = self.quota.charge(Resource::RequestBytes, bytes);
        charge.map_err(|it| Status::resource_exhausted(it.to_string()))
    }

    /// A change may be committed by now, so the error is one that clients retry with the same id.
    pub(super) fn charge_response(self: &Arc<Self>, message: Bytes) -> Result<Bytes, Status> {
        let charge = self.quota.charge(Resource::UnsentBytes, message.len());
        let charge = charge.map_err(|it| Status::unavailable(it.to_string()))?;
        let mut unsent = self.unsent();
        if unsent.bytes == 0 {
            unsent.progressed_at = Instant::now();
        }
        unsent.bytes += message.len();
        unsent.messages.push(charge);
        if message.len() > WATCHED_BYTES {
            self.watch();
        }
        Ok(message)
    }

    /// Cancelled once the call's token has ended.
    pub(super) const fn revoked(&self) -> &CancellationToken {
        &self.revoked
    }

    /// Ends the call when its token does.
    pub(super) fn end_with(self: &Arc<Self>, guard: Guard, token: SiteToken) {
        let call = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(CHECK_INTERVAL).await;
            while call.strong_count() > 0 && !guard.has_ended(&token).await {
                sleep(CHECK_INTERVAL).await;
            }
            call.upgrade().inspect(|call| call.revoked.cancel());
            sleep(REVOKED_GRACE).await;
            call.upgrade().inspect(|call| call.disconnect.now());
        });
    }

    fn unsent(&self) -> MutexGuard<'_, Unsent> {
        self.unsent.lock()
    }

    fn is_stalled(&self) -> bool {
        let unsent = self.unsent();
        let allowance = Duration::from_secs((unsent.bytes / BYTES_PER_SECOND_MIN) as u64);
        unsent.bytes > 0 && unsent.progressed_at.elapsed() > STALL_TIMEOUT + allowance
    }

    fn watch(self: &Arc<Self>) {
        self.watchdog.call_once(|| drop(tokio::spawn(watch(Arc::downgrade(self)))));
    }

    /// The response's body, whose frames hold the charges of their messages.
    pub(super) fn sending(self: Arc<Self>, body: Body) -> Body {
        Body::new(Sending { body, call: self })
    }
}

async fn watch(call: Weak<Call>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(call) = call.upgrade() else { return };
        if call.is_stalled() {
            return call.disconnect.now();
        }
    }
}

struct Sending {
    body: Body,
    call: Arc<Call>,
}

/// The data of a frame. The connection drops it once it is sent.
struct UnsentFrame {
    data: Bytes,
    messages: Vec<Charge>,
    call: Arc<Call>,
}

impl AsRef<[u8]> for UnsentFrame {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for UnsentFrame {
    fn drop(&mut self) {
        let mut unsent = self.call.unsent();
        unsent.bytes -= self.messages.iter().map(Charge::amount).sum::<usize>();
        unsent.progressed_at = Instant::now();
    }
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(cx).map_ok(|frame| {
            frame.map_data(|data| {
                let messages = std::mem::take(&mut self.call.unsent().messages);
                Bytes::from_owner(UnsentFrame { data, messages, call: Arc::clone(&self.call) })
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
