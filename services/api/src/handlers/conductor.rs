//! The operations that conductors call: commands and heartbeats.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_access::{Identity, Refusal, Who};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::{Command, CommandBody, ErrorKind, FeatureLevel, Invalid, RequestError};
use bessemer_ledger::StoredEvent;
use bessemer_proto::v1;
use futures::StreamExt;
use prost::bytes::Bytes;
use tokio::time::{Instant, interval, sleep_until};
use tokio_stream::wrappers::IntervalStream;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::ledger_error;

/// A slice of the state: well below the limit of a message.
const STATE_SLICE_BYTES: usize = 1024 * 1024;

/// The keepalive interval of a replication stream. A conductor gives up after three intervals.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// With many conductors, the heartbeats of this period share one confirmation of leadership by the
/// other members.
const CONFIRMATION_PERIOD_MILLISECONDS: u128 = 100;

/// So few conductors would seldom share a confirmation, and do not wait for one.
const CONDUCTORS_UNBATCHED_MAX: usize = 3;

impl Api {
    pub(crate) async fn propose(
        &self,
        requester: &Requester,
        request: v1::ProposeRequest,
    ) -> Result<v1::ProposeResponse, RequestError> {
        check_level(request.feature_level)?;
        let conductor = conductor(&requester.who);
        let commands = decode(&request.commands)?;
        if let Some(conductor) = &conductor {
            for command in &commands {
                self.check_job(conductor, command)?;
            }
        }
        let proposed = self.commits.propose(commands).await.map_err(ledger_error::proposing)?;
        let outcomes = proposed.outcomes.iter().map(|outcome| {
            serde_json::to_vec(outcome).expect("outcomes hold only strings and numbers")
        });
        Ok(v1::ProposeResponse { outcomes: outcomes.collect(), revision: proposed.revision.0 })
    }

    pub(crate) async fn heartbeat(
        &self,
        requester: &Requester,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, RequestError> {
        check_level(request.condition.as_ref().map_or(0, |it| it.feature_level))?;
        let caller = conductor(&requester.who);
        let conductor = ConductorId::try_new(&request.conductor_id)?;
        if let Some(caller) = &caller {
            self.check_name(caller, &conductor)?;
        }
        let incarnation = request.incarnation.parse()?;
        let registered = self.renew(&conductor, incarnation, request.progress, request.condition);
        // Another leader has waited, so only this member was away, and not the whole site.
        self.has_awaited_notice.fetch_or(registered && request.has_lease, Ordering::Relaxed);
        let may_grant =
            || self.has_awaited_notice.load(Ordering::Relaxed) || self.site().hosts.is_empty();
        if !(registered && self.leads().await && may_grant()) {
            return Ok(v1::HeartbeatResponse { registered, ..v1::HeartbeatResponse::default() });
        }
        let voters = self.ledger.status().members.into_iter().filter(|member| member.voter);
        Ok(v1::HeartbeatResponse {
            registered,
            lease_milliseconds: self.lease_milliseconds(),
            time: Some(bessemer_runtime::clock::now().into()),
            voter_addresses: voters.map(|member| member.address).collect(),
        })
    }
}

/// The end of the current confirmation period.
fn next_confirmation() -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let elapsed = START.elapsed().as_millis() + 1;
    let end = elapsed.next_multiple_of(CONFIRMATION_PERIOD_MILLISECONDS);
    *START + Duration::from_millis(u64::try_from(end).unwrap_or_default())
}

/// The calling conductor, if callers are authenticated.
fn conductor(who: &Who) -> Option<Identity> {
    match who {
        Who::Known(identity) => Some(identity.clone()),
        Who::Unasked(_) | Who::Nobody => None,
    }
}

impl Api {
    /// Checks that a conductor may submit this command, and does so under its own name. Users'
    /// commands go through other operations, which authenticate the user.
    fn check_job(&self, caller: &Identity, command: &Command) -> Result<(), RequestError> {
        if command.actor != caller.actor() {
            return Err(self.denied(caller, &format!("a command by `{}`", command.actor)));
        }
        match &command.body {
            CommandBody::RegisterConductor { conductor, .. }
            | CommandBody::UnregisterConductor { conductor, .. }
            | CommandBody::ClaimNode { conductor, .. }
            | CommandBody::SyncPower { conductor, .. }
            | CommandBody::SyncHealth { conductor, .. }
            | CommandBody::SyncFirmware { conductor, .. }
            | CommandBody::AnnouncePublishing { conductor, .. }
            | CommandBody::AnnounceHttpUrl { conductor, .. }
            | CommandBody::ReportHealth { conductor, .. } => self.check_name(caller, conductor),
            CommandBody::ReleaseNode { .. }
            | CommandBody::ReportStep { .. }
            | CommandBody::BeginPower { .. }
            | CommandBody::ReportPower { .. }
            | CommandBody::ReportManagement { .. }
            | CommandBody::ResetAgent { .. }
            | CommandBody::ExpireIdleAgent { .. }
            | CommandBody::RecordMachine { .. }
            | CommandBody::ExtendPlan { .. }
            | CommandBody::RecordCheckpoint { .. }
            | CommandBody::Observe { .. }
            | CommandBody::ReportBoot { .. }
            | CommandBody::ReportInstaller { .. } => Ok(()),
            other => Err(self.denied(caller, &format!("the command {}", other.name()))),
        }
    }

