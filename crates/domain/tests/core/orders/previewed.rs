//! An order is held to the steps of its preview, with their arguments, until its last write.

use bessemer_domain::deployment::{DeploymentSpec, ImageInput, ImageSpec};
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::queries::preview::{bind, preview, preview_turn};
use bessemer_domain::order::{Action, Order, PreviewCondition};
use bessemer_domain::plan::Step;
use bessemer_domain::rollout::{RolloutSpec, RolloutWork};
use bessemer_domain::{Command, CommandBody};
use serde_json::json;

use super::{active, image, raid_step};
use crate::rollouts;
use crate::world::{Outcome, World, custom_agent, only_if, requested, with};

fn trial(world: &World, verb: Action) -> Command {
    let body = CommandBody::from(Order::new(world.subject, verb));
    world.command(None, body).unwrap()
}

fn facts(world: &World, verb: Action) -> String {
    preview(&world.state, &trial(world, verb)).unwrap().facts
}

fn send(world: &mut World, verb: Action, facts: &str) -> Outcome {
    let command = trial(world, verb);
    let preview = Some(bind(&world.state, &command, facts));
    world.send(only_if(command.body, |it| it.preview = preview))
}

pub(super) fn order(world: &mut World, verb: Action) {
    let facts = facts(world, verb.clone());
    send(world, verb, &facts).unwrap();
}

fn set_cleaning(world: &mut World, is_on: bool) {
    world.update(FieldChange::AutomatedClean(Some(is_on))).unwrap();
}

#[test]
fn facts_cover_the_arguments_of_steps_but_no_secret() {
    let mut world = active(image("old"));
    let service = |step| Action::Service(vec![step]);
    let shown = facts(&world, service(raid_step(false)));
    let refusal = send(&mut world, service(raid_step(true)), &shown).unwrap_err().to_string();
    assert!(refusal.contains("in: image or steps"), "{refusal}");

    let with_password = |password: &str| {
        let mut step = requested("login", 50);
        step.args.insert("bmc".to_owned(), json!({ "password": password }));
        facts(&world, service(step))
    };
    assert_eq!(with_password("one"), with_password("two"));
}

#[test]
fn local_file_may_be_read_in_time_only_for_the_order() {
    let world = active(image("old"));
    let rebuild = |source: &str, digit: &str| {
        let spec = |checksum: &str| {
            ImageSpec::try_new(&ImageInput { source, checksum, ..Default::default() }).unwrap()
        };
        let deployment = DeploymentSpec { image: Some(spec("")), ..image("new") };
        let mut command = trial(&world, Action::Rebuild(deployment.into()));
        command.body =
            with(command.body, |it| it.content.checksum = spec(&digit.repeat(64)).checksum);
        command
    };
    let refusal = |previewed: &str, source: &str, ordered: &str| {
        let facts = preview(&world.state, &rebuild("file:///a", previewed)).unwrap().facts;
        match bind(&world.state, &rebuild(source, ordered), &facts) {
            PreviewCondition::Refused(refusal) => Some(refusal.to_string()),
            PreviewCondition::Confirmed(_) => None,
        }
    };
    assert_eq!(refusal("", "file:///a", "1"), None);
    assert!(refusal("", "file:///b", "1").unwrap().ends_with("preview it again"));
    assert!(refusal("2", "file:///a", "1").unwrap().ends_with("preview it again"));
    assert!(refusal("2", "file:///a", "").unwrap().contains("give the image's checksum"));
}

#[test]
fn undeploy_stops_if_its_cleaning_changes_before_or_during_its_step() {
    for (was_on, has_started) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = active(image("old"));
        set_cleaning(&mut world, was_on);
        order(&mut world, Action::Undeploy);
        if has_started {
            world.begin(Step::TearDown);
        }
        set_cleaning(&mut world, !was_on);
        world.settle();
        assert_eq!(world.state.failure_reason(world.subject), Some("PREVIEW_OUTDATED"));
        assert!(world.state.can_revert(world.node()));
    }
}

#[test]
fn order_stops_before_it_writes_if_a_disk_has_lost_its_protection() {
    let mut world = active(image("old"));
    world.set_property("skip_block_devices", json!([{"vendor": "theirs"}]));
    order(&mut world, Action::Undeploy);
    world.begin(Step::PrepareCleaning);
    world.set_property("skip_block_devices", json!([]));
    world.settle();
    assert_eq!(world.state.failure_reason(world.subject), Some("PREVIEW_OUTDATED"));
}

#[test]
fn order_runs_in_a_world_that_changes_in_other_ways() {
    let mut world = active(image("old"));
    order(&mut world, Action::Undeploy);
    world.set_property("rack", json!(7));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
}

#[test]
fn preview_of_a_turn_has_the_steps_that_the_rollout_runs() {
    let mut world = active(DeploymentSpec { image: image("old").image, ..custom_agent() });
    let spec =
        RolloutSpec { work: RolloutWork::Rebuild(image("new").into()), ..rollouts::spec(1, 1, 0) };
    let node = world.subject;
    let shown = preview_turn(&world.state, &spec, &Default::default(), node).unwrap();
    rollouts::create(&mut world, 1, &spec, &[node]).unwrap();
    let steps = &world.node().plan.as_ref().unwrap().steps;
    assert_eq!(shown.plans[0].steps, *steps);
    assert!(steps.iter().any(|it| it.step == Step::WriteImage));
}

#[test]
fn facts_cover_the_partitions() {
    let world = active(image("old"));
    let with_ephemeral = |preserve| {
        let spec = super::with_ephemeral(preserve, image("new"));
        facts(&world, Action::Rebuild(spec.into()))
    };
    assert_ne!(with_ephemeral(true), with_ephemeral(false));
}
