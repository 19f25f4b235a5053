//! A request is compared with the system, whoever has ordered that.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::node::{ConfigDrive, DeployInterface, DeploymentSpec};
use bessemer_domain::model::order::Content;
use bessemer_domain::queries::comparison::compare;

use super::{active, hinted, image, order};
use crate::world::World;

/// The different parts and, after a slash, the unknown ones.
fn compared(world: &World, wanted: &DeploymentSpec) -> String {
    let parts = compare(&world.state, world.node(), wanted, &Content::default()).unwrap();
    format!("{}/{}", parts.different.join(","), parts.unknown.join(","))
}

fn with_user_data(spec: DeploymentSpec) -> DeploymentSpec {
    let drive = ConfigDrive { user_data: Some("bmV3".to_owned()), ..ConfigDrive::default() };
    DeploymentSpec { config_drive: Some(drive), ..spec }
}

fn adopted(spec: DeploymentSpec) -> World {
    let mut world = World::available().upgraded();
    order(&mut world, ProvisionVerb::Manage);
    order(&mut world, ProvisionVerb::Adopt(Box::new(spec)));
    world.settle();
    world
}

#[test]
fn deployed_system_differs_only_in_what_is_on_its_disks() {
    let world = active(hinted("ROOT", image("os")));
    let waits = DeploymentSpec { boot_timeout_seconds: Some(60), ..image("os") };
    assert_eq!(compared(&world, &waits), "/");
    assert_eq!(compared(&world, &image("other")), "source/");
    assert_eq!(compared(&world, &with_user_data(image("os"))), "user data/");
    assert_eq!(compared(&world, &hinted("DATA", image("os"))), "root device hints/");
}

#[test]
fn adopted_system_is_unknown_where_its_description_is_silent() {
    let world = adopted(image("os"));
    assert_eq!(compared(&world, &image("os")), "/");
    assert_eq!(compared(&world, &image("other")), "source/");
    assert_eq!(compared(&world, &with_user_data(image("os"))), "/user data");
    let noop = DeploymentSpec { image: None, deploy_interface: DeployInterface::Noop, ..image("") };
    assert_eq!(compared(&adopted(noop), &image("os")), "/source");
}
