//! Links from LLDP, moved cables, and switch ports shared by two nodes.

use bessemer_domain::inspection::Inventory;
use bessemer_domain::plan::{Inspected, StepResult};

use super::*;

fn inventory_with_neighbour(switch_port: &str) -> Inventory {
    let mut inventory = crate::world::inventory(4 << 30);
    let interface = bessemer_domain::inspection::NetworkInterface {
        name: "eth0".to_owned(),
        mac_address: "52:54:00:00:00:01".to_owned(),
        ..Default::default()
    };
    inventory.interfaces.push(interface);
    let neighbour = bessemer_domain::inspection::Neighbour {
        chassis_id: SWITCH.to_owned(),
        port_id: switch_port.to_owned(),
        ..Default::default()
    };
    let details = bessemer_domain::inspection::InterfaceDetails {
        name: "eth0".to_owned(),
        neighbour: Some(neighbour),
        ..Default::default()
    };
    inventory.details.get_or_insert_default().interfaces.push(details);
    inventory
}

fn inspect(world: &mut World, switch_port: &str) {
    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    let inventory = inventory_with_neighbour(switch_port);
    let inspected = Inspected { inventory, changes: vec![], ports: vec![], firmware: None };
    world.report(StepReport::Completed(Box::new(StepResult::Inspected(inspected.into()))));
    world.settle();
}

#[test]
fn inspection_fills_an_empty_link_and_never_overwrites_one() {
    for interface in ["noop", "ironic-networking"] {
        let mut world = site();
        add_node(&mut world, 1, interface, None);
        inspect(&mut world, "p7");
        inspect(&mut world, "p8");
        let port = world.state.ports().get(port_id(&world)).unwrap();
        assert_eq!(port.spec.local_link_connection.to_object(), link("p7"), "{interface}");
    }
}

#[test]
fn moved_cable_stops_a_deployment_before_it_writes() {
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::Deploy);
    world
        .report(StepReport::Completed(Box::new(StepResult::Agent(inventory_with_neighbour("p2")))));
    world.settle();
    assert_eq!(reason(&world), "CABLE_MOVED");
    assert!(applied(&world).starts_with("idle"));
    assert_eq!(moves(&mut world, run_deploy), []);

    edit_port(&mut world, PortChange::LocalLinkConnection(link("p2"))).unwrap();
    run_deploy(&mut world);
    assert_eq!(applied(&world), "tenant: p2 of switch S: access/native_vlan=100");
}

#[test]
fn second_node_on_a_switch_port_fails_before_any_move() {
    let mut world = active();
    add_node(&mut world, 2, "ironic-networking", Some("P1"));
    assert_eq!(moves(&mut world, |world| run(world, Action::Provide)), []);
    assert_eq!(reason(&world), "SWITCH_PORT_SHARED");
}

#[test]
fn link_takes_only_short_printable_text_from_any_source() {
    for text in ["p7\nshutdown", "p7\r", "p7\u{1b}[A", "p7\u{2028}", &"p".repeat(256)] {
        let mut world = site();
        add_node(&mut world, 1, "ironic-networking", None);
        inspect(&mut world, text);
        let spec = &world.state.ports().get(port_id(&world)).unwrap().spec;
        assert_eq!(spec.local_link_connection.to_object(), serde_json::Map::new(), "{text}");
        let error =
            bessemer_domain::network::port::check_link(&link(text)).unwrap_err().to_string();
        assert!(error.contains("local_link_connection.port_id"), "{error}");
    }
}
