//! Completes a rolling upgrade by raising the feature level to the one that all members support.

use std::time::Duration;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Command, CommandBody, FeatureLevel, State, Timestamp};
use futures::future::try_join_all;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};
use uuid::Uuid;

use crate::MemberId;
use crate::entry::Encoded;
use crate::network::{from_message, to_message};
use crate::propose::Proposer;
use crate::route::Route;
use crate::view::View;

/// The interval for polling the members' feature levels.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The highest level that the readers of the ledger support.
pub(crate) type LevelLimit = Box<dyn Fn(&State) -> FeatureLevel + Send + Sync>;

/// Raises the feature level when this member leads.
pub(crate) struct Upgrade {
    pub(crate) limit: LevelLimit,
    pub(crate) route: Route,
    pub(crate) view: View,
    pub(crate) leadership: watch::Receiver<bool>,
    pub(crate) proposer: Proposer,
}

impl Upgrade {
    /// Runs until the cluster reaches this version's feature level.
    pub(crate) async fn run(self, stopping: CancellationToken) {
        tokio::select! {
            () = stopping.cancelled() => {}
            () = self.raise() => {}
        }
    }

    async fn raise(mut self) {
        // A new cluster gets its initial level together with its id.
        if !self.view.until(|reached| reached.is_named).await {
            return;
        }
        loop {
            let level = self.view.look(State::feature_level);
            if level >= FeatureLevel::SUPPORTED {
                return;
            }
            if self.leadership.wait_for(|leads| *leads).await.is_err() {
                return;
            }
            let supported = supported_by_all(&self.route).await;
            match supported.map(|supported| supported.min((self.limit)(&self.view.state()))) {
                Ok(supported) if supported > level => self.propose(supported).await,
                Ok(_) => {}
                Err(status) => {
                    let reason = status.message();
                    tracing::debug!(reason, %level, "cannot query all feature levels");
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn propose(&self, to: FeatureLevel) {
        let body = CommandBody::RaiseFeatureLevel { to };
        match self.proposer.propose(vec![own_command(self.route.member_id, body)], false).await {
            Ok(_) => tracing::info!(%to, "every member is upgraded"),
            Err(refused) => tracing::warn!(?refused, "the feature level is not raised yet"),
        }
    }
}

/// A command whose actor is the member itself.
pub(crate) fn own_command(member: MemberId, body: CommandBody) -> Encoded {
    Encoded::new(Command::new(
        CommandId::new(Uuid::new_v4()),
        format!("member/{member}"),
        Timestamp::from(bessemer_runtime::clock::now()),
        body,
    ))
}

/// Queries all members, and returns the lowest supported level. Fails if one is unreachable or
/// lacks the RPC, because its level is then unknown.
pub(crate) async fn supported_by_all(route: &Route) -> Result<FeatureLevel, Status> {
    let others: Vec<_> = {
        let metrics = route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes();
        let members = members.map(|(id, member)| (*id, member.address.clone()));
        members.filter(|(id, _)| *id != route.member_id).collect()
    };
    let answers = others.iter().map(|(id, address)| async move {
        let client = route.client(*id, address);
        let mut client = client.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let mut request = Request::new(to_message(&())?);
        request.set_timeout(ANSWER_TIMEOUT);
        from_message::<FeatureLevel>(client.get_feature_level(request).await?.get_ref())
    });
    let supported = try_join_all(answers).await?;
    Ok(supported.into_iter().fold(FeatureLevel::SUPPORTED, FeatureLevel::min))
}
