//! Commands that enroll, edit and delete nodes.

use bessemer_domain::bmc::BootOnce;
use bessemer_domain::bmc::login::{Candidate, LoginReport, PASSWORD_KEY, digest};
use bessemer_domain::boot::BootInterface;
use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::disk::RaidConfig;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::PortId;
use bessemer_domain::network::Vif;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, NodeSpec};
use bessemer_domain::{CommandBody, Subject};
use serde_json::{Value, json};

use super::resources::{name, wire_ports};
use crate::search::fleet::{
    DISKS, DOMAIN, MACHINES, PORTS, bmc_address, disk_serial, mac_address, machine_of,
};
use crate::search::run::{PROJECTS, Run};

pub(super) fn object(value: Value) -> JsonMap {
    let Value::Object(object) = value else { unreachable!("{value} is not an object") };
    object
}

pub(super) fn project(run: &mut Run) -> String {
    if run.chance(25) { String::new() } else { run.pick(&PROJECTS).to_owned() }
}

fn network_interface(run: &mut Run) -> Option<String> {
    let names = [
        None,
        None,
        Some("ironic-networking"),
        Some("ironic-networking"),
        Some("neutron"),
        Some("flat"),
    ];
    run.pick(&names).map(str::to_owned)
}

pub(super) fn ports(
    run: &mut Run,
    machine: usize,
) -> Vec<(PortId, bessemer_domain::network::port::MacAddress)> {
    let port = |port| {
        (PortId::new(run.uuid()), mac_address(machine, port).parse().expect("it is a MAC address"))
    };
    (0..PORTS).map(port).collect()
}

/// The address of the slot's BMC or, with this chance, of any BMC in either spelling.
fn address(run: &mut Run, percent: u32) -> String {
    if !run.chance(percent) {
        return bmc_address(run.slot);
    }
    let machine = run.rng.usize(..MACHINES);
    let is_long = run.machines[machine].has_uuid() && run.chance(50);
    bmc_address(machine) + if is_long { DOMAIN } else { "" }
}

pub(super) fn create(run: &mut Run) {
    let mut spec = NodeSpec {
        driver: "redfish".to_owned(),
        driver_info: object(json!({ "redfish_address": address(run, 10) })),
        resource_class: "small".to_owned(),
        owner: project(run),
        lessee: project(run),
        boot_interface: run.chance(40).then_some(BootInterface::Ipxe),
        ..NodeSpec::default()
    };
    spec.driver_info.extend(run.chance(40).then(|| ("fast_track".to_owned(), true.into())));
    spec.interfaces.extend(network_interface(run).map(|name| ("network".to_owned(), name)));
    let ports = ports(run, run.slot);
    let name = Some(name(&format!("n{}", run.slot)));
    let node = run.node_id();
    let create = CommandBody::CreateNode {
        node,
        name,
        spec: Box::new(spec),
        ports,
        has_system: run.chance(5),
        has_automatic_lessee: false,
    };
    if run.request(create) {
        wire_ports(run);
    }
}

/// A hint for one of the slot's disks.
pub(super) fn disk_hint(run: &mut Run) -> (String, String) {
    let serial = disk_serial(run.slot, run.rng.usize(..DISKS));
    let hints =
        [("serial", serial.as_str()), ("serial", &serial), ("name", "/dev/sdb"), ("size", "100")];
    let (name, value) = run.pick(&hints);
    (name.to_owned(), value.to_owned())
}

fn field_change(run: &mut Run) -> FieldChange {
    let is_set = run.chance(40);
    let (hint, value) = disk_hint(run);
    let property = |key: &str, value: Value| {
        FieldChange::PropertiesKey(key.to_owned(), is_set.then_some(value))
    };
    let driver_info = |key: &str, value: Value| {
        FieldChange::DriverInfoKey(key.to_owned(), is_set.then_some(value))
    };
    let interface = |kind: &str, name: &str| {
        FieldChange::Interface(kind.to_owned(), is_set.then(|| name.to_owned()))
    };
    match run.rng.u32(..32) {
        0..3 => FieldChange::Owner(project(run)),
        3..8 => FieldChange::Lessee(project(run)),
        8 | 9 => property("root_device", json!({ hint: value })),
        10 | 11 => property("skip_block_devices", json!([{ hint: value }])),
        12 => property("erase_minimum_level", "purge".into()),
        13 => driver_info("fast_track", true.into()),
        15 => FieldChange::DriverInfoKey("observe_only".to_owned(), Some(is_set.into())),
        14 => driver_info("redfish_password", run.uuid().to_string().into()),
        16 => {
            FieldChange::DriverInfoKey("redfish_address".to_owned(), Some(address(run, 40).into()))
        }
        17 => FieldChange::Interface("network".to_owned(), network_interface(run)),
        18 => interface("inspect", "redfish"),
        19 => interface("raid", "redfish"),
        20 | 21 => {
            let controller = run.pick(&["software", "RAID.1"]);
            let disk = json!({ "size_gb": "MAX", "raid_level": "1", "controller": controller });
            let config = RaidConfig::read(object(json!({ "logical_disks": [disk] })));
            FieldChange::TargetRaidConfig(config.expect("it is a valid configuration"))
        }
        22 => FieldChange::AutomatedClean(run.pick(&[None, Some(true), Some(false)])),
        23 => FieldChange::EraseDevices(is_set),
        24 => FieldChange::Protected(run.chance(20)),
        25 => FieldChange::Retired(run.chance(15)),
        26 => FieldChange::DeployInterface(run.chance(20).then_some(DeployInterface::Noop)),
        27 => FieldChange::BootDevice(is_set.then_some(BootOnce::Network)),
        28 => FieldChange::BootDevicePersistent(is_set),
        29 => FieldChange::Trait(
            run.pick(&["CUSTOM_A", "CUSTOM_B"]).parse().expect("it is a trait"),
            true,
        ),
        30 => FieldChange::InstanceName(name("instance").to_string()),
        _ => FieldChange::InstanceInfoKey("display_name".to_owned(), Some("instance".into())),
    }
}

