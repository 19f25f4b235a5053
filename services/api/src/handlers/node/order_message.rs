//! Parses the messages of orders. The RPC for one kind of order is `SubmitOrder` without options.

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::order::{
    Action, AllocationCondition, DeployRequest, DeployVerb, DeploymentInput, Reset,
};
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1::node_order::Action as Message;
use bessemer_proto::{Mutation, v1};
use bessemer_wire::{deployment, plan, step};
use uuid::Uuid;

use super::order::{Checks, OrderRequest, Requested, Target};
use super::{Api, Freshness, Requester};
use crate::handlers::deployment::config_drive::parse_deployment;
use crate::handlers::{allocation, rescue};

impl Api {
    pub(crate) async fn submit_order(
        &self,
        requester: &Requester,
        request: v1::NodeOrder,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("submit_order", request)?;
        let freshness =
            if request.allocation.is_empty() { Freshness::Any } else { Freshness::Latest };
        let request = parse(requester, &self.state(freshness).await?, request).await?;
        self.place_order(requester, caller, request).await
    }

    async fn submit_action<M: Mutation>(
        &self,
        requester: &Requester,
        rpc: &'static str,
        request: M,
        action: fn(M) -> Message,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify(rpc, request)?;
        let request = Box::pin(parse_action(action(request))).await?;
        Box::pin(self.place_order(requester, caller, request)).await
    }

    pub(crate) async fn adopt_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "adopt_node", request, Message::Adopt).await
    }

    pub(crate) async fn deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "deploy_node", request, Message::Deploy).await
    }

    pub(crate) async fn provide_and_deploy_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "provide_and_deploy_node", request, Message::ProvideAndDeploy)
            .await
    }

    pub(crate) async fn rebuild_node(
        &self,
        requester: &Requester,
        request: v1::DeployNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "rebuild_node", request, Message::Rebuild).await
    }

    pub(crate) async fn clean_node(
        &self,
        requester: &Requester,
        request: v1::CleanNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "clean_node", request, Message::Clean).await
    }

    pub(crate) async fn service_node(
        &self,
        requester: &Requester,
        request: v1::ServiceNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        self.submit_action(requester, "service_node", request, Message::Service).await
    }

    pub(crate) async fn stage_image(
        &self,
        requester: &Requester,
        request: v1::StageImageRequest,
    ) -> Result<v1::Node, RequestError> {
        let staged = self.submit_action(requester, "stage_image", request, Message::Stage).await;
        // This message has no `deployment` around its fields.
        staged.map_err(|error| {
            error.map_invalid(|it| it.field = it.field.trim_start_matches("deployment.").to_owned())
        })
    }
}

pub(super) async fn parse(
    requester: &Requester,
    state: &State,
    mut order: v1::NodeOrder,
) -> Result<OrderRequest, RequestError> {
    let action = order.action.take().ok_or_else(|| Invalid::new("action", "", "is required"))?;
    if !action.header().command_id.is_empty() {
        return Err(Invalid::new("action.command_id", "", "belongs in the NodeOrder itself").into());
    }
    let reset = parse_reset(&order.reset, matches!(action, Message::Rebuild(_)))?;
    let options = deployment::options_of_order(&order);
    if !matches!(action, Message::Deploy(_) | Message::ProvideAndDeploy(_) | Message::Rebuild(_)) {
        options.check_unset("applies only to a deployment or a rebuild; omit it")?;
    }
    let mut request = Box::pin(parse_action(action)).await?;
    if let Requested::Deployment(deployment, _) = &mut request.action {
        (deployment.reset, deployment.options) = (reset, options);
        deployment.manifest_digest = manifest_digest(&order.manifest_digest)?;
        if order.exact_boot_timeout {
            deployment.input.iter_mut().for_each(make_timeout_exact);
        }
    }
    request.allocation = allocation_condition(requester, state, &order, &request.node)?;
    request.expected_facts = order.expected_facts;
    request.keeps_offer = order.keeps_offer;
    Ok(request)
}

pub(crate) fn parse_reset(names: &[String], is_rebuild: bool) -> Result<Reset, Invalid> {
    if !is_rebuild && let Some(name) = names.first() {
        return Err(Invalid::new("reset", name, "applies only to a rebuild; omit it"));
    }
    names.iter().map(|name| name.parse()).collect::<Result<_, _>>().map(Reset)
}

/// Any other timeout is exact as it is.
pub(crate) fn make_timeout_exact(input: &mut DeploymentInput) {
    input.has_exact_boot_timeout =
        input.boot_timeout_seconds == Some(DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS);
}

