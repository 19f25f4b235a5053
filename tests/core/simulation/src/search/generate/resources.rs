//! Commands for ports, allocations and the other resources.

use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::inspection::{Action, ActionOperation, InspectionRuleSpec};
use bessemer_domain::machine::Resources;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{AllocationId, NodeName, PortId};
use bessemer_domain::network::port::{PortChange, PortSpec};
use bessemer_domain::network::portgroup::PortgroupSpec;
use bessemer_domain::plan::template::{TemplateKind, TemplateSpec};
use bessemer_domain::resource::chassis::ChassisSpec;
use bessemer_domain::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use bessemer_domain::resource::{Edit, Spec};
use bessemer_domain::{CommandBody, State, Subject};
use serde_json::json;

use super::deployments::steps;
use super::nodes::{object, project};
use crate::search::fleet::{MACHINES, PORTS, mac_address, switch_port};
use crate::search::run::Run;

pub(super) fn name(text: &str) -> NodeName {
    NodeName::try_new(text).expect("it is a valid name")
}

fn extra(run: &mut Run) -> JsonMap {
    object(json!({ "rack": run.rng.u8(..3) }))
}

/// The id of an existing resource, if there is one.
fn any<S: Spec>(run: &mut Run, resources: fn(&State) -> &Resources<S>) -> S::Id {
    let ids = resources(&run.state).iter().map(|resource| resource.id).collect();
    run.pick_id(ids)
}

fn edit<S: Spec>(run: &mut Run, resources: fn(&State) -> &Resources<S>, spec: S) -> Edit<S> {
    let spec = Box::new(spec);
    match run.rng.u32(..3) {
        0 => Edit::Create { id: run.uuid().into(), spec },
        1 => Edit::Update { id: any(run, resources), expected_version: None, spec },
        _ => Edit::Delete { id: any(run, resources) },
    }
}

fn link(machine: usize, port: usize) -> PortChange {
    let link = json!({ "switch_id": "02:00:00:00:00:01", "port_id": switch_port(machine, port) });
    PortChange::LocalLinkConnection(object(link))
}

pub(super) fn tenant_vlan(vlan: usize) -> PortChange {
    let setting = json!({ "mode": "access", "native_vlan": vlan });
    PortChange::ExtraKey("switchport".to_owned(), Some(setting))
}

/// Gives each port of the slot's node its link and a tenant's VLAN.
pub(super) fn wire_ports(run: &mut Run) {
    let mut ports: Vec<_> = run.state.ports().of(run.node_id()).cloned().collect();
    ports.sort_by_key(|port| port.spec.address);
    for (index, port) in ports.iter().enumerate() {
        let changes = vec![link(run.slot, index), tenant_vlan(100 + run.slot)];
        run.request(CommandBody::UpdatePort { port: port.id, expected_version: None, changes });
    }
}

pub(super) fn create_port(run: &mut Run) {
    let address = mac_address(run.slot, run.rng.usize(..PORTS));
    let spec = PortSpec::new(run.node_id(), address.parse().expect("it is a MAC address"));
    let port = PortId::new(run.uuid());
    if run.request(CommandBody::CreatePort { port, spec: Box::new(spec) }) {
        wire_ports(run);
    }
}

pub(super) fn update_port(run: &mut Run) {
    let port = any(run, State::ports);
    let change = match run.rng.u32(..20) {
        0 => link(run.rng.usize(..MACHINES), run.rng.usize(..PORTS)),
        1..5 => return wire_ports(run),
        5 => PortChange::PxeEnabled(run.chance(70)),
        6 | 7 => PortChange::Portgroup(run.chance(40).then(|| any(run, State::portgroups))),
        8 => PortChange::ExtraKey("switchport".to_owned(), None),
        9 => tenant_vlan(10),
        _ => tenant_vlan(run.rng.usize(100..108)),
    };
    let expected_version = run.expected_version(&Subject::Port(port));
    run.request(CommandBody::UpdatePort { port, expected_version, changes: vec![change] });
}

pub(super) fn delete_port(run: &mut Run) {
    let port = any(run, State::ports);
    run.request(CommandBody::DeletePort { port });
}

pub(super) fn portgroup(run: &mut Run) {
    let spec = PortgroupSpec {
        node: run.node_id(),
        address: None,
        name: None,
        mode: "802.3ad".to_owned(),
        standalone_ports_supported: true,
        properties: JsonMap::new(),
        physical_network: run.pick(&["", "", "physnet"]).to_owned(),
        category: String::new(),
        extra: extra(run),
    };
    let edit = edit(run, State::portgroups, spec);
    run.request(CommandBody::Portgroup(edit));
}

