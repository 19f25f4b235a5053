//! Keeps a member that started empty out of elections until it has caught up.
//!
//! It receives the log from the beginning, where its id may be that of the only voter. It would
//! elect itself there, and replace the cluster's history with that prefix.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::sleep;

use crate::read::Reader;
use crate::route::Route;
use crate::{MemberId, checked_file};

/// An empty file in the data directory, so that a restart does not end the wait.
pub(crate) const FILE: &str = "catching-up";

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct CatchUp(PathBuf);

impl CatchUp {
    /// `None` if the member has caught up before.
    pub(crate) fn begin(dir: &Path, is_empty: bool) -> io::Result<Option<Self>> {
        let path = dir.join(FILE);
        if is_empty {
            checked_file::replace(&path, &[])?;
        }
        Ok(path.exists().then_some(Self(path)))
    }

    /// `configured` are the members in its file.
    pub(crate) async fn run(self, route: Route, reader: Reader, configured: BTreeSet<MemberId>) {
        let has_leader = || route.raft.server_metrics().borrow_watched().current_leader.is_some();
        let confirmed = async {
            while !has_leader() || reader.confirm().await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        // A new cluster has no leader to catch up with.
        let is_founding = || {
            let metrics = route.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let group = &metrics.membership_config;
            let is_led_by_other = metrics.vote.leader_id.voted_for != route.member_id;
            group.log_id().is_some_and(|id| id.index == 0)
                && group.voter_ids().collect::<BTreeSet<_>>() == configured
                && (configured.len() > 1 || metrics.vote.leader_id.term == 0 || !is_led_by_other)
        };
        let founding = async {
            while !is_founding() {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = confirmed => {}
            () = founding => {}
        }
        route.raft.runtime_config().elect(true);
        let removed = std::fs::remove_file(&self.0)
            .and_then(|()| std::fs::File::open(self.0.with_file_name("."))?.sync_all());
        if let Err(error) = removed {
            tracing::warn!(%error, file = %self.0.display(), "cannot remove a file");
        }
    }
}
