//! Piggybacks the commit index on the next entries.
//!
//! Raft sends each follower a separate message for every commit. That doubles the messages, and
//! wakes the followers just when the leader must respond to a client. Such a message is therefore
//! delayed briefly, and dropped if another supersedes it. It is not delayed while a member is
//! waiting for the commit.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use crate::raft::TypeConfig;

/// The longest delay of a commit notification that no member waits for.
pub(super) const LINGER: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<TypeConfig>;

/// The highest log index that another member must apply to respond to a client. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Awaited(watch::Sender<u64>);

impl Awaited {
    /// Notes that a member waits for the entry at `index`.
    pub(super) fn note(&self, index: u64) {
        self.0.send_if_modified(|newest| std::mem::replace(newest, index.max(*newest)) < index);
    }

    /// Resolves once a member waits for an entry after `index`.
    async fn after(&self, index: u64) {
        // Cannot fail: `self` owns the sender.
        let _ = self.0.subscribe().wait_for(|newest| *newest > index).await;
    }
}

/// Filters the requests to one follower: one without entries is dropped if another follows within
/// `linger`. The first is never delayed, because it may be a heartbeat or a probe.
pub(super) fn piggybacked(
    requests: impl Stream<Item = Request> + Unpin,
    awaited: Awaited,
    linger: Duration,
) -> impl Stream<Item = Request> {
    let start = (requests.fuse(), awaited, None);
    stream::unfold(start, move |(mut requests, awaited, told)| async move {
        let mut request = requests.next().await?;
        let until = tokio::time::Instant::now() + linger;
        while let Some(told) = told
            && request.entries.is_empty()
        {
            let next = tokio::select! {
                biased;
                next = requests.next() => next,
                () = awaited.after(told) => None,
                () = tokio::time::sleep_until(until) => None,
            };
            let Some(next) = next else { break };
            request = next;
        }
        let told = request.leader_commit.map(|committed| committed.index);
        Some((request, (requests, awaited, told)))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::stream::BoxStream;

    use super::*;
    use crate::MemberId;
    use crate::raft::{Entry, EntryPayload, LogId, Vote};

    const FOR_EVER: Duration = Duration::from_secs(3600);

    /// A request with the commit index `committed`, and `entries` entries after it.
    fn request((committed, entries): (u64, u64)) -> Request {
        let id = |index| LogId::new(1_u64.into(), index);
        let entry = |nth| Entry { log_id: id(committed + nth), payload: EntryPayload::Blank };
        Request {
            vote: Vote::new(1, MemberId(1)),
            prev_log_id: Some(id(committed)),
            entries: (1..=entries).map(entry).collect(),
            leader_commit: Some(id(committed)),
        }
    }

    /// The output for an input stream that yields `given` and stays open.
    fn sent(
        given: Vec<(u64, u64)>,
        awaited: &Awaited,
        linger: Duration,
    ) -> BoxStream<'static, (u64, usize)> {
        let requests = stream::iter(given).map(request).chain(stream::pending());
        let sent = piggybacked(requests, awaited.clone(), linger);
        sent.map(|sent| (sent.leader_commit.unwrap().index, sent.entries.len())).boxed()
    }

    fn at_once(sent: &mut BoxStream<'static, (u64, usize)>) -> Vec<(u64, usize)> {
        std::iter::from_fn(|| sent.next().now_or_never()?).collect()
    }

    #[tokio::test]
    async fn sends_entries_and_first_request_immediately() {
        let given = vec![(1, 0), (1, 2), (2, 0), (3, 0), (3, 1), (4, 0)];
        let mut sent = sent(given, &Awaited::default(), FOR_EVER);
        assert_eq!(at_once(&mut sent), [(1, 0), (1, 2), (3, 1)]);
    }

    #[tokio::test]
    async fn sends_awaited_commit_immediately() {
        let awaited = Awaited::default();
        let mut sent = sent(vec![(1, 1), (2, 0)], &awaited, FOR_EVER);
        awaited.note(1);
        assert_eq!(at_once(&mut sent), [(1, 1)]);
        awaited.note(2);
        awaited.note(1);
        assert_eq!(at_once(&mut sent), [(2, 0)]);
    }

    #[tokio::test]
    async fn sends_last_commit_after_linger() {
        let mut sent = sent(vec![(1, 1), (2, 0)], &Awaited::default(), LINGER).skip(1);
        let last = tokio::time::timeout(Duration::from_secs(10), sent.next()).await;
        assert_eq!(last, Ok(Some((2, 0))));
        let ended = stream::iter([(1, 1), (2, 0)]).map(request);
        assert_eq!(
            piggybacked(ended, Awaited::default(), FOR_EVER).count().now_or_never(),
            Some(2)
        );
    }
}
