//! Changes of lessee, and allocations by a project.

use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::deployment::{ConfigDrive, DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::{Action, DeployOrder, Order, Part};
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::tenant::queries::View;
use bessemer_domain::tenant::rules::Inherited;
use bessemer_domain::{CommandBody, Subject};
use uuid::Uuid;

use crate::standby::deploy;
use crate::world::{World, deployment, with};

fn lease(world: &mut World, project: &str) {
    world.update(FieldChange::Lessee(project.to_owned())).unwrap();
}

fn describe(world: &mut World) {
    let source = Some("http://images/debian.qcow2".into());
    world.update(FieldChange::InstanceInfoKey("image_source".to_owned(), source)).unwrap();
}

fn deploying_for(project: &str) -> World {
    let mut world = World::available();
    lease(&mut world, project);
    describe(&mut world);
    deploy(&mut world, deployment());
    world
}

fn shows_the_image(world: &World) -> bool {
    serde_json::to_string(&world.state.since_handover(world.node())).unwrap().contains("debian")
}

fn allocation_by_blue(number: u128) -> CommandBody {
    let allocation = AllocationId::new(Uuid::from_u128(number));
    let spec = AllocationSpec {
        resource_class: "gold".to_owned(),
        owner: "blue".to_owned(),
        ..Default::default()
    };
    CommandBody::CreateAllocation { allocation, spec: Box::new(spec), node: None }
}

pub(crate) fn allocate(world: &mut World, number: u128) -> bool {
    world.send_as(Some("blue"), allocation_by_blue(number)).unwrap();
    world.node().allocation == Some(AllocationId::new(Uuid::from_u128(number)))
}

pub(crate) fn scenario() -> World {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    lease(&mut world, "red");
    describe(&mut world);
    lease(&mut world, "blue");
    assert!(allocate(&mut world, 1));
    deploy(&mut world, deployment());
    world.settle();
    lease(&mut world, "green");
    world
}

#[test]
fn deployment_is_hidden_from_every_lessee_but_its_own() {
    let mut world = deploying_for("red");
    world.settle();
    for (project, inherited) in [
        ("blue", Some(Inherited::FromLessee)),
        ("green", Some(Inherited::FromLessee)),
        ("red", None),
    ] {
        lease(&mut world, "");
        lease(&mut world, project);
        assert_eq!(world.state.inherited(world.node()), inherited, "{project}");
        assert_eq!(shows_the_image(&world), inherited.is_none(), "{project}");
    }
}

#[test]
fn operator_rebuild_stays_hidden_from_lessee_until_undeploy() {
    let mut world = deploying_for("");
    world.settle();
    lease(&mut world, "blue");
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.settle();
    assert_eq!(world.state.inherited(world.node()), Some(Inherited::FromOwner));
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert!(!shows_the_image(&world));
    deploy(&mut world, deployment());
    assert!(shows_the_image(&world));
}

pub(crate) fn with_key(key: &str, user_data: Option<&str>) -> DeploymentSpec {
    let meta_data = serde_json::json!({ "hostname": "n1", "public_keys": { "1": key } });
    let drive = ConfigDrive {
        meta_data: meta_data.as_object().unwrap().clone(),
        user_data: user_data.map(str::to_owned),
        ..ConfigDrive::default()
    };
    DeploymentSpec { config_drive: Some(drive), ..deployment() }
}

#[test]
fn rebuild_belongs_to_new_lessee_only_if_config_drive_is_reset() {
    for resets in [true, false] {
        let mut world = World::available();
        world.keep_disks();
        lease(&mut world, "red");
        deploy(&mut world, with_key("red", Some("cmVk")));
        world.settle();
        lease(&mut world, "blue");

        let verb = Action::Rebuild(with_key("blue", None).into());
        let body = CommandBody::from(Order::new(world.subject, verb));
        world.expect(with(body, |it| it.reset.0.extend(resets.then_some(Part::ConfigDrive))));
        world.settle();
        assert_eq!(world.state.inherited(world.node()).is_none(), resets);
    }
}

#[test]
fn disks_belong_to_previous_lessee_until_cleaning_succeeds() {
    let mut world = deploying_for("red");
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::PrepareCleaning);
    world.verb(Action::Abort).unwrap();
    world.verb(Action::Manage).unwrap();
    assert!(!world.state.awaits_cleaning_for_lessee(world.node()));
    lease(&mut world, "blue");
    assert!(world.state.awaits_cleaning_for_lessee(world.node()));

    world.verb(Action::Provide).unwrap();
    world.settle();
    assert!(!world.state.awaits_cleaning_for_lessee(world.node()));
}

