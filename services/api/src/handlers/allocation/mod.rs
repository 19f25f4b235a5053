//! Allocations of nodes.

mod group;

use bessemer_domain::allocation::{Allocation, CANDIDATE_NODES_MAX};
use bessemer_domain::model::ids::{AllocationId, NodeId, NodeName};
use bessemer_domain::{Cause, CommandBody, Invalid, RequestError, State, Subject};
use bessemer_proto::v1;
use bessemer_wire::allocation;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::reference::{NodeReference, new_id};
use crate::handlers::resource::expected;
use crate::handlers::{ledger_error, page, project};

impl Api {
    pub(crate) async fn create_allocation(
        &self,
        requester: &Requester,
        request: v1::CreateAllocationRequest,
    ) -> Result<v1::Allocation, RequestError> {
        let (caller, request) = requester.identify("create_allocation", request)?;
        let created = self.allocate(caller, &request).await?;
        let is_foreign = |state: &State| {
            let found = state.allocation(created);
            found.is_some_and(|it| !project::sees_allocation(requester.who.project(), state, it))
        };
        if self.ledger.look(is_foreign) {
            let reason = "has been used by another project; choose a random one";
            return Err(Invalid::new("command_id", "", reason).into());
        }
        self.committed_allocation(&created.to_string())
    }

    pub(crate) async fn get_allocation(
        &self,
        requester: &Requester,
        request: v1::GetAllocationRequest,
    ) -> Result<v1::Allocation, RequestError> {
        let freshness = Freshness::unless_stale_ok(request.stale_ok);
        let look = |state: &State| {
            find(requester.who.project(), state, &request.allocation)
                .map(|it| allocation::with_details(state, it))
        };
        self.look(freshness, look).await?
    }

    pub(crate) async fn list_allocations(
        &self,
        requester: &Requester,
        request: v1::ListAllocationsRequest,
    ) -> Result<v1::ListAllocationsResponse, RequestError> {
        self.allocation_page(requester.who.project(), request).await
    }

    pub(crate) async fn update_allocation(
        &self,
        requester: &Requester,
        request: v1::UpdateAllocationRequest,
    ) -> Result<v1::Allocation, RequestError> {
        let (caller, request) = requester.identify("update_allocation", request)?;
        let (name, extra) = allocation::update_from_proto(&request)?;
        let expected_version = expected(request.version);
        let body = |allocation| CommandBody::UpdateAllocation {
            allocation,
            expected_version,
            name,
            extra,
        };
        let changed = self.change_allocation(caller, &request.allocation, body).await?;
        let changed = changed.map_or(request.allocation, |id| id.to_string());
        self.committed_allocation(&changed)
    }

    pub(crate) async fn delete_allocation(
        &self,
        requester: &Requester,
        request: v1::DeleteAllocationRequest,
    ) -> Result<v1::DeleteAllocationResponse, RequestError> {
        let (caller, request) = requester.identify("delete_allocation", request)?;
        if request.group.is_empty() {
            let body = |allocation| CommandBody::DeleteAllocation { allocation };
            self.change_allocation(caller, &request.allocation, body).await?;
        } else {
            self.delete_allocation_group(caller, request).await?;
        }
        Ok(v1::DeleteAllocationResponse {})
    }
}

impl Api {
    async fn allocate(
        &self,
        caller: Caller,
        request: &v1::CreateAllocationRequest,
    ) -> Result<AllocationId, RequestError> {
        let new = AllocationId::new(new_id(&request.id)?);
        if !request.id.is_empty() {
            self.check_continuable(new)?;
        }
        let candidates = request.spec.iter().flat_map(|spec| &spec.candidate_nodes);
        let candidates: Vec<_> = candidates.take(CANDIDATE_NODES_MAX + 1).collect();
        let named = candidates.iter().any(|it| it.parse::<NodeId>().is_err())
            || (!request.node.is_empty() && request.node.parse::<NodeId>().is_err());
        let project = caller.project.clone();
        let project = project.as_deref();
        let freshness = if named || project.is_some() { Freshness::Latest } else { Freshness::Any };
        let body = self.look(freshness, |state| {
            let id = |reference: &str| node_id(project, state, reference);
            let candidates =
                candidates.iter().map(|it| id(it)).collect::<Result<_, RequestError>>()?;
            let mut spec = Box::new(allocation::spec_from_proto(request, candidates)?);
            let node = Some(request.node.as_str()).filter(|node| !node.is_empty());
            let node = node.map(id).transpose()?;
            bind_to_project(project, state, &mut spec.owner, node)?;
            let body = CommandBody::CreateAllocation { allocation: new, spec, node };
            Ok::<_, RequestError>(body)
        });
        let accepted = self.submit(caller, body.await??).await?;
        // A retry returns the allocation that the first attempt created.
        Ok(match accepted.subject {
            Some(Subject::Allocation(first)) => first,
            Some(_) | None => new,
        })
    }