pub(super) fn volume_target(run: &mut Run) {
    let spec = VolumeTargetSpec {
        node: run.node_id(),
        volume_type: "iscsi".to_owned(),
        boot_index: run.rng.u32(..2),
        volume_id: "volume".to_owned(),
        properties: JsonMap::new(),
        extra: extra(run),
    };
    let edit = edit(run, State::volume_targets, spec);
    run.request(CommandBody::VolumeTarget(edit));
}

pub(super) fn volume_connector(run: &mut Run) {
    let spec = VolumeConnectorSpec {
        node: run.node_id(),
        connector_type: "iqn".to_owned(),
        connector_id: run.rng.u8(..3).to_string(),
        extra: extra(run),
    };
    let edit = edit(run, State::volume_connectors, spec);
    run.request(CommandBody::VolumeConnector(edit));
}

pub(super) fn chassis(run: &mut Run) {
    let spec = ChassisSpec { description: String::new(), extra: extra(run) };
    let edit = edit(run, State::chassis, spec);
    run.request(CommandBody::Chassis(edit));
}

pub(super) fn allocation(run: &mut Run) -> CommandBody {
    let spec = AllocationSpec {
        resource_class: "small".to_owned(),
        owner: project(run),
        ..AllocationSpec::default()
    };
    CommandBody::CreateAllocation {
        allocation: AllocationId::new(run.uuid()),
        spec: Box::new(spec),
        node: run.chance(40).then(|| run.node_id()),
    }
}

pub(super) fn create_allocation(run: &mut Run) {
    let body = allocation(run);
    run.request(body);
}

fn any_allocation(run: &mut Run) -> AllocationId {
    run.pick_id(run.state.allocations_after(None).map(|it| it.id).collect())
}

pub(super) fn update_allocation(run: &mut Run) {
    let body = CommandBody::UpdateAllocation {
        allocation: any_allocation(run),
        expected_version: None,
        name: run.chance(50).then(|| name("web")),
        extra: extra(run),
    };
    run.request(body);
}

pub(super) fn delete_allocation(run: &mut Run) {
    let allocation = any_allocation(run);
    run.request(CommandBody::DeleteAllocation { allocation });
    // A release's core forgets no allocation, so a transcript gains nothing from these.
    if run.inputs.is_none() && run.chance(3) {
        end_many_allocations(run);
    }
}

/// Ends enough allocations for the cluster to forget them, as a scheduler does.
fn end_many_allocations(run: &mut Run) {
    for _ in 0..150 {
        let body = allocation(run);
        if let CommandBody::CreateAllocation { allocation, .. } = body
            && run.request(body)
        {
            run.request(CommandBody::DeleteAllocation { allocation });
        }
    }
}

fn template(run: &mut Run) -> Box<TemplateSpec> {
    Box::new(TemplateSpec {
        kind: run.pick(&[
            TemplateKind::Runbook,
            TemplateKind::Runbook,
            TemplateKind::DeployTemplate,
        ]),
        name: run.pick(&["CUSTOM_A", "CUSTOM_B"]).parse().expect("it is a trait"),
        description: String::new(),
        steps: steps(run),
        traits: Default::default(),
        owner: String::new(),
        extra: JsonMap::new(),
        public: None,
        defer_checks: false,
        orders: Vec::new(),
    })
}

pub(super) fn create_template(run: &mut Run) {
    let spec = template(run);
    let template = run.uuid().into();
    run.request(CommandBody::CreateTemplate { template, spec });
}

pub(super) fn update_template(run: &mut Run) {
    let spec = template(run);
    let template = any(run, State::templates);
    run.request(CommandBody::UpdateTemplate { template, expected_version: None, spec });
}

pub(super) fn delete_template(run: &mut Run) {
    let template = any(run, State::templates);
    run.request(CommandBody::DeleteTemplate { template });
}

fn inspection_rule(run: &mut Run) -> Box<InspectionRuleSpec> {
    let action = Action {
        op: ActionOperation::Set,
        field: "resource_class".to_owned(),
        value: "big".into(),
    };
    Box::new(InspectionRuleSpec {
        name: name(run.pick(&["first", "second"])),
        description: String::new(),
        priority: run.rng.u32(..9),
        conditions: Vec::new(),
        actions: vec![action],
        ironic: None,
    })
}

pub(super) fn create_inspection_rule(run: &mut Run) {
    let spec = inspection_rule(run);
    let rule = run.uuid().into();
    run.request(CommandBody::CreateInspectionRule { rule, spec });
}

pub(super) fn update_inspection_rule(run: &mut Run) {
    let spec = inspection_rule(run);
    let rule = any(run, State::inspection_rules);
    run.request(CommandBody::UpdateInspectionRule { rule, expected_version: None, spec });
}

pub(super) fn delete_inspection_rule(run: &mut Run) {
    let rule = any(run, State::inspection_rules);
    run.request(CommandBody::DeleteInspectionRule { rule });
}
