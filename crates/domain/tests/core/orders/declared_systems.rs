//! A node that is created with a running system, before its adoption.

use bessemer_domain::Cause;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::selector::queries::Impact;
use uuid::Uuid;

use super::*;

fn skip_cause(world: &World) -> Option<Cause> {
    Impact::Stops.skips(&world.state, world.node(), Some(&"state=manageable".parse().unwrap()))
}

/// The node is `manageable`, and nobody has adopted it.
pub(crate) fn scenario() -> World {
    let mut world = World::new();
    let spec = Box::new((*world.node().spec).clone());
    world.subject = NodeId::new(Uuid::from_u128(77));
    let create = CommandBody::CreateNode {
        node: world.subject,
        name: None,
        spec,
        ports: Vec::new(),
        has_system: true,
        has_automatic_lessee: false,
    };
    world.expect(create);
    world.verb(Action::Manage).unwrap();
    world.settle();
    world
}

#[test]
fn selection_skips_a_declared_system_until_it_is_adopted_or_erased() {
    assert_eq!(skip_cause(&scenario()), Some(Cause::SystemNotAdopted));
    let adopt = Action::Adopt(image("old").into());
    for (verb, has_system) in [(adopt, true), (Action::Provide, false)] {
        let mut world = scenario();
        order(&mut world, verb);
        world.settle();
        assert_eq!(skip_cause(&world), None);
        assert_eq!(world.state.system(world.node()).is_some(), has_system);
    }
}
