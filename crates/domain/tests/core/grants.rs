//! The deploy interfaces, steps and sources that a project may use.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::template::TemplateKind;
use bessemer_domain::plan::{RequestedStep, Step};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::site::settings::definition;
use bessemer_domain::tenant::queries::check_change;
use serde_json::json;

use crate::templates::{create, spec};
use crate::world::{Outcome, World, anaconda, bootc, deployment, ramdisk, requested};

fn grant(world: &mut World, key: &str, value: &str) -> Outcome {
    let values = [(format!("projects.{key}"), Some(value.to_owned()))].into();
    world.send(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] })
}

fn leased() -> World {
    let mut world = World::erased();
    world.update(FieldChange::Owner("site".to_owned())).unwrap();
    world.update(FieldChange::Lessee("red".to_owned())).unwrap();
    world
}

fn separate_tenants(world: &mut World) {
    let interface = Some("ironic-networking".to_owned());
    world.update(FieldChange::Interface("network".to_owned(), interface)).unwrap();
}

fn order(world: &World, verb: Action) -> CommandBody {
    CommandBody::from(Order::new(world.subject, verb))
}

fn check(world: &World, project: Option<&str>, body: &CommandBody) -> Result<(), String> {
    let body = &world.command(project, body.clone()).unwrap().body;
    check_change(project, &world.state, world.subject, body).map_err(|it| it.to_string())
}

fn update_from(url: &str) -> RequestedStep {
    let args = json!({"settings": [{"component": "bios", "url": url}]});
    RequestedStep { args: args.as_object().unwrap().clone(), ..requested("firmware.update", 50) }
}

#[test]
fn interface_that_runs_the_callers_code_needs_a_grant_where_tenants_are_separated() {
    for (spec, needs_grant) in
        [(anaconda(), true), (bootc(), true), (deployment(), false), (ramdisk(), false)]
    {
        let name = spec.deploy_interface.into_str();
        let mut world = leased();
        let body = order(&world, Action::Deploy(spec.into()));
        check(&world, Some("red"), &body).unwrap();
        separate_tenants(&mut world);
        check(&world, None, &body).unwrap();
        grant(&mut world, "deploy_interfaces", &format!("blue:{name}")).unwrap();
        let refusal = check(&world, Some("red"), &body).err().unwrap_or_default();
        assert_eq!(
            refusal.contains("projects.deploy_interfaces"),
            needs_grant,
            "{name}: {refusal}"
        );
        grant(&mut world, "deploy_interfaces", &format!("blue:{name},red:{name}")).unwrap();
        check(&world, Some("red"), &body).unwrap();
    }
}

#[test]
fn step_that_outlives_a_cleaning_needs_a_grant_in_every_kind_of_order() {
    for step in
        [update_from("http://red/1"), requested("bios.factory_reset", 50), requested("mine", 50)]
    {
        let spec = DeploymentSpec { deploy_steps: vec![step.clone()], ..deployment() };
        for verb in [
            Action::Clean(vec![Step::asked_for(step.clone())]),
            Action::Service(vec![step.clone()]),
            Action::Adopt(spec.clone().into()),
            Action::Deploy(spec.into()),
        ] {
            let mut world = leased();
            let body = order(&world, verb);
            for project in ["red", "site"] {
                let refusal = check(&world, Some(project), &body).unwrap_err();
                let item = format!("`{project}:{}` to the site setting projects.steps", step.step);
                assert!(refusal.contains(&item), "{refusal}");
            }
            grant(&mut world, "steps", &format!("*:{}", step.step)).unwrap();
            check(&world, Some("red"), &body).unwrap();
        }
    }
}

#[test]
fn template_grants_its_step_only_with_the_same_arguments() {
    let mut world = leased();
    let steps = vec![update_from("http://site/1")];
    create(&mut world, 1, spec(TemplateKind::DeployTemplate, "CUSTOM_BIOS", steps)).unwrap();
    let service = |url| order(&world, Action::Service(vec![update_from(url)]));
    check(&world, Some("red"), &service("http://site/1")).unwrap();
    check(&world, Some("red"), &service("http://red/1")).unwrap_err();
}

