//! Extensions of a step's deadline.

use std::time::Duration;

use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::queries::begun;
use bessemer_domain::plan::{Step, StepReport};

use crate::node_record::observe;
use crate::world::{World, deployment};

fn ask_for(world: &mut World, seconds: u32) {
    let (plan, index, _) = world.node().current_step().unwrap();
    let observation = Observation::StepNeedsTime { plan: plan.id, index, seconds };
    observe(world, observation);
}

fn left(world: &World) -> Duration {
    begun(world.node(), world.state.now()).unwrap().left
}

pub(crate) fn scenario() -> World {
    let mut world = World::deploying(deployment());
    world.begin(Step::Deploy);
    ask_for(&mut world, 7200);
    ask_for(&mut world, 60);
    world.report(StepReport::Started);
    world
}

#[test]
fn extension_outlives_a_takeover_and_is_never_shortened() {
    assert!(left(&scenario()) > Duration::from_secs(7000));
}
