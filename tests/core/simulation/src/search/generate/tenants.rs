//! The actions of several projects, and of an operator who hands machines from one to the next.

use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::JsonMap;
use bessemer_domain::network::port::PortChange;
use bessemer_domain::network::{Backend, Vif};
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::site::SiteCommand;
use bessemer_domain::site::settings::SHARED_VLANS;
use bessemer_domain::tenant::queries::check_change;
use bessemer_domain::{CommandBody, Reason};
use serde_json::json;

use super::Generator;
use super::deployments::plain_deployment;
use super::nodes::{self, object};
use super::resources::{name, tenant_vlan, wire_ports};
use crate::search::fleet::{PORTS, SLOTS, Segment, TENANT_VLAN, bmc_address};
use crate::search::oracle::isolation::{Isolation, configured};
use crate::search::run::{Role, Run};

const OWNERS: [&str; 3] = ["site", "other-site", "red"];
const LESSEES: [&str; 3] = ["", "red", "blue"];

pub(super) const ACTIONS: &[(u32, Generator)] = &[
    (200, Run::finish),
    (60, |run| (0..run.rng.u32(1..5)).for_each(|_| run.work(15))),
    (200, provision),
    (50, lease),
    (8, change_owner),
    (70, change_network),
    (8, nodes::detach_vif),
    (30, power),
    (20, hand_over),
    (20, nodes::set_maintenance),
    (15, abort_step),
    (10, fail_step),
    (4, Run::restart),
    (10, adopt_after_restore),
];

pub(super) fn set_up(run: &mut Run) {
    run.oracle.isolation = Some(Isolation::default());
    let interface = if run.chance(25) { "neutron" } else { "ironic-networking" };
    for slot in 0..SLOTS {
        run.slot = slot;
        run.machines[slot].keeps_boot_device = run.chance(50);
        let mut spec = NodeSpec {
            driver: "redfish".to_owned(),
            driver_info: object(json!({ "redfish_address": bmc_address(slot) })),
            owner: OWNERS[0].to_owned(),
            lessee: run.pick(&LESSEES).to_owned(),
            automated_clean: Some(run.chance(60)),
            interfaces: [("network".to_owned(), interface.to_owned())].into_iter().collect(),
            ..NodeSpec::default()
        };
        spec.driver_info.extend(run.chance(50).then(|| ("fast_track".to_owned(), true.into())));
        let ports = nodes::ports(run, slot);
        let name = Some(name(&format!("n{slot}")));
        run.request(CommandBody::CreateNode {
            node: run.node_id(),
            name,
            spec: spec.into(),
            ports,
            has_system: false,
            has_automatic_lessee: false,
        });
        wire_ports(run);
        for verb in [Action::Manage, Action::Provide] {
            run.request(command(run, verb));
            run.finish();
        }
    }
}

fn command(run: &Run, verb: Action) -> CommandBody {
    CommandBody::from(Order::new(run.node_id(), verb))
}

fn update(run: &mut Run, change: FieldChange) {
    let node = run.node_id();
    run.request(CommandBody::UpdateNode { node, expected_version: None, changes: vec![change] });
}

fn lease(run: &mut Run) {
    let lessee = run.pick(&LESSEES).to_owned();
    update(run, FieldChange::Lessee(lessee));
}

fn change_owner(run: &mut Run) {
    let owner = run.pick(&OWNERS).to_owned();
    update(run, FieldChange::Owner(owner));
}

/// Gives the ports one of a few VLANs, or attaches a VIF for the node's present tenant.
fn change_network(run: &mut Run) {
    let Some(node) = run.node() else { return };
    if node.spec.network_backend() == Some(Backend::Neutron) {
        let vif = Vif { id: format!("vif-{}", run.rng.u32(..6)), ..Vif::default() };
        run.request(CommandBody::AttachVif { node: node.id, vif, physical_networks: vec![] });
        return;
    }
    let changes = if run.chance(10) {
        vec![PortChange::ExtraKey("switchport".to_owned(), None)]
    } else {
        vec![tenant_vlan(usize::from(TENANT_VLAN) + run.rng.usize(..4))]
    };
    for port in run.state.ports().of(node.id).map(|it| it.id).collect::<Vec<_>>() {
        let changes = changes.clone();
        run.request(CommandBody::UpdatePort { port, expected_version: None, changes });
    }
}

fn step(name: &str, priority: u32) -> RequestedStep {
    RequestedStep { step: name.to_owned(), args: JsonMap::new(), priority, limit_seconds: None }
}

/// An ordinary deployment, one that never selects the disk, or one that boots nothing.
fn deployment(run: &mut Run) -> Box<DeploymentSpec> {
    let mut spec = plain_deployment();
    match run.rng.u32(..10) {
        0 => spec.deploy_steps = vec![step("prepare_instance_boot", 0), step("boot_instance", 0)],
        1..4 => spec.deploy_interface = DeployInterface::Noop,
        _ => {}
    }
    Box::new(spec)
}

