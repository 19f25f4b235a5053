//! Executes a plan for all machines concurrently, and reads a node again after each step.

use std::collections::HashMap;

use bessemer_client::{Error, Goal, Refusal};
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{
    CleanNodeRequest, CreateNodeRequest, CreatePortRequest, DeployNodeRequest, DeploymentSpec,
    GetNodeRequest, Node, NodeOrder, NodeSpec, NodeVerbRequest, PortSpec, PowerState, PowerTarget,
    ServiceNodeRequest, SetNodePowerRequest, UpdateNodeRequest,
};
use prost_types::FieldMask;
use tonic::Code;
use uuid::Uuid;

use super::binding::{ORIGIN_KEY, Occupant, origin_in, with_origin};
use super::difference::{self, Step};
use super::plan::{NodeDiff, Reconciler};
use super::{Planned, firmware, raid};
use crate::arguments::WaitLimits;
use crate::commands::node::fan_out::{Outcomes, Show, poll_interval, together};
use crate::commands::node::order::send;
use crate::commands::node::wait::{follow, request_warnings, with_warning_hints, with_warnings};
use crate::failure::Failure;
use crate::files::manifests::{FirmwareWork, Machine, Usage, Wanted, digest};

/// Retries of a step whose node has changed between the read and the request.
const CONFLICTS_MAX: usize = 20;

