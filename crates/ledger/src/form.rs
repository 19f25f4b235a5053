//! Bootstraps a cluster or joins an existing one, and tracks this member's leadership.
//!
//! A cluster is bootstrapped only after every initial member has reported that it knows of none,
//! and has recorded its admission on disk. A voter without that record has therefore lost its disk.
//! It is refused, because it has forgotten its votes and acknowledgements.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bessemer_domain::model::ids::ClusterId;
use bessemer_domain::{CommandBody, FeatureLevel};
use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};
use uuid::Uuid;

use crate::entry::Encoded;
use crate::network::{BadAddress, from_message, to_message};
use crate::propose::Proposer;
use crate::route::Route;
use crate::standing::{Admission, MemberIdentity};
use crate::view::View;
use crate::{MemberAddress, MemberId};

/// The delay between attempts to join or bootstrap.
const RETRY: Duration = Duration::from_millis(200);

/// The timeout of `GetRole`, which includes the peer's round trip to its leader.
const ROLE_TIMEOUT: Duration = Duration::from_secs(3);

/// A member's role, as reported by a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Role {
    /// The peer knows of no cluster.
    NoCluster,
    Voter,
    Learner,
    /// It is not a member.
    Stranger,
    /// A cluster exists, but no leader could confirm the role.
    Unconfirmed,
}

/// The next action of a member without data.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Form the cluster.
    Form,
    /// Wait for the existing cluster's leader.
    Join,
    /// Stop: this voter has lost its data.
    Lost,
    /// Retry later, for the given reason.
    Wait(String),
}

