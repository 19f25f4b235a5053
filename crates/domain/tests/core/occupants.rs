//! Deferred orders after a change of lessee, and after a restore.

use bessemer_domain::identity::{MachineFact, MachineModel};
use bessemer_domain::model::ids::{NodeId, RestorationId};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, ProvisionState, Verb};
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::Step;
use bessemer_domain::rollout::{self, RolloutSpec, RolloutWork, Stage};
use bessemer_domain::{CommandBody, Event};
use serde_json::json;
use uuid::Uuid;

use crate::node_record::observe;
use crate::rollouts::{create, fleet, id, spec, succeed};
use crate::standby::{deploy, fail, provided};
use crate::world::{World, deployment, ramdisk, resolved, work};

/// A rollout of three nodes. The first is the canary.
fn rolling() -> (World, Vec<NodeId>) {
    let (mut world, nodes) = fleet(3);
    create(
        &mut world,
        1,
        &RolloutSpec { work: RolloutWork::Deploy(deployment().into()), ..spec(1, 1, 0) },
        &nodes,
    )
    .unwrap();
    world.subject = nodes[0];
    (world, nodes)
}

fn stages(world: &World) -> Vec<Stage> {
    rollout::rules::stages(&world.state, world.state.rollout(id(1)).unwrap())
        .map(|it| it.1)
        .collect()
}

pub(crate) fn restore(world: &mut World) {
    world.state.restore(
        RestorationId::new(Uuid::max()),
        world.state.tip().revision,
        world.state.now(),
        "test",
    );
}

pub(crate) fn release(world: &mut World, nodes: &[NodeId], resume: bool) {
    world.expect(CommandBody::ReleaseHolds {
        nodes: nodes.to_vec(),
        resume,
        keep_available: false,
    });
}

pub(crate) fn scenario() -> World {
    let (mut world, nodes) = rolling();
    world.subject = nodes[1];
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Inspect).unwrap();
    crate::standby::keep_after(&mut world, Step::TearDownInspection);
    world.update(FieldChange::Lessee("blue".to_owned())).unwrap();
    assert!(world.node().has_idle_agent() && world.node().idle_timeout().is_none());
    world.subject = nodes[0];
    world.settle();
    world.subject = nodes[2];
    world
}

#[test]
fn rollout_skips_leased_node_and_reuses_canary_image() {
    let world = scenario();
    assert_eq!(stages(&world), [Stage::Succeeded, Stage::Deploying, Stage::Skipped]);
    assert_eq!(world.node().deployment.as_ref().unwrap().image, Some(resolved(1 << 30)));
}

#[test]
fn rollout_reuses_a_registry_image_only_for_the_same_architecture() {
    for (by_bmc, by_property, is_reused) in [
        ("x86_64", None, true),
        ("aarch64", None, false),
        ("", None, false),
        ("", Some("AMD64"), true),
        ("x86_64", Some("riscv64"), false),
    ] {
        let (mut world, nodes) = fleet(2);
        for (node, architecture) in nodes.iter().zip(["x86_64", by_bmc]) {
            world.subject = *node;
            let model = MachineModel {
                vendor: "Example".into(),
                product: "One".into(),
                architecture: architecture.into(),
            };
            world.record(vec![MachineFact::Model(model)]);
            world.settle();
        }
        if let Some(name) = by_property {
            world.set_property("cpu_arch", json!(name));
        }
        let mut deployment = deployment();
        let image = deployment.image.as_mut().unwrap();
        image.source = "oci://registry.example/os:1".to_owned();
        image.checksum = None;
        create(
            &mut world,
            1,
            &RolloutSpec { work: RolloutWork::Deploy(deployment.into()), ..spec(1, 1, 0) },
            &nodes,
        )
        .unwrap();
        succeed(&mut world, nodes[0]);
        let second = world.state.node(nodes[1]).unwrap().deployment.as_ref().unwrap();
        assert_eq!(second.image.is_some(), is_reused, "{by_bmc} {by_property:?}");
    }
}

