//! Diagnoses the whole site, and suggests fixes.

pub(crate) mod causes;
mod cleaning;
mod clocks;
mod conductors;
mod events;
mod examine;
mod finding;
mod firmware;
mod isolation;
mod keys;
mod members;
mod observations;
mod observed;
mod settings;
mod site;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bessemer_domain::node::Node;
use bessemer_domain::site::HostState;
use bessemer_domain::{ErrorKind, RequestError, State};
use bessemer_proto::v1;
use bessemer_secrets::{KeyRing, unusable_keys};
use futures::future::join_all;
use rayon::prelude::*;

use self::examine::examine;
use self::finding::{Finding, Severity};
use self::observations::{ExaminedMember, MemberReport, NoCache, Observations};
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::node::list::Shown;
use crate::handlers::site::inventory::Inventory;
use crate::upstream;

impl Api {
    pub(crate) async fn get_diagnosis(
        self: &Arc<Self>,
        requester: &Requester,
        _request: v1::GetDiagnosisRequest,
    ) -> Result<v1::Diagnosis, RequestError> {
        let status = self.ledger.status();
        if let Some(what) =
            super::cluster::waits_for(&status).filter(|_| status.conversion.is_some())
        {
            let mut diagnosis = v1::Diagnosis::default();
            diagnosis.findings.push(to_proto(members::unconverted(self.config.member_id, &what)));
            return Ok(diagnosis);
        }
        let is_current = self.try_catch_up().await;
        let state = self.ledger.state();
        let caches = self.image_caches();
        let members = self.list_members(requester, v1::ListMembersRequest {}).await?.members;
        if members.is_empty() {
            let mut diagnosis = v1::Diagnosis::default();
            diagnosis.findings.push(to_proto(members::not_joined(self.config.member_id)));
            return Ok(diagnosis);
        }
        let members = join_all(members.into_iter().map(|it| self.see_member(requester, it)));
        let (mut members, versions, images, mut hosts, wrong_clocks, inventory, probes) = tokio::join!(
            members,
            self.versions(),
            self.count_images(),
            self.hosts(),
            self.wrong_clocks(),
            Inventory::collect(&caches, None),
            self.probe_observed_nodes(&state)
        );
        // A busy cluster, or one in an election, gets the whole time of a read.
        let most_answer = members.iter().filter(|it| it.said.is_ok()).count() * 2 > members.len();
        let has_quorum = is_current || (most_answer && self.ledger.catch_up().await.is_ok());
        // One finding for each wrong clock.
        for said in members.iter_mut().flat_map(|it| &mut it.said) {
            if wrong_clocks.iter().any(|(id, _)| *id == said.status.member_id) {
                said.skew = Duration::ZERO;
            }
        }
        hosts.retain(|host| host.state != HostState::Retired.as_str());
        let seen = Observations {
            members,
            conductors: self.conductors(),
            processes: versions.processes,
            nodes: self.nodes_with_problems(&state).await?,
            images,
            has_quorum,
            has_hosts: !hosts.is_empty(),
            erases_all: cleaning::erases_all(&state),
            now: bessemer_runtime::clock::now(),
        };
        let site = site::ExaminedSite { cluster: &seen, state: &state, hosts, inventory };
        let mut diagnosis = v1::Diagnosis::default();
        let sees_all = requester.who.project().is_none();
        let problems = if sees_all { cleaning::findings(&state) } else { Vec::new() };
        // A wrong clock is the cause of other findings, so it comes first.
        let mut findings =
            [clocks::findings(&seen, &state, &wrong_clocks), examine(&seen)].concat();
        findings.retain(|it| problems.is_empty() || it.about != "cleaning");
        findings.extend(if sees_all { isolation::findings(&state) } else { Vec::new() });
        findings.extend(if sees_all {
            observed::findings(&seen.nodes, &probes)
        } else {
            Vec::new()
        });
        findings.extend(if sees_all { firmware::findings(&state) } else { Vec::new() });
        findings.extend([problems, site.findings(), keys::findings(&seen)].concat());
        if !has_quorum {
            findings.iter_mut().for_each(Finding::mark_stale);
        }
        diagnosis.findings = findings.into_iter().map(to_proto).collect();
        Ok(diagnosis)
    }

