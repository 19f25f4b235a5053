//! A request is compared with the deployed system, regardless of which caller ordered it.

use bessemer_domain::deployment::queries::{Request, compare};
use bessemer_domain::deployment::{ConfigDrive, DeployInterface, DeploymentSpec};
use bessemer_domain::order::{Action, Content};

use super::{active, hinted, image, order};
use crate::world::{World, requested};

/// The different parts and, after a slash, the unknown ones.
fn compared(world: &World, wanted: &DeploymentSpec) -> String {
    let parts =
        compare(&world.state, world.node(), Request::new(wanted, &Content::default())).unwrap();
    format!("{}/{}", parts.different.join(","), parts.unknown.join(","))
}

fn with_user_data(spec: DeploymentSpec) -> DeploymentSpec {
    let drive = ConfigDrive { user_data: Some("bmV3".to_owned()), ..ConfigDrive::default() };
    DeploymentSpec { config_drive: Some(drive), ..spec }
}

fn adopted(spec: DeploymentSpec) -> World {
    let mut world = World::available();
    order(&mut world, Action::Manage);
    order(&mut world, Action::Adopt(spec.into()));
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

#[test]
fn digest_is_compared_with_that_of_the_deployed_source() {
    let mut unchecked = image("os");
    unchecked.image.as_mut().unwrap().checksum = None;
    let world = active(unchecked);
    assert_eq!(compared(&world, &image("os")), "/image checksum");
    let wanted = image("os");
    let content = Content::default();
    for (digest, is_same) in [("ab".repeat(32), true), ("12".repeat(32), false)] {
        let mut request = Request::new(&wanted, &content);
        request.running_digest = Some(&digest);
        let parts = compare(&world.state, world.node(), request).unwrap();
        assert_eq!((parts.different.is_empty(), parts.unknown.len()), (is_same, 0));
    }
}

#[test]
fn only_a_step_of_the_request_itself_is_a_difference() {
    let world = active(image("os"));
    let wanted = DeploymentSpec { deploy_steps: vec![requested("burn_in", 90)], ..image("os") };
    assert_eq!(compared(&world, &wanted), "/deploy steps");
    let content = Content::default();
    let names = ["burn_in".to_owned()];
    let mut request = Request::new(&wanted, &content);
    request.own_steps = &names;
    assert_eq!(compare(&world.state, world.node(), request).unwrap().different, ["deploy steps"]);
}

fn with_text(user_data: &str) -> DeploymentSpec {
    let drive = ConfigDrive { user_data: Some(user_data.to_owned()), ..ConfigDrive::default() };
    DeploymentSpec { config_drive: Some(drive), ..image("os") }
}

#[test]
fn line_ends_of_user_data_are_no_known_difference() {
    // In base64: "a\n", "a\r\n" and "b\n".
    let world = active(with_text("YQo="));
    assert_eq!(compared(&world, &with_text("YQ0K")), "/user data");
    assert_eq!(compared(&world, &with_text("Ygo=")), "user data/");
}

#[test]
fn sealed_user_data_is_not_different() {
    let world = active(with_text("sealed:v1:key:AAAA"));
    let (wanted, content) = (with_text("YQo="), Content::default());
    let parts = compare(&world.state, world.node(), Request::new(&wanted, &content)).unwrap();
    assert_eq!((parts.different, parts.sealed), (vec![], vec!["user data"]));
}
