//! Requests that create, renew or delete several allocations in one command.

use std::collections::BTreeSet;
use std::iter::repeat_with;

use bessemer_domain::allocation::{Allocation, CANDIDATE_NODES_MAX, GROUP_SIZE_MAX};
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::{CommandBody, Invalid, RequestError, State, Subject};
use bessemer_proto::{message, v1};
use bessemer_wire::allocation;
use uuid::Uuid;

use super::{bind_to_project, changeable, find, node_id};
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::project;

const GROUP: &str = "allocation group";

impl Api {
    pub(crate) async fn allocate_nodes(
        &self,
        requester: &Requester,
        request: v1::AllocateNodesRequest,
    ) -> Result<v1::AllocateNodesResponse, RequestError> {
        let (caller, request) = requester.identify("allocate_nodes", request)?;
        let project = requester.who.project();
        let new_id = || AllocationId::new(Uuid::now_v7());
        let body = |state: &State| {
            if !request.group.is_empty() {
                let allocations =
                    repeat_with(new_id).take(allocation::growth_from_proto(&request)?).collect();
                find_all(project, state, &[], &request.group)?;
                let (group, ttl_seconds) = (request.group.clone(), request.ttl_seconds);
                return Ok(CommandBody::GrowGroup { group, allocations, ttl_seconds });
            }
            let candidates = request.spec.iter().flat_map(|spec| &spec.candidate_nodes);
            let candidates = candidates.take(CANDIDATE_NODES_MAX + 1);
            let candidates = candidates.map(|it| node_id(project, state, it));
            let candidates = candidates.collect::<Result<_, _>>()?;
            let mut group = allocation::group_from_proto(&request, candidates, new_id)?;
            bind_to_project(project, state, &mut group.spec.owner, None)?;
            Ok(CommandBody::AllocateNodes { request: Box::new(group) })
        };
        let first = self.submit_once(caller, body).await?.and_then(|it| it.uuid());
        let first = AllocationId::new(first.unwrap_or_default());
        self.ledger.look(|state| {
            // A late retry must not report a group of which a part has ended.
            let whole = state.membership(first).and_then(|it| {
                let mut members = state.allocation_group(&it.group);
                let numbers = it.number..=it.size;
                members.retain(|member| {
                    member.membership.iter().any(|it| numbers.contains(&it.number))
                });
                let is_seen = members.iter().all(|it| project::sees_allocation(project, state, it));
                (is_seen && members.len() == request.count.unwrap_or(1) as usize).then(|| {
                    v1::AllocateNodesResponse {
                        allocations: messages(state, &members),
                        group: it.group.clone(),
                    }
                })
            });
            let name = if request.name.is_empty() { first.to_string() } else { request.name };
            whole.ok_or_else(|| RequestError::not_found("complete allocation group", &name))
        })
    }

    pub(crate) async fn replace_allocation(
        &self,
        requester: &Requester,
        request: v1::ReplaceAllocationRequest,
    ) -> Result<v1::ReplaceAllocationResponse, RequestError> {
        let (caller, request) = requester.identify("replace_allocation", request)?;
        let project = requester.who.project();
        let mut old = None;
        let body = |state: &State| {
            let found = find(project, state, &request.allocation)?;
            old = found.outcome.node();
            let reason = Some(request.reason.clone()).filter(|reason| !reason.is_empty());
            Ok(CommandBody::ReplaceAllocation {
                allocation: changeable(project, state, found)?,
                reason,
            })
        };
        self.submit_once(caller, body).await?;
        self.ledger.look(|state| {
            let moved = find(project, state, &request.allocation)?;
            let old =
                old.filter(|id| moved.outcome.node() != Some(*id)).and_then(|id| state.node(id));
            let warning = old.filter(|node| node.deployment.is_some()).map(|node| {
                format!(
                    "node {} still runs its system, under the same name and address; undeploy it \
                     before you deploy the new node",
                    node.label()
                )
            });
            Ok(message!(v1::ReplaceAllocationResponse {
                allocation: Some(allocation::with_details(state, moved)),
                warnings: Vec::from_iter(warning),
            }))
        })
    }

    pub(crate) async fn renew_allocations(
        &self,
        requester: &Requester,
        request: v1::RenewAllocationsRequest,
    ) -> Result<v1::RenewAllocationsResponse, RequestError> {
        let (caller, request) = requester.identify("renew_allocations", request)?;
        let project = requester.who.project();
        let body = |state: &State| {
            let found = find_all(project, state, &request.allocations, &request.group)?;
            let allocations = found.iter().map(|it| it.id).collect();
            Ok(CommandBody::RenewAllocations { allocations, ttl_seconds: request.ttl_seconds })
        };
        self.submit_once(caller, body).await?;
        self.ledger.look(|state| {
            let found = find_all(project, state, &request.allocations, &request.group)?;
            Ok(v1::RenewAllocationsResponse { allocations: messages(state, &found) })
        })
    }

    pub(super) async fn delete_allocation_group(
        &self,
        caller: Caller,
        request: v1::DeleteAllocationRequest,
    ) -> Result<(), RequestError> {
        let project = caller.project.clone();
        let project = project.as_deref();
        let named = Some(request.allocation).filter(|it| !it.is_empty());
        let body = |state: &State| {
            let found = find_all(project, state, named.as_slice(), &request.group)?;
            let ids = found.into_iter().map(|it| changeable(project, state, it));
            let allocations: BTreeSet<_> = ids.collect::<Result<_, _>>()?;
            Ok(CommandBody::DeleteAllocations { allocations })
        };
        self.submit_once(caller, body).await.map(drop)
    }

    /// Submits a command that is built from the latest state, and returns its subject. A retry gets
    /// the first outcome, because its names may since have come to mean something else.
    pub(super) async fn submit_once(
        &self,
        caller: Caller,
        body: impl FnOnce(&State) -> Result<CommandBody, RequestError>,
    ) -> Result<Option<Subject>, RequestError> {
        let look = |state: &State| {
            (state.first_outcome(caller.command_id, caller.fingerprint), body(state))
        };
        let accepted = match self.look(Freshness::Latest, look).await? {
            (Some(Ok(first)), _) => first,
            (Some(Err(first)), Err(_)) => return Err(first),
            (_, body) => self.submit(caller, body?).await?,
        };
        Ok(accepted.subject)
    }
}

fn messages(state: &State, allocations: &[&Allocation]) -> Vec<v1::Allocation> {
    allocations.iter().map(|it| allocation::with_details(state, it)).collect()
}

/// The named allocations, or those of the group.
fn find_all<'a>(
    project: Option<&str>,
    state: &'a State,
    references: &[String],
    group: &str,
) -> Result<Vec<&'a Allocation>, RequestError> {
    if references.is_empty() == group.is_empty() || references.len() > GROUP_SIZE_MAX {
        let reason = format!("or up to {GROUP_SIZE_MAX} allocations must be named, but not both");
        return Err(Invalid::new("group", "", reason).into());
    }
    if group.is_empty() {
        return references.iter().map(|it| find(project, state, it)).collect();
    }
    let mut members = state.allocation_group(group);
    members.retain(|it| project::sees_allocation(project, state, it));
    if members.is_empty() { Err(RequestError::not_found(GROUP, group)) } else { Ok(members) }
}
