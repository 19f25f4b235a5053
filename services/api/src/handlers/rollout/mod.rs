//! Plans, starts, pauses and aborts rollouts. The state machine advances them.

mod options;
mod request;
mod turns;
mod warnings;

use bessemer_domain::model::ids::{CommandId, NodeName, RolloutId};
use bessemer_domain::order::queries::preview::preview_turn;
use bessemer_domain::rollout::queries::restarts;
use bessemer_domain::rollout::rules::{schedule, stages};
use bessemer_domain::rollout::{HealthCheckKind, Rollout, RolloutVerb, Turns};
use bessemer_domain::{
    Accepted, Cause, CommandBody, Details, ErrorKind, Invalid, RequestError, State, Subject,
};
use bessemer_proto::{message, v1};
use bessemer_wire::rollout;
use uuid::Uuid;

use self::request::ResolvedRollout;
use self::warnings::{allocated, kept_by_rebuilds, mistaken, of_options};
use crate::handlers::api::{Api, Freshness, now};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::node::mistakes;
use crate::handlers::project;
use crate::handlers::reference::{NodeReference, new_id};

impl Api {
    pub(crate) async fn plan_rollout(
        &self,
        requester: &Requester,
        request: v1::CreateRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        let (caller, request) = requester.identify("plan_rollout", request)?;
        self.planned(requester, caller, &request).await
    }

    pub(crate) async fn preview_rollout_turn(
        &self,
        requester: &Requester,
        request: v1::CreateRolloutRequest,
    ) -> Result<v1::OrderPreview, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let ResolvedRollout { spec, options, nodes, warning, .. } =
            self.resolve_rollout(requester.who.project(), &state, &request).await?;
        let [node] = nodes[..] else {
            let count = nodes.len().to_string();
            return Err(Invalid::new("nodes", &count, "must name exactly one node").into());
        };
        let mut preview = preview_turn(&state, &spec, &options, node)?;
        preview.facts.clear();
        preview.notes.extend(spec.order().and_then(|order| order.first_boot_warning.clone()));
        preview.notes.extend(warning);
        let project = requester.who.project();
        let mistakes = state.node(node).map(|it| mistakes::of_node(project, &state, it, &[]));
        preview.notes.extend(mistakes.into_iter().flatten());
        Box::pin(self.checked_preview(requester, &state, preview)).await
    }

    pub(crate) async fn create_rollout(
        &self,
        requester: &Requester,
        request: v1::CreateRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        let (caller, request) = requester.identify("create_rollout", request)?;
        let created = self.begin_rollout(requester, caller, &request).await?;
        let mut message = self.committed_rollout(created)?;
        let warning = self.ledger.look(|state| {
            state.rollout(created).and_then(|it| allocated(state, &it.spec, &it.plan.nodes))
        });
        message.status.get_or_insert_default().warnings.extend(warning);
        Ok(message)
    }

    pub(crate) async fn get_rollout(
        &self,
        _requester: &Requester,
        request: v1::GetRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        // Use a snapshot, so that converting thousands of nodes does not block commands.
        let state = self.state(Freshness::unless_stale_ok(request.stale_ok)).await?;
        let found = find(&state, &request.rollout)?;
        Ok(rollout::whole_to_proto(&state, &self.with_open_request(found)))
    }

    pub(crate) async fn list_rollouts(
        &self,
        _requester: &Requester,
        request: v1::ListRolloutsRequest,
    ) -> Result<v1::ListRolloutsResponse, RequestError> {
        let freshness = Freshness::unless_stale_ok(request.stale_ok);
        let state = self.state(freshness).await?;
        let rollouts = newest_first(&state).into_iter();
        let rollouts = rollouts.map(|it| rollout::to_proto(&state, &self.with_open_request(it)));
        Ok(v1::ListRolloutsResponse {
            revision: state.tip().revision.0,
            rollouts: rollouts.collect(),
        })
    }

    pub(crate) async fn pause_rollout(
        &self,
        requester: &Requester,
        request: v1::SteerRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        self.steer("pause_rollout", requester, request, RolloutVerb::Pause).await
    }

    pub(crate) async fn resume_rollout(
        &self,
        requester: &Requester,
        request: v1::SteerRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        self.steer("resume_rollout", requester, request, RolloutVerb::Resume).await
    }

    pub(crate) async fn abort_rollout(
        &self,
        requester: &Requester,
        request: v1::SteerRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        self.steer("abort_rollout", requester, request, RolloutVerb::Abort).await
    }

    pub(crate) async fn report_health(
        &self,
        requester: &Requester,
        request: v1::ReportHealthRequest,
    ) -> Result<v1::RolloutNode, RequestError> {
        let (caller, request) = requester.identify("report_health", request)?;
        self.reported(caller, &request).await
    }
}

