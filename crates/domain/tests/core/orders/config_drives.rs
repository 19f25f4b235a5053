//! Sealed config drives, and a rollout that gives each node its own network data.

use bessemer_domain::ErrorKind;
use bessemer_domain::deployment::{ConfigDrive, DriveHolder, DriveSlot};
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::DeployOptions;
use bessemer_domain::order::queries::warnings::of_network_cards;
use bessemer_domain::rollout::{RolloutOptions, RolloutSpec, RolloutWork};

use super::*;
use crate::rollouts;
use crate::world::{Outcome, with};

/// The core opens no part, so any text will do as a ciphertext.
fn sealed(key: &str, part: &str) -> ConfigDrive {
    let text = format!("sealed:v1:{key}:AAAA");
    let mut drive = json!({"meta_data": {}});
    drive[part] = if part == "user_data" { text.into() } else { json!({ "sealed": text }) };
    serde_json::from_value(drive).unwrap()
}

fn with_drive(drive: ConfigDrive) -> DeploymentSpec {
    DeploymentSpec { config_drive: Some(drive), ..image("os") }
}

fn reseal(world: &mut World, holder: DriveHolder, node_version: u64) -> Outcome {
    let mut request = Box::new(world.state.stored_request(holder).unwrap());
    if let Some(drive) = &mut request.spec.config_drive {
        drive.change_private_parts(|_, part| *part = "sealed:v1:new:AAAA".into());
    }
    world.send(CommandBody::ResealRequest { holder, node_version, request })
}

fn reseal_all(world: &mut World) {
    let holders: Vec<_> = world.state.stored_requests().map(|(holder, _)| holder).collect();
    for holder in holders {
        let version = world.node().version;
        reseal(world, holder, version).unwrap();
    }
}

fn has_old_key(world: &World) -> bool {
    serde_json::to_string(&world.state).unwrap().contains("sealed:v1:old:")
}

fn start_rollout(world: &mut World, deployment: DeploymentSpec, options: DeployOptions) {
    let spec = Box::new(RolloutSpec {
        work: RolloutWork::Rebuild(deployment.into()),
        ..rollouts::spec(1, 1, 0)
    });
    let nodes = vec![world.subject];
    let body = CommandBody::CreateRollout {
        rollout: rollouts::id(1),
        spec,
        nodes,
        image_bytes: None,
        options: RolloutOptions::default(),
    };
    world.expect(with(body, |it| it.options = options));
}

/// A rollout replaces the user data, and all drives are resealed before it has written.
pub(crate) fn scenario() -> World {
    let mut world = active(with_drive(sealed("old", "vendor_data")));
    start_rollout(&mut world, with_drive(sealed("old", "user_data")), DeployOptions::default());
    reseal_all(&mut world);
    world
}

#[test]
fn rollout_merges_sealed_drives_and_rotation_reaches_each_copy() {
    let mut world = scenario();
    let drive = world.node().deployment.as_ref().unwrap().spec.config_drive.clone().unwrap();
    assert!(drive.user_data.is_some() && drive.vendor_data.is_some(), "{drive:?}");
    assert_eq!(world.state.stored_requests().count(), 3);
    assert!(!has_old_key(&world));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn rotation_reaches_the_drive_of_an_overwritten_system() {
    let mut world = active(with_drive(sealed("old", "user_data")));
    rebuild(&mut world, image("new"));
    world.begin(Step::WriteImage);
    fail(&mut world);
    let earlier = DriveHolder::Node(world.subject, DriveSlot::Earlier);
    assert!(world.state.stored_request(earlier).unwrap().spec.config_drive.is_some());
    reseal_all(&mut world);
    assert!(!has_old_key(&world));
}

#[test]
fn drive_of_a_later_deployment_is_not_replaced() {
    let mut world = active(with_drive(sealed("old", "user_data")));
    let version = world.node().version;
    rebuild(&mut world, with_drive(sealed("old", "vendor_data")));
    let holder = DriveHolder::Node(world.subject, DriveSlot::Current);
    let refused = reseal(&mut world, holder, version).unwrap_err();
    assert!(matches!(refused, ErrorKind::VersionConflict { .. }), "{refused}");
}

fn network_data(address: &str) -> serde_json::Map<String, serde_json::Value> {
    let link = json!({"id": "a", "type": "phy", "ethernet_mac_address": address});
    json!({"links": [link], "networks": []}).as_object().unwrap().clone()
}

#[test]
fn rollout_gives_a_node_its_own_network_data() {
    let mut world = active(image("os"));
    let own = network_data("52:54:00:00:00:01");
    world.update(FieldChange::NetworkData(own.clone())).unwrap();
    let options = DeployOptions { node_network_data: true, ..DeployOptions::default() };
    start_rollout(&mut world, image("new"), options);
    let drive = world.node().deployment.as_ref().unwrap().spec.config_drive.clone().unwrap();
    assert_eq!(drive.network_data, Some(own));
}

#[test]
fn network_data_for_another_machine_is_reported() {
    let world = active(image("os"));
    let mut node = world.node().clone();
    let card = serde_json::from_value(json!({"mac_address": "52:54:00:00:00:01"})).unwrap();
    let mut inventory = crate::world::inventory(8 << 30);
    inventory.interfaces = vec![card];
    node.inventory = Some(inventory.into());
    for (address, is_reported) in [("52:54:00:00:00:01", false), ("52:54:00:00:00:02", true)] {
        let network_data = Some(network_data(address));
        let spec = with_drive(ConfigDrive { network_data, ..ConfigDrive::default() });
        let warning = of_network_cards(&world.state, &spec, &[&node]);
        assert_eq!(warning.is_some_and(|it| it.contains(address)), is_reported);
    }
}
