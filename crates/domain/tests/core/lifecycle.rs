//! A node's lifecycle, driven by the commands that a conductor and a user would send.

use std::collections::BTreeMap;

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::disk::RaidConfig;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::{Command, CommandBody, ErrorKind, Event, State, Timestamp};
use serde_json::json;
use uuid::Uuid;

use crate::world::{World, deployment, inventory, mirror, node_id, raw_over_http, resolved};

fn deploy(world: &mut World) {
    world.verb(Action::Deploy(deployment().into())).unwrap();
}

#[test]
fn root_device_hints_of_deployment_override_those_of_node() {
    let machine = |hints: serde_json::Value| {
        let mut world = World::available();
        let changes = vec![FieldChange::PropertiesKey("root_device".to_owned(), Some(hints))];
        world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
        world
    };
    let hinted = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
    let without_hints = deployment();
    let with_hints = DeploymentSpec { root_device: hinted("serial", "B"), ..deployment() };
    for (spec, expected) in
        [(without_hints, hinted("size", "40")), (with_hints, hinted("serial", "B"))]
    {
        let mut world = machine(json!({"size": 40}));
        world.verb(Action::Deploy(spec.into())).unwrap();
        assert_eq!(world.node().deployment.as_ref().unwrap().spec.root_device, expected);
        world.settle();
        // The node's root device hints change before the rebuild.
        let other = Some(json!({"size": 80}));
        let changes = vec![FieldChange::PropertiesKey("root_device".to_owned(), other)];
        world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
        world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
        let again = &world.node().deployment.as_ref().unwrap().spec.root_device;
        let is_own = expected.contains_key("serial");
        assert_eq!(*again, if is_own { expected } else { hinted("size", "80") });
    }
    let refused = machine(json!("sda")).verb(Action::Deploy(deployment().into()));
    assert!(refused.unwrap_err().to_string().contains("properties.root_device"));
}

#[test]
fn deploy_and_undeploy_return_to_available() {
    let mut world = World::available();
    deploy(&mut world);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().power.state, Some(PowerState::On));
    let held = world.node().deployment.clone().unwrap();
    assert_eq!(held.spec, deployment());
    assert_eq!(held.image.unwrap().raw_size_bytes, 1 << 30);
    assert!(held.write.is_some());

    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
    assert_eq!(world.node().deployment, None);
    assert_eq!(world.node().power.state, Some(PowerState::Off));
}

#[test]
fn deploy_steps_follow_ironics_order() {
    let mut world = World::available();
    let mut spec = deployment();
    spec.config_drive = Some(bessemer_domain::deployment::ConfigDrive {
        meta_data: Default::default(),
        network_data: None,
        user_data: None,
        vendor_data: None,
        files: Vec::new(),
    });
    world.verb(Action::Deploy(spec.into())).unwrap();
    let plan = world.node().plan.as_ref().unwrap();
    let steps: Vec<_> = plan.steps.iter().map(|planned| planned.step.to_string()).collect();
    assert_eq!(
        steps,
        [
            "deploy.prepare_image",
            "deploy.deploy",
            "deploy.write_image",
            "deploy.write_configdrive",
            "deploy.prepare_instance_boot",
            "deploy.tear_down_agent",
            "deploy.boot_instance",
        ]
    );
}

#[test]
fn agent_step_enters_wait_state() {
    let mut world = World::available();
    deploy(&mut world);
    world.begin(Step::PrepareImage);
    assert_eq!(world.node().provision.state, ProvisionState::Deploying);
    world.report(StepReport::Completed(Box::new(StepResult::Image(resolved(1 << 30)))));
    world.begin(Step::WriteImage);
    assert_eq!(world.node().provision.state, ProvisionState::WaitCallBack);
    let waiting = waiting_on(&world.state, world.node()).unwrap();
    assert_eq!(waiting.what, "the agent to write the image");
    assert!(waiting.until.unwrap() > waiting.since);
}

