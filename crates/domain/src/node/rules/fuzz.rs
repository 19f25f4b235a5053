//! Fuzzes the values that users give to nodes, ports, allocations and inspection rules. Each parser
//! gets every input.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::sync::Arc;

use uuid::Uuid;

use crate::allocation::AddressRange;
use crate::boot::static_network::for_cloud_init;
use crate::boot::{KernelArguments, StaticNetwork, drive_network_problem};
use crate::deployment::kickstart_disk;
use crate::disk::{DiskHints, RaidConfig, RaidKind};
use crate::inspection::{Disk, InspectionRuleSpec, Inventory, findings};
use crate::machine::NodeRecord;
use crate::model::ids::NodeId;
use crate::model::{Invalid, JsonMap, Timestamp};
use crate::network::Switchport;
use crate::network::port::MacAddress;
use crate::node::Node;

const SEEDS: [&str; 11] = [
    "model: <or> intel <or> Samsung SSD\nsize: >= 64\nrotational: no\nserial: <all-in> s5 gx",
    "wwn: s== 0x6d0946606b2a1c00",
    "10.1.0.10-99/24",
    "fd00::9-fd00::a/64",
    "trunk/native_vlan=5/allowed_vlans=9, 7-8",
    "console=ttyS0,115200 a=b;c",
    "5254.00ab.0001",
    r#"{"logical_disks": [
        {"size_gb": 0, "raid_level": "1", "controller": "software", "volume_name": "a",
         "physical_disks": [{"serial": "A"}, {"size": "> 100"}]},
        {"size_gb": 100, "raid_level": "1+0", "is_root_volume": true}]}"#,
    r#"{"links": [
        {"id": "a", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01", "mtu": "9000"},
        {"id": "b", "type": "bond", "bond_links": ["a"], "bond_mode": "4"},
        {"id": "v", "type": "vlan", "vlan_link": "b", "vlan_id": 7}],
        "networks": [{"link": "v", "type": "ipv4", "ip_address": "192.0.2.5", "netmask": 24,
         "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "192.0.2.1"}]}],
        "services": [{"type": "dns", "address": "192.0.2.53"}]}"#,
    r#"{"name": "r", "conditions": [
        {"field": "inventory.disks.0.model", "op": "matches", "value": "Sam[a-z]+ SSD"},
        {"field": "inventory.disks", "op": "ge", "value": 1, "multiple": "count",
         "filter": {"serial": "S5GX"}}],
        "actions": [{"op": "set", "field": "extra.a", "value": "d-{inventory.disks.name}"}]}"#,
    r#"{"name": "r", "actions": [], "ironic": {"conditions": [
        {"op": "!contains", "args": ["{node.driver}", "a{,2}\\Z"]},
        {"op": "gt", "args": ["{inventory[disks][0][size]}", "{item}"], "loop": [1, 2]}],
        "actions": [{"op": "set-plugin-data", "args": {"path": "rack.row", "value": "a"}},
        {"op": "extend-attribute", "args": ["/extra/tags", "{{{plugin_data[rack][row]}}}"]},
        {"op": "set-capability", "args": ["a", "1"]}]}}"#,
];

#[test]
fn fuzz_node_values() {
    let disk = Disk {
        name: "/dev/sda".to_owned(),
        size_bytes: 64 << 30,
        model: "Samsung SSD".to_owned(),
        serial: "S5GX".to_owned(),
        wwn: "0x6d0946606b2a1c002a3b4c5d6e7f8091".to_owned(),
        ..Disk::default()
    };
    let inventory = Inventory { disks: vec![disk], ..Inventory::default() };
    let id = NodeId::new(Uuid::nil());
    let record = NodeRecord::new(id, None, Arc::default(), Timestamp::default());
    bessemer_fuzz::check_text(&SEEDS, |text| {
        round_trip::<Switchport>(text);
        round_trip::<KernelArguments>(text);
        round_trip::<MacAddress>(text);
        address_range(text);
        hints(text, &inventory.disks[0]);
        if let Ok(document) = serde_json::from_str::<JsonMap>(text) {
            network_data(&document);
            raid(document);
            rule(text, &record.node, &inventory);
        }
    });
}

fn round_trip<T: FromStr<Err = Invalid> + Display + Debug + PartialEq>(text: &str) {
    let Ok(value) = text.parse::<T>() else { return };
    let displayed = value.to_string();
    assert_eq!(displayed.parse::<T>(), Ok(value));
}

fn address_range(text: &str) {
    let read = |text: &str| AddressRange::try_new(text, "", &[], String::new());
    let Ok(range) = read(text) else { return };
    assert!(range.usable().take(3).all(|it| (range.first..=range.last).contains(&it)));
    let displayed = range.to_string();
    assert_eq!(read(&displayed), Ok(range));
}

/// Each line is `NAME: VALUE`.
fn hints(text: &str, disk: &Disk) {
    let pairs = text.lines().filter_map(|line| line.split_once(": "));
    let given: BTreeMap<_, _> = pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    if let Ok(hints) = DiskHints::parse("root_device", &given) {
        assert!(hints.selects(disk) || !hints.matches(disk));
    }
    if let Ok(Some(name)) = kickstart_disk(&given) {
        assert!(!name.contains(char::is_whitespace), "{name}");
    }
}

fn network_data(document: &JsonMap) {
    let _ = drive_network_problem(document);
    let _ = for_cloud_init(document);
    let Ok(Some(network)) = StaticNetwork::read(document) else { return };
    // The ramdisk's shell reads these lines.
    let lines = network.to_string();
    let is_plain = |it: char| it.is_ascii_alphanumeric() || " \n.:/+-".contains(it);
    assert!(lines.len() <= StaticNetwork::BYTES_MAX && lines.chars().all(is_plain), "{lines}");
}

fn raid(document: JsonMap) {
    let Ok(Some(config)) = RaidConfig::read(document) else { return };
    for kind in [RaidKind::Software, RaidKind::Controller] {
        let _ = config.layout(kind);
    }
}

fn rule(text: &str, node: &Node, inventory: &Inventory) {
    let Ok(rule) = serde_json::from_str::<InspectionRuleSpec>(text) else { return };
    if rule.check().is_ok() && rule.ironic.as_ref().is_none_or(|it| it.check_patterns().is_ok()) {
        let _ = findings(&[], [&rule], node, inventory);
    }
}
