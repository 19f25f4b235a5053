//! Turns an order for a machine into its command.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::ids::{AllocationId, NodeId};
use bessemer_domain::model::node::Node;
use bessemer_domain::model::order::{AllocationCondition, Terms};
use bessemer_domain::queries::kexec::Start;
use bessemer_domain::queries::preview::preview;
use bessemer_domain::queries::warnings::{of_allocation, of_order};
use bessemer_domain::{Cause, CommandBody, ErrorCode, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_proto::v1::node_order::Action;
use bessemer_runtime::deadline;
use bessemer_wire::{plan, step};
use uuid::Uuid;

use super::deploy::Intent;
use super::{Api, Caller, Freshness, NodeReference, Requester, expected};
use crate::operations::deployment::rebuild::reset_terms;
use crate::operations::{allocation, rescue, template};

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

    fn runbook(
        self,
        name: &str,
        has_steps: bool,
    ) -> Result<Vec<bessemer_domain::model::node::RequestedStep>, RequestError> {
        template::steps_of_runbook(
            self.state,
            self.requester.who.project(),
            self.node.id,
            name,
            has_steps,
        )
    }
}

impl Api {
    pub(crate) async fn submit_order(
        &self,
        requester: &Requester,
        request: v1::NodeOrder,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("submit_order", request)?;
        let state = self.state(Freshness::Latest).await?;
        let (action, terms) = parse(requester, &state, request)?;
        // A project does not find a node that it has lost.
        let cause = match terms.allocation {
            Some(AllocationCondition::Is(id)) if state.allocation(id).is_some() => {
                Some(Cause::AllocationMismatch)
            }
            Some(AllocationCondition::Is(_)) => Some(Cause::AllocationEnded),
            _ => None,
        };
        self.order(requester, caller, action, terms).await.map_err(|error| match cause {
            Some(cause) if error.is(ErrorCode::NodeNotFound) => error.because(cause),
            _ => error,
        })
    }

    pub(super) async fn order(
        &self,
        requester: &Requester,
        caller: Caller,
        action: Action,
        terms: Terms,
    ) -> Result<v1::Node, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let reference = action.header().node;
        let target = Target::find(requester, &state, &reference);
        let mut warnings = Vec::new();
        let body = async {
            let command = self.command_for(target.clone()?, action, terms, &mut warnings);
            deadline::scope(deadline::BRIEF, command).await
        }
        .await;
        warnings.extend(body.as_ref().ok().and_then(|it| self.firmware_boot_warning(&state, it)));
        let node = self.commit_order(requester, caller, reference, target.ok(), body).await?;
        Ok(with_warnings(node, warnings))
    }

    /// Tells the caller at once if an order that asks for kexec will not use it.
    fn firmware_boot_warning(&self, state: &State, body: &CommandBody) -> Option<String> {
        body.terms().filter(|terms| terms.kexec)?;
        let command = self.sealed(Caller::once(String::new()), body.clone()).ok()?;
        let start = preview(state, &command).ok()?.start?;
        (start != Start::Kexec).then(|| start.note())
    }

    /// Submits the command that was made for `target`. An error in `body` counts only if the
    /// request is not a retry of one that has an outcome.
    pub(super) async fn commit_order(
        &self,
        requester: &Requester,
        caller: Caller,
        reference: String,
        target: Option<Target<'_>>,
        body: Result<CommandBody, RequestError>,
    ) -> Result<v1::Node, RequestError> {
        // The name may belong to another node by now.
        let reference = target.map_or(reference, |it| it.node.id.to_string());
        self.order_node(requester, caller, &reference, |_, _| body).await
    }

    /// Adds to `warnings` what the caller should know about the order. They are not stored.
    pub(super) async fn command_for(
        &self,
        mut target: Target<'_>,
        action: Action,
        mut terms: Terms,
        warnings: &mut Vec<String>,
    ) -> Result<CommandBody, RequestError> {
        let node = target.node.id;
        if let Some(all) = &terms.expected {
            terms.expected = Some(super::preview::own_facts(target, all)?);
            target.needs_digest = true;
        }
        let expected_version = expected(action.header().version);
        let deploys =
            matches!(action, Action::Deploy(_) | Action::ProvideAndDeploy(_) | Action::Stage(_));
        if deploys && terms.allocation.is_none() && !target.requester.expects_ironic {
            warnings.extend(of_allocation(
                target.state,
                target.node,
                target.requester.who.project(),
            ));
        }
        let verb = |verb| CommandBody::Provision { node, expected_version, verb };
        let body = match action {
            Action::Deploy(it) => {
                self.deployment(target, Intent::Deploy, it, &mut terms, warnings).await?
            }
            Action::ProvideAndDeploy(it) => {
                self.deployment(target, Intent::ProvideAndDeploy, it, &mut terms, warnings).await?
            }
            Action::Rebuild(it) => {
                self.deployment(target, Intent::Rebuild, it, &mut terms, warnings).await?
            }
            Action::Stage(it) => {
                self.deployment(target, Intent::Stage, staged(it), &mut terms, warnings).await?
            }
            Action::Undeploy(_) => verb(ProvisionVerb::Undeploy),
            Action::Provide(_) => verb(ProvisionVerb::Provide),
            Action::Inspect(_) => verb(ProvisionVerb::Inspect),
            Action::Clean(it) if it.runbook.is_empty() => {
                verb(ProvisionVerb::Clean(plan::clean_steps_from_proto(&it)?))
            }
            Action::Clean(it) => {
                let has_steps = !(it.clean_steps.is_empty() && it.plugin_steps.is_empty());
                verb(ProvisionVerb::Clean(plan::clean_steps_of_runbook(
                    target.runbook(&it.runbook, has_steps)?,
                )))
            }
            Action::Service(it) if it.runbook.is_empty() => {
                verb(ProvisionVerb::Service(step::service_steps_from_proto(&it)?))
            }
            Action::Service(it) => verb(ProvisionVerb::Service(
                target.runbook(&it.runbook, !it.service_steps.is_empty())?,
            )),
            Action::Rescue(it) => verb(ProvisionVerb::Rescue {
                password_hash: rescue::hash(it.rescue_password).await?,
            }),
            Action::Power(it) => {
                check_holder(target.state, node)?;
                power(node, &it)?
            }
            _ => return Err(Invalid::new("action", "", "is not supported").into()),
        };
        warnings.extend(of_order(target.state, target.node, &body));
        let project = target.requester.who.project();
        warnings.extend(super::mistakes::of_node(project, target.state, target.node, &[]));
        Ok(self.with_terms(target.state, body, terms)?)
    }
}