impl Reconciler<'_> {
    /// Reconciles all machines. `plan` is the plan that the user has seen.
    pub(super) async fn machines(&self, machines: &[Machine], plan: &[Planned]) -> Outcomes {
        let concerned =
            machines.iter().filter(|machine| !matches!(machine.usage, Usage::LeftAlone(_)));
        let names: Vec<_> = concerned.map(|machine| machine.name.clone()).collect();
        let machines: HashMap<_, _> = machines.iter().map(|it| (it.name.as_str(), it)).collect();
        let plans: HashMap<_, _> = plan.iter().rev().map(|it| (it.name.as_str(), it)).collect();
        let work = async |name: &str, show: Show<'_>| match machines
            .get(name)
            .copied()
            .zip(plans.get(name).copied())
        {
            Some((machine, planned)) => {
                Box::pin(self.bring(machine, planned, names.len(), show)).await
            }
            None => Err(Failure::refused(format!("no manifest describes `{name}`"))),
        };
        together(&names, work).await
    }

    /// Runs the first remaining step until none is left.
    pub(super) async fn bring(
        &self,
        machine: &Machine,
        planned: &Planned,
        count: usize,
        show: Show<'_>,
    ) -> Result<Node, Failure> {
        let mut last = None;
        let result = Box::pin(self.take_steps(machine, planned, count, show, &mut last)).await;
        result.map_err(|failure| if last.is_some() { failure.after_change() } else { failure })
    }

    /// Leaves the last completed step in `last`.
    async fn take_steps(
        &self,
        machine: &Machine,
        planned: &Planned,
        count: usize,
        show: Show<'_>,
        last: &mut Option<Step>,
    ) -> Result<Node, Failure> {
        let mut warnings = Vec::new();
        let mut occupant = planned.occupant.clone();
        let mut conflicts = 0..CONFLICTS_MAX;
        let mut is_conflict = |it: &Refusal| it.code == Code::Aborted && conflicts.next().is_some();
        loop {
            let NodeDiff { node, steps, .. } = Box::pin(self.look(machine)).await?;
            let Some(step) = steps.into_iter().next() else {
                let gone = || Failure::failed(format!("node {} is gone", machine.name));
                let node = node.ok_or_else(gone)?;
                // Its cleaning may have found a fault.
                if let (Some(_), Some(reason)) = (
                    &machine.deployment,
                    difference::off_offer(machine, &node, &FirmwareWork::default()),
                ) {
                    return Err(Failure::failed(format!(
                        "{} is not deployed: {reason}",
                        machine.name
                    )));
                }
                // A node that matches is this manifest's too.
                match self.record_origin(machine, &node).await {
                    Err(Error::Refused(it)) if is_conflict(&it) => continue,
                    recorded => return Ok(recorded.map(|_| with_warnings(node, warnings))?),
                }
            };
            check_step(machine, planned, (node.as_ref(), occupant.as_ref()), &step, last.as_ref())?;
            occupant = occupant.or_else(|| node.as_ref().map(Occupant::of));
            let facts = planned.facts.as_ref().filter(|_| last.is_none());
            let taken =
                Box::pin(self.take(machine, node.unwrap_or_default(), &step, facts)).await?;
            let (node, goal) = match taken {
                Err(Error::Refused(it)) if is_conflict(&it) => continue,
                taken => taken?,
            };
            if matches!(step, Step::Rebuild(_)) {
                warnings = request_warnings(&node, &goal);
            } else if matches!(step, Step::Create | Step::Set(_))
                || (!machine.origin.is_empty() && !matches!(step, Step::Wait(_)))
            {
                warnings.extend(node.status.iter().flat_map(|it| it.order_warnings.clone()));
            }
            let limits = WaitLimits { timeout: self.timeout, awaits_digest: self.awaits_digest };
            let ended = follow(self.session, node, &goal, limits, poll_interval(count), show);
            let ended = ended.await.map_err(|failure| with_warning_hints(failure, &warnings));
            let recorded = Box::pin(self.record_work(machine, &step, ended.as_ref().ok())).await;
            let node = ended?;
            recorded.map_err(|error| Failure::from(error).after_change())?;
            occupant.get_or_insert_default().follow(&step, Occupant::of(&node));
            *last = Some(step);
        }
    }

    /// Records what the node itself does not show of a step. `done` is the node after a success.
    async fn record_work(
        &self,
        machine: &Machine,
        step: &Step,
        done: Option<&Node>,
    ) -> Result<(), Error> {
        let client = &self.session.client;
        let request = match (step, done) {
            (Step::Raid(work), Some(node)) => Some(raid::record(work, node)),
            (Step::Firmware(work) | Step::Service(work), _) => {
                let request = GetNodeRequest { node: machine.name.clone(), ..Default::default() };
                firmware::record(work, &client.get_node(request).await?)
            }
            _ => None,
        };
        match request {
            Some(request) => client.update_node(request).await.map(drop),
            None => Ok(()),
        }
    }

    /// Records the origin of manifest objects that need no other change.
    pub(super) async fn record_origins(
        &self,
        wanted: &Wanted,
        plan: &[Planned],
    ) -> Result<(), Failure> {
        let machines = wanted.machines.iter().zip(plan);
        for (machine, _) in
            machines.filter(|(it, planned)| !it.origin.is_empty() && !planned.has_origin)
        {
            let request = GetNodeRequest { node: machine.name.clone(), ..Default::default() };
            let node = self.session.client.get_node(request).await?;
            match self.record_origin(machine, &node).await {
                // The next run records it.
                Err(Error::Refused(it)) if it.code == Code::Aborted => {}
                recorded => recorded.map(drop)?,
            }
        }
        for claim in &wanted.claims {
            self.record_claim(claim).await?;
        }
        Ok(())
    }

    /// Marks a node that an earlier version or another client has created. Returns its version.
    async fn record_origin(&self, machine: &Machine, node: &Node) -> Result<u64, Error> {
        let recorded = origin_in(node.spec.as_ref().and_then(|it| it.extra.as_ref()));
        if machine.origin.is_empty() || recorded.is_some() || node.metadata.is_none() {
            return Ok(node.version);
        }
        let request = UpdateNodeRequest {
            node: machine.name.clone(),
            version: node.version,
            spec: Some(NodeSpec {
                extra: with_origin(None, &machine.origin),
                ..Default::default()
            }),
            update_mask: Some(FieldMask { paths: vec![format!("spec.extra.{ORIGIN_KEY}")] }),
            ..UpdateNodeRequest::default()
        };
        match self.session.client.update_node(request).await {
            // A lessee may deploy a node, and a reader may check a manifest, without this right.
            Err(Error::Refused(it)) if it.code == Code::PermissionDenied => Ok(node.version),
            updated => Ok(updated?.version),
        }
    }

    /// The inner error is the cluster's answer to the step.
    async fn take(
        &self,
        machine: &Machine,
        node: Node,
        step: &Step,
        facts: Option<&String>,
    ) -> Result<Result<(Node, Goal), Error>, Failure> {
        let host = node.metadata.as_ref().map_or(&machine.name, |it| &it.name);
        let deployment = machine.request(host);
        if matches!(step, Step::Wait(_)) {
            return Ok(Ok((node, Goal::Rest)));
        }
        let sent = async {
            let request = DeployNodeRequest {
                command_id: Uuid::now_v7().to_string(),
                // The name may pass to another node.
                node: node.metadata.as_ref().map_or(&machine.name, |it| &it.id).clone(),
                version: self.record_origin(machine, &node).await?,
                deployment,
            };
            let order = match step {
                Step::Adopt => Some(NodeOrder::new(Action::Adopt(adoption(request.clone())), &[])),
                _ => destructive_order(machine, step, request.clone()),
            };
            match order {
                Some(mut order) => {
                    order.manifest_digest =
                        machine.deployment.as_ref().map(digest::of).unwrap_or_default();
                    Box::pin(
                        self.submit(order, if matches!(step, Step::Adopt) { None } else { facts }),
                    )
                    .await
                }
                None => Box::pin(self.change(machine, node.clone(), step, request)).await,
            }
        };
        Ok(Box::pin(sent).await)
    }

    async fn submit(
        &self,
        mut order: NodeOrder,
        facts: Option<&String>,
    ) -> Result<(Node, Goal), Error> {
        let client = &self.session.client;
        order.expected_facts.extend(facts.cloned());
        let goal = match order.action {
            Some(Action::Provide(_)) => "available",
            Some(Action::Clean(_)) => "manageable",
            _ => "active",
        };
        Ok((Box::pin(send(client, order)).await?, Goal::State(goal)))
    }

    /// Takes a step that destroys no data. `request` has the node's id and version.
    async fn change(
        &self,
        machine: &Machine,
        node: Node,
        step: &Step,
        request: DeployNodeRequest,
    ) -> Result<(Node, Goal), Error> {
        let client = &self.session.client;
        let name = request.node.clone();
        let version = request.version;
        let verb = NodeVerbRequest { node: name.clone(), version, ..Default::default() };
        Ok(match step {
            Step::Create => (client.create_node(creation(machine)).await?, Goal::Rest),
            Step::Set(paths) | Step::Protect(paths) => {
                let request =
                    UpdateNodeRequest { node: name, version, ..update(machine, &node, paths) };
                (client.update_node(request).await?, Goal::Rest)
            }
            Step::AddPort(address) => {
                client.create_port(new_port(&name, address)).await?;
                (node, Goal::Rest)
            }
            Step::Revert => (client.abort_node(verb).await?, Goal::State("active")),
            Step::Manage => {
                let mut order = NodeOrder::new(Action::Manage(verb), &[]);
                order.keeps_offer = true;
                (Box::pin(send(client, order)).await?, Goal::State("manageable"))
            }
            Step::Power(on) => {
                let state = if *on { PowerState::On } else { PowerState::Off };
                (client.set_node_power(power(&name, version, *on)).await?, Goal::Power(state))
            }
            Step::Service(work) => {
                (client.service_node(service(&name, version, work)).await?, Goal::State("active"))
            }
            Step::Wait(_)
            | Step::Adopt
            | Step::Raid(_)
            | Step::Firmware(_)
            | Step::Provide
            | Step::Deploy(_)
            | Step::Rebuild(_) => (node, Goal::Rest),
        })
    }
}

