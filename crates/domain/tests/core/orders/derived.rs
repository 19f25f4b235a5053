//! The installer's kernel and root's keys follow from the request, and are not stored in it.

use bessemer_domain::deployment::queries::{Request, compare};
use bessemer_domain::deployment::{ConfigDrive, Installation, InstallationInput};
use bessemer_domain::order::{Content, DeploymentInput, Reset, Source};

use super::*;
use crate::world::{anaconda, bootc};

fn from_tree(kernel: &str) -> DeploymentSpec {
    let image = ImageInput { source: "http://mirror/9/", ..ImageInput::default() };
    let arguments = "quiet".parse().unwrap();
    let input = InstallationInput { image, kernel, arguments, ..InstallationInput::default() };
    DeploymentSpec {
        installation: Some(Installation::requested(&input).unwrap().into()),
        ..anaconda()
    }
}

fn installed(spec: DeploymentSpec) -> World {
    let mut world = World::with_ipmi();
    order(&mut world, Action::Deploy(spec.into()));
    world.settle();
    world
}

fn with_key(key: &str, spec: DeploymentSpec) -> DeploymentSpec {
    let meta_data = json!({"public_keys": {"ssh-key-1": format!("ssh-ed25519 AAAA {key}"), "of-nova": "other"}});
    let meta_data = meta_data.as_object().unwrap().clone();
    DeploymentSpec {
        config_drive: Some(ConfigDrive { meta_data, ..ConfigDrive::default() }),
        ..spec
    }
}

fn container() -> DeploymentSpec {
    DeploymentSpec { bootc: None, ..bootc() }
}

fn root_keys(world: &World) -> String {
    world.node().deployment.as_ref().unwrap().spec.effective_bootc().unwrap().authorized_keys
}

#[test]
fn rebuild_from_another_tree_keeps_only_a_kernel_that_was_named() {
    let as_older_levels_store_it = from_tree("").with_derived_values();
    for (first, kernel) in [
        (from_tree(""), ""),
        (as_older_levels_store_it, ""),
        (from_tree("http://own/vmlinuz"), "http://own/vmlinuz"),
    ] {
        let world = installed(first);
        let image = ImageInput { source: "http://mirror/10/".to_owned(), ..ImageInput::default() };
        let source = Some(Source::Image { image, kernel: None });
        let request = DeploymentInput { source, ..DeploymentInput::default() };
        let completed =
            Reset::default().complete(world.node().deployment.as_ref().unwrap(), request);
        assert_eq!((completed.kernel().unwrap_or_default(), &completed.ramdisk), (kernel, &None));
        assert_eq!(completed.kernel_arguments.unwrap().as_str(), "quiet");
    }
}

#[test]
fn root_gets_the_ssh_keys_of_the_latest_request() {
    for first in [with_key("old", container()), with_key("old", container()).with_derived_values()]
    {
        let mut world = active(first);
        rebuild(&mut world, container());
        world.settle();
        assert_eq!(root_keys(&world), "ssh-ed25519 AAAA old\n");
        rebuild(&mut world, with_key("new", container()));
        assert_eq!(root_keys(&world), "ssh-ed25519 AAAA new\n");
    }
    assert_eq!(with_key("drive", bootc()).effective_bootc(), bootc().bootc);
    assert_eq!(with_key("drive", image("os")).effective_bootc(), None);
}

#[test]
fn stored_derived_values_are_no_difference() {
    for wanted in [from_tree(""), with_key("key", container())] {
        let world = installed(wanted.clone().with_derived_values());
        let content = Content::default();
        let parts = compare(&world.state, world.node(), Request::new(&wanted, &content)).unwrap();
        assert_eq!(parts.different, [""; 0]);
    }
}
