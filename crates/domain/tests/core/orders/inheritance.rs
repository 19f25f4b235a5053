//! A rebuild inherits from the last intact deployment.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::deployment::{ConfigDrive, DeploymentSpec};
use bessemer_domain::model::ids::RestorationId;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::Step;
use uuid::Uuid;

use super::{active, fail_at, hinted, image, order, raid_step, rebuild, with_ephemeral};
use crate::world::{World, ramdisk};

fn with_user_data(data: &str, spec: DeploymentSpec) -> DeploymentSpec {
    let drive = ConfigDrive { user_data: Some(data.to_owned()), ..ConfigDrive::default() };
    DeploymentSpec { config_drive: Some(drive), ..spec }
}

fn original() -> DeploymentSpec {
    with_user_data("b2xk", hinted("ROOT", image("old")))
}

fn wrong() -> DeploymentSpec {
    with_user_data("YmFk", hinted("DATA", image("wrong")))
}

fn spec(world: &World) -> &DeploymentSpec {
    &world.node().deployment.as_ref().unwrap().spec
}

fn assert_inherits_original(world: &mut World) {
    rebuild(world, image("new"));
    assert_eq!(*spec(world), DeploymentSpec { image: image("new").image, ..original() });
}

#[test]
fn rebuild_passes_over_an_aborted_or_failed_request() {
    let mut world = active(original());
    rebuild(&mut world, wrong());
    world.begin(Step::Deploy);
    order(&mut world, Action::Abort);
    assert_inherits_original(&mut world);

    let mut world = active(original());
    rebuild(&mut world, wrong());
    fail_at(&mut world, Step::PrepareImage);
    assert_inherits_original(&mut world);
}

#[test]
fn rebuild_passes_over_live_systems() {
    let mut world = active(original());
    for _ in 0..2 {
        rebuild(&mut world, ramdisk());
        world.settle();
    }
    assert_inherits_original(&mut world);
}

#[test]
fn only_the_hints_pass_through_the_live_systems_of_another_tenant() {
    let mut world = active(original());
    world.update(FieldChange::Lessee("red".to_owned())).unwrap();
    for data in ["b25l", "dHdv"] {
        rebuild(&mut world, with_user_data(data, ramdisk()));
        world.settle();
    }
    rebuild(&mut world, image("new"));
    assert_eq!(*spec(&world), with_user_data("dHdv", hinted("ROOT", image("new"))));
}

#[test]
fn aborted_move_to_another_disk_is_not_repeated() {
    let mut world = active(original());
    rebuild(&mut world, wrong());
    world.begin(Step::Deploy);
    order(&mut world, Action::Abort);
    let refusal = world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap_err().to_string();
    assert!(refusal.contains("aborted rebuild with other root device hints"), "{refusal}");
}

#[test]
fn only_a_request_that_names_the_step_deletes_volumes() {
    let with_step = |spec| DeploymentSpec { deploy_steps: vec![raid_step(true)], ..spec };
    for (request, expected) in
        [(None, 0), (Some(image("new")), 0), (Some(with_step(image("new"))), 1)]
    {
        let mut world = active(with_step(image("old")));
        order(
            &mut world,
            Action::Rebuild(
                request.map_or_else(bessemer_domain::order::DeployOrder::repeat, Into::into),
            ),
        );
        assert_eq!(spec(&world).deploy_steps.len(), expected);
    }
}

#[test]
fn retry_keeps_preserve_ephemeral() {
    let mut world = active(with_ephemeral(false, image("old")));
    rebuild(&mut world, with_ephemeral(true, image("typo")));
    fail_at(&mut world, Step::PrepareImage);
    rebuild(&mut world, ramdisk());
    world.settle();
    rebuild(&mut world, with_ephemeral(false, image("new")));
    assert_eq!(*spec(&world), with_ephemeral(true, image("new")));
}

fn restore_and_release(world: &mut World) {
    let at = world.state.now();
    world.state.restore(
        RestorationId::new(Uuid::from_u128(7)),
        world.state.tip().revision,
        at,
        "test",
    );
    let nodes = vec![world.subject];
    world.expect(CommandBody::ReleaseHolds { nodes, resume: false, keep_available: true });
}

#[test]
fn deployment_that_ran_during_a_backup_may_have_made_its_volumes() {
    let mut world = World::available();
    let spec_with_step = DeploymentSpec { deploy_steps: vec![raid_step(true)], ..image("os") };
    order(&mut world, Action::Deploy(spec_with_step.into()));
    restore_and_release(&mut world);
    rebuild(&mut world, image("new"));
    assert_eq!(spec(&world).deploy_steps, []);
}

#[test]
fn power_request_in_a_backup_does_not_end_the_way_back() {
    let mut world = active(original());
    rebuild(&mut world, wrong());
    fail_at(&mut world, Step::PrepareImage);
    super::power(&mut world, PowerTarget::Reboot);
    restore_and_release(&mut world);
    assert!(world.state.can_revert(world.node()));
}

#[test]
fn retry_with_another_root_size_keeps_preserve_ephemeral() {
    let larger = |preserve| {
        let mut spec = with_ephemeral(preserve, image("new"));
        spec.partitions.as_mut().unwrap().root_gib = Some(3);
        spec
    };
    let mut world = active(with_ephemeral(false, image("old")));
    rebuild(&mut world, with_ephemeral(true, image("typo")));
    fail_at(&mut world, Step::PrepareImage);
    rebuild(&mut world, larger(false));
    assert_eq!(*spec(&world), larger(true));
}

#[test]
fn hints_of_an_attempt_that_ran_only_a_plugin_are_not_inherited() {
    let mut world = active(hinted("SYSTEM", image("old")));
    let attempt = DeploymentSpec {
        deploy_steps: vec![crate::world::requested("prepare", 90)],
        ..image("new")
    };
    rebuild(&mut world, hinted("DATA", attempt));
    fail_at(&mut world, crate::world::plugin_step("prepare", 90));
    rebuild(&mut world, image("new"));
    assert_eq!(spec(&world).root_device["serial"], "SYSTEM");
}
