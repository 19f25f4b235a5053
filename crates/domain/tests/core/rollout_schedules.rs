//! Rollouts with a limit for each value of a key, and with turns that wait for their release.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::FieldChange;
use bessemer_domain::rollout::queries::waiting_on;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{
    KeyLimit, RolloutOptions, RolloutSpec, RolloutVerb, Stage, Standing,
};
use bessemer_domain::{CommandBody, Event, State};
use serde_json::{Value, json};

use crate::rollouts::{fail, fleet, id, spec, steer, succeed};
use crate::world::{Outcome, World};

pub(crate) fn create(
    world: &mut World,
    spec: RolloutSpec,
    options: RolloutOptions,
    nodes: &[NodeId],
) -> Outcome {
    let spec = Box::new(spec);
    let nodes = nodes.to_vec();
    let body =
        CommandBody::CreateRollout { rollout: id(1), spec, nodes, image_bytes: None, options };
    world.send(body)
}

/// A letter for each node: pending, waiting, in flight (`>`), checking, done, failed or skipped.
pub(crate) fn picture(world: &World, nodes: &[NodeId]) -> String {
    // A member that has loaded a snapshot must continue in the same way.
    let state = &State::decode(&serde_json::to_vec(&world.state).unwrap()).unwrap();
    let all: Vec<_> = stages(state, state.rollout(id(1)).unwrap()).collect();
    let letter = |node: &NodeId| match all.iter().find(|it| it.0 == *node).unwrap().1 {
        _ if state.rollout(id(1)).unwrap().turns.as_ref().unwrap().awaits_release(*node) => 'w',
        Stage::Pending => '.',
        Stage::Deploying => '>',
        Stage::Checking => 'c',
        Stage::Succeeded => 'd',
        Stage::Failed => 'f',
        Stage::Skipped => 's',
    };
    nodes.iter().map(letter).collect()
}

pub(crate) fn standing(world: &World) -> &Standing {
    &world.state.rollout(id(1)).unwrap().standing
}

fn racks(values: &[Value]) -> (World, Vec<NodeId>) {
    let (mut world, nodes) = fleet(values.len());
    for (node, rack) in nodes.iter().zip(values) {
        let changes = vec![FieldChange::ExtraKey("rack".to_owned(), Some(rack.clone()))];
        world.expect(CommandBody::UpdateNode { node: *node, expected_version: None, changes });
    }
    (world, nodes)
}

pub(crate) fn per_rack(max: u32, waits_for_release: bool) -> RolloutOptions {
    let mut options = RolloutOptions::default();
    options.key_limits.push(KeyLimit::new("extra.rack".parse().unwrap(), max));
    options.waits_for_release = waits_for_release;
    options
}

pub(crate) fn release(world: &mut World, node: NodeId) -> Outcome {
    world.send(CommandBody::ReleaseTurn { rollout: id(1), node })
}

pub(crate) fn skip(world: &mut World, node: NodeId) -> Outcome {
    world.send(CommandBody::SkipTurn { rollout: id(1), node, reason: "on request".to_owned() })
}

#[test]
fn limit_lets_other_racks_pass_and_a_failed_node_keeps_its_place() {
    let (mut world, nodes) = racks(&["a", "a", "a", "b", "b", "c"].map(Value::from));
    create(&mut world, spec(1, 10, 100), per_rack(1, false), &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), ">.....");
    succeed(&mut world, nodes[0]);
    assert_eq!(picture(&world, &nodes), "d>.>..");
    fail(&mut world, nodes[1]);
    assert_eq!(picture(&world, &nodes), "df.>.>");
    [3, 4, 5].into_iter().for_each(|it| succeed(&mut world, nodes[it]));
    assert_eq!(picture(&world, &nodes), "df.ddd");
    let Standing::Stopped(reason) = standing(&world) else { panic!("{:?}", standing(&world)) };
    assert!(reason.contains("failed ones: m1;"), "{reason}");

    // Neither a resume nor a new rack gives the place away.
    let changes = vec![FieldChange::ExtraKey("rack".to_owned(), None)];
    world.expect(CommandBody::UpdateNode { node: nodes[1], expected_version: None, changes });
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert!(matches!(standing(&world), Standing::Stopped(_)));
    skip(&mut world, nodes[1]).unwrap();
    steer(&mut world, RolloutVerb::Resume).unwrap();
    succeed(&mut world, nodes[2]);
    assert_eq!(
        (picture(&world, &nodes).as_str(), standing(&world)),
        ("dfdddd", &Standing::Completed)
    );
}

#[test]
fn limit_counts_each_item_of_a_list_and_nodes_without_the_key_together() {
    let values = [json!(["a", "b"]), json!("b"), json!(null), json!(null), json!("c")];
    let (mut world, nodes) = racks(&values);
    create(&mut world, spec(5, 10, 0), per_rack(1, false), &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), ">.>.>");
}

#[test]
fn turn_waits_for_its_release_and_holds_its_place_meanwhile() {
    let (mut world, nodes) = racks(&["a", "a", "b", "c", "d"].map(Value::from));
    create(&mut world, spec(2, 2, 0), per_rack(1, true), &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), "w.w..");
    assert!(!world.events().any(|it| matches!(it, Event::DeploymentRequested { .. })));
    let waits = waiting_on(&world.state, world.state.rollout(id(1)).unwrap()).unwrap();
    assert_eq!(waits.what, "`rollout release` of node m0, and 1 others");

    // An early release overrides no limit, and applies when the turn comes.
    release(&mut world, nodes[1]).unwrap();
    release(&mut world, nodes[0]).unwrap();
    assert_eq!(picture(&world, &nodes), ">.w..");
    succeed(&mut world, nodes[0]);
    assert_eq!(picture(&world, &nodes), "d.w..");
    let before = world.history.len();
    release(&mut world, nodes[0]).unwrap();
    assert_eq!(world.history.len(), before);
    skip(&mut world, nodes[2]).unwrap();
    assert_eq!(picture(&world, &nodes), "d>s..");
    assert!(skip(&mut world, nodes[1]).is_err());

    succeed(&mut world, nodes[1]);
    assert_eq!(picture(&world, &nodes), "ddsww");
    steer(&mut world, RolloutVerb::Pause).unwrap();
    release(&mut world, nodes[3]).unwrap();
    assert_eq!(picture(&world, &nodes), "dds.w");
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert_eq!(picture(&world, &nodes), "dds>w");
    steer(&mut world, RolloutVerb::Abort).unwrap();
    assert_eq!(picture(&world, &nodes), "dds>.");
    assert!(release(&mut world, nodes[4]).is_err());
}

#[test]
fn node_that_would_be_skipped_does_not_wait_for_a_release() {
    let (mut world, nodes) = racks(&["a", "a", "a"].map(Value::from));
    create(&mut world, spec(1, 1, 0), per_rack(1, true), &nodes).unwrap();
    let reason = Some("repair".to_owned());
    world.expect(CommandBody::SetMaintenance { node: nodes[1], expected_version: None, reason });
    release(&mut world, nodes[0]).unwrap();
    succeed(&mut world, nodes[0]);
    assert_eq!(picture(&world, &nodes), "dsw");
}

#[test]
fn options_need_a_usable_limit() {
    let (mut world, nodes) = fleet(1);

    let refused = create(&mut world, spec(1, 1, 0), per_rack(0, false), &nodes);
    let refused = refused.unwrap_err().to_string();
    assert!(refused.starts_with("spec.key_limits `extra.rack=0`"), "{refused}");
}
