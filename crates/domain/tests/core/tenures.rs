//! Hand-overs, automatic lessees and a lessee's notes. The simulation searches the other rules.

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::{Action, DeployOrder, Order, Part};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::tenant::queries::{View, check_change, check_console, check_instance};

use crate::handovers::{allocate, with_key};
use crate::standby::deploy;
use crate::world::{World, deployment, with};

fn lease(world: &mut World, project: &str) {
    world.update(FieldChange::Lessee(project.to_owned())).unwrap();
}

fn own(world: &mut World, project: &str) {
    world.update(FieldChange::Owner(project.to_owned())).unwrap();
}

fn hand_over(world: &World, owner: Option<&str>, lessee: Option<&str>) -> CommandBody {
    let [owner, lessee] = [owner, lessee].map(|it| it.map(str::to_owned));
    CommandBody::HandOverNodes { nodes: vec![world.subject], owner, lessee }
}

fn info(key: &str, value: &str) -> FieldChange {
    FieldChange::InstanceInfoKey(key.to_owned(), Some(value.into()))
}

fn update(world: &World, change: FieldChange) -> CommandBody {
    CommandBody::UpdateNode { node: world.subject, expected_version: None, changes: vec![change] }
}

fn send_as(world: &mut World, project: &str, body: CommandBody) -> Result<(), String> {
    check_change(Some(project), &world.state, world.subject, &body).map_err(|it| it.to_string())?;
    world.send_as(Some(project), body).unwrap();
    Ok(())
}

fn run(world: &mut World, verb: Action) {
    world.verb(verb).unwrap();
    world.settle();
}

fn view<'a>(world: &'a World, project: &'a str) -> View<'a, 'a> {
    View::new(Some(project), &world.state, world.node())
}

fn enters(world: &World, project: &str) -> bool {
    check_console(Some(project), &world.state, world.node()).is_ok()
}

/// A node of `lab` that runs the system of its lessee `blue`.
fn running(spec: DeploymentSpec) -> World {
    let mut world = World::available();
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    own(&mut world, "lab");
    lease(&mut world, "blue");
    assert!(allocate(&mut world, 1));
    world.update(info("configdrive", "blue's")).unwrap();
    deploy(&mut world, spec);
    world.settle();
    world
}