pub(super) fn update(run: &mut Run) {
    let node = run.node_id();
    let expected_version = run.expected_version(&Subject::Node(node));
    let changes = (0..run.rng.u32(1..3)).map(|_| field_change(run)).collect();
    run.order(CommandBody::UpdateNode { node, expected_version, changes });
}

pub(super) fn delete(run: &mut Run) {
    let node = run.node_id();
    let expected_version = run.expected_version(&Subject::Node(node));
    if run.order(CommandBody::DeleteNode { node, expected_version }) {
        create(run);
    }
}

pub(super) fn make_available(run: &mut Run) {
    if run.chance(30) {
        delete(run);
    }
    run.request(CommandBody::MakeAvailable { node: run.node_id() });
}

/// Spares deployed nodes, because the model has no import that would adopt their systems again.
pub(super) fn reset_observed(run: &mut Run) {
    let Some(node) = run.node().filter(|it| it.deployment.is_none()).map(|it| it.id) else {
        return;
    };
    for is_observed in [true, false] {
        let key = FieldChange::DriverInfoKey("observe_only".to_owned(), Some(is_observed.into()));
        run.request(CommandBody::UpdateNode { node, expected_version: None, changes: vec![key] });
        run.request(CommandBody::ResetObservedNode { node, expected_version: None });
    }
}

pub(super) fn reveal_password(run: &mut Run) {
    run.request(CommandBody::RevealPassword { node: run.node_id() });
}

pub(super) fn recover_password(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let derivation = run.state.login(node.id).next_derivation(&node.spec);
    let (node, driver) = (node.id, node.spec.driver.clone());
    // Only a node with a Redfish login has a password to recover.
    let key = FieldChange::DriverInfoKey("redfish_username".to_owned(), Some("root".into()));
    let changes = vec![FieldChange::Driver("redfish".to_owned()), key];
    run.request(CommandBody::UpdateNode { node, expected_version: None, changes });
    run.request(CommandBody::RecoverPassword { node, derivation, force: false });
    let changes = vec![FieldChange::Driver(driver)];
    run.request(CommandBody::UpdateNode { node, expected_version: None, changes });
}

/// A change of the password with any outcome comes first.
pub(super) fn inherit_password(run: &mut Run) {
    let Some(node) = run.node().filter(|_| run.inputs.is_none()) else { return };
    let former = node.spec.driver_info.get(PASSWORD_KEY).cloned().unwrap_or_default();
    let end = run.pick(&[
        LoginReport::Changed { former, sealed: "new".into(), digest: digest("new") },
        LoginReport::Unchanged { is_final: true },
        LoginReport::Rejected,
    ]);
    let derivation = run.state.login(node.id).next_derivation(&node.spec);
    for report in [LoginReport::Changing(derivation), LoginReport::Trying(Candidate::Derived), end]
    {
        run.observe(node.id, node.epoch(), Observation::Login(report));
    }
    run.request(CommandBody::InheritPassword { node: node.id, from: node.id });
    reveal_password(run);
}

pub(super) fn set_maintenance(run: &mut Run) {
    let reason = run.chance(12).then(|| "repair".to_owned());
    run.order(CommandBody::SetMaintenance { node: run.node_id(), expected_version: None, reason });
}

pub(super) fn accept_machine(run: &mut Run) {
    let Some(machine) = run.node().as_deref().and_then(machine_of) else { return };
    let body = CommandBody::AcceptMachine {
        node: run.node_id(),
        expected_version: None,
        identity: run.machines[machine].reported_identity(),
        ports: if run.chance(30) { ports(run, machine) } else { Vec::new() },
        force: run.chance(20),
    };
    run.order(body);
}

fn vif_id(run: &mut Run) -> String {
    format!("vif-{}", run.rng.u32(..6))
}

pub(super) fn attach_vif(run: &mut Run) {
    let vif = Vif { id: vif_id(run), ..Vif::default() };
    run.order(CommandBody::AttachVif { node: run.node_id(), vif, physical_networks: Vec::new() });
}

pub(super) fn detach_vif(run: &mut Run) {
    let attached = run.state.attachment(run.node_id()).vifs.first().map(|vif| vif.id.clone());
    let id = attached.unwrap_or_else(|| vif_id(run));
    run.order(CommandBody::DetachVif { node: run.node_id(), id });
}

/// Writes the node's `instance_info` again, as a rotation of the keys does.
pub(super) fn reseal(run: &mut Run) {
    let info = run.node().map(|node| node.spec.instance_info.clone()).unwrap_or_default();
    let changes = vec![FieldChange::InstanceInfo(info)];
    run.request(CommandBody::ResealNode { node: run.node_id(), expected_version: None, changes });
}
