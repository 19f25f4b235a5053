//! Metadata on every message between members, which lets the wrong recipient reject it.
//!
//! An address may have passed to another member. After a restore, old members may also still be
//! running, with the same cluster id but a different history. Members of different feature levels
//! would decide commands differently.

use bessemer_domain::FeatureLevel;
use tokio::sync::watch;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::MemberId;

/// The recipient's member id.
const TO: &str = "x-bessemer-to-member";

/// The sender's history id or [`NO_HISTORY`], then [`AT_LEVEL`] and its feature level. Versions up to
/// 0.4.0 expect only the id, and so reject the messages of later ones. Their error quotes this value.
const HISTORY: &str = "x-bessemer-history";
const NO_HISTORY: &str = "none";
const AT_LEVEL: &str = " at feature level ";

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
        let value = format!(
            "{}{AT_LEVEL}{}",
            self.history.borrow().as_deref().unwrap_or(NO_HISTORY),
            FeatureLevel::CURRENT
        );
        let value = MetadataValue::try_from(value)
            .map_err(|_| Status::internal("the history id is not text"))?;
        metadata.insert(HISTORY, value);
        Ok(request)
    }
}

/// Replaces the refusal of a version up to 0.4.0, which takes the feature level for another history.
pub(crate) fn explain(refusal: Status) -> Status {
    if !refusal.message().contains(AT_LEVEL) {
        return refusal;
    }
    Status::failed_precondition(format!(
        "it runs an earlier version than {}; upgrade the site with `bessemer cluster upgrade`",
        env!("CARGO_PKG_VERSION")
    ))
}

/// Rejects a message that is meant for another member, feature level or history.
pub(super) fn check(
    metadata: &MetadataMap,
    me: MemberId,
    history: &watch::Receiver<Option<String>>,
) -> Result<(), Status> {
    let to = metadata.get(TO).and_then(|to| to.to_str().ok()?.parse().ok()).map(MemberId);
    if to != Some(me) {
        return Err(Status::failed_precondition(format!("this is API service {me}")));
    }
    let theirs = metadata.get(HISTORY).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let (theirs, level) = theirs.split_once(AT_LEVEL).unwrap_or_default();
    if level.parse() != Ok(FeatureLevel::CURRENT.0) {
        return Err(Status::failed_precondition(format!(
            "API service {me} runs version {}, and works only with API services of feature level {}; run `bessemer cluster upgrade`",
            env!("CARGO_PKG_VERSION"),
            FeatureLevel::CURRENT
        )));
    }
    match &*history.borrow() {
        Some(ours) if theirs != NO_HISTORY && ours != theirs => {
            Err(Status::failed_precondition(format!(
                "API service {me} has history {ours}, not {theirs}: it belongs to another site, or to this one before it was restored"
            )))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(sent_history: &str, own_history: &str) -> Status {
        let history = |id: &str| watch::channel(Some(id.to_owned())).1;
        let mut envelope = Envelope { to: MemberId(1), history: history(sent_history) };
        let request = envelope.call(Request::new(())).unwrap();
        check(request.metadata(), MemberId(1), &history(own_history)).unwrap_err()
    }

    #[test]
    fn only_the_refusal_of_an_earlier_version_is_replaced() {
        let released = Status::failed_precondition(
            "API service 1 has history a, not none at feature level 9: it belongs to another site, or \
             to this one before it was restored",
        );
        assert!(explain(released).message().starts_with("it runs an earlier version"));
        assert!(explain(refusal("b", "a")).message().contains("belongs to another site"));
    }
}