async fn parse_action(message: Message) -> Result<OrderRequest, RequestError> {
    let header = message.header();
    let action = match message {
        Message::Adopt(request) => {
            let spec =
                request.deployment.ok_or_else(|| Invalid::new("deployment", "", "is required"))?;
            // An adoption writes no config drive, so its content is not checked.
            let input = Some(deployment::input_from_proto(&spec)?);
            Requested::Deployment(
                Box::new(DeployRequest::new(DeployVerb::Adopt, input)),
                Checks::AtOnce,
            )
        }
        Message::Deploy(request) => deploy(DeployVerb::Deploy, request.deployment).await?,
        Message::ProvideAndDeploy(request) => {
            deploy(DeployVerb::ProvideAndDeploy, request.deployment).await?
        }
        Message::Rebuild(request) => deploy(DeployVerb::Rebuild, request.deployment).await?,
        Message::Stage(v1::StageImageRequest { image, root_device, partitions, .. }) => {
            let spec = v1::DeploymentSpec { image, root_device, partitions, ..Default::default() };
            deploy(DeployVerb::Stage, Some(spec)).await?
        }
        Message::Manage(_) => Requested::Action(Action::Manage),
        Message::Undeploy(_) => Requested::Action(Action::Undeploy),
        Message::Provide(_) => Requested::Action(Action::Provide),
        Message::Inspect(_) => Requested::Action(Action::Inspect),
        Message::Clean(request) if request.runbook.is_empty() => {
            Requested::Action(Action::Clean(plan::clean_steps_from_proto(&request)?))
        }
        Message::Clean(request) => {
            let has_steps = !(request.clean_steps.is_empty() && request.plugin_steps.is_empty());
            Requested::CleaningRunbook(runbook_alone(request.runbook, has_steps)?)
        }
        Message::Service(request) if request.runbook.is_empty() => {
            Requested::Action(Action::Service(step::service_steps_from_proto(&request)?))
        }
        Message::Service(request) => {
            let has_steps = !request.service_steps.is_empty();
            Requested::ServiceRunbook(runbook_alone(request.runbook, has_steps)?)
        }
        Message::Rescue(request) => {
            let password_hash = rescue::hash(request.rescue_password).await?;
            Requested::Action(Action::Rescue { password_hash })
        }
        Message::Power(request) => Requested::Action(power(&request)?),
        _ => return Err(Invalid::new("action", "", "is not supported").into()),
    };
    Ok(OrderRequest::new(header.node, header.version, action))
}

async fn deploy(verb: DeployVerb, spec: Option<v1::DeploymentSpec>) -> Result<Requested, Invalid> {
    let input = match spec {
        Some(spec) => Some(parse_deployment(spec).await?),
        None => None,
    };
    Ok(Requested::Deployment(Box::new(DeployRequest::new(verb, input)), Checks::AtOnce))
}

fn runbook_alone(name: String, has_steps: bool) -> Result<String, Invalid> {
    if has_steps {
        return Err(Invalid::new(
            "runbook",
            &name,
            "is given together with steps: name one of them",
        ));
    }
    Ok(name)
}

pub(super) fn power(request: &v1::SetNodePowerRequest) -> Result<Action, Invalid> {
    let boot_device = Some(&request.boot_device).filter(|device| !device.is_empty());
    Ok(Action::Power {
        target: bessemer_wire::node::power_target_from_proto(request.target)?,
        limit_seconds: Some(request.limit_seconds).filter(|limit| *limit != 0),
        boot_device: boot_device.map(|device| device.parse()).transpose()?,
    })
}

/// An allocation that does not exist is that of no node, so that the ledger decides, and a retry
/// gets its first outcome. A group stands for its allocation of the order's node, or else for
/// another of its allocations, for which the order is then refused.
fn allocation_condition(
    requester: &Requester,
    state: &State,
    order: &v1::NodeOrder,
    node: &str,
) -> Result<Option<AllocationCondition>, Invalid> {
    let reference = match (order.allocation.as_str(), order.unallocated) {
        ("", false) => return Ok(None),
        ("", true) => return Ok(Some(AllocationCondition::Unallocated)),
        (name, true) => {
            return Err(Invalid::new("allocation", name, "conflicts with `unallocated`"));
        }
        (name, false) => name,
    };
    let member = Target::find(requester, state, node).ok().and_then(|Target { node, .. }| {
        let members = state.allocation_group(reference).into_iter().map(|member| member.id);
        members.min_by_key(|id| Some(*id) != node.allocation)
    });
    let reference = member.map_or_else(|| reference.to_owned(), |id| id.to_string());
    let id = match allocation::find(requester.who.project(), state, &reference) {
        Ok(found) => found.id,
        Err(_) => AllocationId::new(Uuid::nil()),
    };
    Ok(Some(AllocationCondition::Is(id)))
}

fn manifest_digest(text: &str) -> Result<Option<String>, Invalid> {
    match text.len() {
        0 => Ok(None),
        1..=64 => Ok(Some(text.to_owned())),
        _ => Err(Invalid::new("manifest_digest", "", "is longer than 64 characters")),
    }
}
