//! Detects that this member was removed.
//!
//! A removed member receives no more entries, and the leader's notice may be lost. Without this
//! check it would wait for a leader forever, and forward commands whose results it never sees.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio_util::sync::CancellationToken;

use crate::MemberId;
use crate::form::{Role, ask};
use crate::route::Route;
use crate::standing::MemberIdentity;

/// The interval at which a member without a leader queries its peers for its role.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Stops this member once its peers report that it was removed.
pub(crate) struct Removal {
    pub(crate) route: Route,
    pub(crate) identity: MemberIdentity,
}

impl Removal {
    /// Runs until this member was removed, or the ledger is shut down.
    pub(crate) async fn run(self, stopping: CancellationToken) {
        tokio::select! {
            () = stopping.cancelled() => {}
            () = self.look() => {}
        }
    }

    async fn look(&self) {
        loop {
            let others = self.others_without_leader();
            if !others.is_empty() {
                let roles = ask(&self.route, &others).await;
                let told = |role: Role| roles.values().flatten().any(|told| *told == role);
                if told(Role::Stranger) && !told(Role::Voter) && !told(Role::Learner) {
                    return self.identity.refuse(removed(self.route.member_id));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The peers to query. Empty while there is a leader, or until this member's addition is
    /// committed.
    fn others_without_leader(&self) -> BTreeMap<MemberId, String> {
        let metrics = self.route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.committed_membership_config.membership();
        if self.route.present_leader(&metrics).is_some()
            || members.get_node(&self.route.member_id).is_none()
        {
            return BTreeMap::new();
        }
        let others = members.nodes().filter(|(id, _)| **id != self.route.member_id);
        others.map(|(id, at)| (*id, at.address.clone())).collect()
    }
}

/// The error message of a removed member.
pub(crate) fn removed(id: MemberId) -> String {
    format!(
        "API service {id} was removed from the site; stop it, and empty its directory before it is added again"
    )
}
