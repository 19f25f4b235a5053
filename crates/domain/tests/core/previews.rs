//! Orders that follow a preview: digests at feature level 6, and typed values from level 7.

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::queries::preview::{bind, preview};
use bessemer_domain::{Command, CommandBody, ErrorKind, Event};
use serde_json::json;

use crate::node_record::{accept, active, board, boot_with, rebuild};
use crate::world::{World, deployment, node_id, only_if};

const PARTS: [&str; 3] = ["machine", "occupant", "disks"];

fn trial(world: &World, spec: DeploymentSpec) -> Command {
    world.command(None, rebuild(spec, |_| ())).unwrap()
}

fn facts(world: &World) -> String {
    let preview = preview(&world.state, &trial(world, deployment())).unwrap();
    let effects: Vec<_> = preview
        .disks
        .iter()
        .map(|(disk, effect)| (disk.serial.as_str(), effect.into_str()))
        .collect();
    assert_eq!((effects, preview.boots), (vec![("ROOT", "written"), ("DATA", "kept")], 2));
    preview.facts
}

/// The command that a member proposes at the cluster's level.
pub(crate) fn previewed_rebuild(world: &World) -> CommandBody {
    let facts = facts(world);
    bound_rebuild(world, deployment(), &facts)
}

fn bound_rebuild(world: &World, spec: DeploymentSpec, facts: &str) -> CommandBody {
    let preview = Some(bind(&world.state, &trial(world, spec.clone()), facts));
    only_if(rebuild(spec, |_| ()), |it| it.preview = preview)
}

fn refusal(world: &mut World, spec: DeploymentSpec, facts: &str) -> String {
    world.send(bound_rebuild(world, spec, facts)).unwrap_err().to_string()
}

fn change(world: &mut World, part: &str) {
    match part {
        "machine" => drop(accept(world, board(1)).unwrap()),
        "occupant" => drop(world.update(FieldChange::Lessee("blue".to_owned())).unwrap()),
        _ => world.set_property("skip_block_devices", json!([{"serial": "DATA"}])),
    }
}

pub(crate) fn scenario() -> World {
    let mut world = active();
    for part in ["machine", "occupant"] {
        let outdated = previewed_rebuild(&world);
        change(&mut world, part);
        world.send(outdated).unwrap_err();
    }
    world.expect(previewed_rebuild(&world));
    world
}

pub(crate) fn refused_scenario() -> World {
    let mut world = active();
    let facts = facts(&world);
    change(&mut world, "occupant");
    let order = bound_rebuild(&world, deployment(), &facts);
    world.update(FieldChange::Lessee(String::new())).unwrap();
    world.send(order).unwrap_err();
    world
}

#[test]
fn order_that_the_member_found_impossible_is_rejected_even_if_it_has_become_possible() {
    let mut world = active();
    let facts = facts(&world);
    let maintenance =
        |reason| CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason };
    world.expect(maintenance(Some("repair".to_owned())));
    let order = bound_rebuild(&world, deployment(), &facts);
    assert!(matches!(world.send(order.clone()), Err(ErrorKind::InMaintenance { .. })));
    world.expect(maintenance(None));
    let refusal = world.send(order).unwrap_err().to_string();
    assert!(refusal.contains("Nothing was done"), "{refusal}");
}

#[test]
fn decide_refuses_an_order_whose_node_changed_after_the_member_checked_it() {
    for part in PARTS {
        let mut world = active();
        let order = previewed_rebuild(&world);
        change(&mut world, part);
        let refusal = world.send(order).unwrap_err().to_string();
        assert!(refusal.contains(&format!("in: {part}")), " {refusal}");
    }
}

#[test]
fn bind_refuses_facts_that_have_changed() {
    for part in PARTS {
        let mut world = active();
        let facts = facts(&world);
        change(&mut world, part);
        let refusal = refusal(&mut world, deployment(), &facts);
        assert!(refusal.contains(&format!("in: {part}")), "{refusal}");
    }
}

#[test]
fn bind_refuses_another_image_and_malformed_facts() {
    let mut world = active();
    let facts = facts(&world);
    let other = serde_json::to_string(&deployment()).unwrap();
    let digest = json!(deployment())["image"]["checksum"].to_string();
    let digest = digest.split('"').find(|word| word.len() == 64).unwrap();
    let other = serde_json::from_str(&other.replace(digest, &"0".repeat(64))).unwrap();
    let changed = refusal(&mut world, other, &facts);
    assert!(changed.contains("in: image or steps"), "{changed}");

    let refusal = refusal(&mut world, deployment(), &facts[..12]);
    assert!(refusal.contains("are not those of a preview"), "{refusal}");
}

#[test]
fn replay_does_not_depend_on_the_digests_of_a_preview() {
    let mut world = active();
    let order = serde_json::to_string(&previewed_rebuild(&world)).unwrap();
    let reworded = order.replace(&facts(&world), "from-another-version");
    world.expect(serde_json::from_str(&reworded).unwrap());
    let recorded = Event::PreviewConfirmed { facts: "from-another-version".to_owned() };
    assert!(world.events().any(|event| *event == recorded));
}

#[test]
fn previewed_order_fails_if_the_agent_finds_other_disks() {
    let cases = [(&["DATA", "ROOT"][..], None), (&["ROOT", "DATA", "MORE"], Some("DISKS_CHANGED"))];
    for (found, reason) in cases {
        let mut world = active();
        world.expect(previewed_rebuild(&world));
        boot_with(&mut world, found);
        assert_eq!(world.state.failure_reason(node_id()), reason);
    }
}
