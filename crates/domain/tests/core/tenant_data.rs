//! A machine serves a tenant only when its disks hold no other tenant's data.

use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order, Part};
use bessemer_domain::plan::Step;
use bessemer_domain::{CommandBody, Event};
use serde_json::json;

use crate::node_record::observe;
use crate::world::{World, deployment, with};

/// Runs an order to its end, and returns whether it has erased all data.
fn erases(world: &mut World, verb: Action) -> bool {
    let before = world.history.len();
    world.verb(verb).unwrap();
    world.settle();
    let state = world.node().provision.state;
    assert!([ProvisionState::Active, ProvisionState::Available].contains(&state), "{state}");
    world.events().skip(before).any(|event| {
        matches!(event, Event::PlanStarted { plan } if plan.steps.iter().any(|it| it.step == Step::EraseDevices))
    })
}

fn deploy() -> Action {
    Action::Deploy(deployment().into())
}

fn lease(world: &mut World, lessee: &str) {
    world.update(FieldChange::Lessee(lessee.to_owned())).unwrap();
}

#[test]
fn one_owner_and_a_lessee_that_stays_pay_nothing() {
    let mut world = World::available();
    world.update(FieldChange::Owner("ops".to_owned())).unwrap();
    for verb in [
        deploy(),
        Action::Rebuild(DeployOrder::repeat()),
        Action::Undeploy,
        deploy(),
        Action::Undeploy,
    ] {
        assert!(!erases(&mut world, verb));
    }
    lease(&mut world, "a");
    assert!(erases(&mut world, deploy()), "the owner's data is not for a lessee");
    assert!(!erases(&mut world, Action::Undeploy) && !erases(&mut world, deploy()));
}

#[test]
fn the_cleaning_or_else_the_next_deployment_erases_once() {
    for changes_first in [true, false] {
        let mut world = World::available();
        lease(&mut world, "a");
        erases(&mut world, deploy());
        lease(&mut world, if changes_first { "b" } else { "a" });
        assert_eq!(erases(&mut world, Action::Undeploy), changes_first);
        lease(&mut world, "b");
        assert_eq!(erases(&mut world, deploy()), !changes_first);
    }
}

#[test]
fn project_of_an_instance_is_a_tenant() {
    let mut world = World::available();
    let project = FieldChange::InstanceInfoKey("project_id".to_owned(), Some(json!("a")));
    world.update(project).unwrap();
    erases(&mut world, deploy());
    assert!(!erases(&mut world, Action::Rebuild(DeployOrder::repeat())));
    assert!(erases(&mut world, Action::Undeploy));
}

#[test]
fn rebuild_for_the_next_lessee_needs_a_hand_over() {
    let mut world = World::available();
    lease(&mut world, "a");
    erases(&mut world, deploy());
    let mut handed_over = world.clone();
    lease(&mut world, "b");
    let reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
    let verb = Action::Rebuild(deployment().into());
    let order = CommandBody::from(Order::new(world.subject, verb));
    let refusal = world.send(with(order, |it| it.reset = reset)).unwrap_err().to_string();
    assert!(refusal.contains("--keep-system"), "{refusal}");
    let (nodes, lessee) = (vec![world.subject], Some("b".to_owned()));
    handed_over.expect(CommandBody::HandOverNodes { nodes, owner: None, lessee });
    assert!(!erases(&mut handed_over, Action::Rebuild(DeployOrder::repeat())));
}

#[test]
fn system_that_was_adopted_for_a_lessee_opens_no_rebuild_to_the_owner() {
    let mut world = World::available();
    erases(&mut world, deploy());
    erases(&mut world, Action::Undeploy);
    lease(&mut world, "a");
    for verb in [Action::Manage, Action::Adopt(deployment().into())] {
        world.verb(verb).unwrap();
        world.settle();
    }
    lease(&mut world, "");
    let reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
    let verb = Action::Rebuild(deployment().into());
    let order = CommandBody::from(Order::new(world.subject, verb));
    let refusal = world.send(with(order, |it| it.reset = reset)).unwrap_err().to_string();
    assert!(refusal.contains("earlier tenant's data"), "{refusal}");
}