fn verb(run: &mut Run, state: ProvisionState) -> Action {
    use Action as Verb;
    use ProvisionState::{Active, Available, CleanFailed, DeployFailed, Manageable, Rescue};
    let rescue = Verb::Rescue { password_hash: "hash".to_owned() };
    let service = Verb::Service(vec![step(run.pick(&["hold", "burnin_cpu", "reboot"]), 50)]);
    let choices = match state {
        Available => vec![Verb::Deploy((*deployment(run)).into())],
        Manageable => vec![Verb::Provide, Verb::Provide, Verb::Adopt((*deployment(run)).into())],
        CleanFailed => vec![Verb::Manage],
        Active => vec![rescue, service, Verb::Rebuild(DeployOrder::repeat()), Verb::Undeploy],
        Rescue => vec![Verb::Unrescue, Verb::Undeploy],
        DeployFailed => vec![Verb::Abort, Verb::Rebuild(DeployOrder::repeat()), Verb::Undeploy],
        _ => vec![Verb::Abort, Verb::Unhold, Verb::Unrescue, Verb::Undeploy, Verb::Manage],
    };
    run.pick(&choices)
}

/// One of the node's projects, as its role and name.
fn project(run: &mut Run) -> Option<(Role, String)> {
    let spec = &run.node()?.spec;
    Some(if spec.lessee.is_empty() || run.chance(20) {
        (Role::Owner, spec.owner.clone())
    } else {
        (Role::Lessee, spec.lessee.clone())
    })
}

fn provision(run: &mut Run) {
    let Some((node, (role, project))) = run.node().zip(project(run)) else { return };
    let verb = verb(run, node.provision.state);
    let adopts = matches!(verb, Action::Adopt(_));
    let body = command(run, verb);
    if !adopts && run.chance(30) {
        run.request(body);
    } else if check_change(Some(&project), &run.state, node.id, &body).is_ok()
        && run.send(role, body)
    {
        run.oracle.isolation.iter_mut().filter(|_| adopts).for_each(|it| it.adopted(&node, false));
    }
}

fn power(run: &mut Run) {
    let target = run.pick(&[PowerTarget::On, PowerTarget::Off, PowerTarget::Reboot]);
    run.order(CommandBody::from(Order::new(run.node_id(), Action::power(target))));
}

/// Gives an order, and runs a part of its plan.
fn advance(run: &mut Run) {
    provision(run);
    (0..run.rng.u32(..12)).for_each(|_| run.work(0));
}

fn abort_step(run: &mut Run) {
    advance(run);
    run.request(command(run, Action::Abort));
}

fn fail_step(run: &mut Run) {
    advance(run);
    (0..2).for_each(|_| run.work(100));
}

/// Gives some nodes to a lessee at once. The cores of releases cannot read the command.
pub(super) fn hand_over(run: &mut Run) {
    let mut nodes: Vec<_> = run.state.nodes().map(|it| it.id).collect();
    nodes.retain(|_| run.chance(50));
    let lessee = Some(run.pick(&LESSEES).to_owned());
    run.request(CommandBody::HandOverNodes { nodes, owner: None, lessee });
}

pub(super) fn lease_until_undeployed(run: &mut Run) {
    let changes = vec![FieldChange::Lessee("red".to_owned()), FieldChange::AutomaticLessee(true)];
    let body = CommandBody::UpdateNode { node: run.node_id(), expected_version: None, changes };
    run.request(body);
}

/// The slot's machine was deployed after the backup. The operator adopts it, as the manual says.
fn adopt_after_restore(run: &mut Run) {
    let Some(node) = run.node().filter(|it| it.provision.state == ProvisionState::Available) else {
        return;
    };
    let networks = configured(&run.state, &node);
    let Some(&Segment::Vlan(vlan)) = networks.first().filter(|_| networks.len() == 1) else {
        return;
    };
    let is_at_rest = run.state.nodes().all(|it| {
        it.current_step().is_none()
            && it.power.request.is_none()
            && run.state.attachment(it.id).pending.is_none()
    });
    let is_free = run.machines.iter().all(|it| !it.vlans.contains(&vlan));
    if node.spec.network_backend() != Some(Backend::SwitchService)
        || node.maintenance.is_some()
        || node.machine.idle.is_some()
        || !(is_at_rest && is_free)
    {
        return;
    }
    run.restore();
    run.request(command(run, Action::Manage));
    let spec = DeploymentSpec { deploy_interface: DeployInterface::Noop, ..plain_deployment() };
    let adopt = command(run, Action::Adopt(spec.into()));
    run.request(adopt.clone());
    let machine = &mut run.machines[run.slot];
    machine.vlans = [vlan; PORTS];
    machine.boot_system();
    (machine.boot_once, machine.boot_always) = Default::default();
    run.oracle.isolation.iter_mut().for_each(|it| it.adopted(&node, true));
    run.finish();
    // The backup has the VLAN as an earlier tenant's.
    if run.state.failure_reason(node.id) == Some(Reason::NetworkOfAnother.as_str()) {
        share_vlan(run, Some(vlan));
        run.request(adopt);
        run.finish();
        share_vlan(run, None);
    }
    let nodes = run.state.nodes().map(|it| it.id).collect();
    run.request(CommandBody::ReleaseHolds { nodes, resume: false, keep_available: true });
}

fn share_vlan(run: &mut Run, vlan: Option<u16>) {
    let values = [(SHARED_VLANS.name.to_owned(), vlan.map(|it| it.to_string()))].into();
    run.request(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
}