#[test]
fn release_cancels_held_work_without_a_power_request() {
    let (mut world, nodes) = rolling();
    world.begin(Step::WriteImage);
    restore(&mut world);
    assert_eq!(world.effect_of("c1", 1), None);
    assert!(world.verb(Action::Abort).is_err());
    let actions = world.state.held_actions(world.state.node(nodes[1]).unwrap());
    assert!(actions[0].starts_with("deploy by rollout"), "{actions:?}");

    release(&mut world, &nodes, false);
    assert_eq!(world.effect_of("c1", 1), None);
    assert_eq!(stages(&world), [Stage::Failed, Stage::Skipped, Stage::Skipped]);
    assert_eq!(world.state.node(nodes[1]).unwrap().provision.state, ProvisionState::Manageable);
}

#[test]
fn resumed_rollout_waits_for_each_held_node() {
    let (mut world, nodes) = rolling();
    restore(&mut world);
    release(&mut world, &nodes[..1], true);
    world.settle();
    assert_eq!(stages(&world), [Stage::Succeeded, Stage::Pending, Stage::Pending]);
    release(&mut world, &nodes, true);
    assert_eq!(stages(&world)[1], Stage::Deploying);
}

#[test]
fn rollout_skips_pending_node_that_enters_maintenance() {
    let mut world = rolling().0;
    let canary = world.subject;
    let pending = world.state.rollout(id(1)).unwrap().plan.nodes[1];
    let reason = Some("fan".to_owned());
    world.expect(CommandBody::SetMaintenance { node: pending, expected_version: None, reason });
    world.subject = canary;
    world.settle();
    assert_eq!(stages(&world), [Stage::Succeeded, Stage::Deploying, Stage::Skipped]);
}

#[test]
fn only_rebuild_rollout_includes_node_whose_previous_system_is_intact() {
    let mut world = World::active(deployment());
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::PrepareImage);
    fail(&mut world);
    assert!(world.state.can_revert(world.node()));
    for (verb, count) in [(Verb::Deploy, 0), (Verb::Rebuild, 1)] {
        let spec = RolloutSpec { work: work(verb, deployment()), ..spec(1, 1, 0) };
        let plan =
            world.state.plan_rollout(&spec, &Default::default(), &[world.subject], None).unwrap();
        assert_eq!(plan.nodes.len(), count, "{verb}");
    }
}

#[test]
fn adoption_replaces_the_deployment_of_a_backup_once_and_touches_nothing() {
    let adopt = || Action::Adopt(ramdisk().into());
    for order in [None, Some(Action::Rebuild(DeployOrder::repeat())), Some(Action::Undeploy)] {
        let mut world = World::active(deployment());
        assert!(world.verb(adopt()).is_err());
        order.into_iter().for_each(|order| drop(world.verb(order).unwrap()));
        restore(&mut world);
        let node = world.subject;
        release(&mut world, &[node], false);

        world.verb(adopt()).unwrap();
        assert!(!world.node().plan.as_ref().unwrap().touches_machine());
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Active);
        assert_eq!(world.node().deployment.as_ref().unwrap().spec.boot_iso, ramdisk().boot_iso);
        assert!(world.verb(adopt()).is_err());
    }
}

#[test]
fn restored_idle_timeout_never_fires() {
    let mut world = provided();
    restore(&mut world);
    assert_eq!(world.effect_of("c1", 1), None);
    let node = world.subject;
    release(&mut world, &[node], false);
    assert_eq!(world.effect_of("c1", 1), None);
}

#[test]
fn restored_unused_node_is_not_erased_before_its_disks_are_checked() {
    let mut world = World::available();
    restore(&mut world);
    deploy(&mut world, ramdisk());
    world.settle();
    assert!(world.verb(Action::Undeploy).unwrap_err().to_string().contains("held"));
    observe(&mut world, Observation::Vacant);
    world.verb(Action::Undeploy).unwrap();
}

#[test]
fn restore_events_keep_their_serialized_form() {
    let stored = json!([
        {"type": "node.hold_released", "data": {"resume": true}},
        {"type": "node.vacancy_confirmed", "data": {}},
    ]);
    assert_eq!(json!([Event::HoldReleased { resume: true }, Event::VacancyConfirmed {}]), stored);
}
