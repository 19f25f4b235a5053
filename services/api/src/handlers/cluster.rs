//! The cluster itself.

use std::time::{Duration, SystemTime};

use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::site::HostState;
use bessemer_domain::{CommandBody, ErrorKind, FeatureLevel, Invalid, RequestError};
use bessemer_ledger::{Change, MemberId, MemberStatus};
use bessemer_proto::{message, v1};
use bessemer_runtime::disk::Space;
use bessemer_wire::conductor;
use futures::StreamExt;
use tokio::time::{Instant, sleep};

use crate::handlers::api::{Api, ResponseStream};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::ledger_error;

/// How long a new leader gets to learn the state of its followers. Until then it reports them as
/// down or behind.
const NEW_LEADER_DELAY: Duration = Duration::from_millis(500);

/// The level of the member's data.
pub(crate) fn feature_level(status: &bessemer_ledger::Status) -> FeatureLevel {
    status.conversion.as_ref().map_or(FeatureLevel::CURRENT, |it| it.level)
}

/// What a member needs before it can serve, with the operator's next step if there is one.
pub(crate) fn waits_for(status: &bessemer_ledger::Status) -> Option<String> {
    let Some(conversion) = &status.conversion else { return status.waits_for.clone() };
    let version = env!("CARGO_PKG_VERSION");
    let missing: Vec<_> = conversion.missing.iter().map(ToString::to_string).collect();
    Some(match status.leader {
        None => format!(
            "a majority of the API services to run version {version}, which then converts the data; run \
             `bessemer cluster upgrade`, or restart all other hosts with this version now"
        ),
        Some(leader) if missing.is_empty() => format!(
            "API service {leader} to convert the data; that API service's status says if it waits for another"
        ),
        Some(_) => format!(
            "API service {} to run version {version}, because it may have the last events; restart it with \
             this version or, if it is lost, recover with `bessemer init --recover` or `bessemer cluster recover`",
            missing.join(" and API service ")
        ),
    })
}

impl Api {
    /// Reports this member's local view, so that it works without a leader.
    #[expect(clippy::unused_async, reason = "every operation is async")]
    pub(crate) async fn get_status(
        &self,
        _requester: &Requester,
        _request: v1::GetStatusRequest,
    ) -> Result<v1::ClusterStatus, RequestError> {
        let (status, state) = (self.ledger.status(), self.ledger.state());
        // Unconverted data is loaded only in part.
        let tip =
            if status.conversion.is_some() { bessemer_domain::Tip::default() } else { state.tip() };
        let unapplied = self.config.data_dir.join(bessemer_ledger::UNAPPLIED_FILE);
        Ok(v1::ClusterStatus {
            cluster_id: state.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
            member_id: status.member_id.0,
            leader_id: status.leader.map_or(0, |leader| leader.0),
            term: status.term,
            first_log_index: status.first_log_index.unwrap_or_default(),
            last_log_index: status.last_log_index.unwrap_or_default(),
            applied_index: status.applied_index.unwrap_or_default(),
            snapshot_index: status.snapshot_index.unwrap_or_default(),
            revision: tip.revision.0,
            hash: tip.hash.0.to_vec(),
            node_count: state.node_count() as u64,
            provision_states: state
                .provision_states()
                .map(|(state, count)| (state.to_string(), count))
                .collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            waits_for: waits_for(&status).unwrap_or_default(),
            time: Some(SystemTime::now().into()),
            certificate_expires_at: self.transport.certificate_expires_at().map(Into::into),
            feature_level: feature_level(&status).0,
            disk: Space::of(&self.config.data_dir).ok().map(|it| {
                message!(v1::DiskSpace { free_bytes: it.free_bytes, size_bytes: it.size_bytes })
            }),
            file_settings: self
                .file_settings
                .clone()
                .into_iter()
                .chain(self.config.access_settings())
                .collect(),
            unapplied_commands_file: if unapplied.exists() {
                unapplied.display().to_string()
            } else {
                String::new()
            },
            could_found_cluster: self.config.cluster_id.is_none() && self.config.members.len() == 1,
            ..v1::ClusterStatus::default()
        })
    }

    #[expect(clippy::unused_async, reason = "every operation is async")]
    pub(crate) async fn get_clock(
        &self,
        _requester: &Requester,
        _request: v1::GetClockRequest,
    ) -> Result<v1::Clock, RequestError> {
        Ok(message!(v1::Clock { time: Some(SystemTime::now().into()) }))
    }

    pub(crate) async fn list_members(
        &self,
        _requester: &Requester,
        _request: v1::ListMembersRequest,
    ) -> Result<v1::ListMembersResponse, RequestError> {
        Ok(v1::ListMembersResponse { members: self.members().await })
    }

    #[expect(clippy::unused_async, reason = "every operation is async")]
    pub(crate) async fn list_conductors(
        &self,
        _requester: &Requester,
        _request: v1::ListConductorsRequest,
    ) -> Result<v1::ListConductorsResponse, RequestError> {
        let revision = self.ledger.look(|state| state.tip().revision.0);
        Ok(v1::ListConductorsResponse { revision, conductors: self.conductors() })
    }

    pub(crate) async fn drain_conductor(
        &self,
        requester: &Requester,
        request: v1::DrainConductorRequest,
    ) -> Result<v1::Conductor, RequestError> {
        let (caller, request) = requester.identify("drain_conductor", request)?;
        let conductor = conductor_id(&request.conductor)?;
        let body =
            CommandBody::DrainConductor { conductor: conductor.clone(), force: request.force };
        self.change_conductor(caller, &conductor, body).await
    }