#[test]
fn failed_step_enters_failed_state_that_allows_rebuild() {
    let mut world = World::available();
    deploy(&mut world);
    world.begin(Step::WriteImage);
    world.report(StepReport::Failed {
        reason: "DISK_IO".to_owned(),
        message: "writing /dev/sda failed".to_owned(),
    });
    assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
    assert_eq!(world.node().last_error.as_deref(), Some("writing /dev/sda failed"));
    // A partly deployed machine is powered off.
    assert!(matches!(
        world.effect_of("c1", 1),
        Some(Effect::SetPower { target: PowerTarget::Off, .. })
    ));
    world.settle();
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    assert_eq!(world.node().last_error, None);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn failed_image_preparation_does_not_touch_the_machine() {
    let mut world = World::available();
    deploy(&mut world);
    world.begin(Step::PrepareImage);
    world.report(StepReport::Failed { reason: "X".to_owned(), message: "y".to_owned() });
    assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
    assert_eq!(world.effect_of("c1", 1), None);
}

/// A `manageable` node: verified, but not offered.
fn manageable() -> World {
    let mut world = World::available();
    world.verb(Action::Manage).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    world
}

#[test]
fn inspection_records_inventory_and_returns_to_manageable() {
    let mut world = manageable();
    world.verb(Action::Inspect).unwrap();
    assert_eq!(world.node().provision.target, Some(ProvisionState::Manageable));
    world.begin(Step::PrepareInspection);
    assert_eq!(world.node().provision.state, ProvisionState::InspectWait);
    world.report(StepReport::Completed(Box::new(StepResult::Agent(inventory(7 << 30)))));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    assert_eq!(world.node().inventory.as_deref(), Some(&inventory(7 << 30)));
    assert_eq!(world.node().power.state, Some(PowerState::Off));

    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    world.verb(Action::Abort).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::InspectFailed);
    assert_eq!(world.node().power.state, Some(PowerState::Off));
    world.verb(Action::Manage).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
}

#[test]
fn manual_cleaning_runs_its_steps_and_returns_to_manageable() {
    let mut world = manageable();
    assert!(world.verb(Action::Clean(Vec::new())).is_err());
    let steps = vec![Step::EraseDevices, Step::EraseDevicesMetadata];
    world.verb(Action::Clean(steps)).unwrap();
    assert_eq!(world.node().provision.target, Some(ProvisionState::Manageable));
    let planned: Vec<Step> =
        world.node().plan.as_ref().unwrap().steps.iter().map(|it| it.step.clone()).collect();
    let expected = [
        Step::PrepareCleaning,
        Step::EraseDevicesMetadata,
        Step::EraseDevices,
        Step::TearDownCleaning,
    ];
    assert_eq!(planned, expected);
    world.begin(Step::EraseDevices);
    assert_eq!(world.node().provision.state, ProvisionState::CleanWait);
    assert_eq!(world.node().provision.target, Some(ProvisionState::Manageable));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    assert_eq!(world.node().provision.target, None);
}

#[test]
fn automated_cleaning_erases_disks_if_node_sets_erase_devices() {
    let metadata = [Step::PrepareCleaning, Step::EraseDevicesMetadata, Step::TearDownCleaning];
    let all = [
        Step::PrepareCleaning,
        Step::EraseDevicesMetadata,
        Step::EraseDevices,
        Step::TearDownCleaning,
    ];
    let planned = |world: &World| -> Vec<Step> {
        world.node().plan.as_ref().unwrap().steps.iter().map(|it| it.step.clone()).collect()
    };
    for (is_wanted, expected) in [(false, &metadata[..]), (true, &all[..])] {
        let mut world = manageable();
        let changes = vec![FieldChange::EraseDevices(is_wanted)];
        world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
        world.verb(Action::Provide).unwrap();
        assert_eq!(planned(&world), expected);
        world.settle();
        deploy(&mut world);
        world.settle();
        world.verb(Action::Undeploy).unwrap();
        world.begin(Step::EraseDevicesMetadata);
        assert_eq!(planned(&world), expected);
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Available);
    }
}

#[test]
fn raid_arrays_are_created_on_request_and_recorded_until_deleted() {
    let mut world = manageable();
    let refused = world.verb(Action::Clean(vec![Step::CreateRaid])).unwrap_err();
    assert!(refused.to_string().contains("target_raid_config"), "{refused}");
    let config = json!({"logical_disks": [{"size_gb": "MAX", "raid_level": "1"}]});
    let config = RaidConfig::read(config.as_object().unwrap().clone()).unwrap();
    let changes = vec![FieldChange::TargetRaidConfig(config)];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });

    let steps = vec![Step::CreateRaid, Step::EraseDevicesMetadata, Step::DeleteRaid];
    world.verb(Action::Clean(steps)).unwrap();
    let planned: Vec<_> =
        world.node().plan.as_ref().unwrap().steps.iter().map(|it| it.step.to_string()).collect();
    let expected = [
        "deploy.prepare_cleaning",
        "raid.delete_configuration",
        "deploy.erase_devices_metadata",
        "raid.create_configuration",
        "deploy.tear_down_cleaning",
    ];
    assert_eq!(planned, expected);
    world.settle();
    assert_eq!(world.node().raid, [mirror()]);
    world.verb(Action::Provide).unwrap();
    world.settle();
    assert_eq!(world.node().raid, [mirror()], "automated cleaning keeps the arrays");
    world.verb(Action::Manage).unwrap();
    let refused = world.verb(Action::Clean(vec![Step::CreateRaid])).unwrap_err();
    assert!(refused.to_string().contains("/dev/md0 already"), "{refused}");
    world.verb(Action::Clean(vec![Step::DeleteRaid])).unwrap();
    world.settle();
    assert_eq!(world.node().raid, []);
}