#[test]
fn later_failure_of_an_earlier_tenants_plan_is_hidden() {
    let mut world = deploying_for("red");
    world.begin(Step::PrepareImage);
    lease(&mut world, "blue");
    world.report(StepReport::Failed { reason: "IMAGE".into(), message: "no debian".into() });
    assert!(world.node().last_error.is_some() && !shows_the_image(&world));
}

#[test]
fn instance_info_ends_with_its_lease_and_may_be_prepared_for_the_first() {
    let mut world = World::available();
    describe(&mut world);
    lease(&mut world, "red");
    assert!(shows_the_image(&world));
    lease(&mut world, "");
    assert!(world.node().spec.instance_info.is_empty());
}

#[test]
fn project_allocates_neither_an_unowned_node_nor_one_that_it_has_leased_out() {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    assert!(!allocate(&mut world, 1));
    world.update(FieldChange::Owner("blue".to_owned())).unwrap();
    lease(&mut world, "red");
    assert!(!allocate(&mut world, 2));
    lease(&mut world, "");
    assert!(allocate(&mut world, 3));
}

#[test]
fn allocation_of_an_unused_node_ends_with_its_lease() {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    lease(&mut world, "blue");
    assert!(allocate(&mut world, 1));
    lease(&mut world, "red");
    assert_eq!(world.node().allocation, None);
}

#[test]
fn allocation_of_an_unused_node_ends_with_its_ownership() {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    world.update(FieldChange::Owner("blue".to_owned())).unwrap();
    assert!(allocate(&mut world, 1));
    world.update(FieldChange::Owner("red".to_owned())).unwrap();
    assert_eq!(world.node().allocation, None);
}

#[test]
fn failed_allocation_replaces_the_projects_oldest_at_the_limit() {
    let id = |number| AllocationId::new(Uuid::from_u128(number));
    let mut world = World::new();
    let spec = AllocationSpec {
        resource_class: "gold".to_owned(),
        owner: "red".to_owned(),
        ..Default::default()
    };
    let spec = Box::new(spec);
    world.expect(CommandBody::CreateAllocation { allocation: id(200), spec, node: None });
    // The oldest ones have the highest ids.
    (1..=102).rev().for_each(|number| assert!(!allocate(&mut world, number)));
    let accepted = world.send_as(Some("blue"), allocation_by_blue(0)).unwrap();
    assert_eq!(accepted.subject, Some(Subject::Allocation(id(0))));
    let kept: Vec<_> = (0..=200).filter(|it| world.state.allocation(id(*it)).is_some()).collect();
    assert_eq!(kept, (0..100).chain([200]).collect::<Vec<_>>());
}

/// A node that `blue` has leased, allocated and prepared for a deployment.
fn prepared_by_blue() -> World {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    lease(&mut world, "blue");
    assert!(allocate(&mut world, 1));
    let arguments = Some("join=secret".into());
    world.update(FieldChange::InstanceInfoKey("kernel_append_params".into(), arguments)).unwrap();
    world
}

fn fail_at(world: &mut World, step: Step) {
    world.begin(step);
    world.report(StepReport::Failed { reason: "IMAGE".into(), message: "not found".into() });
}

fn rebuild_with_new_drive(world: &mut World) {
    world.keep_disks();
    let verb = Action::Rebuild(with_key("red", None).into());
    let body = CommandBody::from(Order::new(world.subject, verb));
    world.expect(with(body, |it| it.reset = [Part::ConfigDrive].into()));
    world.update(FieldChange::AutomatedClean(None)).unwrap();
}

