//! The secrets of a machine's URLs.

use bessemer_domain::boot::url_secrets::Purpose;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::{Step, StepReport};

use crate::node_record::observe;
use crate::standby::deploy;
use crate::world::{World, deployment, ramdisk};

fn record_secret(world: &mut World, secret: &str) {
    while world.node().claim.is_none() {
        world.work();
    }
    let deployment = world.node().deployment.as_ref().map(|it| it.id);
    observe(world, Observation::UrlSecret { deployment, secret: secret.to_owned() });
}

fn token(world: &World, purpose: Purpose) -> String {
    let id = world.node().deployment.as_ref().unwrap().id;
    world.state.url_secrets(world.subject).token(id, purpose)
}

pub(crate) fn scenario() -> World {
    let mut world = World::available();
    deploy(&mut world, ramdisk());
    record_secret(&mut world, "first");
    observe(&mut world, Observation::UrlSecret { deployment: None, secret: "agent".to_owned() });
    world.settle();
    world
}

#[test]
fn tokens_keep_their_derivation_and_differ_by_purpose() {
    let world = scenario();
    assert_eq!(token(&world, Purpose::ConfigDrive), "d843f644-9e4b-8518-fb26-999d20f7ec21");
    assert_ne!(token(&world, Purpose::ConfigDrive), token(&world, Purpose::BootMedia));
    assert_ne!(token(&world, Purpose::ConfigDrive), token(&world, Purpose::BootReport));
}

#[test]
fn deployment_without_a_secret_uses_its_id_as_token() {
    let world = World::active(ramdisk());
    let id = world.node().served_deployment().unwrap().id;
    assert_eq!(token(&world, Purpose::ConfigDrive), id.to_string());
}

#[test]
fn secret_survives_regeneration_and_a_reverted_rebuild() {
    let mut world = scenario();
    let first = token(&world, Purpose::BootMedia);
    record_secret(&mut world, "again");
    for secret in ["second", "third"] {
        world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
        record_secret(&mut world, secret);
        assert_ne!(token(&world, Purpose::BootMedia), first);
        world.report(StepReport::Failed { reason: "NOT_SERVED".into(), message: "no".into() });
    }
    world.verb(Action::Abort).unwrap();
    assert_eq!(token(&world, Purpose::BootMedia), first);
}

#[test]
fn only_a_ramdisk_deployment_is_served_and_only_while_in_use() {
    assert_eq!(World::active(deployment()).node().served_deployment(), None);
    let mut world = World::deploying(ramdisk());
    assert_eq!(world.node().served_deployment(), None);
    world.begin(Step::BootRamdisk);
    assert!(world.node().served_deployment().is_some());
    world.report(StepReport::Failed { reason: "HARDWARE".into(), message: "no".into() });
    assert_eq!(world.node().served_deployment(), None);
}