#[test]
fn adoption_activates_node_without_writing() {
    let mut world = manageable();
    world.verb(Action::Adopt(deployment().into())).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Adopting);
    world.settle();
    let node = world.node();
    assert_eq!(node.provision.state, ProvisionState::Active);
    assert_eq!(node.deployment.as_ref().unwrap().spec, deployment());
    assert!(node.deployment.as_ref().unwrap().write.is_none());

    let mut world = manageable();
    world.verb(Action::Adopt(deployment().into())).unwrap();
    world.begin(Step::VerifyPower);
    world.report(StepReport::Failed { reason: "HARDWARE".into(), message: "no answer".into() });
    assert_eq!(world.node().provision.state, ProvisionState::AdoptFailed);
    world.verb(Action::Manage).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    assert!(world.node().deployment.is_none());
}

#[test]
fn abort_stops_every_working_state() {
    for (step, state) in [
        (Step::PrepareImage, ProvisionState::Deploying),
        (Step::WriteImage, ProvisionState::WaitCallBack),
    ] {
        let mut world = World::available();
        deploy(&mut world);
        world.begin(step.clone());
        assert_eq!(world.node().provision.state, state);
        world.verb(Action::Abort).unwrap();
        assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
        assert_eq!(world.node().current_step(), None);
        let error = world.node().last_error.clone().unwrap();
        assert_eq!(error, format!("deploy was ended by `abort` at step {step}"));
        world.settle();
        assert_eq!(world.node().power.state, Some(PowerState::Off));
    }
}

#[test]
fn maintenance_stops_work_and_forbids_deploying() {
    let mut world = World::available();
    let reason = Some("fan 3".to_owned());
    let set = CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason };
    world.expect(set.clone());
    let refused = world.verb(Action::Deploy(deployment().into())).unwrap_err();
    assert!(refused.to_string().contains("in maintenance (fan 3)"), "{refused}");

    world.expect(CommandBody::SetMaintenance {
        node: node_id(),
        expected_version: None,
        reason: None,
    });
    deploy(&mut world);
    world.expect(set);
    assert_eq!(world.effect_of("c1", 1), None);
    let waiting = waiting_on(&world.state, world.node()).unwrap();
    assert_eq!(waiting.what, "the end of maintenance (fan 3)");
}

#[test]
fn bind_agent_issues_one_token_per_boot() {
    let mut world = World::available();
    let bind = |token: &str, held: Option<&str>| CommandBody::BindAgent {
        node: node_id(),
        token_digest: token.to_owned(),
        held_digest: held.map(ToOwned::to_owned),
    };
    let refused = world.send(bind("t0", None)).unwrap_err();
    assert!(matches!(refused, ErrorKind::AgentNotExpected { .. }));
    deploy(&mut world);
    world.begin(Step::Deploy);
    world.send(bind("t1", None)).unwrap();
    assert!(matches!(world.send(bind("t2", None)), Err(ErrorKind::AgentAlreadyBound { .. })));
    assert!(matches!(world.send(bind("t2", Some("t0"))), Err(ErrorKind::AgentAlreadyBound { .. })));
    world.send(bind("t2", Some("t1"))).unwrap();
    let epoch = world.node().epoch();
    world.expect(CommandBody::ResetAgent { node: node_id(), epoch });
    world.send(bind("t3", None)).unwrap();
}

#[test]
fn updates_of_different_keys_are_merged() {
    let mut world = World::new();
    let set = |key: &str| CommandBody::UpdateNode {
        node: node_id(),
        expected_version: None,
        changes: vec![FieldChange::PropertiesKey(key.to_owned(), Some(1.into()))],
    };
    world.expect(set("a"));
    world.expect(set("b"));
    let version = world.node().version;
    assert_eq!(world.node().spec.properties.len(), 2);
    world.expect(set("b"));
    assert_eq!(world.node().version, version, "a no-op update emits no event");
    let stale = CommandBody::UpdateNode {
        node: node_id(),
        expected_version: Some(version - 1),
        changes: vec![FieldChange::Description("x".to_owned())],
    };
    assert!(matches!(world.send(stale), Err(ErrorKind::VersionConflict { .. })));
}