    pub(crate) async fn get_peer_status(
        &self,
        requester: &Requester,
        request: v1::GetStatusRequest,
    ) -> Result<v1::ClusterStatus, RequestError> {
        let mut status = self.get_status(requester, request).await?;
        status.sealing_key_digests.extend(self.keys.iter().flat_map(KeyRing::digests));
        let keys = self.keys.clone();
        let state = self.ledger.state();
        // Off the ledger's thread, because it reads every node.
        let trial = tokio::task::spawn_blocking(move || unusable_keys(keys.as_ref(), &state));
        status.unusable_sealing_keys = trial.await.map_err(|_| ErrorKind::Stopping)?;
        Ok(status)
    }

    async fn see_member(&self, requester: &Requester, member: v1::Member) -> ExaminedMember {
        let sent_at = bessemer_runtime::clock::now();
        let status = if member.id == self.config.member_id {
            self.get_peer_status(requester, v1::GetStatusRequest {}).await
        } else {
            upstream::members::status(&self.transport, &member.address).await
        };
        let said = status.map(|status| MemberReport { skew: skew(&status, sent_at), status });
        ExaminedMember { member, said }
    }

    /// Omits the nodes of conductors that do not respond.
    async fn probe_observed_nodes(&self, state: &State) -> Vec<v1::NodeProbe> {
        let is_needed = state.nodes().any(|it| state.is_observe_only(&it.spec));
        let online = state.conductors().filter(|it| is_needed && it.online);
        let calls = online.map(|it| {
            upstream::conductors::probe_observed_nodes(&self.transport, &it.registration.address)
        });
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    /// The number of distinct images, or the errors if no cache responds.
    async fn count_images(&self) -> Result<usize, NoCache> {
        let mut digests = None;
        let mut errors = Vec::new();
        for cache in self.image_caches().held().await {
            match cache.images {
                Ok(images) => digests
                    .get_or_insert_with(HashSet::new)
                    .extend(images.into_iter().map(|it| (it.manifest_digest, it.spec))),
                Err(error) => errors.push((cache.url, error)),
            }
        }
        digests.map(|digests| digests.len()).ok_or(NoCache { errors })
    }

    /// Checks the nodes on all processors, and never on the ledger's thread.
    async fn nodes_with_problems(
        self: &Arc<Self>,
        state: &State,
    ) -> Result<Vec<v1::Node>, RequestError> {
        let (api, state) = (Arc::clone(self), state.clone());
        let check = move || {
            let nodes = Vec::from_iter(state.nodes());
            nodes.into_par_iter().map(|node| api.with_problems(&state, node)).collect()
        };
        Ok(tokio::task::spawn_blocking(check).await.map_err(|_| ErrorKind::Stopping)?)
    }

    fn with_problems(&self, state: &State, node: &Node) -> v1::Node {
        let mut node =
            self.listed(None, state, node, Shown { problems: true, config_drive: false });
        // These are large, and no check reads them.
        if let Some(status) = &mut node.status {
            status.deployment = None;
            status.inventory = None;
            status.plan = None;
        }
        node
    }
}

/// The least by which the member's clock differs from the majority's.
fn skew(status: &v1::ClusterStatus, sent_at: SystemTime) -> Duration {
    let Some(time) = status.time.and_then(|time| SystemTime::try_from(time).ok()) else {
        return Duration::ZERO;
    };
    sent_at
        .duration_since(time)
        .or_else(|_| time.duration_since(bessemer_runtime::clock::now()))
        .unwrap_or_default()
}

fn to_proto(finding: Finding) -> v1::Finding {
    let severity = match finding.severity {
        Severity::Ok => "ok",
        Severity::Unknown => "unknown",
        Severity::Warning => "warning",
        Severity::Problem => "problem",
    };
    let mut message = v1::Finding::default();
    message.severity = severity.to_owned();
    message.about = finding.about.to_owned();
    message.message = finding.message;
    message.advice = finding.advice;
    message
}