    /// Refuses an id that has events, and whose last sequence the state has dropped. Its history
    /// would start again, and then fail verification.
    fn check_continuable(&self, id: AllocationId) -> Result<(), RequestError> {
        let subject = Subject::Allocation(id);
        let events =
            self.ledger.subject_events_after(&subject, 0, 1).map_err(ledger_error::loading)?;
        if events.is_empty() || self.ledger.look(|state| state.version_of(&subject)) > 0 {
            return Ok(());
        }
        let reason = "is that of an allocation that ended long ago; omit it, or choose a new one";
        Err(RequestError::from(Invalid::new("id", &id.to_string(), reason)).because(Cause::IdUsed))
    }

    /// Submits an idempotent command for the referenced allocation. Returns the allocation that
    /// changed, if any.
    async fn change_allocation(
        &self,
        caller: Caller,
        reference: &str,
        body: impl FnOnce(AllocationId) -> CommandBody,
    ) -> Result<Option<AllocationId>, RequestError> {
        let project = caller.project.clone();
        let project = project.as_deref();
        let body =
            |state: &State| changeable(project, state, find(project, state, reference)?).map(body);
        let subject = self.submit_once(caller, body).await?;
        Ok(subject.and_then(|subject| subject.uuid()).map(AllocationId::new))
    }

    /// Reads an allocation locally, after this member has applied a command.
    fn committed_allocation(&self, reference: &str) -> Result<v1::Allocation, RequestError> {
        self.ledger.look(|state| {
            find(None, state, reference).map(|it| allocation::with_details(state, it))
        })
    }

    async fn allocation_page(
        &self,
        project: Option<&str>,
        request: v1::ListAllocationsRequest,
    ) -> Result<v1::ListAllocationsResponse, RequestError> {
        let size = page::size(request.page_size);
        let after = page::after(&request.page_token)?.map(AllocationId::new);
        if !["", "active", "error"].contains(&request.state.as_str()) {
            return Err(Invalid::new("state", &request.state, "is neither active nor error").into());
        }
        let state = self.state(Freshness::unless_stale_ok(request.stale_ok)).await?;
        let node = match request.node.as_str() {
            "" => None,
            reference => Some(reference.parse::<NodeReference>()?.find_for(project, &state)?.id),
        };
        let is = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
        let allocations = state
            .listed_allocations(after, node, Some(&*request.group).filter(|it| !it.is_empty()))
            .filter(|it| project::sees_allocation(project, &state, it))
            .filter(|it| is(&request.resource_class, &it.spec.resource_class))
            .filter(|it| is(&request.owner, &it.spec.owner))
            .filter(|it| is(&request.state, it.outcome.into_str()))
            .map(|it| (it.id.as_uuid(), allocation::with_details(&state, it)));
        let (allocations, next_page_token, revision) =
            page::fill_at(&state, &request.page_token, allocations, size);
        Ok(v1::ListAllocationsResponse { allocations, next_page_token, revision })
    }
}

fn node_id(project: Option<&str>, state: &State, reference: &str) -> Result<NodeId, RequestError> {
    match reference.parse::<NodeReference>()? {
        reference if project.is_none() => reference.id(state),
        reference => Ok(reference.find_for(project, state)?.id),
    }
}

/// The id of an allocation that the caller may change.
fn changeable(
    project: Option<&str>,
    state: &State,
    allocation: &Allocation,
) -> Result<AllocationId, RequestError> {
    let node = allocation.outcome.node().and_then(|id| state.node(id));
    node.map_or(Ok(()), |node| project::check_released(project, state, node))?;
    Ok(allocation.id)
}

/// A project allocates only for itself, and only its own nodes.
fn bind_to_project(
    project: Option<&str>,
    state: &State,
    owner: &mut String,
    backfill: Option<NodeId>,
) -> Result<(), RequestError> {
    if let Some(project) = project {
        check_for_project(project, state, owner, backfill)?;
        project.clone_into(owner);
    }
    Ok(())
}

fn check_for_project(
    project: &str,
    state: &State,
    owner: &str,
    backfill: Option<NodeId>,
) -> Result<(), RequestError> {
    if !owner.is_empty() && owner != project {
        let details = format!("allocate for `{owner}`; omit `owner`");
        return Err(RequestError::denied_to_project(
            project,
            "allocate",
            format!("project {project} may not {details}"),
        ));
    }
    let Some(node) = backfill.and_then(|id| state.node(id)) else { return Ok(()) };
    project::check_released(Some(project), state, node)?;
    Ok(project::check_owner(Some(project), "set the instance of", node)?)
}

/// An allocation by its id or name, if a caller with this project sees it.
pub(crate) fn find<'a>(
    project: Option<&str>,
    state: &'a State,
    reference: &str,
) -> Result<&'a Allocation, RequestError> {
    let found = match reference.parse() {
        Ok(id) => state.allocation(id),
        Err(_) if reference.is_empty() => {
            let reason = "is required: the UUID or name of an allocation";
            return Err(Invalid::new("allocation", "", reason).into());
        }
        Err(_) => {
            let name = NodeName::try_new(reference)
                .map_err(|invalid| Invalid { field: "allocation".to_owned(), ..invalid })?;
            state.allocation_by_name(&name)
        }
    };
    found
        .filter(|it| project::sees_allocation(project, state, it))
        .ok_or_else(|| RequestError::not_found("allocation", reference))
}
