//! Streams stored events, then new ones.

use std::sync::Arc;

use bessemer_domain::{Revision, Tip};
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use tokio::sync::watch;

use crate::WatchError;
use crate::store::{Store, StoredEvent};

/// The largest batch in the stream.
const EVENTS_AT_ONCE_MAX: usize = 256;

struct Cursor {
    store: Arc<Store>,
    tips: watch::Receiver<Tip>,
    after: Revision,
}

/// Events after `after`, for ever. A member that is behind `after` waits until it gets there.
pub(crate) fn follow(
    store: Arc<Store>,
    tips: watch::Receiver<Tip>,
    after: Revision,
) -> BoxStream<'static, Result<Vec<StoredEvent>, WatchError>> {
    try_unfold(Cursor { store, tips, after }, |mut cursor| async move {
        let after = cursor.after;
        let reached = cursor.tips.wait_for(|tip| tip.revision > after).await;
        let upto = reached
            .map(|tip| tip.revision)
            .map_err(|_| WatchError::Stopped { resume_after: after })?;
        let events = cursor.store.events(after, upto, EVENTS_AT_ONCE_MAX)?;
        if let Some(last) = events.last() {
            cursor.after = last.revision;
        }
        Ok(Some((events, cursor)))
    })
    .boxed()
}