#[track_caller]
fn assert_nothing_is_left(world: &World) {
    assert!(world.node().spec.instance_info.is_empty());
    assert_eq!(world.node().allocation, None);
}

#[test]
fn failed_provide_and_deploy_leaves_nothing_for_the_next_lessee() {
    let mut world = prepared_by_blue();
    world.verb(Action::Manage).unwrap();
    world.expect(CommandBody::from(Order::new(
        world.subject,
        Action::ProvideAndDeploy(deployment().into()),
    )));
    lease(&mut world, "red");
    fail_at(&mut world, Step::PrepareImage);
    assert_nothing_is_left(&world);
}

#[test]
fn staging_leaves_nothing_for_the_next_lessee() {
    let mut world = prepared_by_blue();
    crate::standby::stage(&mut world, deployment()).unwrap();
    lease(&mut world, "red");
    world.settle();
    assert_nothing_is_left(&world);
}

#[test]
fn rebuild_that_hands_a_system_over_leaves_nothing_for_the_next_lessee() {
    let mut world = prepared_by_blue();
    deploy(&mut world, with_key("blue", None));
    world.settle();
    lease(&mut world, "red");
    rebuild_with_new_drive(&mut world);
    assert!(world.node().allocation.is_some(), "an abort could still return to the old system");
    world.settle();
    assert_nothing_is_left(&world);
}

#[test]
fn retry_that_inherits_the_old_config_drive_stays_with_its_user() {
    let mut world = prepared_by_blue();
    deploy(&mut world, with_key("blue", None));
    world.settle();
    lease(&mut world, "red");
    rebuild_with_new_drive(&mut world);
    fail_at(&mut world, Step::PrepareImage);
    world.verb(Action::Rebuild(with_key("blue", None).into())).unwrap();
    world.settle();
    assert_eq!(world.state.inherited(world.node()), Some(Inherited::FromLessee));
}

#[test]
fn image_update_without_a_config_drive_stays_with_its_user() {
    let mut world = prepared_by_blue();
    let mut spec = DeploymentSpec { config_drive: None, ..deployment() };
    deploy(&mut world, spec.clone());
    world.settle();
    lease(&mut world, "");
    spec.image.as_mut().unwrap().source = "http://images/newer.qcow2".to_owned();
    world.verb(Action::Rebuild(spec.into())).unwrap();
    world.settle();
    lease(&mut world, "red");
    assert_eq!(world.state.inherited(world.node()), Some(Inherited::FromLessee));
}

#[test]
fn first_owner_does_not_see_the_time_of_an_earlier_lessee() {
    for lessee in ["red", ""] {
        let mut world = deploying_for(lessee);
        let deployed = world.state.tip().revision;
        world.settle();
        world.verb(Action::Undeploy).unwrap();
        world.settle();
        lease(&mut world, "");
        world.update(FieldChange::Owner("green".to_owned())).unwrap();
        let view = View::new(Some("green"), &world.state, world.node());
        assert_eq!(view.is_of_earlier_owner(deployed), lessee == "red");
    }
}

#[test]
fn time_with_an_earlier_owners_system_stays_hidden_after_the_undeploy() {
    let mut world = World::available();
    world.update(FieldChange::Owner("red".to_owned())).unwrap();
    deploy(&mut world, deployment());
    world.settle();
    world.update(FieldChange::Owner("green".to_owned())).unwrap();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    let edited = world.state.tip().revision;
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    let view = View::new(Some("green"), &world.state, world.node());
    assert!(view.is_partial_at(edited));
    assert!(!view.is_partial_at(world.state.tip().revision));
}

#[test]
fn allocation_of_an_unowned_node_ends_when_another_project_gets_it() {
    for (lessee, is_kept) in [("blue", true), ("red", false)] {
        let mut world = World::available();
        world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
        world.expect(allocation_by_blue(1));
        assert!(world.node().allocation.is_some());
        world.update(FieldChange::Lessee(lessee.to_owned())).unwrap();
        assert_eq!(world.node().allocation.is_some(), is_kept, "{lessee}");
    }
}