/// A failed attempt to found or join a cluster. It is shown as what the member waits for.
#[derive(Debug, thiserror::Error)]
enum FormError {
    #[error(transparent)]
    Address(#[from] BadAddress),
    #[error("API service {id} to join: {}", status.message())]
    Peer { id: MemberId, status: Status },
    #[error(transparent)]
    Admission(#[from] io::Error),
    #[error(transparent)]
    Raft(Box<dyn std::error::Error + Send + Sync>),
}

/// Joins or bootstraps a cluster, and assigns a new cluster its id.
pub(crate) struct Bootstrap {
    pub(crate) route: Route,
    pub(crate) members: BTreeMap<MemberId, String>,
    pub(crate) view: View,
    pub(crate) leadership: watch::Receiver<bool>,
    pub(crate) proposer: Proposer,
    pub(crate) identity: MemberIdentity,
    /// Set once the cluster has been founded.
    pub(crate) cluster_id: Option<ClusterId>,
}

impl Bootstrap {
    /// Runs until the cluster has its identity.
    pub(crate) async fn run(self, stopping: CancellationToken) {
        tokio::select! {
            () = stopping.cancelled() => {}
            () = self.form() => {}
        }
    }

    async fn form(mut self) {
        let initialised = matches!(self.route.raft.is_initialized().await, Ok(true));
        let admitted = *self.identity.admission().borrow() == Admission::Admitted;
        if !initialised && (!admitted || self.is_first()) {
            self.join_or_bootstrap().await;
        }
        // Any leader assigns the cluster id, in case the founder fails right after the bootstrap.
        while !self.view.reached().is_named {
            tokio::select! {
            _ = self.view.until(|reached| reached.is_named) => break,
            is_closed = async { self.leadership.wait_for(|leads| *leads).await.is_err() } => if is_closed { return; },
            }
            if let Err(refused) = self.name().await {
                tracing::warn!(?refused, "the site has no identity yet");
                tokio::time::sleep(RETRY).await;
            }
        }
        self.view.look(|state| self.identity.expect_cluster(self.cluster_id, state));
    }

    fn is_first(&self) -> bool {
        self.members.keys().next() == Some(&self.route.member_id)
    }

    /// Polls the peers until this member's role is known, or the founder admits it.
    async fn join_or_bootstrap(&self) {
        let mut admission = self.identity.admission();
        // The founder admits itself, so it must continue until the cluster exists.
        let founder = self.is_first();
        loop {
            let roles = ask(&self.route, &self.members).await;
            if !founder && *admission.borrow() == Admission::Admitted {
                return;
            }
            match verdict(&roles, founder) {
                Verdict::Form if self.cluster_id.is_some() => {
                    return self.identity.refuse("cluster_id is set, but no API service has that site's data: restore a backup \
                         (`bessemer init --restore`, `bessemer cluster restore`), or remove \
                         cluster_id to found a new site".to_owned());
                }
                Verdict::Form => match self.found().await {
                    Ok(()) => return,
                    Err(error) => self.identity.waits_for(error.to_string()),
                },
                Verdict::Join => match self.admit_self().await {
                    Ok(()) => return,
                    Err(error) => self.identity.waits_for(error.to_string()),
                },
                Verdict::Lost => {
                    let id = self.route.member_id;
                    return self.identity.refuse(format!(
                        "API service {id} is a voter of the site, but its data directory is empty: it has lost its vote and its log. Remove it (`bessemer cluster remove {id}`) and add it again, with an empty directory; on a host that `bessemer init` set up, repeat `init`"
                    ));
                }
                Verdict::Wait(what) => self.identity.waits_for(what),
            }
            let admitted =
                admission.wait_for(|admission| !founder && *admission == Admission::Admitted);
            if tokio::time::timeout(RETRY, admitted).await.is_ok() {
                return;
            }
        }
    }

    /// Records the admission on every initial member, then initializes Raft.
    async fn found(&self) -> Result<(), FormError> {
        for (id, address) in self.members.iter().filter(|(id, _)| **id != self.route.member_id) {
            let mut client = self.route.client(*id, address)?;
            let failed = |status| FormError::Peer { id: *id, status };
            let mut request = Request::new(to_message(&()).map_err(failed)?);
            request.set_timeout(ROLE_TIMEOUT);
            client.admit(request).await.map_err(failed)?;
        }
        self.admit_self().await?;
        let members: BTreeMap<_, _> = self
            .members
            .iter()
            .map(|(id, address)| (*id, MemberAddress { address: address.clone() }))
            .collect();
        match self.route.raft.initialize(members).await {
            Ok(()) => Ok(()),
            // An earlier attempt succeeded.
            Err(_) if matches!(self.route.raft.is_initialized().await, Ok(true)) => Ok(()),
            Err(error) => Err(FormError::Raft(error.into())),
        }
    }

    async fn admit_self(&self) -> Result<(), FormError> {
        let identity = self.identity.clone();
        let admitted = tokio::task::spawn_blocking(move || identity.admit()).await;
        Ok(admitted.map_err(io::Error::from)??)
    }

    async fn name(&self) -> Result<(), crate::propose::Refused> {
        let cluster_id = ClusterId::new(Uuid::new_v4());
        let body =
            CommandBody::InitialiseCluster { cluster_id, feature_level: FeatureLevel::CURRENT };
        let command = Encoded::own(self.route.member_id, body);
        self.proposer.propose(vec![command], false).await.map(drop)
    }
}

/// Queries each peer for this member's role.
pub(crate) async fn ask(
    route: &Route,
    members: &BTreeMap<MemberId, String>,
) -> BTreeMap<MemberId, Result<Role, Status>> {
    let others = members.iter().filter(|(id, _)| **id != route.member_id);
    join_all(others.map(|(id, address)| async move { (*id, ask_one(route, *id, address).await) }))
        .await
        .into_iter()
        .collect()
}

async fn ask_one(route: &Route, id: MemberId, address: &str) -> Result<Role, Status> {
    let client = route.client(id, address);
    let mut client = client.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let mut request = Request::new(to_message(&route.member_id)?);
    request.set_timeout(ROLE_TIMEOUT);
    from_message(client.get_role(request).await.map_err(crate::network::explain)?.get_ref())
}

/// Chooses the next action from the peers' responses.
fn verdict(roles: &BTreeMap<MemberId, Result<Role, Status>>, is_first: bool) -> Verdict {
    let told = |role: Role| roles.values().flatten().any(|told| *told == role);
    if told(Role::Voter) {
        return Verdict::Lost;
    }
    if told(Role::Learner) || told(Role::Stranger) {
        return Verdict::Join;
    }
    let waits: Vec<_> = roles
        .iter()
        .filter_map(|(id, told)| match told {
            Ok(Role::Unconfirmed) => Some(format!("API service {id} to find a leader")),
            Ok(_) => None,
            Err(status) => Some(format!("a response from API service {id} ({})", status.message())),
        })
        .collect();
    match (waits.is_empty(), is_first) {
        (false, _) => Verdict::Wait(waits.join(", ")),
        (true, true) => Verdict::Form,
        (true, false) => {
            Verdict::Wait("the API service with the lowest id to form the site".to_owned())
        }
    }
}

/// Publishes whether this member is the leader.
pub(crate) struct Leadership {
    route: Route,
    view: View,
    leads: watch::Sender<bool>,
}

impl Leadership {
    pub(crate) fn new(route: Route, view: View) -> (Self, watch::Receiver<bool>) {
        let (leads, receiver) = watch::channel(false);
        (Self { route, view, leads }, receiver)
    }

    /// Runs until the ledger is shut down.
    pub(crate) async fn run(self, stopping: CancellationToken) {
        tokio::select! {
            () = stopping.cancelled() => {}
            () = self.follow() => {}
        }
        self.leads.send_replace(false);
    }

    async fn follow(&self) {
        let mut changes = self.route.raft.server_metrics();
        loop {
            let term = {
                let metrics = changes.borrow_watched();
                (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
            };
            if let Some(term) = term {
                let caught_up = self.view.until(|reached| {
                    reached.last_applied.is_some_and(|applied| applied.leader_id.term >= term)
                });
                tokio::select! {
                    caught_up = caught_up => {
                        if !caught_up {
                            return;
                        }
                    }
                    changed = changes.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        continue;
                    }
                }
            }
            let leads = term.is_some();
            self.leads.send_if_modified(|shown| std::mem::replace(shown, leads) != leads);
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(told: &[Result<Role, &str>]) -> BTreeMap<MemberId, Result<Role, Status>> {
        let told = told.iter().map(|told| told.map_err(Status::unavailable));
        (2..).map(MemberId).zip(told).collect()
    }

    #[test]
    fn first_member_bootstraps_if_no_cluster_exists() {
        let none = Ok(Role::NoCluster);
        assert_eq!(verdict(&roles(&[]), true), Verdict::Form);
        assert_eq!(verdict(&roles(&[none, none]), true), Verdict::Form);
        assert!(matches!(verdict(&roles(&[none, none]), false), Verdict::Wait(_)));
    }

    #[test]
    fn bootstrap_waits_for_all_peers() {
        let cases = [
            [Ok(Role::NoCluster), Err("refused")],
            [Err("refused"), Err("refused")],
            [Ok(Role::NoCluster), Ok(Role::Unconfirmed)],
        ];
        for told in cases {
            let Verdict::Wait(what) = verdict(&roles(&told), true) else { panic!("{told:?}") };
            assert!(what.contains("API service 3"), "{what}");
        }
    }

    #[test]
    fn joins_existing_cluster_unless_voter_lost_data() {
        let silent = Err("refused");
        for told in [Role::Learner, Role::Stranger] {
            assert_eq!(verdict(&roles(&[silent, Ok(told)]), true), Verdict::Join);
        }
        for others in [silent, Ok(Role::NoCluster), Ok(Role::Unconfirmed), Ok(Role::Learner)] {
            assert_eq!(verdict(&roles(&[others, Ok(Role::Voter)]), true), Verdict::Lost);
        }
    }
}
