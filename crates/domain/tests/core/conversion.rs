//! The end of an earlier release's log: outcomes, the tail and its holds.

use std::time::Duration;

use bessemer_domain::migrate::Reader;
use bessemer_domain::migrate::log::{self, Converted, LOST_SPAN_MAX, Matcher, MissingEvents};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;
use bessemer_domain::{Command, CommandBody, Event, FeatureLevel, Timestamp};
use uuid::Uuid;

use crate::world::{World, deployment, node_id};

const NOW: Timestamp = Timestamp::from_micros(1 << 50);

/// Converts the world's history as data of level 8, of which the events of the last commands are lost.
fn convert(world: &World, lost: usize) -> Result<Converted, MissingEvents> {
    let log: Vec<_> = world.commands.iter().map(|it| serde_json::to_vec(it).unwrap()).collect();
    let logged = log.iter().map(|json| serde_json::from_slice(json).unwrap()).collect();
    let mut matcher = Matcher::new(Reader::default(), logged);
    let kept = &world.commands[..log.len() - lost];
    for event in world.history.iter().filter(|it| kept.iter().any(|c| c.id == it.record.command_id))
    {
        let mut record = event.record.clone();
        if let Event::ClusterInitialised { feature_level, .. } = &mut record.event {
            *feature_level = FeatureLevel(8);
        }
        matcher.fold(&record, event.hash);
    }
    let (reader, decided) = matcher.finish();
    log::convert(reader, &log[decided..], CommandId::new(Uuid::max()), NOW, "member/1")
}

fn names(converted: &Converted) -> Vec<&'static str> {
    converted.events.iter().map(|it| it.record.event.name()).collect()
}

fn describe(world: &mut World, text: &str) {
    world.update(FieldChange::Description(text.to_owned())).unwrap();
}

fn deploy(world: &mut World) {
    world.verb(Action::Deploy(deployment().into())).unwrap();
}

#[test]
fn retry_across_the_conversion_gets_its_first_outcome() {
    let mut world = World::available();
    deploy(&mut world);
    let converted = convert(&world, 0).unwrap();
    for command in &world.commands {
        let first = world.state.first_outcome(command.id, command.fingerprint);
        let has_events = world.history.iter().any(|it| it.record.command_id == command.id);
        assert_eq!(
            converted.state.first_outcome(command.id, command.fingerprint),
            first.filter(|_| has_events)
        );
    }
    let [raised] = &converted.events[..] else { panic!("{:?}", names(&converted)) };
    let expected =
        Event::FeatureLevelRaised { to: FeatureLevel::CURRENT, from: Some(FeatureLevel(8)) };
    assert_eq!((&raised.record.event, raised.record.at), (&expected, NOW));
    assert_eq!(converted.state.converted_at(), Some(world.state.tip().revision.next()));
}

#[test]
fn lost_write_is_applied_and_holds_nothing() {
    let mut world = World::available();
    describe(&mut world, "acknowledged");
    let converted = convert(&world, 1).unwrap();
    assert_eq!(names(&converted), ["cluster.feature_level_raised", "node.updated"]);
    assert_eq!(converted.state.node(node_id()).unwrap().spec.description, "acknowledged");
}

#[test]
fn lost_order_is_held_until_an_operator_resumes_it() {
    let mut world = World::available();
    deploy(&mut world);
    let converted = convert(&world, 1).unwrap();
    let held = String::from_utf8(converted.events.last().unwrap().bytes.clone()).unwrap();
    assert!(held.ends_with(r#""event":{"type":"node.held","data":{}}}"#), "{held}");
    assert!(converted.state.has_held_work(node_id()));
    assert!(!converted.state.is_unverified(node_id()));

    world.state = converted.state;
    world.expect(CommandBody::ReleaseHolds {
        nodes: vec![node_id()],
        resume: true,
        keep_available: false,
    });
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn order_that_a_conductor_has_begun_is_not_held() {
    let mut world = World::available();
    let before = world.commands.len();
    deploy(&mut world);
    world.begin(Step::Deploy);
    let converted = convert(&world, world.commands.len() - before).unwrap();
    assert!(!converted.state.is_held(node_id()));
    assert_eq!(converted.state.node(node_id()).unwrap().plan, world.node().plan);
}

#[test]
fn refused_command_is_reported_and_a_retry_is_not_applied_twice() {
    let mut world = World::available();
    describe(&mut world, "first");
    let retry = world.commands.last().unwrap().clone();
    describe(&mut world, "second");
    world.commands.push(retry);
    world.verb(Action::Undeploy).unwrap_err();
    let converted = convert(&world, 0).unwrap();
    assert_eq!(names(&converted), ["cluster.feature_level_raised"]);
    assert_eq!(converted.refused.iter().map(|it| it.0).collect::<Vec<_>>(), [1]);
    assert_eq!(converted.state.node(node_id()).unwrap().spec.description, "second");
}

#[test]
fn loss_of_more_than_a_crash_explains_is_refused() {
    for (span, is_refused) in
        [(LOST_SPAN_MAX, false), (LOST_SPAN_MAX + Duration::from_secs(1), true)]
    {
        let mut world = World::available();
        describe(&mut world, "first");
        let changes = vec![FieldChange::Description("later".to_owned())];
        let body = CommandBody::UpdateNode { node: node_id(), expected_version: None, changes };
        world
            .apply(Command::new(
                CommandId::new(Uuid::nil()),
                "test",
                world.state.now() + span,
                body,
            ))
            .unwrap();
        assert_eq!(convert(&world, 2).err(), is_refused.then_some(MissingEvents { commands: 2 }));
    }
    let world = World::available();
    convert(&world, world.commands.len()).unwrap_err();
}

#[test]
fn disks_of_a_node_that_has_changed_hands_are_erased_before_its_next_tenant() {
    for (lessees, is_erased) in [(&[][..], false), (&["a", ""], true)] {
        let mut world = World::available();
        for lessee in lessees {
            world.update(FieldChange::Lessee((*lessee).to_owned())).unwrap();
        }
        world.state = convert(&world, 0).unwrap().state;
        deploy(&mut world);
        let steps = &world.node().plan.as_ref().unwrap().steps;
        assert_eq!(steps.iter().any(|it| it.step == Step::EraseDevices), is_erased, "{lessees:?}");
    }
}
