//! The steps that move a node's ports, and their places in a plan.

use uuid::Uuid;

use super::settings::not_configured;
use super::{check_new_system, check_placement, placement};
use crate::boot::BootInterface;
use crate::deployment::DeploymentSpec;
use crate::machine::State;
use crate::model::Problem;
use crate::model::ids::PlanId;
use crate::network::Network;
use crate::node::{Node, ProvisionState};
use crate::plan::{Plan, PlanKind, PlannedStep, Step, StepStatus};

/// Inserts the steps that the node's network interface needs. `node` is as before the plan.
pub(crate) fn add_network_steps(state: &State, node: &Node, plan: &mut Plan) {
    if node.spec.network_backend().is_none() || plan.networks().next().is_some() {
        return;
    }
    let service = plan.service_network();
    let touches = |it: &PlannedStep| it.step.touches_machine();
    let first_touch = plan.steps.iter().position(touches);
    let boot = plan.steps.iter().position(|it| it.step.boots_instance());
    let end = plan.steps.len();

    let first = match service {
        // An available machine boots the agent while the image is prepared.
        Some(network) if node.provision.state == ProvisionState::Available => Some((0, network)),
        Some(network) => first_touch.map(|at| (at, network)),
        // Firmware steps restart the machine into whatever its disks hold.
        None if [PlanKind::Clean, PlanKind::ManualClean].contains(&plan.kind) => {
            first_touch.map(|at| (at, Network::Idle))
        }
        None => None,
    };
    let last = match plan.kind {
        _ if boot.is_some() => boot.map(|at| (at, Network::Tenant)),
        PlanKind::Deploy | PlanKind::Rescue if service.is_some() => Some((end, Network::Tenant)),
        // Its only step restarts a machine that runs an idle agent.
        PlanKind::Deploy => Some((0, Network::Tenant)),
        // Otherwise the ports are moved once the node is active, and cannot fail the adoption.
        PlanKind::Adopt => state.attachment(node.id).latest().map(|_| (0, Network::Tenant)),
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
        let step = Step::MoveNetwork(network);
        plan.steps.insert(at, PlannedStep { step, priority: None, status: StepStatus::Pending });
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
    add_network_steps(state, node, &mut plan);
    let boots_over_network = plan.steps.iter().any(|it| it.step == Step::BootRamdisk)
        && [BootInterface::Ipxe, BootInterface::Http].contains(&node.spec.boot_interface());
    if boots_over_network && backend.separates() {
        let message = "the deploy interface `ramdisk` would boot from a conductor, which the \
                       tenant's network does not reach; use virtual media";
        return Err(not_configured(message.to_owned()));
    }
    for network in plan.networks() {
        let placement = placement(state, node, backend, network)?;
        check_placement(state, node, backend, &placement)?;
        if network == Network::Tenant && plan.kind == PlanKind::Deploy {
            check_new_system(state, node, backend)?;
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
    check_plan(state, node, &state.deploy_plan(PlanId::new(Uuid::nil()), node, spec))
}