impl Api {
    async fn planned(
        &self,
        requester: &Requester,
        caller: Caller,
        request: &v1::CreateRolloutRequest,
    ) -> Result<v1::Rollout, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let resolved = self.resolve_rollout(requester.who.project(), &state, request).await?;
        let project = requester.who.project().map(str::to_owned);
        let id = RolloutId::new(new_id(&request.id)?);
        // This previews every node, and would keep other requests waiting on this thread.
        let plan = move || plan(&state, resolved, project.as_deref(), id, caller);
        tokio::task::spawn_blocking(plan).await.map_err(|_| ErrorKind::Stopping)?
    }

    async fn begin_rollout(
        &self,
        requester: &Requester,
        caller: Caller,
        request: &v1::CreateRolloutRequest,
    ) -> Result<RolloutId, RequestError> {
        let new = if request.id.is_empty() {
            id_for(caller.command_id)
        } else {
            new_id(&request.id)?.into()
        };
        let state = self.state(Freshness::Latest).await?;
        // A retry has the first outcome, whatever its names mean by now.
        let first = self.ledger.look(|it| it.first_outcome(caller.command_id, caller.fingerprint));
        if let Some(Ok(Accepted { subject: Some(Subject::Rollout(first)), .. })) = first {
            return Ok(first);
        }
        refuse_repeat(&state, caller.command_id, first.and_then(Result::err))?;
        let ResolvedRollout { spec, options, nodes, image_bytes, .. } =
            self.resolve_rollout(requester.who.project(), &state, request).await?;
        let spec = Box::new(spec);
        let body = CommandBody::CreateRollout { rollout: new, spec, options, nodes, image_bytes };
        let accepted = self.submit(caller, body).await?;
        // A retry returns the rollout that the first attempt started.
        Ok(match accepted.subject {
            Some(Subject::Rollout(first)) => first,
            Some(_) | None => new,
        })
    }

    async fn steer(
        &self,
        operation: &'static str,
        requester: &Requester,
        request: v1::SteerRolloutRequest,
        verb: RolloutVerb,
    ) -> Result<v1::Rollout, RequestError> {
        let (caller, request) = requester.identify(operation, request)?;
        let look = |state: &State| {
            let found = find(state, &request.rollout)?;
            if verb == RolloutVerb::Resume {
                options::check_resume(state, found)?;
            }
            Ok::<_, RequestError>(found.id)
        };
        let rollout = self.look(Freshness::Latest, look).await??;
        self.submit(caller, CommandBody::SteerRollout { rollout, verb }).await?;
        self.committed_rollout(rollout)
    }

    async fn reported(
        &self,
        caller: Caller,
        request: &v1::ReportHealthRequest,
    ) -> Result<v1::RolloutNode, RequestError> {
        let reference: NodeReference = request.node.parse()?;
        let failure = rollout::failure_from_proto(request)?;
        let look = |state: &State| {
            let node = match caller.project.as_deref() {
                None => reference.id(state)?,
                project => reference.find_for(project, state)?.id,
            };
            let found = find(state, &request.rollout)?;
            // To a project, a rollout exists only if it asks for the health of this node.
            let kind = found.spec.health_check.as_ref().map(|check| &check.kind);
            let asks = || {
                kind == Some(&HealthCheckKind::CallBack {})
                    && stages(state, found).any(|it| it.0 == node)
            };
            if caller.project.is_some() && !asks() {
                return Err(RequestError::not_found("rollout", &request.rollout));
            }
            let rollout = found.id;
            let body = CommandBody::CallBack { rollout, node, failure };
            project::check_change(caller.project.as_deref(), state, node, &body)?;
            Ok::<_, RequestError>((rollout, node, body))
        };
        let (rollout, node, body) = self.look(Freshness::Latest, look).await??;
        self.submit(caller, body).await?;
        self.committed_turn(rollout, node)
    }

    fn committed_rollout(&self, id: RolloutId) -> Result<v1::Rollout, RequestError> {
        let state = self.ledger.state();
        Ok(rollout::whole_to_proto(&state, &self.with_open_request(find(&state, &id.to_string())?)))
    }
}