pub(super) fn power(node: &str, version: u64, is_on: bool) -> SetNodePowerRequest {
    let target = if is_on { PowerTarget::On } else { PowerTarget::ShutDown };
    SetNodePowerRequest {
        node: node.to_owned(),
        version,
        target: target.into(),
        ..Default::default()
    }
}

pub(super) fn service(node: &str, version: u64, work: &FirmwareWork) -> ServiceNodeRequest {
    let service_steps = firmware::steps(work);
    ServiceNodeRequest { node: node.to_owned(), version, service_steps, ..Default::default() }
}

pub(super) fn creation(machine: &Machine) -> CreateNodeRequest {
    let mut spec = machine.spec.clone();
    spec.extra = with_origin(spec.extra, &machine.origin);
    if difference::gets_system(machine) {
        (spec.protected, spec.protected_reason) = Default::default();
    }
    CreateNodeRequest {
        name: machine.name.clone(),
        spec: Some(spec),
        port_addresses: machine.ports.clone(),
        has_system: machine.usage == Usage::InUse,
        ..CreateNodeRequest::default()
    }
}

pub(super) fn update(machine: &Machine, node: &Node, paths: &[String]) -> UpdateNodeRequest {
    UpdateNodeRequest {
        node: machine.name.clone(),
        spec: Some(difference::wanted_spec(machine, node)),
        update_mask: Some(FieldMask { paths: paths.to_vec() }),
        ..UpdateNodeRequest::default()
    }
}

