//! The steps that move a node's ports, and their places in a plan.

use std::time::Duration;

use uuid::Uuid;

use super::{Network, not_configured, placement};
use crate::State;
use crate::ids::PlanId;
use crate::node::{
    BootInterface, DeploymentSpec, JsonMap, Node, Plan, PlanKind, PlannedStep, ProvisionState,
    RequestedStep, Step, StepStatus,
};
use crate::readiness::Problem;

/// The step index in an [`Effect::RunStep`](crate::effects::Effect::RunStep) that stands for a
/// move outside of a plan. Its `plan` is the id of the move.
pub const OUTSIDE_PLAN: usize = usize::MAX;

/// Enough for a rack whose switch takes one call of three seconds at a time.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Ironic's priority of `switch_to_tenant_network`.
const TENANT_PRIORITY: u32 = 30;

impl Step {
    /// The step that powers the machine off and moves its ports.
    ///
    /// It is a [`Step::PowerOff`] with a name that no request can give, because a new variant
    /// would break programs that match on `Step`.
    #[must_use]
    pub fn switch_to(network: Network) -> Self {
        let priority = match network {
            Network::Tenant => TENANT_PRIORITY,
            Network::Idle => 0,
            Network::Provisioning => 100,
            Network::Inspection | Network::Cleaning | Network::Rescuing | Network::Servicing => 300,
        };
        Self::PowerOff(Box::new(RequestedStep {
            step: format!("switch_to_{network}_network"),
            args: JsonMap::new(),
            priority,
            limit_seconds: Some(TIMEOUT.as_secs()),
        }))
    }

    /// The network to which the step moves the ports, if it is such a step.
    #[must_use]
    pub fn network(&self) -> Option<Network> {
        let Self::PowerOff(step) = self else { return None };
        let name = step.step.strip_prefix("switch_to_")?.strip_suffix("_network")?;
        Network::all().find(|network| network.as_str() == name)
    }
}

impl Plan {
    /// The network on which its agent or installer runs, if it has one.
    #[must_use]
    pub fn service_network(&self) -> Option<Network> {
        if !self.uses_agent() && !self.steps.iter().any(|it| it.step == Step::RunInstaller) {
            return None;
        }
        match self.kind {
            PlanKind::Deploy => Some(Network::Provisioning),
            PlanKind::Clean | PlanKind::ManualClean | PlanKind::Stage => Some(Network::Cleaning),
            PlanKind::Inspect => Some(Network::Inspection),
            PlanKind::Rescue => Some(Network::Rescuing),
            PlanKind::Service => Some(Network::Servicing),
            PlanKind::Verify
            | PlanKind::Undeploy
            | PlanKind::Adopt
            | PlanKind::Unrescue
            | PlanKind::AbortService => None,
        }
    }

    /// The networks to which it moves the ports, in order.
    pub fn networks(&self) -> impl Iterator<Item = Network> {
        self.steps.iter().filter_map(|planned| planned.step.network())
    }

    /// Inserts the steps that the node's network interface needs. `node` is as before the plan.
    pub(crate) fn add_network_steps(&mut self, state: &State, node: &Node) {
        if node.spec.network_backend().is_none() || self.networks().next().is_some() {
            return;
        }
        let service = self.service_network();
        let touches = |it: &PlannedStep| it.step.touches_machine();
        let boots_instance =
            |it: &PlannedStep| matches!(it.step, Step::BootInstance | Step::BootRamdisk);
        let first_touch = self.steps.iter().position(touches);
        let boot = self.steps.iter().position(boots_instance);
        let end = self.steps.len();

        let first = match service {
            // An available machine boots the agent while the image is prepared.
            Some(network) if node.provision.state == ProvisionState::Available => {
                Some((0, network))
            }
            Some(network) => first_touch.map(|at| (at, network)),
            // Firmware steps restart the machine into whatever its disks hold.
            None if [PlanKind::Clean, PlanKind::ManualClean].contains(&self.kind) => {
                first_touch.map(|at| (at, Network::Idle))
            }
            None => None,
        };
        let last = match self.kind {
            _ if boot.is_some() => boot.map(|at| (at, Network::Tenant)),
            PlanKind::Deploy | PlanKind::Rescue if service.is_some() => {
                Some((end, Network::Tenant))
            }
            // Its only step restarts a machine that runs an idle agent.
            PlanKind::Deploy => Some((0, Network::Tenant)),
            // Otherwise the ports are moved once the node is active, and cannot fail the adoption.
            PlanKind::Adopt => state.facts(node.id).network.latest().map(|_| (0, Network::Tenant)),
            PlanKind::Undeploy => Some((end, Network::Idle)),
            PlanKind::Verify
            | PlanKind::Clean
            | PlanKind::ManualClean
            | PlanKind::Inspect
            | PlanKind::Stage
            | PlanKind::Rescue
            | PlanKind::Unrescue
            | PlanKind::Service
            | PlanKind::AbortService => service.map(|_| (end, Network::Idle)),
        };
        for (at, network) in last.into_iter().chain(first) {
            let step = Step::switch_to(network);
            self.steps
                .insert(at, PlannedStep { step, priority: None, status: StepStatus::Pending });
        }
    }
}

/// Checks every move of a plan. Needs the whole state.
///
/// # Errors
/// The first [`Problem`].
pub fn check_plan(state: &State, node: &Node, plan: &Plan) -> Result<(), Problem> {
    // An undeployment must get as far as powering the machine off.
    let backend = node.spec.network_backend().filter(|_| plan.kind != PlanKind::Undeploy);
    let Some(backend) = backend else { return Ok(()) };
    let mut plan = plan.clone();
    plan.add_network_steps(state, node);
    let boots_over_network = plan.steps.iter().any(|it| it.step == Step::BootRamdisk)
        && [BootInterface::Ipxe, BootInterface::Http].contains(&node.spec.boot_interface());
    if boots_over_network && backend.separates() {
        let message = "the deploy interface `ramdisk` would boot from a conductor, which the \
                       tenant's network does not reach; use virtual media";
        return Err(not_configured(message.to_owned()));
    }
    for network in plan.networks() {
        let placement = placement(state, node, backend, network)?;
        placement.check(state, node, backend)?;
        if network == Network::Tenant && plan.kind == PlanKind::Deploy {
            placement.check_for_deployment(state, node, backend)?;
        }
    }
    Ok(())
}

/// [`check_plan`] for a deployment that has no plan yet.
///
/// # Errors
/// The first [`Problem`].
pub fn check_deployment(state: &State, node: &Node, spec: &DeploymentSpec) -> Result<(), Problem> {
    if node.spec.network_backend().is_none() {
        return Ok(());
    }
    check_plan(state, node, &Plan::deploy(PlanId::new(Uuid::nil()), &spec.detected()))
}

/// Checks the node's network settings and links. A missing tenant's network is no fault: Nova
/// validates a node before it attaches a VIF.
///
/// # Errors
/// The first [`Problem`].
pub fn check_node(state: &State, node: &Node) -> Result<(), Problem> {
    let Some(backend) = node.spec.network_backend() else { return Ok(()) };
    for network in [Network::Cleaning, Network::Tenant] {
        placement(state, node, backend, network)?.check(state, node, backend)?;
    }
    Network::SERVICES
        .into_iter()
        .try_for_each(|it| placement(state, node, backend, it).map(drop))?;
    node.inventory.as_deref().map_or(Ok(()), |seen| super::check_cables(state, node, seen))
}
