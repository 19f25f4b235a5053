//! Turns the request for an order, as any front end has parsed it, into its command.

use bessemer_domain::boot::queries::kexec::Start;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::preview::{bind, preview};
use bessemer_domain::order::queries::warnings::{of_allocation, of_order};
use bessemer_domain::order::{
    Action, AllocationCondition, Conditions, DeployRequest, DeployVerb, Order,
};
use bessemer_domain::{Cause, ErrorCode, RequestError, State};
use bessemer_proto::v1;
use bessemer_runtime::deadline;
use bessemer_wire::plan;

use super::{Api, Caller, Freshness, NodeReference, Requester};
use crate::handlers::template::steps_of_runbook;

/// What a caller asks of one node.
#[derive(Debug, Clone)]
pub(crate) struct OrderRequest {
    /// The node's name or id.
    pub(crate) node: String,
    pub(crate) action: Requested,
    pub(crate) version: Option<u64>,
    pub(crate) allocation: Option<AllocationCondition>,
    /// The facts of previews. If there are any, one must be this node's.
    pub(crate) expected_facts: Vec<String>,
    /// See [`Order::keeps_offer`].
    pub(crate) keeps_offer: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum Requested {
    /// An action that is complete as it is.
    Action(Action),
    Deployment(Box<DeployRequest>, Checks),
    CleaningRunbook(String),
    ServiceRunbook(String),
}

/// When a well-formed deployment that cannot succeed is found out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checks {
    /// The request is refused.
    AtOnce,
    /// The order is accepted, and fails before the machine is touched. This is for a client that
    /// retries a refusal for ever, as Metal3 does.
    ByConductor,
}

impl OrderRequest {
    /// A request without further conditions. A `version` of 0 stands for any.
    pub(crate) fn new(node: String, version: u64, action: Requested) -> Self {
        let version = super::expected(version);
        Self {
            node,
            action,
            version,
            allocation: None,
            expected_facts: Vec::new(),
            keeps_offer: false,
        }
    }
}

/// The node that an order is for, in the state on which it is checked.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) requester: &'a Requester,
    pub(super) state: &'a State,
    pub(super) node: &'a Node,
    /// Whether the order is a preview, or is compared with one.
    pub(super) needs_digest: bool,
}

impl<'a> Target<'a> {
    pub(super) fn find(
        requester: &'a Requester,
        state: &'a State,
        reference: &str,
    ) -> Result<Self, RequestError> {
        let node = reference.parse::<NodeReference>()?.find_for(requester.who.project(), state)?;
        Ok(Self { requester, state, node, needs_digest: false })
    }
}

