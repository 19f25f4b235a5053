//! Tenants' Neutron ports.

use bessemer_domain::network::Vif;

use super::*;

pub(super) fn attach(world: &mut World, id: &str) -> Outcome {
    let vif = Vif { id: id.to_owned(), ..Vif::default() };
    world.send(CommandBody::AttachVif { node: world.subject, vif, physical_networks: vec![] })
}

pub(super) fn add_deployed(world: &mut World) {
    add_node(world, 2, "neutron", Some("p2"));
    run(world, Action::Provide);
    attach(world, "a").unwrap();
    run_deploy(world);
}

#[test]
fn vif_is_bound_for_the_tenant_and_ends_with_the_deployment() {
    let mut world = site();
    add_deployed(&mut world);
    assert_eq!(applied(&world), "tenant: 52:54:00:00:00:02: VIF a");
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::MoveNetwork(Network::Idle));
    assert_eq!(resets(&world), ["a"]);
    world.settle();
    assert_eq!(attachment(&world).vifs, []);
}

#[test]
fn vif_has_one_node_and_a_port_has_one_vif() {
    let mut world = site();
    add_deployed(&mut world);
    assert!(attach(&mut world, "b").unwrap_err().to_string().contains("no free port"));
    add_node(&mut world, 3, "neutron", Some("p3"));
    assert!(attach(&mut world, "a").unwrap_err().to_string().contains("another node"));
}

#[test]
fn detaching_unbinds_a_running_system() {
    let mut world = site();
    add_deployed(&mut world);
    world.expect(CommandBody::DetachVif { node: world.subject, id: "a".to_owned() });
    assert_eq!(resets(&world), ["a"]);
    world.settle();
    assert_eq!(applied(&world), "tenant: ");
}

#[test]
fn next_lessee_does_not_get_an_earlier_vif() {
    let mut world = site();
    add_node(&mut world, 2, "neutron", Some("p2"));
    run(&mut world, Action::Provide);
    lease(&mut world, "red");
    attach(&mut world, "a").unwrap();
    lease(&mut world, "blue");
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_NOT_CONFIGURED");
}

#[test]
fn observed_system_keeps_its_vifs() {
    let mut world = site();
    add_deployed(&mut world);
    world.update(FieldChange::DriverInfoKey("observe_only".into(), Some(true.into()))).unwrap();
    let refusal = world.send(CommandBody::DetachVif { node: world.subject, id: "a".to_owned() });
    assert!(refusal.unwrap_err().to_string().contains("observe_only"));
    assert_eq!(applied(&world), "tenant: 52:54:00:00:00:02: VIF a");
}

#[test]
fn vif_ends_with_an_expired_allocation() {
    let mut world = site();
    add_node(&mut world, 2, "neutron", Some("p2"));
    run(&mut world, Action::Provide);
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    world.expect(crate::allocation_groups::request(&world, 1, "ttl:1"));
    attach(&mut world, "a").unwrap();
    let allocations = world.node().allocation.into_iter().collect();
    world.expect(CommandBody::ExpireAllocations { allocations });
    assert_eq!((world.node().allocation, attachment(&world).vifs.len()), (None, 0));
}
