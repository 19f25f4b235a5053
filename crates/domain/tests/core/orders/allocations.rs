//! Orders and rollouts that are conditional on an allocation.

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::model::ids::{AllocationId, NodeId, NodeName};
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::queries::warnings::of_allocation;
use bessemer_domain::order::{Action, AllocationCondition, Order};
use bessemer_domain::rollout::RolloutOptions;
use uuid::Uuid;

use super::image;
use crate::rollouts;
use crate::world::{World, only_if};

const JOB: AllocationId = AllocationId::new(Uuid::from_u128(0x200));

/// The first node has the allocation `job`, and the second is free.
fn fleet() -> (World, Vec<NodeId>) {
    let (mut world, nodes) = rollouts::fleet(2);
    world.subject = nodes[0];
    world.update(FieldChange::ResourceClass("gold".to_owned())).unwrap();
    let spec = AllocationSpec {
        name: Some(NodeName::try_new("job").unwrap()),
        resource_class: "gold".to_owned(),
        owner: "blue".to_owned(),
        ..AllocationSpec::default()
    };
    world.expect(CommandBody::CreateAllocation {
        allocation: JOB,
        spec: Box::new(spec),
        node: None,
    });
    (world, nodes)
}

fn conditional(mut body: CommandBody, condition: AllocationCondition) -> CommandBody {
    if let CommandBody::CreateRollout { spec, .. } = &mut body {
        spec.skips_allocated = condition == AllocationCondition::Unallocated;
        return body;
    }
    only_if(body, |it| it.allocation = Some(condition))
}

fn deploy(node: NodeId) -> CommandBody {
    let verb = Action::Deploy(image("os").into());
    CommandBody::from(Order::new(node, verb))
}

#[test]
fn order_is_refused_unless_its_condition_holds() {
    use AllocationCondition::{Is, Unallocated};
    for (index, condition, refusal) in [
        (0, Is(JOB), None),
        (0, Unallocated, Some("is allocated to job")),
        (0, Is(AllocationId::new(Uuid::nil())), Some("does not exist")),
        (1, Is(JOB), Some("is not the node of allocation job")),
        (1, Unallocated, None),
    ] {
        let (mut world, nodes) = fleet();
        let outcome = world.send(conditional(deploy(nodes[index]), condition));
        match (outcome.map_err(|it| it.to_string()), refusal) {
            (Ok(_), None) => {}
            (Err(message), Some(expected)) if message.contains(expected) => {}
            (outcome, _) => panic!("node {index} with {condition:?}: {outcome:?}"),
        }
    }
}

#[test]
fn rollout_skips_allocated_nodes_with_the_reason() {
    let (mut world, nodes) = fleet();
    let create = CommandBody::CreateRollout {
        rollout: rollouts::id(1),
        spec: Box::new(rollouts::spec(1, 1, 0)),
        nodes: nodes.clone(),
        image_bytes: None,
        options: RolloutOptions::default(),
    };
    world.expect(conditional(create, AllocationCondition::Unallocated));
    let plan = &world.state.rollout(rollouts::id(1)).unwrap().plan;
    assert_eq!(plan.nodes, nodes[1..]);
    assert_eq!(plan.skipped[0].reason, "is allocated to job");
}

#[test]
fn warning_is_for_others_than_the_owner_of_the_allocation() {
    let (world, _) = fleet();
    assert!(of_allocation(&world.state, world.node(), None).unwrap().contains("job"));
    assert_eq!(of_allocation(&world.state, world.node(), Some("blue")), None);
}