#[test]
fn aborted_cleaning_of_a_noop_node_is_repeated() {
    let mut world = deploying_for("red");
    world.settle();
    world.update(FieldChange::DeployInterface(Some(DeployInterface::Noop))).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::PrepareCleaning);
    world.verb(Action::Abort).unwrap();
    for is_cleaned in [true, false] {
        world.verb(Action::Manage).unwrap();
        world.verb(Action::Provide).unwrap();
        assert_eq!(world.node().current_step().is_some(), is_cleaned);
        world.settle();
    }
}

#[test]
fn failed_rebuild_for_another_lessee_is_hidden_when_the_node_returns() {
    let mut world = deploying_for("blue");
    world.settle();
    lease(&mut world, "red");
    rebuild_with_new_drive(&mut world);
    fail_at(&mut world, Step::PrepareImage);
    lease(&mut world, "blue");
    assert_eq!(world.state.since_handover(world.node()).deployment, None);
}

#[test]
fn renewed_lease_keeps_the_config_drive_through_a_live_system() {
    let mut world = prepared_by_blue();
    deploy(&mut world, with_key("blue", None));
    world.settle();
    lease(&mut world, "");
    lease(&mut world, "blue");
    world.verb(Action::Rebuild(crate::world::ramdisk().into())).unwrap();
    world.settle();
    let basis = world.state.rebuild_basis(world.node(), true).unwrap();
    assert_eq!(basis.spec.config_drive, with_key("blue", None).config_drive);
}

#[test]
fn unfinished_cleaning_of_a_node_without_a_project_closes_it_to_a_lessee() {
    let mut world = deploying_for("");
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    fail_at(&mut world, Step::PrepareCleaning);
    lease(&mut world, "blue");
    assert!(world.state.awaits_cleaning_for_lessee(world.node()));
}

#[test]
fn allocation_of_a_deployed_node_can_be_deleted_after_its_lease() {
    let mut world = prepared_by_blue();
    deploy(&mut world, deployment());
    world.settle();
    let delete = CommandBody::DeleteAllocation { allocation: world.node().allocation.unwrap() };
    assert!(world.send(delete.clone()).is_err());
    lease(&mut world, "red");
    world.expect(delete);
    assert!(world.node().allocation.is_none() && world.node().deployment.is_some());
}

#[test]
fn retry_after_another_change_of_lessee_stays_with_the_user_of_its_config_drive() {
    let mut world = prepared_by_blue();
    deploy(&mut world, with_key("blue", None));
    world.settle();
    lease(&mut world, "red");
    rebuild_with_new_drive(&mut world);
    fail_at(&mut world, Step::PrepareImage);
    lease(&mut world, "green");
    world.verb(Action::Rebuild(with_key("blue", None).into())).unwrap();
    world.settle();
    assert_eq!(world.state.inherited(world.node()), Some(Inherited::FromLessee));
}

#[test]
fn only_provide_completes_an_unfinished_cleaning() {
    for (verb, is_closed) in [
        (Action::Inspect, true),
        (Action::Clean(vec![Step::EraseDevicesMetadata]), true),
        (Action::Provide, false),
    ] {
        let mut world = deploying_for("");
        world.settle();
        world.verb(Action::Undeploy).unwrap();
        world.begin(Step::PrepareCleaning);
        world.verb(Action::Abort).unwrap();
        world.verb(Action::Manage).unwrap();
        world.verb(verb).unwrap();
        world.settle();
        lease(&mut world, "blue");
        assert_eq!(world.state.awaits_cleaning_for_lessee(world.node()), is_closed);
    }
}

#[test]
fn request_of_an_incomplete_handover_ends_with_its_lease() {
    for is_attempted in [false, true] {
        let mut world = prepared_by_blue();
        deploy(&mut world, with_key("blue", None));
        world.settle();
        let own = world.node().spec.instance_info.clone();
        lease(&mut world, "red");
        let drive = Some("red's user data".into());
        world.update(FieldChange::InstanceInfoKey("configdrive".into(), drive)).unwrap();
        if is_attempted {
            rebuild_with_new_drive(&mut world);
            fail_at(&mut world, Step::PrepareImage);
        }
        lease(&mut world, "");
        lease(&mut world, "blue");
        assert_eq!(world.node().spec.instance_info, own);
    }
}