impl Api {
    /// Resolves the request, and submits its order.
    pub(crate) async fn place_order(
        &self,
        requester: &Requester,
        caller: Caller,
        request: OrderRequest,
    ) -> Result<v1::Node, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        // A project does not find a node that it has lost.
        let cause = match request.allocation {
            Some(AllocationCondition::Is(id)) if state.allocation(id).is_some() => {
                Some(Cause::AllocationMismatch)
            }
            Some(AllocationCondition::Is(_)) => Some(Cause::AllocationEnded),
            Some(AllocationCondition::Unallocated) | None => None,
        };
        // The name may belong to another node by the time of the commit.
        let (reference, resolved) = match Target::find(requester, &state, &request.node) {
            Ok(target) => {
                let resolved = Box::pin(self.order_for(target, request));
                (target.node.id.to_string(), deadline::scope(deadline::BRIEF, resolved).await)
            }
            Err(error) => (request.node, Err(error)),
        };
        let mut warnings = Vec::new();
        let body = resolved.map(|(order, own)| {
            warnings = own;
            warnings.extend(self.firmware_boot_warning(&state, &order));
            order.into()
        });
        // An error counts only if the request is not a retry of one that has an outcome.
        match (self.order_node(requester, caller, &reference, |_, _| body).await, cause) {
            (Ok(node), _) => Ok(with_warnings(node, warnings)),
            (Err(error), Some(cause)) if error.is(ErrorCode::NodeNotFound) => {
                Err(error.because(cause))
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Tells the caller at once if an order that asks for kexec will not use it.
    fn firmware_boot_warning(&self, state: &State, order: &Order) -> Option<String> {
        if !order.action.deployment()?.options.kexec {
            return None;
        }
        let command = self.sealed(Caller::once(String::new()), order.clone().into()).ok()?;
        let start = preview(state, &command).ok()?.start?;
        (start != Start::Kexec).then(|| start.note())
    }

    /// The order, and what the caller should know about it. Those warnings are not stored.
    pub(super) async fn order_for(
        &self,
        mut target: Target<'_>,
        request: OrderRequest,
    ) -> Result<(Order, Vec<String>), RequestError> {
        let OrderRequest { action, version, allocation, expected_facts, keeps_offer, .. } = request;
        let Target { requester, state, node, .. } = target;
        let project = requester.who.project();
        let facts = super::preview::own_facts(node, &expected_facts)?;
        target.needs_digest |= facts.is_some();
        let mut conditions = Conditions { version, allocation, ..Conditions::default() };
        let mut warnings = Vec::new();
        let mut preflight = None;
        let runbook = |name: &str| steps_of_runbook(state, project, node.id, name);
        let action = match action {
            Requested::Action(action) => action,
            Requested::CleaningRunbook(name) => {
                Action::Clean(plan::clean_steps_of_runbook(runbook(&name)?))
            }
            Requested::ServiceRunbook(name) => Action::Service(runbook(&name)?),
            Requested::Deployment(request, checks) => {
                let verb = request.verb;
                if !matches!(verb, DeployVerb::Adopt | DeployVerb::Rebuild) && allocation.is_none()
                {
                    warnings.extend(of_allocation(state, node, project));
                }
                let open = self.with_open_requests(state, node.id);
                let opened =
                    Target { state: &open, node: open.node(node.id).unwrap_or(node), ..target };
                let (resolved, image) = self.resolve_deployment(opened, *request, checks).await?;
                warnings.extend(resolved.warnings);
                conditions.replaces = resolved.replaces;
                if checks == Checks::AtOnce && verb != DeployVerb::Adopt {
                    preflight = Some((open, image));
                }
                resolved.action
            }
        };
        if matches!(action, Action::Power { .. }) {
            check_holder(state, node.id)?;
        }
        let mut order = Order { node: node.id, action, conditions, keeps_offer };
        if let Some(facts) = facts {
            let unbound = self.sealed(Caller::once(String::new()), order.clone().into())?;
            order.conditions.preview = Some(bind(state, &unbound, facts));
        }
        if let (Some((open, image)), Some(deployment)) = (&preflight, order.action.deployment()) {
            let opened = Target { state: open, node: open.node(node.id).unwrap_or(node), ..target };
            self.check_preflight(opened, &order, &deployment.spec, image.as_ref())?;
        }
        warnings.extend(of_order(state, node, &order.action));
        warnings.extend(super::mistakes::of_node(project, state, node, &[]));
        Ok((order, warnings))
    }
}

pub(super) fn with_warnings(mut response: v1::Node, warnings: Vec<String>) -> v1::Node {
    let status = response.status.get_or_insert_default();
    status.warnings.retain(|it| !warnings.contains(it));
    status.warnings.extend(warnings.iter().cloned());
    status.order_warnings = warnings;
    response
}

/// Refuses at once what the conductor's gate would refuse.
pub(super) fn check_holder(state: &State, id: NodeId) -> Result<(), RequestError> {
    let Some((node, duplicate)) = state.node(id).zip(state.blocking_duplicate(id)) else {
        return Ok(());
    };
    let reason = format!("is a duplicate: {}", duplicate.message);
    Err(RequestError::of_node(&node.label(), Cause::MachineTaken, reason))
}
