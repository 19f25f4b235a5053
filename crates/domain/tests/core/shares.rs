//! A share that is updated by deltas equals the share computed from the whole state, and yields the
//! same effects.

use bessemer_domain::conductor::queries::{Follower, deltas};
use bessemer_domain::machine::Change;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, PortId};
use bessemer_domain::network::port::PortChange;
use bessemer_domain::node::{FieldChange, NodeSpec};
use bessemer_domain::order::Action;
use bessemer_domain::plan::queries::effect;
use bessemer_domain::{CommandBody, EventRecord, SealedEvent, State, Subject};
use uuid::Uuid;

use crate::scenarios::SCENARIOS;
use crate::world::World;

fn followers() -> Vec<Follower> {
    let follower =
        |name, publishes| Follower { conductor: ConductorId::try_new(name).unwrap(), publishes };
    ["c1", "c2", "c3"]
        .into_iter()
        .flat_map(|name| [follower(name, false), follower(name, true)])
        .collect()
}

/// Replays a history in batches of `step` events. Returns the number of events that each follower
/// received.
fn follow(history: &[SealedEvent], step: usize) -> Vec<usize> {
    let followers = followers();
    let mut whole = State::default();
    let mut shares = vec![State::default(); followers.len()];
    let mut received = vec![0; followers.len()];
    for events in history.chunks(step) {
        let before = whole.clone();
        events.iter().for_each(|event| whole.evolve(event));
        let subjects: Vec<_> =
            events.iter().map(|event| EventRecord::subject_of(&event.bytes).unwrap()).collect();
        for (index, delta) in deltas(&before, &whole, &subjects, &followers).into_iter().enumerate()
        {
            let change = Change {
                forgotten: &delta.forgotten,
                events: delta.events.iter().map(|index| &events[*index].record),
                gained: Some(&sent(&whole.part(delta.gained))),
                tip: whole.tip(),
            };
            shares[index].advance(change, |_, _| {}).unwrap();
            received[index] += delta.events.len();
            check(&whole, &shares[index], &followers[index]);
        }
    }
    received
}

fn sent(state: &State) -> State {
    State::decode(&serde_json::to_vec(state).unwrap()).unwrap()
}

fn check(whole: &State, share: &State, follower: &Follower) {
    let stored = |state: &State| {
        let mut stored = serde_json::to_value(state).unwrap();
        stored["now"].take();
        stored
    };
    assert_eq!(
        stored(share),
        stored(&bessemer_domain::conductor::queries::share(whole, follower)),
        "{follower:?} at {:?}",
        whole.tip()
    );
    for id in share.nodes().map(|node| node.id) {
        assert_eq!(share.record(id), whole.record(id).map(|it| it.without_hashes()).as_ref());
    }
    let Some(conductor) = whole.conductor(&follower.conductor) else { return };
    let work = |state: &State, id| {
        let effect =
            effect(state, state.node(id)?, &conductor.id, conductor.registration.incarnation)?;
        Some((effect, state.ports().of(id).cloned().collect::<Vec<_>>()))
    };
    for node in whole.nodes() {
        assert_eq!(work(share, node.id), work(whole, node.id));
    }
    for subject in whole
        .subjects()
        .filter(|it| follower.publishes && whole.publisher(it) == Some(&conductor.id))
    {
        assert_eq!(share.version_of(&subject), whole.version_of(&subject));
    }
}

fn node(number: u8) -> NodeId {
    NodeId::new(Uuid::from_u128(0x100 + u128::from(number)))
}

fn port(number: u8) -> PortId {
    PortId::new(Uuid::from_u128(0x200 + u128::from(number)))
}

fn create(world: &mut World, number: u8) {
    world.expect(CommandBody::CreateNode {
        node: node(number),
        name: None,
        spec: Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
        ports: vec![(port(number), format!("52:54:00:00:00:{number:02x}").parse().unwrap())],
        has_system: false,
        has_automatic_lessee: false,
    });
}

#[test]
fn shares_follow_every_kind_of_event() {
    for (_, scenario) in SCENARIOS {
        follow(&scenario().history, 7);
    }
}

#[test]
fn shares_follow_nodes_and_ports_between_conductors() {
    let mut world = World::new();
    for number in 0..12 {
        create(&mut world, number);
        world.subject = node(number);
        world.verb(Action::Manage).unwrap();
        world.work();
    }
    world.register("c2", 2);
    world.register_for("c3", 3, &["fake", "ipmi"]);
    for number in 0..6 {
        world.subject = node(number);
        world.settle();
        create(&mut world, 30 + number);
        world.subject = node(30 + number);
        world.update(FieldChange::Driver("ipmi".to_owned())).unwrap();
        world.update(FieldChange::Driver("fake".to_owned())).unwrap();
    }
    let c1 = ConductorId::try_new("c1").unwrap();
    world.expect(CommandBody::DrainConductor {
        conductor: ConductorId::try_new("c2").unwrap(),
        force: false,
    });
    world.expect(CommandBody::ExpireConductor {
        conductor: c1,
        incarnation: Incarnation::new(Uuid::from_u128(1)),
    });
    create(&mut world, 20);
    let changes = vec![PortChange::Address("52:54:00:00:01:00".parse().unwrap())];
    world.expect(CommandBody::UpdatePort { port: port(20), expected_version: None, changes });
    world.expect(CommandBody::DeleteNode { node: node(20), expected_version: None });
    world.register("c1", 4);
    for step in [1, 3, 16] {
        follow(&world.history, step);
    }
}

#[test]
fn each_event_of_a_node_goes_to_one_conductor() {
    let mut world = World::new();
    world.register("c2", 2);
    world.register("c3", 3);
    let count = |world: &World| follow(&world.history, 1).into_iter().step_by(2).sum::<usize>();
    let before = count(&world);
    (0..20).for_each(|number| create(&mut world, number));
    assert_eq!(count(&world) - before, 40);
}

#[test]
fn advance_detects_missing_event() {
    let world = World::available();
    let last = &world.history.last().unwrap().record;
    let change = Change {
        forgotten: &[],
        events: std::iter::once(last),
        gained: None,
        tip: world.state.tip(),
    };
    let mut share = State::default();
    assert!(share.advance(change, |_, _| {}).is_err());
    assert_eq!(share.tip(), State::default().tip());
}

pub(crate) fn ended_allocations() -> World {
    let mut world = World::available();
    for number in (1..=70).chain([1]) {
        let allocation = Uuid::from_u128(number).into();
        let node = Some(world.node().id);
        world.expect(CommandBody::CreateAllocation { allocation, spec: Box::default(), node });
        world.expect(CommandBody::DeleteAllocation { allocation });
    }
    world
}

#[test]
fn ended_allocations_leave_the_shares_and_a_reused_id_continues_its_history() {
    let world = ended_allocations();
    let kept = world.state.subjects().filter(|it| matches!(it, Subject::Allocation(_)));
    assert_eq!(kept.count(), 7);
    assert_eq!(world.state.version_of(&Subject::Allocation(Uuid::from_u128(1).into())), 4);
    follow(&world.history, 100);
}
