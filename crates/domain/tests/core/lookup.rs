//! Matching a machine to its node.

use bessemer_domain::CommandBody;
use bessemer_domain::identity::queries::{Evidence, Lookup, find};
use bessemer_domain::identity::{MachineFact, SystemIdentity};
use bessemer_domain::model::ids::{NodeId, NodeName, PortId};
use bessemer_domain::node::NodeSpec;
use serde_json::json;
use uuid::Uuid;

use crate::world::World;

const UUID_A: &str = "4c4c4544-0042-3510-8052-b4c04f564433";
const UUID_B: &str = "37383638-3330-4d32-3237-333530333536";
const MAC_A: &str = "3c:ec:ef:00:00:0a";
const MAC_B: &str = "3c:ec:ef:00:00:0b";
const MAC_OTHER: &str = "3c:ec:ef:00:00:ff";
const SUPERMICRO_USB: &str = "be:3a:f2:b6:05:9f";

/// Adds a node with ports and the identity that its BMC reports.
fn enroll(world: &mut World, name: &str, addresses: &[&str], uuid: &str, serial: &str) {
    world.subject = NodeId::new(Uuid::from_u128(0x100 + world.commands.len() as u128));
    let port = |(address, n): (&&str, u128)| {
        (
            PortId::new(Uuid::from_u128((world.commands.len() as u128) << 8 | n)),
            address.parse().unwrap(),
        )
    };
    let ports = addresses.iter().zip(0..).map(port).collect();
    world.expect(CommandBody::CreateNode {
        node: world.subject,
        name: Some(NodeName::try_new(name).unwrap()),
        spec: Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
        ports,
        has_system: false,
        has_automatic_lessee: false,
    });
    world.record(vec![MachineFact::Identity(SystemIdentity::new(uuid, [serial]))]);
}

fn machine(addresses: &[&str], uuid: &str, serial: &str) -> Evidence {
    Evidence {
        held_token: None,
        boot_token: None,
        identity: SystemIdentity::new(uuid, [serial]),
        addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
    }
}

fn result(world: &World, evidence: &Evidence) -> String {
    match find(&world.state, evidence) {
        Lookup::Found(node) => node.label(),
        Lookup::Unknown => "unknown".to_owned(),
        Lookup::Conflict { nodes, .. } => {
            format!(
                "conflict of {}",
                nodes.iter().map(|node| node.label()).collect::<Vec<_>>().join(", ")
            )
        }
    }
}

#[test]
fn stronger_evidence_overrides_a_mac_address() {
    let mut world = World::new();
    enroll(&mut world, "a", &[MAC_A, SUPERMICRO_USB], UUID_A, "S-A1");
    enroll(&mut world, "b", &[MAC_B], "", "S-B2");
    for (evidence, expected) in [
        (machine(&[MAC_A], UUID_A, "S-A1"), "a"),
        (machine(&[MAC_A], "", ""), "a"),
        (machine(&[MAC_OTHER], UUID_A, ""), "a"),
        (machine(&[MAC_B], UUID_A, "S-A1"), "a"),
        (machine(&[MAC_A], UUID_B, "S-A1"), "a"),
        (machine(&[MAC_A], UUID_B, "S-X9"), "conflict of a"),
        (machine(&[MAC_OTHER], UUID_A, "S-X9"), "conflict of a"),
        (machine(&[MAC_B], UUID_B, "S-X9"), "conflict of b"),
        (machine(&[MAC_B], UUID_B, "To be filled by O.E.M."), "b"),
        (machine(&[MAC_A, MAC_B], "", ""), "conflict of a, b"),
        (machine(&[MAC_A, MAC_B], "", "S-B2"), "b"),
        (machine(&[MAC_OTHER, SUPERMICRO_USB], "", ""), "unknown"),
        (machine(&[MAC_OTHER], "", "S-B2"), "unknown"),
    ] {
        assert_eq!(result(&world, &evidence), expected, "{evidence:?}");
    }
}