/// The rollout that a request would start, with its warnings.
fn plan(
    state: &State,
    resolved: ResolvedRollout,
    project: Option<&str>,
    id: RolloutId,
    caller: Caller,
) -> Result<v1::Rollout, RequestError> {
    let ResolvedRollout { spec, options, nodes, image_bytes, warning } = resolved;
    let plan = state.plan_rollout(&spec, &options, &nodes, image_bytes)?;
    let mut kept = kept_by_rebuilds(state, &spec, &plan.nodes);
    kept.extend(allocated(state, &spec, &plan.nodes).into_iter().chain(warning));
    kept.extend(mistaken(project, state, &plan.nodes));
    kept.extend(of_options(state, &options, &plan.nodes));
    let schedule = schedule::of(state, &spec, &options, &plan.nodes);
    let mut planned = Rollout::new(id, spec, plan, caller.actor, now());
    planned.turns = schedule.map(|schedule| Turns::new(schedule.into()));
    let mut message = rollout::whole_to_proto(state, &planned);
    options::add_drift(state, &options, &mut message.status.get_or_insert_default().nodes);
    // A plan is not a rollout yet, so it has no id, state or wait.
    if let (Some(metadata), Some(status)) = (&mut message.metadata, &mut message.status) {
        metadata.id.clear();
        status.state.clear();
        status.waiting_on = None;
        let refusal = planned.plan.check_not_empty().err();
        let restarts = restarts(state, &options, &planned.plan.nodes);
        let of_tenant = |(tenant, count): (&str, u32)| {
            message!(v1::TenantRestarts { tenant: tenant.to_owned(), count })
        };
        status.restarts = restarts.into_iter().map(of_tenant).collect();
        status.refusal = refusal.map(|it| it.to_string()).unwrap_or_default();
        status.warnings.extend(kept);
    }
    Ok(message)
}

/// All rollouts that are kept, the newest first.
pub(crate) fn newest_first(state: &State) -> Vec<&Rollout> {
    let mut rollouts: Vec<_> = state.rollouts().collect();
    rollouts.sort_by_key(|rollout| std::cmp::Reverse((rollout.created_at, rollout.id)));
    rollouts
}

/// A rollout by its id or that of its command, or the newest one of that name.
pub(crate) fn find<'a>(state: &'a State, reference: &str) -> Result<&'a Rollout, RequestError> {
    let found = match reference.parse() {
        Ok(id) => {
            state.rollout(id).or_else(|| state.rollout(started_by(state, id.as_uuid().into())?))
        }
        Err(_) if reference.is_empty() => {
            return Err(Invalid::new("rollout", "", "is required: a UUID or name").into());
        }
        Err(_) => {
            let name = NodeName::try_new(reference)
                .map_err(|invalid| Invalid { field: "rollout".to_owned(), ..invalid })?;
            let is_meant = |rollout: &&Rollout| rollout.spec.name.as_ref() == Some(&name);
            newest_first(state).into_iter().find(is_meant)
        }
    };
    found.ok_or_else(|| RequestError::not_found("rollout", reference))
}

/// An id that sorts by time, and whose random bits follow from the command's id.
fn id_for(command: CommandId) -> RolloutId {
    let derived = Uuid::new_v5(&command.as_uuid(), b"rollout");
    Uuid::from_u64_pair(Uuid::now_v7().as_u64_pair().0, derived.as_u64_pair().1).into()
}

/// The rollout whose id [`id_for`] has made from this command id.
fn started_by(state: &State, command: CommandId) -> Option<RolloutId> {
    let mark = |id: RolloutId| id.as_uuid().as_u64_pair().1;
    let own = mark(id_for(command));
    state.subjects().find_map(|subject| match subject {
        Subject::Rollout(id) if mark(id) == own => Some(id),
        _ => None,
    })
}

/// Refers a repeated command to the rollout that it has started. `first` is the refusal of a
/// request that differs from the first one, as it does if a selector now has other matches.
fn refuse_repeat(
    state: &State,
    command: CommandId,
    first: Option<RequestError>,
) -> Result<(), RequestError> {
    let Some(id) = started_by(state, command) else { return first.map_or(Ok(()), Err) };
    let late = || ErrorKind::AlreadyExists {
        field: "command_id".to_owned(),
        value: command.to_string(),
        holder: format!("rollout {id}"),
    };
    Err(first
        .unwrap_or_else(|| late().into())
        .because(Details::from(Cause::IdUsed).with("rollout", id.to_string())))
}