#[test]
fn lessee_waits_for_a_cleaning_that_was_ordered_before_its_lease() {
    let mut undeploying = deploying_for("");
    undeploying.settle();
    undeploying.verb(Action::Undeploy).unwrap();
    let mut owned = World::available();
    owned.update(FieldChange::Owner("site".to_owned())).unwrap();
    owned.verb(Action::Manage).unwrap();
    owned.verb(Action::Provide).unwrap();
    for mut world in [undeploying, owned] {
        lease(&mut world, "blue");
        world.begin(Step::PrepareCleaning);
        assert!(world.state.awaits_cleaning_for_lessee(world.node()));
        world.settle();
        assert!(!world.state.awaits_cleaning_for_lessee(world.node()));
    }
}

#[test]
fn returning_project_gets_no_disk_name_or_data_that_was_set_for_another() {
    for project in [FieldChange::Lessee, FieldChange::Owner] {
        for holder in ["", "red"] {
            let mut world = World::available();
            world.update(project("blue".into())).unwrap();
            describe(&mut world);
            deploy(&mut world, deployment());
            world.settle();
            let own = world.node().spec.clone();
            let disk = serde_json::json!({"serial": "DATA"});
            for change in [
                project(holder.into()),
                FieldChange::InstanceInfoKey("root_device".into(), Some(disk)),
                FieldChange::InstanceInfoKey("configdrive".into(), Some("red's".into())),
                FieldChange::InstanceName("red-db".into()),
                project("red".into()),
                project("blue".into()),
            ] {
                world.update(change).unwrap();
            }
            assert_eq!(world.node().spec, own, "{holder:?}");
        }
    }
}

#[test]
fn handover_removes_the_old_request_although_the_lessee_changes_meanwhile() {
    for lessees in [&[""][..], &["blue"], &["blue", "red"]] {
        let mut world = prepared_by_blue();
        deploy(&mut world, with_key("blue", None));
        world.settle();
        lease(&mut world, "red");
        rebuild_with_new_drive(&mut world);
        for project in lessees {
            lease(&mut world, project);
        }
        world.settle();
        // A tenant keeps its own keys as long as it has the node.
        lease(&mut world, "red");
        assert!(world.node().spec.instance_info.is_empty(), "{lessees:?}");
    }
}

#[test]
fn image_that_the_owner_sets_between_two_leases_stays() {
    let mut world = deploying_for("blue");
    world.settle();
    world.update(FieldChange::Owner("site".to_owned())).unwrap();
    lease(&mut world, "");
    for key in ["image_source", "configdrive"] {
        world.update(FieldChange::InstanceInfoKey(key.into(), Some("new".into()))).unwrap();
    }
    lease(&mut world, "blue");
    assert_eq!(Vec::from_iter(world.node().spec.instance_info.keys()), ["image_source"]);
}

#[test]
fn rebuild_for_a_lessee_removes_the_operators_config_drive() {
    let mut world = deploying_for("");
    world.settle();
    world.update(FieldChange::InstanceInfoKey("configdrive".into(), Some("own".into()))).unwrap();
    lease(&mut world, "red");
    rebuild_with_new_drive(&mut world);
    world.settle();
    assert_eq!(Vec::from_iter(world.node().spec.instance_info.keys()), ["image_source"]);
}

#[test]
fn failed_adoption_leaves_a_cleaning_unfinished() {
    let mut world = deploying_for("");
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::PrepareCleaning);
    let adopt = Action::Adopt(deployment().into());
    let leave = [Action::Abort, Action::Manage];
    for verb in [&leave[..], &[adopt], &leave].concat() {
        world.verb(verb).unwrap();
    }
    lease(&mut world, "blue");
    assert!(world.state.awaits_cleaning_for_lessee(world.node()));
}