#[test]
fn addresses_decide_between_nodes_that_share_a_uuid() {
    let mut world = World::new();
    enroll(&mut world, "a", &[MAC_A], UUID_A, "");
    enroll(&mut world, "b", &[MAC_B], UUID_A, "");
    assert_eq!(result(&world, &machine(&[MAC_B], UUID_A, "")), "b");
    assert_eq!(result(&world, &machine(&[MAC_OTHER], UUID_A, "")), "conflict of a, b");
}

#[test]
fn only_the_current_boot_token_identifies_a_node() {
    let mut world = World::new();
    enroll(&mut world, "b", &[MAC_B], "", "");
    enroll(&mut world, "a", &[], UUID_A, "");
    world.record(vec![MachineFact::BootToken("new".to_owned())]);
    let with_token = |digest: &str| Evidence {
        boot_token: Some((world.subject, digest.to_owned())),
        ..machine(&[MAC_OTHER], UUID_B, "")
    };
    assert_eq!(result(&world, &with_token("new")), "a");
    assert_eq!(result(&world, &with_token("old")), "unknown");
}

#[test]
fn properties_correct_what_the_bmc_reports() {
    let mut world = World::new();
    enroll(&mut world, "a", &[MAC_A], UUID_A, "S-A1");
    let evidence = machine(&[MAC_A], UUID_B, "S-X9");
    world.set_property("system_uuid", json!(UUID_B));
    assert_eq!(result(&world, &evidence), "a");
    assert_eq!(result(&world, &machine(&[MAC_A], UUID_A, "S-A1")), "conflict of a");
}

#[test]
fn node_keeps_its_first_conflict_until_it_is_updated() {
    let mut world = World::new();
    for message in ["first", "second"] {
        world.expect(CommandBody::RecordLookupConflict {
            nodes: vec![world.subject],
            message: message.to_owned(),
        });
    }
    assert_eq!(world.node().machine.lookup_conflict.as_deref(), Some("first"));
    world.set_property("system_serial", json!("S-A1"));
    assert_eq!(world.node().machine.lookup_conflict, None);
}

#[test]
fn token_in_the_iso_is_required_unless_the_agent_comes_from_elsewhere() {
    use bessemer_domain::boot::BootInterface;
    use bessemer_domain::node::FieldChange;
    use bessemer_domain::order::Action;

    let mut world = World::new();
    world.register_for("c1", 1, &["fake", "redfish"]);
    let (node, address) = (NodeId::new(Uuid::from_u128(0x100)), "52:54:00:00:07:01");
    let mut spec = Box::new(NodeSpec { driver: "redfish".to_owned(), ..NodeSpec::default() });
    spec.driver_info.insert("redfish_address".to_owned(), "https://bmc".into());
    let ports = vec![(PortId::new(Uuid::from_u128(0x101)), address.parse().unwrap())];
    world.expect(CommandBody::CreateNode {
        node,
        name: None,
        spec,
        ports,
        has_system: false,
        has_automatic_lessee: false,
    });
    world.subject = node;
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.record(vec![
        MachineFact::BootToken("ab".repeat(32)),
        MachineFact::BootTokenRequired(true),
    ]);
    let mut elsewhere = world.clone();
    elsewhere.update(FieldChange::BootInterface(Some(BootInterface::Ipxe))).unwrap();
    for world in [&mut world, &mut elsewhere] {
        world.verb(Action::Provide).unwrap();
    }
    let clone = machine(&[address], "", "");
    let refused = find(&world.state, &clone);
    assert!(
        matches!(&refused, Lookup::Conflict { message, .. } if message.contains("external_boot_server"))
    );
    assert!(matches!(find(&elsewhere.state, &clone), Lookup::Found(_)));
    let own = Evidence { boot_token: Some((node, "ab".repeat(32))), ..clone };
    assert!(matches!(find(&world.state, &own), Lookup::Found(_)));
}
