//! Nodes whose machines another system controls.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::{BootOnce, ManagementChange, PowerState, PowerTarget};
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::node::rules::observe_only::KEY;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::Step;
use bessemer_domain::site::SiteCommand;
use serde_json::Value;
use uuid::Uuid;

use crate::management::{attach, set_management};
use crate::occupants::{release, restore};
use crate::world::{Outcome, World, deployment, node_id};

fn key(value: impl Into<Value>) -> FieldChange {
    FieldChange::DriverInfoKey(KEY.to_owned(), Some(value.into()))
}

fn observed(mut world: World) -> World {
    world.update(key(true)).unwrap();
    world
}

fn observe_site(world: &mut World) -> Outcome {
    let values = [(KEY.to_owned(), Some("true".to_owned()))].into();
    world.send(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] })
}

fn power(world: &mut World, target: PowerTarget) -> Outcome {
    world.send(CommandBody::from(Order::new(node_id(), Action::power(target))))
}

#[track_caller]
fn assert_refused(outcome: Outcome, part: &str) {
    let message = outcome.unwrap_err().to_string();
    assert!(message.contains(KEY) && message.contains(part), "{message}");
}

/// A takeover: the observed node is reset, copied again, and then controlled.
pub(crate) fn scenario() -> World {
    let mut world = observed(World::active(deployment()));
    observe_site(&mut world).unwrap();
    assert_refused(world.verb(Action::Undeploy), "");
    world.expect(CommandBody::ResetObservedNode { node: node_id(), expected_version: None });
    for verb in [Action::Manage, Action::Adopt(deployment().into())] {
        world.verb(verb).unwrap();
        world.settle();
    }
    world.update(key(false)).unwrap();
    world
}

#[test]
fn orders_are_refused_by_name_until_the_takeover() {
    let mut world = observed(World::active(deployment()));
    let rescue = Action::Rescue { password_hash: "$6$a$b".to_owned() };
    for verb in [Action::Undeploy, Action::Rebuild(DeployOrder::repeat()), rescue] {
        assert_refused(world.verb(verb), "--take-over");
    }
    for target in [PowerTarget::On, PowerTarget::Off, PowerTarget::SoftReboot, PowerTarget::Nmi] {
        assert_refused(power(&mut world, target), "");
    }
    assert_refused(set_management(&mut world, ManagementChange::SecureBoot(true)), "");
    let device: BootOnce = "network".parse().unwrap();
    assert_refused(world.update(FieldChange::BootDevice(Some(device))), "");
    assert_eq!(world.effect_of("c1", 1), None);

    world.update(key(false)).unwrap();
    world.verb(Action::Undeploy).unwrap();
}

#[test]
fn verification_and_adoption_work_but_nothing_that_boots() {
    let mut world = observed(World::new());
    world.verb(Action::Manage).unwrap();
    world.settle();
    let clean = Action::Clean(vec![Step::EraseDevices]);
    for verb in [Action::Inspect, Action::Provide, clean] {
        assert_refused(world.verb(verb), "");
    }
    world.verb(Action::Adopt(deployment().into())).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn forced_power_sync_only_records() {
    let mut world = observed(World::active(deployment()));
    world.expect(CommandBody::SyncPower {
        node: node_id(),
        version: world.node().version,
        conductor: ConductorId::try_new("c1").unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(1)),
        seen: Ok(PowerState::Off),
        force: true,
    });
    assert_eq!(world.node().power.state, Some(PowerState::Off));
    assert_eq!(world.effect_of("c1", 1), None);
}

#[test]
fn former_lessees_medium_is_ejected_only_after_the_takeover() {
    let return_node = || FieldChange::Lessee(String::new());
    for updates in
        [vec![vec![key(true)], vec![return_node()]], vec![vec![key(true), return_node()]]]
    {
        let mut world = World::available();
        world.update(FieldChange::Lessee("red".to_owned())).unwrap();
        set_management(&mut world, attach()).unwrap();
        world.settle();
        assert_refused(world.update(key(true)), "detach");
        restore(&mut world);
        for changes in updates {
            world.expect(CommandBody::UpdateNode {
                node: node_id(),
                expected_version: None,
                changes,
            });
        }
        release(&mut world, &[node_id()], true);
        assert_eq!(world.effect_of("c1", 1), None);
        assert!(world.state.awaits_cleaning_for_lessee(world.node()));

        world.update(key(false)).unwrap();
        assert!(world.node().management.virtual_media.is_some());
        for verb in [Action::Manage, Action::Provide] {
            world.verb(verb).unwrap();
            world.settle();
        }
        assert_eq!(world.node().management.virtual_media, None);
    }
}

#[test]
fn node_key_overrides_the_site_setting() {
    let mut world = World::available();
    observe_site(&mut world).unwrap();
    assert_refused(world.verb(Action::Deploy(deployment().into())), "");
    world.update(key("False")).unwrap();
    world.verb(Action::Deploy(deployment().into())).unwrap();
}

#[test]
fn observation_starts_only_at_rest() {
    let mut world = World::deploying(deployment());
    assert!(world.update(key(true)).unwrap_err().to_string().contains("is busy"));
    assert_refused(observe_site(&mut world), "an operation runs");
    world.settle();
    power(&mut world, PowerTarget::Off).unwrap();
    assert_refused(world.update(key(true)), "is pending");
    world.settle();
    world.update(key(true)).unwrap();
}

#[test]
fn observation_ends_only_by_an_explicit_false() {
    let mut world = observed(World::available());
    assert_refused(world.update(FieldChange::DriverInfo(Default::default())), "cannot be removed");
    assert_refused(world.update(key(Value::Null)), "cannot be removed");
    for wrong in ["", "maybe"] {
        assert_refused(world.update(key(wrong)), "must be true or false");
    }
    observe_site(&mut world).unwrap();
    assert_refused(world.update(key(Value::Null)), "cannot be removed");
}

#[test]
fn reset_forgets_the_deployment_of_an_observed_node_only() {
    let reset = || CommandBody::ResetObservedNode { node: node_id(), expected_version: None };
    let mut world = World::active(deployment());
    assert_refused(world.send(reset()), "can be reset only");
    world.update(key(true)).unwrap();
    world.expect(reset());
    assert_eq!(world.node().provision.state, ProvisionState::Enroll);
    assert!(world.state.system(world.node()).is_none());
    assert_eq!(world.effect_of("c1", 1), None);
}
