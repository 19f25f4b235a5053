//! Orders are decided by the system on the machine, and not by the provision state.

use bessemer_domain::CommandBody;
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;
use bessemer_domain::plan::progress::Checkpoint;

use super::{active, fail_at, image, interrupt, order, raid_step, rebuild};
use crate::standby::fail;
use crate::world::{World, requested};

fn source(world: &World) -> Option<&str> {
    world.state.system(world.node())?.deployment.source()
}

#[test]
fn system_is_the_previous_one_until_a_step_may_write() {
    let mut world = active(image("old"));
    rebuild(&mut world, image("new"));
    world.begin(Step::Deploy);
    assert_eq!(source(&world), Some("http://images/old"));
    world.begin(Step::WriteImage);
    assert_eq!(source(&world), None);
    world.settle();
    assert_eq!(source(&world), Some("http://images/new"));
}

#[test]
fn deploy_refuses_the_system_of_a_failed_rebuild() {
    let mut world = active(image("old"));
    rebuild(&mut world, image("typo"));
    fail_at(&mut world, Step::PrepareImage);
    let refusal = world.verb(Action::Deploy(image("new").into())).unwrap_err();
    assert!(refusal.to_string().contains("abort"), "{refusal}");
    assert_eq!(source(&world), Some("http://images/old"));
}

#[test]
fn failed_adoption_is_a_system_also_after_manage() {
    let mut world = World::available();
    order(&mut world, Action::Manage);
    order(&mut world, Action::Adopt(image("theirs").into()));
    fail_at(&mut world, Step::VerifyPower);
    assert_eq!(source(&world), Some("http://images/theirs"));
    order(&mut world, Action::Manage);
    assert!(world.state.system(world.node()).unwrap().is_adopted);
}

#[test]
fn way_back_from_a_service_resets_only_an_interrupted_system() {
    for is_interrupted in [false, true] {
        let mut world = active(image("old"));
        order(&mut world, Action::Service(vec![requested("burn_in", 50)]));
        world.begin(Step::PrepareService);
        if is_interrupted {
            interrupt(&mut world);
        }
        fail(&mut world);
        world.settle();
        order(&mut world, Action::Abort);
        let steps = &world.node().plan.as_ref().unwrap().steps;
        let stops = steps.iter().any(|it| it.step == Step::TearDownRescue);
        assert_eq!(stops, is_interrupted, "{steps:?}");
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Active);
    }
}

#[test]
fn revert_restores_the_boot_mode_that_the_rebuild_has_changed() {
    let mut world = active(image("old"));
    world.record(vec![MachineFact::BootMode(BootMode::Bios, BootChangeCause::Observed)]);
    rebuild(&mut world, image("new"));
    world.begin(Step::Deploy);
    interrupt(&mut world);
    let facts = vec![MachineFact::BootMode(BootMode::Uefi, BootChangeCause::Deployment)];
    let epoch = world.node().epoch();
    world.expect(CommandBody::RecordMachine { node: world.subject, epoch, facts });
    fail(&mut world);
    world.settle();
    order(&mut world, Action::Abort);
    let settings = world.state.boot_settings_to_restore(world.subject).unwrap();
    assert_eq!(settings.mode, Some(BootMode::Bios));
}

#[test]
fn raid_step_leaves_the_way_back_until_it_changes_a_volume() {
    for has_changed in [false, true] {
        let mut world = active(image("old"));
        rebuild(&mut world, DeploymentSpec { deploy_steps: vec![raid_step(true)], ..image("new") });
        world.begin(Step::asked_for(raid_step(true)));
        if has_changed {
            let (plan, index, _) = world.node().current_step().unwrap();
            world.expect(CommandBody::RecordCheckpoint {
                node: world.subject,
                epoch: world.node().epoch(),
                plan: plan.id,
                index,
                checkpoint: Checkpoint::new(Checkpoint::CHANGES_VOLUMES, Vec::new()),
            });
        }
        fail(&mut world);
        assert_eq!(world.state.can_revert(world.node()), !has_changed);
    }
}