    fn check_name(&self, caller: &Identity, conductor: &ConductorId) -> Result<(), RequestError> {
        if caller.name == conductor.as_str() {
            return Ok(());
        }
        Err(self.denied(caller, &format!("a request for conductor `{conductor}`")))
    }

    fn denied(&self, caller: &Identity, what: &str) -> RequestError {
        let refusal = Refusal::Denied {
            who: caller.to_string(),
            what: "bessemer.v1.ConductorService".to_owned(),
            needed: format!(
                "another caller for {what}; a conductor's id is the name in its certificate"
            ),
        };
        self.guard.note(&refusal);
        RequestError::from(refusal)
    }

    /// Records a heartbeat. Returns false if the conductor must register first.
    fn renew(
        &self,
        conductor: &ConductorId,
        incarnation: Incarnation,
        progress: Vec<v1::NodeProgress>,
        condition: Option<v1::ConductorCondition>,
    ) -> bool {
        let state = self.ledger.state();
        let now = Instant::now();
        let registered = self.leases.lock().renew(&state, conductor, incarnation, now.into_std());
        if !registered {
            return false;
        }
        let of_its_nodes = progress.into_iter().filter_map(|progress| {
            let node: NodeId = progress.node_id.parse().ok()?;
            let owner = state.node(node).and_then(|node| state.owner(node));
            (owner == Some(conductor)).then_some((node, progress.progress?))
        });
        self.progress.lock().note(of_its_nodes, now);
        self.conditions
            .lock()
            .note(condition.map(|condition| (conductor.to_string(), condition)), now);
        true
    }

    /// Whether this member leads, confirmed by a majority.
    async fn leads(&self) -> bool {
        let leadership = self.ledger.leadership();
        if !*leadership.borrow() {
            return false;
        }
        if self.ledger.look(|state| {
            state.conductors().filter(|it| it.online).nth(CONDUCTORS_UNBATCHED_MAX).is_some()
        }) {
            sleep_until(next_confirmation()).await;
        }
        self.ledger.catch_up().await.is_ok() && *leadership.borrow()
    }

    /// Repeats a message while this member has a leader. A conductor that receives nothing fails
    /// over.
    pub(super) fn keepalives<T: Clone + Send>(
        &self,
        message: T,
    ) -> impl futures::Stream<Item = Result<T, RequestError>> + Send + use<T> {
        let ledger = self.ledger.clone();
        IntervalStream::new(interval(KEEPALIVE_INTERVAL)).filter_map(move |_| {
            std::future::ready(ledger.status().leader.map(|_| Ok(message.clone())))
        })
    }
}

/// An event without the fields that repeat its record, which conductors decode anyway.
pub(super) fn as_stored(StoredEvent { revision, record, hash }: StoredEvent) -> v1::Event {
    v1::Event { revision: revision.0, record, hash: hash.0.to_vec().into(), ..v1::Event::default() }
}

fn decode(commands: &[Vec<u8>]) -> Result<Vec<Command>, Invalid> {
    commands
        .iter()
        .enumerate()
        .map(|(place, command)| {
            Command::decode(command).map_err(|error| {
                let field = format!("commands[{place}]");
                let value = String::from_utf8_lossy(command);
                Invalid::new(&field, &value, format!("is not a command: {error}"))
            })
        })
        .collect()
}

/// An encoded state in slices that fit into a message.
pub(super) fn slices(bytes: Bytes) -> impl Iterator<Item = Bytes> {
    let starts = (0..bytes.len()).step_by(STATE_SLICE_BYTES);
    starts.map(move |start| bytes.slice(start..bytes.len().min(start + STATE_SLICE_BYTES)))
}

/// Refuses a conductor of another feature level, which would fold events differently.
pub(super) fn check_level(level: u32) -> Result<(), RequestError> {
    if FeatureLevel(level) == FeatureLevel::CURRENT {
        return Ok(());
    }
    let version = env!("CARGO_PKG_VERSION");
    let message =
        format!("the API services run version {version}; restart this conductor with that version");
    Err(ErrorKind::Upgrading { message }.into())
}

pub(super) fn unencoded(error: &dyn std::fmt::Display) -> RequestError {
    tracing::error!(%error, "the state cannot be encoded");
    ErrorKind::Stored { what: "the state cannot be encoded".to_owned() }.into()
}
