//! The checkpoints of running steps.

use bessemer_domain::CommandBody;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_domain::plan::{Step, StepReport};

use crate::world::{Outcome, World, deployment, node_id};

fn record(world: &mut World, name: &str) -> Outcome {
    let (plan, index, _) = world.node().current_step().unwrap();
    let checkpoint = Checkpoint::new(name, vec!["/task/1".to_owned()]);
    world.send(CommandBody::RecordCheckpoint {
        node: node_id(),
        epoch: world.node().epoch(),
        plan: plan.id,
        index,
        checkpoint,
    })
}

pub(crate) fn scenario() -> World {
    let mut world = World::deploying(deployment());
    world.begin(Step::Deploy);
    for name in ["restart", "sent", "restart"] {
        record(&mut world, name).unwrap();
    }
    world.report(StepReport::Started);
    world
}

#[test]
fn checkpoints_survive_takeover_and_end_with_their_step() {
    let mut world = scenario();
    let names: Vec<_> =
        world.state.checkpoints(node_id()).unwrap().iter().map(|it| &it.name).collect();
    assert_eq!(names, ["sent", "restart"]);
    world.begin(Step::WriteImage);
    assert_eq!(world.state.checkpoints(node_id()).unwrap(), []);
}
