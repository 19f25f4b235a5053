//! The invariants that keep tenants apart, and the states of older versions that break them.

use bessemer_domain::bmc::{BootOnce, ManagementChange};
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::network::queries::may_start_agent;
use bessemer_domain::network::rules::isolation::conflicts;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::tenant::queries::{View, check_change, check_console, check_console_input};

use super::*;
use crate::handovers::{allocate, with_key};

fn own(world: &mut World, project: &str) -> Outcome {
    world.update(FieldChange::Owner(project.to_owned()))
}

fn set_medium(world: &mut World, url: Option<&str>) {
    let change = ManagementChange::VirtualMedia(url.map(str::to_owned));
    world.expect(CommandBody::from(Order::new(world.subject, Action::Management(change))));
    world.settle();
}

fn set_power(world: &mut World, target: PowerTarget) {
    power(world, target);
    world.settle();
}

/// Adds a node on which its owner `site` has deployed a system.
fn add_owners_system(world: &mut World, number: u8, vlan: u16) {
    add_available(world, number, "", vlan);
    own(world, "site").unwrap();
    run_deploy(world);
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

fn shared_networks(world: &World) -> Vec<String> {
    conflicts(&world.state, world.state.nodes()).iter().map(|it| it.segment.to_string()).collect()
}

#[test]
fn vlan_is_in_use_until_the_port_has_left_it() {
    let mut world = active();
    let red = world.subject;
    set_vlan(&mut world, 101).unwrap();
    fail_move(&mut world);
    add_available(&mut world, 2, "blue", 100);
    let blue = world.subject;
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");

    world.subject = red;
    power(&mut world, PowerTarget::On);
    world.settle();
    world.subject = blue;
    run_deploy(&mut world);
    assert!(applied(&world).ends_with("=100"), "{}", applied(&world));
}

#[test]
fn handover_takes_the_vlan_along_unless_another_system_is_on_it() {
    let mut world = site();
    add_owners_system(&mut world, 1, 100);
    add_owners_system(&mut world, 2, 100);
    let error = world.update(FieldChange::Lessee("red".to_owned())).unwrap_err().to_string();
    assert!(error.contains("VLAN 100, which another project uses"), "{error}");
    set_vlan(&mut world, 101).unwrap();
    world.settle();
    lease(&mut world, "red");
    run(&mut world, Action::Rebuild(deployment().into()));
    assert!(applied(&world).ends_with("=101") && world.node().last_error.is_none());
}

#[test]
fn shared_vlan_of_an_older_version_is_reported_and_can_be_repaired() {
    let mut world = site();
    add_owners_system(&mut world, 1, 100);
    add_owners_system(&mut world, 2, 100);
    let mut stored = serde_json::json!(world.state);
    stored["records"][world.subject.to_string()]["node"]["spec"]["lessee"] = "red".into();
    let network = &mut stored["records"][world.subject.to_string()]["parts"]["network"];
    *network = serde_json::from_str(&network.to_string().replace("\"site\"", "\"red\"")).unwrap();
    world.state = serde_json::from_str(&stored.to_string()).unwrap();
    assert_eq!(shared_networks(&world), ["VLAN 100", "VLAN 100"]);

    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(shared_networks(&world), [""; 0]);
}

#[test]
fn vlan_change_is_refused_after_each_kind_of_handover() {
    let changes: [fn(&mut World); 3] = [
        |world| lease(world, ""),
        |world| {
            world.verb(Action::Rescue { password_hash: "hash".to_owned() }).unwrap();
            world.begin(Step::Rescue);
            fail_step(world);
            world.settle();
            lease(world, "blue");
        },
        |world| {
            run(world, Action::Undeploy);
            add_owners_system(world, 2, 101);
            own(world, "other-site").unwrap();
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut world = active();
        change(&mut world);
        let error = set_vlan(&mut world, 200).unwrap_err().to_string();
        assert!(error.contains("undeploy"), "{index}: {error}");
    }
}

#[test]
fn any_change_of_tenant_detaches_the_vifs_of_an_unused_node() {
    for change in [FieldChange::Lessee("red".to_owned()), FieldChange::Owner("red".to_owned())] {
        let mut world = site();
        add_node(&mut world, 2, "neutron", Some("p2"));
        vifs::attach(&mut world, "a").unwrap();
        world.update(change).unwrap();
        assert_eq!(attachment(&world).vifs, []);
    }
}

#[test]
fn console_is_closed_to_later_tenants_until_the_node_is_cleaned() {
    let may_open =
        |world: &World, project| check_console(Some(project), &world.state, world.node()).is_ok();
    let mut world = site();
    add_owners_system(&mut world, 1, 100);
    lease(&mut world, "red");
    assert!(may_open(&world, "red"));
    lease(&mut world, "blue");
    assert!(!may_open(&world, "blue") && may_open(&world, "site"));
    own(&mut world, "other-site").unwrap();
    assert!(!may_open(&world, "other-site"));
    run(&mut world, Action::Undeploy);
    assert!(may_open(&world, "blue") && may_open(&world, "other-site"));
}

#[test]
fn project_cannot_type_on_a_machine_on_a_service_network() {
    let may_type =
        |world: &World, project| check_console_input(project, &world.state, world.node()).is_ok();
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::WriteImage);
    assert!(!may_type(&world, Some("red")) && may_type(&world, None));
    world.report(StepReport::Completed(Box::new(crate::world::result_of(Step::WriteImage))));
    world.settle();
    assert!(may_type(&world, Some("red")));
}

#[test]
fn disk_must_be_selected_until_a_step_has_booted_the_system() {
    let mut world = available();
    assert!(may_start_agent(&world.state, world.node()));
    run_deploy(&mut world);
    assert!(!may_start_agent(&world.state, world.node()));
}

#[test]
fn operators_rebuild_hands_a_machine_over_only_once_it_has_replaced_the_system() {
    let may_open = |world: &World| check_console(Some("blue"), &world.state, world.node()).is_ok();
    let rebuild = |spec: DeploymentSpec| Action::Rebuild(spec.into());
    let mut world = World::available();
    world.keep_disks();
    lease(&mut world, "red");
    run_deploy(&mut world);
    lease(&mut world, "blue");
    run(&mut world, rebuild(crate::world::ramdisk()));
    assert!(!may_open(&world));
    world.verb(rebuild(with_key("blue", None))).unwrap();
    world.begin(Step::WriteImage);
    fail_step(&mut world);
    world.settle();
    assert!(!may_open(&world));
    run(&mut world, rebuild(with_key("blue", None)));
    assert!(may_open(&world));
}

#[test]
fn vlan_stays_reserved_while_its_system_is_on_a_service_network() {
    let mut world = active();
    world.verb(Action::Service(vec![crate::world::requested("burn_in", 1)])).unwrap();
    world.begin(crate::world::plugin_step("burn_in", 1));
    assert!(applied(&world).starts_with("servicing"), "{}", applied(&world));
    add_available(&mut world, 2, "blue", 100);
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");
}

#[test]
fn system_stays_closed_whatever_the_leases_in_between() {
    let may_open =
        |world: &World, project| check_console(Some(project), &world.state, world.node()).is_ok();
    let mut world = World::active(deployment());
    ["red", "", "blue"].into_iter().for_each(|project| lease(&mut world, project));
    assert!(!may_open(&world, "blue"));

    let mut world = site();
    add_owners_system(&mut world, 1, 100);
    own(&mut world, "blue").unwrap();
    lease(&mut world, "site");
    assert!(!may_open(&world, "blue") && may_open(&world, "site"));
}

#[test]
fn medium_of_a_tenant_closes_the_machine_until_it_is_cleaned() {
    let may_open = |world: &World| check_console(Some("blue"), &world.state, world.node()).is_ok();
    for give in [FieldChange::Lessee, FieldChange::Owner] {
        let mut world = World::available();
        world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
        world.update(give("red".to_owned())).unwrap();
        set_medium(&mut world, Some("http://red/live.iso"));
        set_medium(&mut world, None);
        world.update(give("blue".to_owned())).unwrap();
        crate::standby::stage(&mut world, deployment()).unwrap();
        world.settle();
        assert!(!may_open(&world) && !allocate(&mut world, 1));
        let failed = format!("{:?}", world.events().last());
        assert!(failed.contains("node n1 has not been cleaned"), "{failed}");
        run(&mut world, Action::Manage);
        run(&mut world, Action::Provide);
        assert!(may_open(&world) && allocate(&mut world, 2));
    }
}

#[test]
fn medium_of_an_unused_node_is_detached_when_its_tenant_loses_the_node() {
    let url = "http://red/live.iso".to_owned();
    for (first, then, is_detached) in [
        (FieldChange::Lessee("red".into()), FieldChange::Lessee("blue".into()), true),
        (FieldChange::Lessee("red".into()), FieldChange::Lessee(String::new()), true),
        (FieldChange::Owner("red".into()), FieldChange::Owner("blue".into()), true),
        (FieldChange::Owner("red".into()), FieldChange::Lessee("blue".into()), false),
        (FieldChange::ResourceClass("gold".into()), FieldChange::Lessee("blue".into()), false),
    ] {
        let mut world = World::available();
        world.update(first).unwrap();
        let change = ManagementChange::VirtualMedia(Some(url.clone()));
        let node = world.subject;
        world.expect(CommandBody::from(Order::new(node, Action::Management(change))));
        world.update(then.clone()).unwrap();
        let pending: Vec<_> =
            world.node().management.requests.iter().map(|it| &it.change).collect();
        let medium = (!is_detached).then(|| url.clone());
        assert_eq!(pending, [&ManagementChange::VirtualMedia(medium)], "{then:?}");
    }
}

#[test]
fn provide_without_cleaning_opens_a_node_only_once_its_medium_is_detached_and_stopped() {
    let may_open = |world: &World| check_console(Some("blue"), &world.state, world.node()).is_ok();
    let mut world = World::available();
    world.update(FieldChange::AutomatedClean(Some(false))).unwrap();
    lease(&mut world, "red");
    set_medium(&mut world, Some("http://red/live.iso"));
    lease(&mut world, "blue");
    assert!(world.node().claim.is_some() || world.work());
    let node = world.node();
    let report = CommandBody::ReportManagement {
        node: node.id,
        epoch: node.epoch(),
        request: Box::new(node.management.requests[0].clone()),
        failure: Some("the BMC refuses".to_owned()),
    };
    world.expect(report);

    let start = CommandBody::from(Order::new(world.subject, Action::power(PowerTarget::On)));
    check_change(Some("blue"), &world.state, world.subject, &start).unwrap_err();

    set_power(&mut world, PowerTarget::On);
    for _ in 0..2 {
        run(&mut world, Action::Manage);
        run(&mut world, Action::Provide);
        assert_eq!(world.node().management.virtual_media, None);
        let refusal = check_console(Some("blue"), &world.state, world.node()).unwrap_err();
        assert!(refusal.to_string().contains("power it off"), "{refusal}");
    }
    set_power(&mut world, PowerTarget::Off);
    run(&mut world, Action::Manage);
    run(&mut world, Action::Provide);
    assert!(may_open(&world));
}

#[test]
fn lessees_own_medium_does_not_close_the_node_to_it_under_a_new_owner() {
    let mut world = World::erased();
    own(&mut world, "site").unwrap();
    lease(&mut world, "red");
    set_medium(&mut world, Some("http://red/live.iso"));
    own(&mut world, "other-site").unwrap();
    check_console(Some("red"), &world.state, world.node()).unwrap();
}

#[test]
fn new_owner_of_an_unused_node_removes_the_old_ones_items_and_keeps_the_lessees() {
    for lessee in ["", "red"] {
        let mut world = site();
        add_node(&mut world, 1, "neutron", Some("p1"));
        run(&mut world, Action::Provide);
        world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
        own(&mut world, "blue").unwrap();
        assert!(allocate(&mut world, 1));
        lease(&mut world, lessee);
        let key = "bootc_authorized_keys".to_owned();
        world.update(FieldChange::InstanceInfoKey(key, Some("blue's key".into()))).unwrap();
        let hints = Some(json!({"serial": "S1"}));
        world.update(FieldChange::InstanceInfoKey("root_device".to_owned(), hints)).unwrap();
        vifs::attach(&mut world, "blues-vif").unwrap();
        set_medium(&mut world, Some("http://blue/live.iso"));

        own(&mut world, "green").unwrap();
        world.settle();
        let node = world.node();
        let kept = [
            node.spec.instance_info.contains_key("bootc_authorized_keys"),
            node.management.virtual_media.is_some(),
            !attachment(&world).vifs.is_empty(),
        ];
        assert_eq!(kept, [lessee == "red"; 3], "{lessee}");
        assert!(node.spec.instance_info.contains_key("root_device") && node.allocation.is_none());
    }
}

#[test]
fn view_of_the_next_lessee_has_none_of_the_earlier_networks() {
    let seen = |world: &World, project| {
        let view = View::new(project, &world.state, world.node());
        let port = world.state.ports().get(port_id(world)).unwrap();
        format!("{:?} {:?}", view.attachment(), view.extra_of(port))
    };
    let mut world = site();
    add_available(&mut world, 1, "red", 3456);
    run_deploy(&mut world);
    assert!(seen(&world, Some("red")).contains("3456"));
    lease(&mut world, "blue");
    assert!(seen(&world, None).contains("3456") && !seen(&world, Some("blue")).contains("3456"));

    add_node(&mut world, 2, "neutron", Some("p2"));
    run(&mut world, Action::Provide);
    lease(&mut world, "red");
    vifs::attach(&mut world, "reds-vif").unwrap();
    run_deploy(&mut world);
    lease(&mut world, "blue");
    assert!(seen(&world, None).contains("reds") && !seen(&world, Some("blue")).contains("reds"));
}

#[test]
fn new_owner_cannot_choose_what_an_earlier_system_boots() {
    let mut world = site();
    add_owners_system(&mut world, 1, 100);
    own(&mut world, "blue").unwrap();
    let node = world.subject;
    let device = Some(BootOnce::Network);
    for (target, boot_device, is_allowed) in [
        (PowerTarget::Reboot, None, true),
        (PowerTarget::Reboot, device, false),
        (PowerTarget::Nmi, None, false),
    ] {
        let body = CommandBody::from(Order::new(
            node,
            Action::Power { target, limit_seconds: None, boot_device },
        ));
        assert_eq!(
            check_change(Some("blue"), &world.state, node, &body).is_ok(),
            is_allowed,
            "{body:?}"
        );
    }
    let changes = vec![FieldChange::BootDevice(device)];
    let body = CommandBody::UpdateNode { node, expected_version: None, changes };
    let error = check_change(Some("blue"), &world.state, node, &body).unwrap_err().to_string();
    assert!(error.contains("earlier tenant's system"), "{error}");
}

#[test]
fn attached_medium_is_not_ejected_in_place_of_the_agents_iso() {
    let mut world = available();
    world.register_for("c1", 1, &["fake", "redfish"]);
    world.update(FieldChange::Driver("redfish".to_owned())).unwrap();
    set_medium(&mut world, Some("http://images.example/installer.iso"));
    assert!(!may_start_agent(&world.state, world.node()));
    set_medium(&mut world, None);
    assert!(may_start_agent(&world.state, world.node()));
}