    pub(crate) async fn resume_conductor(
        &self,
        requester: &Requester,
        request: v1::ResumeConductorRequest,
    ) -> Result<v1::Conductor, RequestError> {
        let (caller, request) = requester.identify("resume_conductor", request)?;
        let conductor = conductor_id(&request.conductor)?;
        let body = CommandBody::ResumeConductor { conductor: conductor.clone() };
        self.change_conductor(caller, &conductor, body).await
    }

    pub(crate) async fn forget_conductor(
        &self,
        requester: &Requester,
        request: v1::ForgetConductorRequest,
    ) -> Result<v1::ForgetConductorResponse, RequestError> {
        let (caller, request) = requester.identify("forget_conductor", request)?;
        self.submit(
            caller,
            CommandBody::ForgetConductor { conductor: conductor_id(&request.conductor)? },
        )
        .await?;
        Ok(v1::ForgetConductorResponse::default())
    }

    pub(crate) async fn add_member(
        &self,
        _requester: &Requester,
        request: v1::AddMemberRequest,
    ) -> Result<v1::ChangeMembersResponse, RequestError> {
        let v1::AddMemberRequest { id, address } = request;
        if self.site().hosts.get(&id).is_some_and(|host| host.state > HostState::Active) {
            return Err(Invalid::new(
                "id",
                &id.to_string(),
                "is that of a retired host; join as a new one",
            )
            .into());
        }
        let change = Change::AddLearner { id: member_id(id)?, address };
        self.change_members(change).await
    }

    pub(crate) async fn promote_member(
        &self,
        _requester: &Requester,
        request: v1::PromoteMemberRequest,
    ) -> Result<v1::ChangeMembersResponse, RequestError> {
        let change = Change::Promote { id: member_id(request.id)? };
        self.change_members(change).await
    }

    pub(crate) async fn remove_member(
        &self,
        _requester: &Requester,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::ChangeMembersResponse, RequestError> {
        let v1::RemoveMemberRequest { id, force } = request;
        let change = Change::Remove { id: member_id(id)?, force };
        self.change_members(change).await
    }

    pub(crate) async fn take_snapshot(
        &self,
        _requester: &Requester,
        _request: v1::TakeSnapshotRequest,
    ) -> Result<v1::TakeSnapshotResponse, RequestError> {
        let log_index = self.ledger.snapshot().await.map_err(ledger_error::snapshotting)?;
        let member_id = self.config.member_id;
        Ok(v1::TakeSnapshotResponse { member_id, log_index })
    }

    pub(crate) async fn backup(
        &self,
        _requester: &Requester,
        _request: v1::BackupRequest,
    ) -> Result<ResponseStream<v1::BackupResponse>, RequestError> {
        let backup = self.ledger.backup().await.map_err(ledger_error::reading)?;
        let slices = backup.ok_or(ErrorKind::NoLeader)?.map(|slice| match slice {
            Ok(slice) => Ok(v1::BackupResponse { slice }),
            Err(error) => Err(ledger_error::loading(error)),
        });
        // Shutdown truncates the stream, which is detectable in the file.
        let stopped = self.stopping.clone().cancelled_owned();
        Ok(slices.take_until(stopped).boxed())
    }

    pub(crate) async fn transfer_leader(
        &self,
        _requester: &Requester,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::ChangeMembersResponse, RequestError> {
        let change = Change::TransferLeader { id: member_id(request.id)? };
        let mut response = self.change_members(change).await?;
        let deadline = Instant::now() + NEW_LEADER_DELAY;
        let is_current = |it: &v1::Member| it.up == Some(true) && it.lag == Some(0);
        while !response.members.iter().all(is_current) && Instant::now() < deadline {
            sleep(NEW_LEADER_DELAY / 20).await;
            response.members = self.members().await;
        }
        Ok(response)
    }
}

impl Api {
    async fn change_conductor(
        &self,
        caller: Caller,
        conductor: &ConductorId,
        body: CommandBody,
    ) -> Result<v1::Conductor, RequestError> {
        self.submit(caller, body).await?;
        let id = conductor.to_string();
        let changed = self.conductors().into_iter().find(|conductor| conductor.id == id);
        changed.ok_or_else(|| RequestError::not_found("conductor", &id))
    }

    async fn change_members(
        &self,
        change: Change,
    ) -> Result<v1::ChangeMembersResponse, RequestError> {
        let changed = self.ledger.change(&change).await.map_err(ledger_error::changing)?.changed;
        Ok(v1::ChangeMembersResponse { changed, members: self.members().await })
    }

    /// All conductors that ever registered, with their last reported conditions.
    pub(crate) fn conductors(&self) -> Vec<v1::Conductor> {
        let mut conductors = conductor::all_to_proto(&self.ledger.state());
        let conditions = self.conditions.lock();
        for conductor in &mut conductors {
            conductor.condition = conditions.of(&conductor.id, Instant::now()).cloned();
        }
        conductors
    }

    pub(super) async fn members(&self) -> Vec<v1::Member> {
        self.ledger.members().await.into_iter().map(member).collect()
    }
}

fn conductor_id(id: &str) -> Result<ConductorId, RequestError> {
    Ok(ConductorId::try_new(id)
        .map_err(|invalid| Invalid { field: "conductor".to_owned(), ..invalid })?)
}

fn member_id(id: u64) -> Result<MemberId, RequestError> {
    if id == 0 {
        return Err(
            Invalid::new("id", "0", "is not the id of an API service; ids start at 1").into()
        );
    }
    Ok(MemberId(id))
}

pub(super) fn member(status: MemberStatus) -> v1::Member {
    v1::Member {
        id: status.id.0,
        address: status.address,
        voter: status.voter,
        leader: status.leader,
        matched_index: status.matched_index,
        lag: status.lag,
        up: status.up,
    }
}
