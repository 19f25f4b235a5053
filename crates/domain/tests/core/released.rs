//! The released paths give the results that they gave, through their views and wrappers.

use bessemer_domain::effects::{Effect, effect};
use bessemer_domain::ids::ConductorId;
use bessemer_domain::model::allocation::{AllocationOutcome, Shortage};
use bessemer_domain::node::{BootMode, ImageBoot, Step, check_offered};
use bessemer_domain::site::{Site, settings};
use bessemer_domain::{FeatureLevel, Invalid, readiness};

use crate::node_record::active_at;
use crate::world::{World, deployment, node_id, requested};

#[test]
fn checks_report_their_reasons_as_text() {
    let mut world = World::available();
    world.set_property("skip_block_devices", "all".into());
    let problem: readiness::Problem = readiness::check_disks(world.node()).unwrap_err();
    assert_eq!(problem.reason, "INVALID_NODE");

    let unbootable = ImageBoot::default().check_layout([]).unwrap_err();
    assert_eq!(readiness::Problem::from(unbootable).reason, "IMAGE_NO_PARTITION_TABLE");
    let uefi = ImageBoot { has_table: true, uefi: true, ..ImageBoot::default() };
    assert_eq!(uefi.choose_mode(None, Some(BootMode::Bios), "x86_64"), Ok(BootMode::Uefi));
    assert_eq!(uefi.check_mode(BootMode::Bios, "x86_64").unwrap_err().reason, "IMAGE_NOT_BOOTABLE");

    let refused = check_offered([&requested("vendor_step", 50)], &[]).unwrap_err();
    assert_eq!(refused.reason, "STEP_NOT_OFFERED");
}

#[test]
fn settings_are_read_by_name() {
    let key: &str = settings::IMAGE_COPIES;
    let mut site = Site::default();
    assert_eq!(
        (key, site.get::<u8>(key), site.effective(key, Some("4"))),
        ("image_copies", Some(2), "4")
    );
    site.set([(key.to_owned(), Some("3".to_owned()))].into());
    assert_eq!(site.effective(key, Some("4")), "3");
    assert_eq!(site.get::<String>(settings::BOOT_RANGE), None);
}

#[test]
fn facts_follow_the_record() {
    let mut world = active_at(FeatureLevel::SUPPORTED);
    assert!(!world.state.facts(node_id()).expects_disks);
    world.expect(crate::previews::previewed_rebuild(&world));
    assert!(world.state.facts(node_id()).expects_disks);
}

#[test]
fn effect_has_its_released_type() {
    let world = World::deploying(deployment());
    let conductor = world.state.conductor(&ConductorId::try_new("c1").unwrap()).unwrap();
    let found =
        effect(&world.state, world.node(), &conductor.id, conductor.registration.incarnation);
    let plan = world.node().plan.as_ref().unwrap().id;
    assert_eq!(found, Some(Effect::RunStep { epoch: 1, plan, index: 0, step: Step::PrepareImage }));
}

#[test]
fn shortage_is_read_from_its_stored_message() {
    let reason = "leaves 1 of the 3 needed: none has `CUSTOM_GPU`: 2 lack it";
    let refusal = Invalid::new("condition", "traits", reason);
    let shortage = Shortage::of_refusal(&refusal).unwrap();
    assert_eq!((shortage.condition.as_str(), shortage.found, shortage.needed), ("traits", 1, 3));
    assert_eq!(shortage.details, "none has `CUSTOM_GPU`: 2 lack it");
    let outcome = AllocationOutcome::Error(format!("no node fits: {refusal}"));
    assert_eq!(Shortage::of_outcome(&outcome), Some(shortage));
    assert_eq!(Shortage::of_refusal(&Invalid::new("count", "traits", reason)), None);
}
