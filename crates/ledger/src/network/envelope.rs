//! Metadata on every message between members, which lets the wrong recipient reject it.
//!
//! An address may have passed to another member. After a restore, old members may also still be
//! running, with the same cluster id but a different history.

use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::MemberId;

/// The recipient's member id.
const TO: &str = "x-bessemer-to-member";

/// The sender's history id; absent until it has one.
const HISTORY: &str = "x-bessemer-history";

/// Adds the metadata to messages for member `to`.
#[derive(Debug, Clone)]
pub(crate) struct Envelope {
    pub(super) to: MemberId,
    pub(super) history: watch::Receiver<Option<String>>,
}

impl Interceptor for Envelope {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(TO, MetadataValue::from(self.to.0));
        if let Some(history) = value(&self.history) {
            metadata.insert(HISTORY, history);
        }
        Ok(request)
    }
}

/// Rejects a message that is meant for another member or history.
pub(super) fn check(
    metadata: &MetadataMap,
    me: MemberId,
    history: &watch::Receiver<Option<String>>,
) -> Result<(), Status> {
    let to = metadata.get(TO).and_then(|to| to.to_str().ok()?.parse().ok()).map(MemberId);
    if to.is_some_and(|to| to != me) {
        return Err(Status::failed_precondition(format!("this is member {me}")));
    }
    match (value(history), metadata.get(HISTORY)) {
        (Some(ours), Some(theirs)) if ours != theirs => Err(Status::failed_precondition(format!(
            "member {me} has history {}, not {}: it belongs to another cluster, or to this one before it was restored",
            ours.to_str().unwrap_or_default(),
            theirs.to_str().unwrap_or_default(),
        ))),
        _ => Ok(()),
    }
}

/// Whether the sender is a member, and therefore applies the log too.
pub(super) fn is_from_member(metadata: &MetadataMap) -> bool {
    metadata.contains_key(TO)
}

fn value(history: &watch::Receiver<Option<String>>) -> Option<MetadataValue<Ascii>> {
    MetadataValue::try_from(history.borrow().as_ref()?).ok()
}