pub(super) fn with_warnings(mut response: v1::Node, warnings: Vec<String>) -> v1::Node {
    let status = response.status.get_or_insert_default();
    status.warnings.retain(|it| !warnings.contains(it));
    status.warnings.extend(warnings.iter().cloned());
    status.order_warnings = warnings;
    response
}

/// The condition of an order or a rollout. An allocation that does not exist is that of no node, so
/// that the ledger decides, and a retry gets its first outcome.
pub(crate) fn allocation_condition(
    requester: &Requester,
    state: &State,
    (field, reference): (&str, &str),
    unallocated: bool,
) -> Result<Option<AllocationCondition>, Invalid> {
    let condition = match (reference, unallocated) {
        ("", false) => return Ok(None),
        ("", true) => AllocationCondition::Unallocated,
        (_, true) => return Err(Invalid::new(field, reference, "conflicts with `unallocated`")),
        (_, false) => {
            let found = allocation::find(requester.who.project(), state, reference);
            AllocationCondition::Is(
                found.map_or_else(|_| AllocationId::new(Uuid::nil()), |it| it.id),
            )
        }
    };
    Ok(Some(condition))
}

pub(super) fn parse(
    requester: &Requester,
    state: &State,
    order: v1::NodeOrder,
) -> Result<(Action, Terms), Invalid> {
    let action = order.action.ok_or_else(|| Invalid::new("action", "", "is required"))?;
    if !action.header().command_id.is_empty() {
        return Err(Invalid::new("action.command_id", "", "belongs in the order itself"));
    }
    let mut terms = reset_terms(&order.reset, matches!(action, Action::Rebuild(_)))?;
    terms.node_network_data = order.node_network_data;
    let deploys =
        matches!(action, Action::Deploy(_) | Action::ProvideAndDeploy(_) | Action::Rebuild(_));
    terms.kexec = order.kexec;
    let options = [("node_network_data", terms.node_network_data), ("kexec", terms.kexec)];
    if let Some((field, _)) = options.into_iter().find(|it| it.1 && !deploys) {
        let reason = "applies only to a deployment or a rebuild; omit it";
        return Err(Invalid::new(field, "true", reason));
    }
    terms.expected = (!order.expected_facts.is_empty()).then(|| order.expected_facts.join(","));
    let field = if order.allocation.is_empty() { "unallocated" } else { "allocation" };
    let member = group_member(requester, state, &order.allocation, &action);
    let reference = member.map_or(order.allocation, |id| id.to_string());
    terms.allocation =
        allocation_condition(requester, state, (field, &reference), order.unallocated)?;
    Ok((action, terms))
}

/// If `reference` names a group: the group's allocation of the order's node, or
/// else another of the group, for which the order is then refused.
fn group_member(
    requester: &Requester,
    state: &State,
    reference: &str,
    action: &Action,
) -> Option<AllocationId> {
    let own = Target::find(requester, state, &action.header().node).ok()?.node.allocation;
    state.allocation_group(reference).iter().map(|it| it.id).min_by_key(|id| Some(*id) != own)
}

fn staged(request: v1::StageImageRequest) -> v1::DeployNodeRequest {
    let v1::StageImageRequest { command_id, node, version, image, root_device, partitions } =
        request;
    let deployment =
        Some(v1::DeploymentSpec { image, root_device, partitions, ..Default::default() });
    v1::DeployNodeRequest { command_id, node, version, deployment }
}

/// Refuses at once what the conductor's gate would refuse.
pub(super) fn check_holder(state: &State, id: NodeId) -> Result<(), RequestError> {
    let Some((node, duplicate)) = state.node(id).zip(state.blocking_duplicate(id)) else {
        return Ok(());
    };
    let reason = format!("is a duplicate: {}", duplicate.message);
    Err(RequestError::of_node(&node.label(), Cause::MachineTaken, reason))
}

pub(super) fn power(
    node: NodeId,
    request: &v1::SetNodePowerRequest,
) -> Result<CommandBody, Invalid> {
    let boot_device = Some(&request.boot_device).filter(|device| !device.is_empty());
    Ok(CommandBody::SetPower {
        node,
        expected_version: expected(request.version),
        target: bessemer_wire::node::power_target_from_proto(request.target)?,
        limit_seconds: Some(request.limit_seconds).filter(|limit| *limit != 0),
        boot_device: boot_device.map(|device| device.parse()).transpose()?,
    })
}