#[test]
fn undeploy_clears_instance_info() {
    let mut world = World::available();
    let set = |key: &str, value: Option<&str>| CommandBody::UpdateNode {
        node: node_id(),
        expected_version: None,
        changes: vec![FieldChange::InstanceInfoKey(key.to_owned(), value.map(Into::into))],
    };
    world.expect(set("image_source", Some("http://a/b")));
    world.expect(set("colour", Some("red")));
    world.expect(set("colour", None));
    deploy(&mut world);
    world.settle();
    assert_eq!(world.node().spec.instance_info.len(), 1, "kept until undeploy");
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert!(world.node().spec.instance_info.is_empty());
    assert_eq!(world.node().provision.state, ProvisionState::Available);
}

#[test]
fn command_id_reused_for_another_request_is_rejected() {
    let mut world = World::new();
    let command = |fingerprint, target| Command {
        project: None,
        id: CommandId::new(Uuid::from_u128(77)),
        fingerprint,
        first_sent_at: None,
        actor: "test".to_owned(),
        at: Timestamp::from_micros(1),
        body: CommandBody::from(Order::new(node_id(), Action::power(target))),
    };
    world.state.apply(&command(1, PowerTarget::On)).0.unwrap();
    let (outcome, events) = world.state.apply(&command(2, PowerTarget::Off));
    assert!(matches!(outcome.unwrap_err().kind(), ErrorKind::CommandIdReused { .. }));
    assert!(events.is_empty());
}

#[test]
fn only_a_repeat_keeps_the_digest_of_a_manifest() {
    let mut world = World::available();
    let manifest_digest = Some("0123456789ab8def".to_owned());
    let applied = DeployOrder { manifest_digest: manifest_digest.clone(), ..deployment().into() };
    world.verb(Action::Deploy(Box::new(applied))).unwrap();
    let held = |world: &World| world.node().deployment.as_ref().unwrap().manifest_digest.clone();
    for (order, expected) in [(DeployOrder::repeat(), manifest_digest), (deployment().into(), None)]
    {
        world.settle();
        world.verb(Action::Rebuild(order)).unwrap();
        assert_eq!(held(&world), expected);
    }
}

#[test]
fn create_rejects_id_of_deleted_node() {
    let mut world = World::new();
    let delete = CommandBody::DeleteNode { node: node_id(), expected_version: None };
    world.expect(delete);
    let refused = world
        .send(CommandBody::CreateNode {
            node: node_id(),
            name: None,
            spec: Box::new(bessemer_domain::node::NodeSpec {
                driver: "fake".to_owned(),
                ..Default::default()
            }),
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        })
        .unwrap_err();
    assert!(refused.to_string().contains("deleted; ids are not reused"), "{refused}");
}

#[test]
fn http_download_requires_a_source_the_agent_can_read() {
    let mut world = World::available();
    let mut local = raw_over_http();
    local.image.as_mut().unwrap().source = "file:///srv/disk.raw".to_owned();
    let refused = world.verb(Action::Deploy(local.into())).unwrap_err();
    assert!(
        refused.to_string().starts_with("deployment.image.source `file:///srv/disk.raw` cannot be"),
        "{refused}"
    );
    world.verb(Action::Deploy(raw_over_http().into())).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert!(!world.events().any(|event| matches!(
        event,
        Event::StepStarted { step, .. } if step == "deploy.prepare_image"
    )));
}

#[test]
fn provide_without_cleaning_is_immediate() {
    let mut world = World::new();
    world.expect(CommandBody::UpdateNode {
        node: node_id(),
        expected_version: None,
        changes: vec![FieldChange::AutomatedClean(Some(false))],
    });
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
    deploy(&mut world);
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
}

#[test]
fn replaying_history_rebuilds_the_state() {
    let mut world = World::available();
    deploy(&mut world);
    world.settle();
    let mut replayed = State::default();
    for event in &world.history {
        assert_eq!(event.hash, replayed.tip().hash.chain(&event.bytes));
        replayed.evolve(event);
    }
    let (before, after) = (world.node(), replayed.node(node_id()).unwrap());
    assert_eq!(before, after);
    assert_eq!(world.state.tip(), replayed.tip());
    // The state also survives serialization, including its derived indexes.
    let stored = serde_json::to_vec(&world.state).unwrap();
    let read: State = serde_json::from_slice(&stored).unwrap();
    assert_eq!(serde_json::to_vec(&read).unwrap(), stored);
    assert_eq!(read.node_by_name(before.name.as_ref().unwrap()), Some(before));
    assert_eq!(read.owner(before), world.state.owner(before));
}