pub(super) fn new_port(node: &str, address: &str) -> CreatePortRequest {
    let spec = Some(PortSpec { address: address.to_owned(), ..PortSpec::default() });
    CreatePortRequest { node: node.to_owned(), spec, ..Default::default() }
}

/// Refuses a step for another occupant than the plan's, or one that the plan has not announced.
fn check_step(
    machine: &Machine,
    planned: &Planned,
    (node, occupant): (Option<&Node>, Option<&Occupant>),
    step: &Step,
    last: Option<&Step>,
) -> Result<(), Failure> {
    let name = &machine.name;
    let is_unannounced = match step {
        Step::Raid(_) => !planned.builds_raid,
        Step::Firmware(_) => !planned.changes_firmware,
        Step::Service(_) => !planned.services,
        Step::Provide => !planned.cleans,
        Step::Deploy(_) => !planned.deploys,
        Step::Rebuild(_) => !planned.is_rebuild,
        _ => false,
    };
    if is_unannounced && let Some(error) = node.and_then(|it| difference::failure(machine, it)) {
        return Err(
            Failure::failed(format!("node {name}: {error}")).hint("apply again to repeat it")
        );
    }
    let change = match node {
        // The occupant is checked after the work that is waited for.
        Some(_) if matches!(step, Step::Wait(_)) && occupant.is_some() => None,
        Some(node) => Occupant::of(node).change_since(occupant),
        None => occupant.map(|_| "it was deleted"),
    };
    if let Some(change) = change.or_else(|| is_unannounced.then_some("its state has changed")) {
        let message =
            format!("node {name}: `{step}` was not in the plan for the node as it is now");
        let hint = format!("{change} in the meantime; apply again to see the new plan");
        return Err(Failure::refused(message).hint(hint));
    }
    if last == Some(step) {
        let message = format!("node {name}: `{step}` has completed, but the node still needs it");
        return Err(Failure::failed(message)
            .hint("another caller may be changing it; `bessemer node history` shows which"));
    }
    Ok(())
}

/// A host without an image was provisioned externally.
fn adoption(mut request: DeployNodeRequest) -> DeployNodeRequest {
    let noop = || DeploymentSpec { deploy_interface: "noop".to_owned(), ..Default::default() };
    request.deployment.get_or_insert_with(noop);
    request
}

/// The next step as an order to preview, if it destroys data.
pub(super) fn first_order(machine: &Machine, steps: &[Step]) -> Option<NodeOrder> {
    let request = DeployNodeRequest {
        node: machine.name.clone(),
        deployment: machine.request(&machine.name),
        ..Default::default()
    };
    destructive_order(machine, steps.first()?, request)
}

fn destructive_order(
    machine: &Machine,
    step: &Step,
    request: DeployNodeRequest,
) -> Option<NodeOrder> {
    let action = match step {
        Step::Provide if request.deployment.is_none() || difference::is_offline(machine) => {
            let DeployNodeRequest { command_id, node, version, .. } = request;
            Action::Provide(NodeVerbRequest { command_id, node, version })
        }
        Step::Raid(work) => Action::Clean(raid::cleaning(work, request)),
        Step::Firmware(work) => Action::Clean(CleanNodeRequest {
            command_id: request.command_id,
            node: request.node,
            version: request.version,
            plugin_steps: firmware::steps(work),
            ..CleanNodeRequest::default()
        }),
        Step::Provide => Action::ProvideAndDeploy(request),
        Step::Deploy(_) => Action::Deploy(request),
        Step::Rebuild(_) => return Some(rebuild_order(machine, request)),
        _ => return None,
    };
    Some(NodeOrder::new(action, &[]))
}

/// A manifest describes the whole deployment, except for the root disk and an absent config drive.
fn rebuild_order(machine: &Machine, request: DeployNodeRequest) -> NodeOrder {
    let mut reset =
        ["deploy-steps", "partitions", "boot-wait", "options"].map(str::to_owned).to_vec();
    // An inherited network alone does not replace the keys and the user data.
    if machine.deployment.as_ref().is_some_and(|it| it.config_drive.is_some()) {
        reset.push("config-drive".to_owned());
    }
    NodeOrder::new(Action::Rebuild(request), &reset)
}