#[test]
fn adopted_system_opens_no_rebuild_to_a_project_that_had_the_disks_before() {
    let instance =
        |it: &str| FieldChange::InstanceInfoKey("project_id".to_owned(), Some(json!(it)));
    for returns_as in [FieldChange::Lessee("a".to_owned()), instance("a")] {
        let mut world = World::available();
        lease(&mut world, "a");
        erases(&mut world, deploy());
        assert!(!erases(&mut world, Action::Undeploy));
        lease(&mut world, "");
        world.update(instance("b")).unwrap();
        for verb in [Action::Manage, Action::Adopt(deployment().into())] {
            world.verb(verb).unwrap();
            world.settle();
        }
        world.update(returns_as).unwrap();
        let reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
        let verb = Action::Rebuild(deployment().into());
        let order = CommandBody::from(Order::new(world.subject, verb));
        let refusal = world.send(with(order, |it| it.reset = reset)).unwrap_err().to_string();
        assert!(refusal.contains("earlier tenant's data"), "{refusal}");
    }
}

#[test]
fn instance_that_lost_its_project_goes_only_to_that_project_with_a_lease() {
    let project = |name| FieldChange::InstanceInfoKey("project_id".to_owned(), name);
    for (lessee, gets_system) in [("a", false), ("b", true)] {
        let mut world = World::available();
        world.update(project(Some(json!("b")))).unwrap();
        erases(&mut world, deploy());
        world.update(project(None)).unwrap();
        lease(&mut world, lessee);
        let reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
        let verb = Action::Rebuild(deployment().into());
        let order = CommandBody::from(Order::new(world.subject, verb));
        match world.send(with(order, |it| it.reset = reset)) {
            Ok(_) => assert!(gets_system, "{lessee} has rebuilt the instance of b"),
            Err(refusal) => {
                let is_for_data = refusal.to_string().contains("earlier tenant's data");
                assert!(!gets_system && is_for_data, "{lessee}: {refusal}");
            }
        }
    }
}

#[test]
fn adopted_instance_is_rebuilt_for_its_own_project() {
    let mut world = World::available();
    world.update(FieldChange::InstanceInfoKey("project_id".to_owned(), Some(json!("b")))).unwrap();
    for verb in [Action::Manage, Action::Adopt(deployment().into())] {
        world.verb(verb).unwrap();
        world.settle();
    }
    assert!(!erases(&mut world, Action::Rebuild(deployment().into())));
}

#[test]
fn node_without_automated_cleaning_is_never_erased() {
    let mut world = World::available();
    world.update(FieldChange::AutomatedClean(Some(false))).unwrap();
    for lessee in ["a", "b"] {
        lease(&mut world, lessee);
        assert!(!erases(&mut world, deploy()) && !erases(&mut world, Action::Undeploy));
    }
}

fn protect(world: &mut World, entries: Option<serde_json::Value>) {
    world.update(FieldChange::PropertiesKey("skip_block_devices".to_owned(), entries)).unwrap();
}

#[test]
fn lifted_protection_exposes_the_data_of_the_disks_last_tenant() {
    for (next, is_lifted, is_erased) in
        [("b", false, false), ("b", true, true), ("", true, true), ("a", true, false)]
    {
        let mut world = World::available();
        protect(&mut world, Some(json!([{"serial": "DATA"}])));
        lease(&mut world, "a");
        assert!(erases(&mut world, deploy()));
        lease(&mut world, "");
        assert!(erases(&mut world, Action::Undeploy));
        if is_lifted {
            protect(&mut world, None);
        }
        lease(&mut world, next);
        assert_eq!(erases(&mut world, deploy()), is_erased, "{next} {is_lifted}");
    }
}

#[test]
fn data_that_was_not_cleaned_counts_again_after_the_next_cleaning() {
    for is_cleaned in [false, true] {
        let mut world = World::available();
        lease(&mut world, "a");
        erases(&mut world, deploy());
        world.update(FieldChange::AutomatedClean(Some(false))).unwrap();
        erases(&mut world, Action::Undeploy);
        world.update(FieldChange::AutomatedClean(None)).unwrap();
        if is_cleaned {
            world.verb(Action::Manage).unwrap();
            world.settle();
            erases(&mut world, Action::Provide);
        }
        lease(&mut world, "b");
        assert_eq!(erases(&mut world, deploy()), is_cleaned);
    }
}

#[test]
fn added_disk_is_the_owners_and_opens_no_rebuild_to_the_next_one() {
    let mut world = World::available();
    world.update(FieldChange::Owner("one".to_owned())).unwrap();
    world.verb(deploy()).unwrap();
    world.begin(Step::Deploy);
    observe(&mut world, Observation::UsedDiskAdded);
    world.settle();
    world.update(FieldChange::Owner("two".to_owned())).unwrap();
    let reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
    let verb = Action::Rebuild(deployment().into());
    let order = CommandBody::from(Order::new(world.subject, verb));
    let refusal = world.send(with(order, |it| it.reset = reset)).unwrap_err().to_string();
    assert!(refusal.contains("earlier tenant's data"), "{refusal}");
}
