//! Deploy templates and runbooks.

use std::collections::BTreeSet;

use bessemer_domain::model::ids::TemplateId;
use bessemer_domain::node::Trait;
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::plan::template::{TemplateKind, TemplateSpec, add_steps};
use bessemer_domain::{CommandBody, ErrorKind, State};
use uuid::Uuid;

use crate::world::{Outcome, World, requested};

fn named(name: &str) -> Trait {
    name.parse().unwrap()
}

pub(crate) fn spec(kind: TemplateKind, name: &str, steps: Vec<RequestedStep>) -> TemplateSpec {
    TemplateSpec {
        public: None,
        defer_checks: false,
        orders: Vec::new(),
        kind,
        name: named(name),
        description: String::new(),
        steps,
        traits: BTreeSet::new(),
        owner: String::new(),
        extra: serde_json::Map::new(),
    }
}

pub(crate) fn create(world: &mut World, number: u128, spec: TemplateSpec) -> Outcome {
    let template = TemplateId::new(Uuid::from_u128(number));
    world.send(CommandBody::CreateTemplate { template, spec: Box::new(spec) })
}

#[test]
fn template_name_is_unique_per_kind_and_freed_by_rename() {
    let mut world = World::new();
    let of = |kind| spec(kind, "CUSTOM_HT", vec![requested("ht", 90)]);
    create(&mut world, 1, of(TemplateKind::Runbook)).unwrap();
    create(&mut world, 2, of(TemplateKind::DeployTemplate)).unwrap();
    let taken = create(&mut world, 3, of(TemplateKind::Runbook)).unwrap_err();
    assert!(matches!(taken, ErrorKind::AlreadyExists { .. }), "{taken}");

    let template = TemplateId::new(Uuid::from_u128(1));
    let renamed = spec(TemplateKind::Runbook, "CUSTOM_OTHER", vec![requested("ht", 90)]);
    let update = |expected_version, spec: &TemplateSpec| CommandBody::UpdateTemplate {
        template,
        expected_version,
        spec: Box::new(spec.clone()),
    };
    let stale = world.send(update(Some(7), &renamed)).unwrap_err();
    assert!(matches!(stale, ErrorKind::VersionConflict { .. }), "{stale}");
    assert!(world.send(update(None, &of(TemplateKind::DeployTemplate))).is_err());
    world.expect(update(Some(1), &renamed));
    create(&mut world, 4, of(TemplateKind::Runbook)).unwrap();
    world.expect(CommandBody::DeleteTemplate { template });
    assert!(world.state.templates().get(template).is_none());
    assert!(create(&mut world, 1, renamed).is_err(), "ids are not reused");
    // A deserialized state has the name index too.
    let stored = serde_json::to_vec(&world.state).unwrap();
    let read: State = serde_json::from_slice(&stored).unwrap();
    let found = read.templates().find(&(TemplateKind::Runbook, named("CUSTOM_HT"))).unwrap();
    assert_eq!(found.id, TemplateId::new(Uuid::from_u128(4)));
}

#[test]
fn template_validation_names_the_invalid_field() {
    let runbook = |steps| spec(TemplateKind::Runbook, "CUSTOM_A", steps);
    assert_eq!(runbook(Vec::new()).check().unwrap_err().field, "spec.steps");
    let wrong = runbook(vec![requested("burn_in", 200)]).check().unwrap_err();
    assert_eq!(wrong.field, "spec.steps[0].priority");
    let with_traits = TemplateSpec {
        traits: BTreeSet::from([named("CUSTOM_B")]),
        ..spec(TemplateKind::DeployTemplate, "CUSTOM_A", vec![requested("burn_in", 90)])
    };
    assert_eq!(with_traits.check().unwrap_err().field, "spec.traits");
    runbook(vec![requested("erase_devices", 1), requested("hold", 50)]).check().unwrap();
    // Overrides of a deploy interface's own steps are validated with the deployment.
    let moved = vec![requested("write_image", 0)];
    spec(TemplateKind::DeployTemplate, "CUSTOM_A", moved).check().unwrap();
}

#[test]
fn runbook_matches_by_its_traits_or_else_its_name() {
    let mut runbook = spec(TemplateKind::Runbook, "CUSTOM_A", vec![requested("burn_in", 90)]);
    let has = |name: &str| BTreeSet::from([named(name)]);
    assert!(runbook.suits(&has("CUSTOM_A")) && !runbook.suits(&has("CUSTOM_B")));
    runbook.traits = has("CUSTOM_B");
    assert!(!runbook.suits(&has("CUSTOM_A")) && runbook.suits(&has("CUSTOM_B")));
}

#[test]
fn request_steps_override_template_steps() {
    let template = spec(
        TemplateKind::DeployTemplate,
        "CUSTOM_A",
        vec![requested("burn_in", 90), requested("flash_nic", 85)],
    );
    let mut steps = vec![requested("burn_in", 50)];
    add_steps(&mut steps, [&template]);
    assert_eq!(steps, [requested("burn_in", 50), requested("flash_nic", 85)]);
}
