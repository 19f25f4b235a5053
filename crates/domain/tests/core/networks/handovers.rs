//! The VLANs of a node whose lessee changes, including between a backup and its restore.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::network::Network;
use bessemer_domain::network::port::PortChange;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::Step;
use bessemer_domain::tenant::queries::check_change;
use bessemer_domain::tenant::rules::Inherited;

use super::{
    active, add_available, applied, attachment, available, edit_port, fail_step, lease, power, run,
    run_deploy, set_vlan,
};
use crate::handovers::with_key;
use crate::occupants::{release, restore};
use crate::standby::keep_after;
use crate::world::{World, deployment};

fn adopt() -> Action {
    Action::Adopt(deployment().into())
}

/// A node that `red` has used on VLAN 100. Its idle agent runs on the cleaning network.
fn idling() -> World {
    let mut world = active();
    world.verb(Action::Undeploy).unwrap();
    keep_after(&mut world, Step::TearDownCleaning);
    world.settle();
    assert!(world.node().has_idle_agent() && applied(&world).starts_with("cleaning"));
    world
}

#[test]
fn vlan_change_is_refused_while_previous_lessees_system_runs() {
    let mut world = active();
    lease(&mut world, "blue");
    let error = set_vlan(&mut world, 200).unwrap_err().to_string();
    assert!(error.contains("undeploy"), "{error}");
    run(&mut world, Action::Undeploy);
    set_vlan(&mut world, 200).unwrap();
}

#[test]
fn vlan_change_is_refused_while_previous_lessees_system_is_intact() {
    let mut world = active();
    world.keep_disks();
    lease(&mut world, "blue");
    run(&mut world, Action::Rebuild(with_key("blue", None).into()));
    assert!(world.state.can_revert(world.node()));
    assert_eq!(world.state.inherited(world.node()), Some(Inherited::FromLessee));
    assert!(set_vlan(&mut world, 200).unwrap_err().to_string().contains("undeploy"));
    assert!(applied(&world).ends_with("=100") && attachment(&world).failure.is_none());
}

#[test]
fn vlan_can_be_given_to_the_next_lessee_while_the_agent_idles() {
    let mut world = idling();
    lease(&mut world, "blue");
    edit_port(&mut world, PortChange::ExtraKey("switchport".to_owned(), None)).unwrap();
    set_vlan(&mut world, 100).unwrap();
    assert!(applied(&world).starts_with("cleaning"));
    run_deploy(&mut world);
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn adoption_uses_new_vlan_if_lessee_changed_after_backup() {
    let mut world = active();
    let node = world.subject;
    add_available(&mut world, 2, "blue", 200);
    run_deploy(&mut world);
    world.subject = node;
    restore(&mut world);

    lease(&mut world, "blue");
    set_vlan(&mut world, 200).unwrap();
    assert_eq!(attachment(&world).pending, None);
    run(&mut world, adopt());
    assert!(applied(&world).ends_with("=200"), "{}", applied(&world));
    assert_eq!(world.state.inherited(world.node()), None);
}

#[test]
fn adoption_after_restore_keeps_power_of_node_backed_up_as_idle() {
    let mut world = idling();
    let node = world.subject;
    restore(&mut world);
    release(&mut world, &[node], false);

    world.verb(adopt()).unwrap();
    world.begin(Step::VerifyPower);
    assert_eq!(world.node().power.state, Some(PowerState::On));
    assert!(applied(&world).starts_with("tenant"));
}

#[test]
fn vlan_that_changed_hands_after_the_backup_is_adopted_as_the_error_says() {
    for mut world in [idling(), active()] {
        let node = world.subject;
        restore(&mut world);
        release(&mut world, &[node], false);
        lease(&mut world, "blue");
        run(&mut world, adopt());
        let error = world.node().last_error.as_deref().unwrap();
        assert!(error.contains("set it again"), "{error}");

        set_vlan(&mut world, 100).unwrap();
        run(&mut world, adopt());
        assert_eq!(world.node().provision.state, ProvisionState::Active);
        assert!(applied(&world).ends_with("=100") && attachment(&world).failure.is_none());
    }
}

#[test]
fn project_cannot_take_a_restored_idle_agent_to_its_network() {
    for mut world in [idling(), active()] {
        let node = world.subject;
        restore(&mut world);
        release(&mut world, &[node], false);
        let body = CommandBody::from(Order::new(node, adopt()));
        let refusal = check_change(Some("red"), &world.state, node, &body).unwrap_err();
        assert!(format!("{refusal:?}").contains("power it off first"), "{refusal:?}");

        power(&mut world, PowerTarget::Off);
        world.settle();
        check_change(Some("red"), &world.state, node, &body).unwrap();
    }
}

#[test]
fn adoption_of_an_observed_node_resumes_no_move_from_the_backup() {
    let mut world = active();
    let node = world.subject;
    set_vlan(&mut world, 101).unwrap();
    restore(&mut world);
    release(&mut world, &[node], false);
    world.update(FieldChange::DriverInfoKey("observe_only".into(), Some(true.into()))).unwrap();
    run(&mut world, adopt());
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert!(applied(&world).ends_with("=100"), "{}", applied(&world));
    assert_eq!(world.effect_of("c1", 1), None);

    set_vlan(&mut world, 102).unwrap();
    world.update(FieldChange::DriverInfoKey("observe_only".into(), Some(false.into()))).unwrap();
    world.settle();
    assert!(applied(&world).ends_with("=102"), "{}", applied(&world));
}

#[test]
fn adoption_without_a_vlan_stops_an_agent_that_may_still_run() {
    let mut world = active();
    edit_port(&mut world, PortChange::ExtraKey("switchport".to_owned(), None)).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
    fail_step(&mut world);
    world.expect(CommandBody::ReportPower {
        node: world.subject,
        epoch: world.node().epoch(),
        requested_at: world.node().power.request.as_ref().map(|it| it.since),
        result: Err("the BMC does not respond".to_owned()),
    });
    world.settle();
    run(&mut world, Action::Manage);
    assert!(applied(&world).starts_with("idle"));

    world.verb(adopt()).unwrap();
    world.begin(Step::MoveNetwork(Network::Tenant));
    assert!(attachment(&world).due_move().is_some_and(|it| !it.is_live));
}

#[test]
fn systems_on_one_vlan_are_handed_over_together_or_not_at_all() {
    let mut world = active();
    let first = world.subject;
    add_available(&mut world, 2, "red", 100);
    run_deploy(&mut world);
    let hand_over =
        |nodes| CommandBody::HandOverNodes { nodes, owner: None, lessee: Some("blue".to_owned()) };
    let unmanaged = crate::world::node_id();
    let error = world.send(hand_over(vec![unmanaged, first])).unwrap_err().to_string();
    assert!(error.contains("VLAN 100") && error.contains("--keep-system"), "{error}");
    assert_eq!(world.state.node(unmanaged).unwrap().spec.lessee, "");

    world.expect(hand_over(vec![first, world.subject]));
    assert_eq!(attachment(&world).pending, None);
    add_available(&mut world, 3, "blue", 100);
    run_deploy(&mut world);
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn test_deployment_of_the_site_leaves_a_vlan_with_its_tenant() {
    let mut world = available();
    lease(&mut world, "");
    run_deploy(&mut world);
    run(&mut world, Action::Undeploy);
    lease(&mut world, "blue");
    run_deploy(&mut world);
    assert_eq!(super::reason(&world), "NETWORK_OF_ANOTHER");
}
