//! An order is held to the steps of its preview, with their arguments, until its last write.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::model::node::{
    DeploymentSpec, FieldChange, ImageInput, ImageSpec, ProvisionState, Step, Verb,
};
use bessemer_domain::model::order::Terms;
use bessemer_domain::model::rollout::RolloutSpec;
use bessemer_domain::queries::preview::{bind, preview, preview_turn};
use bessemer_domain::{Command, CommandBody};
use serde_json::json;
use uuid::Uuid;

use super::{active, image, raid_step};
use crate::rollouts;
use crate::world::{Outcome, World, custom_agent, requested};

fn trial(world: &World, verb: ProvisionVerb) -> Command {
    let body = CommandBody::Provision { node: world.subject, expected_version: None, verb };
    Command::new(CommandId::new(Uuid::nil()), "", world.state.now(), body)
}

fn facts(world: &World, verb: ProvisionVerb) -> String {
    preview(&world.state, &trial(world, verb)).unwrap().facts
}

fn send(world: &mut World, verb: ProvisionVerb, facts: &str) -> Outcome {
    let command = trial(world, verb);
    let mut terms = Terms::default();
    bind(&world.state, &command, facts, &mut terms);
    world.send(command.body.with_terms(terms))
}

pub(super) fn order(world: &mut World, verb: ProvisionVerb) {
    let facts = facts(world, verb.clone());
    send(world, verb, &facts).unwrap();
}

fn set_cleaning(world: &mut World, is_on: bool) {
    world.update(FieldChange::AutomatedClean(Some(is_on))).unwrap();
}

#[test]
fn facts_cover_the_arguments_of_steps_but_no_secret() {
    let mut world = active(image("old"));
    let service = |step| ProvisionVerb::Service(vec![step]);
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
        let mut command = trial(&world, ProvisionVerb::Rebuild(Some(Box::new(deployment))));
        let mut terms = Terms::default();
        terms.content.checksum = spec(&digit.repeat(64)).checksum;
        command.body = command.body.with_terms(terms);
        command
    };
    let refusal = |previewed: &str, source: &str, ordered: &str| {
        let facts = preview(&world.state, &rebuild("file:///a", previewed)).unwrap().facts;
        let mut terms = Terms::default();
        bind(&world.state, &rebuild(source, ordered), &facts, &mut terms);
        terms.preview_refusal.map(|it| it.reason)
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
        order(&mut world, ProvisionVerb::Undeploy);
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
    order(&mut world, ProvisionVerb::Undeploy);
    world.begin(Step::PrepareCleaning);
    world.set_property("skip_block_devices", json!([]));
    world.settle();
    assert_eq!(world.state.failure_reason(world.subject), Some("PREVIEW_OUTDATED"));
}

#[test]
fn order_runs_in_a_world_that_changes_in_other_ways() {
    let mut world = active(image("old"));
    order(&mut world, ProvisionVerb::Undeploy);
    world.set_property("rack", json!(7));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
}

#[test]
fn preview_of_a_turn_has_the_steps_that_the_rollout_runs() {
    let mut world = active(DeploymentSpec { image: image("old").image, ..custom_agent() });
    let spec =
        RolloutSpec { verb: Verb::Rebuild, deployment: image("new"), ..rollouts::spec(1, 1, 0) };
    let node = world.subject;
    let shown = preview_turn(&world.state, &spec, &Terms::default(), node).unwrap();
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
        facts(&world, ProvisionVerb::Rebuild(Some(Box::new(spec))))
    };
    assert_ne!(with_ephemeral(true), with_ephemeral(false));
}
