//! Problems that are found before a machine is touched.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::PortId;
use bessemer_domain::network::port::PortSpec;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::queries::readiness::{
    Ramdisks, check_agent, check_deployment, check_disks,
};
use serde_json::json;
use uuid::Uuid;

use crate::world::{World, deployment};

const NONE: Ramdisks = Ramdisks {
    iso: false,
    own_iso: false,
    network: false,
    lacks_bootc: false,
    lacks_amd64: false,
    lacks_arm64: false,
    loaders: false,
    serves_files: false,
};
const ALL: Ramdisks = Ramdisks {
    iso: true,
    own_iso: true,
    network: true,
    lacks_bootc: false,
    lacks_amd64: false,
    lacks_arm64: false,
    loaders: true,
    serves_files: true,
};

fn agent_problem(world: &World, ramdisks: Ramdisks) -> Option<&'static str> {
    check_agent(&world.state, world.node(), Some(ramdisks))
        .err()
        .map(|problem| problem.reason.as_str())
}

fn add_port(world: &mut World, number: u128, address: &str) {
    let spec = Box::new(PortSpec::new(world.subject, address.parse().unwrap()));
    world.expect(CommandBody::CreatePort { port: PortId::new(Uuid::from_u128(number)), spec });
}

#[test]
fn network_boot_needs_a_ramdisk_and_an_identifying_port() {
    let mut world = World::with_ipmi();
    assert_eq!(agent_problem(&world, NONE), Some("NO_DEPLOY_RAMDISK"));
    world.set_property("system_uuid", json!("4c4c4544-0042-3510-8052-b4c04f564433"));
    add_port(&mut world, 1, "be:3a:f2:b6:05:9f");
    assert_eq!(agent_problem(&world, ALL), Some("NODE_NOT_IDENTIFIABLE"));
    add_port(&mut world, 2, "3c:ec:ef:00:00:0a");
    assert_eq!(agent_problem(&world, ALL), None);
    for key in ["deploy_kernel", "deploy_ramdisk"] {
        assert_eq!(agent_problem(&world, NONE), Some("NO_DEPLOY_RAMDISK"));
        world
            .update(FieldChange::DriverInfoKey(key.to_owned(), Some(json!("http://a/b"))))
            .unwrap();
    }
    assert_eq!(agent_problem(&world, NONE), None);
}

#[test]
fn kernel_arguments_that_a_boot_script_cannot_hold_are_found_before_the_boot() {
    let mut world = World::with_ipmi();
    add_port(&mut world, 1, "3c:ec:ef:00:00:0a");
    for (text, is_valid) in [("%default% quiet", true), ("a\nshell", false), ("a || b", false)] {
        let key = "kernel_append_params".to_owned();
        world.update(FieldChange::DriverInfoKey(key, Some(json!(text)))).unwrap();
        let problem = check_agent(&world.state, world.node(), Some(ALL)).err();
        let names_key = problem.map(|it| it.message.contains("driver_info.kernel_append_params"));
        assert_eq!(names_key, (!is_valid).then_some(true), "{text}");
    }
}

fn set_external_boot_server(world: &mut World, value: serde_json::Value) {
    let key = "external_boot_server".to_owned();
    world.update(FieldChange::DriverInfoKey(key, Some(value))).unwrap();
}

#[test]
fn external_boot_server_replaces_the_ramdisk_of_the_conductor() {
    let mut world = World::with_ipmi();
    add_port(&mut world, 1, "3c:ec:ef:00:00:0a");
    world.set_property("cpu_arch", json!("aarch64"));
    for (value, expected) in [
        (json!(true), None),
        (json!("True"), None),
        (json!(false), Some("NO_DEPLOY_RAMDISK")),
        (json!("10.0.0.9"), Some("INVALID_NODE")),
    ] {
        set_external_boot_server(&mut world, value);
        assert_eq!(agent_problem(&world, NONE), expected);
        assert_eq!(agent_problem(&world, Ramdisks { lacks_arm64: true, ..ALL }), expected);
    }
}

#[test]
fn external_boot_server_is_refused_with_virtual_media() {
    let mut world = World::new();
    world.register_for("c1", 1, &["fake", "redfish"]);
    world.update(FieldChange::Driver("redfish".to_owned())).unwrap();
    set_external_boot_server(&mut world, json!(true));
    let problem = check_agent(&world.state, world.node(), Some(ALL)).unwrap_err();
    assert!(problem.message.contains("driver_info.external_boot_server"), "{problem:?}");
}

#[test]
fn boot_token_replaces_a_port() {
    let mut world = World::new();
    world.register_for("c1", 1, &["fake", "redfish"]);
    world.update(FieldChange::Driver("redfish".to_owned())).unwrap();
    assert_eq!(agent_problem(&world, ALL), None);
    assert_eq!(
        agent_problem(&world, Ramdisks { own_iso: false, ..ALL }),
        Some("NODE_NOT_IDENTIFIABLE")
    );
}

#[test]
fn hints_that_cannot_be_parsed_are_reported_by_field() {
    let mut world = World::new();
    world.set_property("root_device", json!({"size": "big"}));
    let problem = check_deployment(world.node(), None).unwrap_err();
    assert!(problem.message.contains("properties.root_device"), "{problem:?}");
    let root_device = [("serial".to_owned(), "S1".to_owned())].into();
    check_deployment(world.node(), Some(&DeploymentSpec { root_device, ..deployment() })).unwrap();

    world.set_property("skip_block_devices", json!([{"seriel": "S1"}]));
    let problem = check_disks(world.node()).unwrap_err();
    assert!(problem.message.contains("properties.skip_block_devices"), "{problem:?}");
}

#[test]
fn playbook_needs_hints_where_a_disk_is_protected() {
    let ansible = DeploymentSpec { deploy_interface: DeployInterface::Ansible, ..deployment() };
    let mut world = World::new();
    world.set_property("skip_block_devices", json!([{"serial": "DATA"}]));
    let problem = check_deployment(world.node(), Some(&ansible)).unwrap_err();
    assert_eq!(problem.reason.as_str(), "PROTECTED_DISK_AT_RISK");
    world.set_property("root_device", json!({"serial": "SYSTEM"}));
    check_deployment(world.node(), Some(&ansible)).unwrap();
}

#[test]
fn disk_wait_is_validated() {
    let mut world = World::new();
    world.set_property("disk_wait_seconds", json!(900));
    assert_eq!(world.node().spec.disk_wait().unwrap().unwrap().as_secs(), 900);
    for wrong in [json!(0), json!(901), json!(1.5), json!("1m")] {
        world.set_property("disk_wait_seconds", wrong);
        assert_eq!(agent_problem(&world, ALL), Some("INVALID_NODE"));
    }
}