#[test]
fn owner_needs_a_grant_to_choose_the_deploy_ramdisk() {
    let mut world = leased();
    separate_tenants(&mut world);
    let change = FieldChange::DriverInfoKey("deploy_iso".to_owned(), Some("http://site/a".into()));
    let body = CommandBody::UpdateNode {
        node: world.subject,
        expected_version: None,
        changes: vec![change],
    };
    assert!(check(&world, Some("site"), &body).unwrap_err().contains("site:deploy_ramdisk"));
    grant(&mut world, "deploy_interfaces", "site:deploy_ramdisk").unwrap();
    check(&world, Some("site"), &body).unwrap();
}

#[test]
fn only_a_deploy_ramdisk_that_the_owner_has_chosen_ends_with_the_ownership() {
    for (project, is_kept) in [(Some("site"), false), (None, true)] {
        let mut world = leased();
        let operators = "kernel_append_params".to_owned();
        world.update(FieldChange::DriverInfoKey(operators.clone(), Some("quiet".into()))).unwrap();
        let key = "deploy_iso".to_owned();
        let changes = vec![FieldChange::DriverInfoKey(key.clone(), Some("http://site/a".into()))];
        let body = CommandBody::UpdateNode { node: world.subject, expected_version: None, changes };
        world.send_as(project, body).unwrap();
        assert_eq!(world.state.warnings(world.subject).is_empty(), is_kept);
        world.update(FieldChange::Owner("blue".to_owned())).unwrap();
        assert_eq!(world.node().spec.driver_info.contains_key(&key), is_kept);
        assert!(world.node().spec.driver_info.contains_key(&operators));
        assert!(world.state.warnings(world.subject).is_empty());
    }
}

#[test]
fn malformed_grant_is_refused_by_name() {
    for (key, value) in [
        ("deploy_interfaces", "bootc"),
        ("deploy_interfaces", "red:bootd"),
        ("steps", "red:firmware.updat"),
        ("sources", "red:images/red"),
        ("sources", "red:https://me:secret@images/"),
    ] {
        let error =
            definition(&format!("projects.{key}")).unwrap().parse(value).unwrap_err().to_string();
        assert!(error.contains(&format!("projects.{key}")), "{value}: {error}");
    }
}

#[test]
fn sources_keep_their_project_until_an_operator_names_others() {
    let mut world = leased();
    let body = order(&world, Action::Deploy(deployment().into()));
    world.send_as(Some("red"), body).unwrap();
    let mut other = deployment();
    other.image.as_mut().unwrap().source = "http://images/other.qcow2".to_owned();
    for (spec, expected) in [(None, Some("red")), (Some(Box::new(other)), None)] {
        assert_eq!(world.state.project_of_sources(world.node()), Some("red"));
        world.settle();
        world
            .verb(Action::Rebuild(
                spec.map_or_else(bessemer_domain::order::DeployOrder::repeat, |it| (*it).into()),
            ))
            .unwrap();
        assert_eq!(world.state.project_of_sources(world.node()), expected);
    }
}

#[test]
fn projects_rebuild_leaves_an_operators_sources_to_the_operator() {
    let mut world = World::active(deployment());
    world.update(FieldChange::Owner("red".to_owned())).unwrap();
    for project in [Some("red"), None] {
        let body = order(&world, Action::Rebuild(DeployOrder::repeat()));
        world.send_as(project, body).unwrap();
        assert_eq!(world.state.project_of_sources(world.node()), project);
        world.settle();
    }
}

#[test]
fn rebuild_of_an_upload_is_refused_at_once_without_a_grant() {
    let mut world = leased();
    let mut spec = deployment();
    spec.image.as_mut().unwrap().source = "file:///bessemer-uploads/1/a.raw".to_owned();
    world.verb(Action::Deploy(spec.into())).unwrap();
    world.settle();
    let rebuild = order(&world, Action::Rebuild(DeployOrder::repeat()));
    assert!(check(&world, Some("red"), &rebuild).unwrap_err().contains("projects.sources"));
    grant(&mut world, "sources", "red:file:///bessemer-uploads/1").unwrap();
    assert_eq!(check(&world, Some("red"), &rebuild), Ok(()));
}