fn enable_automatic_lessee(world: &mut World) {
    let values = [("automatic_lessee".to_owned(), Some("true".to_owned()))].into();
    world.expect(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
}

fn start_instance(world: &mut World, project: &str) {
    world.update(info("project_id", project)).unwrap();
    run(world, Action::Deploy(Box::new(DeployOrder { is_instance: true, ..deployment().into() })));
}

pub(crate) fn scenario() -> World {
    let mut world = running(with_key("blue", None));
    lease(&mut world, "red");
    run(&mut world, Action::Rebuild(DeployOrder::repeat()));
    world.expect(hand_over(&world, None, Some("red")));
    world.expect(hand_over(&world, Some("institute"), Some("")));
    run(&mut world, Action::Undeploy);
    enable_automatic_lessee(&mut world);
    start_instance(&mut world, "green");
    world
}

#[test]
fn renamed_lessee_keeps_its_system_request_allocation_and_operations() {
    let mut world = running(deployment());
    world.expect(hand_over(&world, None, Some("navy")));
    let seen = view(&world, "navy").node();
    assert!(enters(&world, "navy") && seen.deployment.is_some());
    assert_eq!(seen.spec.instance_info["configdrive"], "blue's");
    assert_eq!(world.state.allocation(seen.allocation.unwrap()).unwrap().spec.owner, "navy");
    let deployed = world.state.operations().of(world.subject).next_back().unwrap();
    assert!(view(&world, "navy").shows_operation(deployed));
}

#[test]
fn system_of_a_third_project_is_given_only_to_a_tenant_that_has_the_node_already() {
    let mut world = running(deployment());
    lease(&mut world, "red");
    let error = world.send(hand_over(&world, None, Some("crimson"))).unwrap_err().to_string();
    assert!(error.contains("third project"), "{error}");
    lease(&mut world, "crimson");
    world.expect(hand_over(&world, Some("lab"), None));
    assert!(!enters(&world, "crimson"));
    world.expect(hand_over(&world, None, Some("crimson")));
    assert!(enters(&world, "crimson"));
}

#[test]
fn rebuild_between_two_leases_stays_the_last_lessees_unless_it_resets_the_drive() {
    for (key, resets, user) in [
        ("blue", false, "blue"),
        ("new", false, "blue"),
        ("blue", true, "blue"),
        ("new", true, "red"),
    ] {
        let mut world = running(with_key("blue", None));
        world.keep_disks();
        lease(&mut world, "");
        let verb = Action::Rebuild(with_key(key, None).into());
        let body = CommandBody::from(Order::new(world.subject, verb));
        world.expect(with(body, |it| it.reset.0.extend(resets.then_some(Part::ConfigDrive))));
        world.settle();
        for project in ["red", "blue"] {
            lease(&mut world, project);
            assert_eq!(enters(&world, project), project == user, "{key} {resets} {project}");
        }
    }
}

#[test]
fn automatic_lease_ends_when_the_instance_names_another_project() {
    let mut world = World::available();
    enable_automatic_lessee(&mut world);
    start_instance(&mut world, "red");
    world.update(info("project_id", "blue")).unwrap();
    assert_eq!(world.node().spec.lessee, "");
    let refused = world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap_err();
    assert!(refused.to_string().contains("earlier tenant's data"), "{refused}");
}

#[test]
fn only_an_owner_with_access_hands_a_system_over() {
    let mut world = running(deployment());
    let to_red = hand_over(&world, None, Some("red"));
    let to_owner = hand_over(&world, Some("red"), None);
    send_as(&mut world, "blue", to_red.clone()).unwrap_err();
    send_as(&mut world, "lab", to_owner).unwrap_err();
    send_as(&mut running(deployment()), "lab", to_red.clone()).unwrap();
    lease(&mut world, "");
    own(&mut world, "buyer");
    send_as(&mut world, "buyer", to_red).unwrap_err();
}

#[test]
fn history_goes_to_a_new_owner_only_with_a_hand_over() {
    let mut world = running(deployment());
    let deployed = world.state.tip().revision;
    own(&mut world, "lba");
    assert!(view(&world, "lba").is_of_earlier_owner(deployed));
    for owner in ["lab", "institute"] {
        world.expect(hand_over(&world, Some(owner), None));
        assert!(!view(&world, owner).is_partial_at(deployed), "{owner}");
    }
}

#[test]
fn rebuild_that_inherits_the_arguments_of_a_step_stays_with_their_tenant() {
    let mut step = crate::world::requested("inject_files", 50);
    step.args.insert("content".to_owned(), "blue's key".into());
    for resets_steps in [false, true] {
        let mut world =
            running(DeploymentSpec { deploy_steps: vec![step.clone()], ..deployment() });
        world.keep_disks();
        lease(&mut world, "red");
        let verb = Action::Rebuild(with_key("red", None).into());
        let body = CommandBody::from(Order::new(world.subject, verb));
        world.expect(with(body, |it| it.reset.0.extend(resets_steps.then_some(Part::DeploySteps))));
        world.settle();
        assert_eq!(enters(&world, "red"), resets_steps);
    }
}

#[test]
fn value_that_is_sealed_again_or_sent_back_keeps_its_label() {
    let mut world = running(deployment());
    lease(&mut world, "red");
    let changes = vec![info("configdrive", "blue's, with a newer key")];
    world.expect(CommandBody::ResealNode { node: world.subject, expected_version: None, changes });
    let mut whole = world.node().spec.instance_info.clone();
    whole.insert("display_name".to_owned(), "red-db".into());
    world.update(FieldChange::InstanceInfo(whole)).unwrap();
    let seen = view(&world, "red").node();
    assert_eq!(Vec::from_iter(seen.spec.instance_info.keys()), ["display_name"]);
}

#[test]
fn notes_of_a_lessee_end_with_it_and_replace_no_other_key() {
    let mut world = running(deployment());
    let note = |key: &str| FieldChange::ExtraKey(key.to_owned(), Some("blue's".into()));
    world.update(FieldChange::ExtraKey("rack".to_owned(), Some(7.into()))).unwrap();
    let [taken, free] = ["rack", "ports"].map(|it| update(&world, note(it)));
    assert!(send_as(&mut world, "blue", taken).unwrap_err().contains("extra.rack"));
    send_as(&mut world, "blue", free).unwrap();
    run(&mut world, Action::Undeploy);
    assert_eq!(world.node().spec.extra.len(), 2);
    lease(&mut world, "");
    assert_eq!(Vec::from_iter(world.node().spec.extra.keys()), ["rack"]);
}

#[test]
fn write_of_a_project_that_has_just_lost_the_node_is_refused() {
    let mut world = running(deployment());
    let late = update(&world, info("configdrive", "blue's too"));
    lease(&mut world, "red");
    world.send_as(Some("blue"), late).unwrap_err();
}

#[test]
fn automatic_lessee_needs_its_setting_and_ends_with_the_deployment() {
    let mut world = World::available();
    for lessee in ["", "red"] {
        start_instance(&mut world, "red");
        assert_eq!(world.node().spec.lessee, lessee);
        assert_eq!(view(&world, "red").node().deployment.is_some(), lessee == "red");
        run(&mut world, Action::Undeploy);
        assert_eq!(world.node().spec.lessee, "");
        enable_automatic_lessee(&mut world);
    }
}

#[test]
fn automatic_lease_outlasts_a_failed_adoption_and_a_corrected_lessee() {
    let mut world = World::available();
    let changes = vec![FieldChange::Lessee("red".to_owned()), FieldChange::AutomaticLessee(true)];
    world.expect(CommandBody::UpdateNode { node: world.subject, expected_version: None, changes });
    let adopt = Action::Adopt(deployment().into());
    for verb in [Action::Manage, adopt.clone(), Action::Abort, Action::Manage] {
        world.verb(verb).unwrap();
    }
    run(&mut world, adopt);
    lease(&mut world, "blue");
    world.expect(hand_over(&world, None, Some("red")));
    assert!(world.state.has_automatic_lessee(world.node()));
    run(&mut world, Action::Undeploy);
    assert_eq!(world.node().spec.lessee, "");
}

#[test]
fn leftover_project_gets_no_lease_of_an_unrelated_deployment() {
    let mut world = World::available();
    enable_automatic_lessee(&mut world);
    world.update(info("project_id", "red")).unwrap();
    let verb = Action::Deploy(deployment().into());
    let body = CommandBody::from(Order::new(world.subject, verb));
    world.expect(body);
    world.settle();
    assert!(world.node().deployment.is_some());
    assert_eq!(world.node().spec.lessee, "");
}

#[test]
fn lease_gets_nothing_that_was_made_for_a_third_project() {
    for (lessee, gets_it) in [("red", false), ("blue", true)] {
        let mut world = World::available();
        start_instance(&mut world, "blue");
        lease(&mut world, lessee);
        assert_eq!(enters(&world, lessee), gets_it);

        let mut world = World::available();
        world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
        world.update(info("project_id", "blue")).unwrap();
        world.update(info("configdrive", "blue's")).unwrap();
        lease(&mut world, lessee);
        assert_eq!(world.node().spec.instance_info.contains_key("configdrive"), gets_it);
    }
}

#[test]
fn instance_is_refused_on_a_node_that_is_leased_to_another_project() {
    let mut world = World::available();
    lease(&mut world, "red");
    world.update(info("project_id", "blue")).unwrap();
    let error = check_instance(&world.state, world.node()).unwrap_err().to_string();
    assert!(error.contains("leased to another project"), "{error}");
    world.update(info("project_id", "red")).unwrap();
    assert_eq!(check_instance(&world.state, world.node()), Ok(()));
}

#[test]
fn request_for_a_project_on_the_sites_node_ends_with_its_allocation() {
    let mut world = World::available();
    let spec = Box::new(AllocationSpec { owner: "blue".to_owned(), ..Default::default() });
    let allocation = uuid::Uuid::max().into();
    world.expect(CommandBody::CreateAllocation { allocation, spec, node: Some(world.subject) });
    world.update(info("configdrive", "blue's")).unwrap();
    world.expect(CommandBody::DeleteAllocation { allocation });
    assert!(world.node().spec.instance_info.is_empty());
}
