//! The scenarios from which the frozen files were generated. Together they cover every kind of
//! command and event.

use std::collections::BTreeSet;

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::bmc::{BootOnce, ManagementChange, PowerState, PowerTarget};
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::{ConfigDrive, DeployInterface, DeploymentSpec, InstallerStatus};
use bessemer_domain::disk::RaidConfig;
use bessemer_domain::firmware::FirmwareStep;
use bessemer_domain::identity::{BootChangeCause, MachineFact, SystemIdentity};
use bessemer_domain::inspection::InspectionRuleSpec;
use bessemer_domain::machine::outcome::RETENTION;
use bessemer_domain::model::ids::{
    AllocationId, ChassisId, ConductorId, Incarnation, InspectionRuleId, NodeName, PortId,
    TemplateId,
};
use bessemer_domain::network::port::{PortChange, PortSpec};
use bessemer_domain::network::portgroup::PortgroupSpec;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::template::{TemplateKind, TemplateSpec};
use bessemer_domain::plan::{Inspected, RequestedStep, Step, StepReport, StepResult};
use bessemer_domain::resource::Edit;
use bessemer_domain::resource::chassis::ChassisSpec;
use bessemer_domain::resource::volume::VolumeConnectorSpec;
use bessemer_domain::rollout::{HealthCheckKind, RolloutOptions, RolloutSpec, RolloutVerb};
use serde_json::json;
use strum::VariantArray;
use uuid::Uuid;

use crate::inspection::big;
use crate::management::{self, BLINK, attach};
use crate::portgroups::{group, group_id};
use crate::repeats::late_retry;
use crate::rollouts::{self, fleet};
use crate::volumes;
use crate::world::{
    World, anaconda, bootc, custom_agent, deployment, firmware, inventory, ipmi_node_id, node_id,
    ramdisk, raw_over_http, requested,
};

/// The directory of a scenario's frozen files, and the function that builds the scenario.
type Scenario = (&'static str, fn() -> World);

pub(crate) const SCENARIOS: [Scenario; 58] = [
    ("fitness", crate::fitness::scenario),
    ("members", crate::members::scenario),
    ("logins", crate::logins::scenario),
    ("declared_systems", crate::orders::declared_systems::scenario),
    ("left_systems", crate::orders::left_systems::scenario),
    ("resealed_requests", crate::orders::config_drives::scenario),
    ("runbook_rollout", crate::runbook_rollouts::scenario),
    ("bmc_facts", crate::boot_mode::scenario),
    ("config_drives", crate::orders::config_drives::scenario),
    ("ended_allocations", crate::shares::ended_allocations),
    ("tenures", crate::tenures::scenario),
    ("system_disks", crate::orders::system_disks::scenario),
    ("observed_nodes", crate::observe_only::scenario),
    ("allocation_groups", crate::allocation_groups::scenario),
    ("deadlines", crate::deadlines::scenario),
    ("orders", crate::orders::scenario),
    ("surveys", crate::surveys::scenario),
    ("refused_previews", crate::previews::refused_scenario),
    ("previews", crate::previews::scenario),
    ("image_digests", crate::image_digests::scenario),
    ("handovers", crate::handovers::scenario),
    ("url_secrets", crate::url_secrets::scenario),
    ("networks", crate::networks::scenario),
    ("erasure", crate::erasure::scenario),
    ("clock", crate::clock::scenario),
    ("hosts", crate::hosts::scenario),
    ("site", crate::site::scenario),
    ("facts", crate::node_record::scenario),
    ("occupants", crate::occupants::scenario),
    ("shared_bmc", crate::shared_bmc::scenario),
    ("provide_and_deploy", crate::provide_and_deploy::scenario),
    ("checkpoints", crate::checkpoints::scenario),
    ("standby", crate::standby::scenario),
    ("first", lifecycle),
    ("rescue", rescue_scenario),
    ("allocation", allocation_scenario),
    ("template", template_scenario),
    ("power_sync", power_sync_scenario),
    ("installer", installer_scenario),
    ("inspection", inspection_scenario),
    ("raid", raid_scenario),
    ("firmware", firmware_scenario),
    ("portgroup", portgroup_scenario),
    ("volume", volume_scenario),
    ("chassis", chassis_scenario),
    ("upgrade", upgrade_scenario),
    ("rollout", rollout_scenario),
    ("health_check", health_check_scenario),
    ("nmi", nmi_scenario),
    ("late_repeat", late_repeat_scenario),
    ("management", management_scenario),
    ("deploy_interfaces", every_deploy_interface),
    ("machine", recorded_machine),
    ("bmc_reports", reported_by_bmc),
    ("reported_boot", crate::extended_deployments::reported_boot),
    ("started_by_kexec", crate::kexec::started_by_kexec),
    ("extended_deployments", crate::extended_deployments::scenario),
    ("firmware_readings", crate::runbook_rollouts::readings_scenario),
];

fn conductor(name: &str) -> ConductorId {
    ConductorId::try_new(name).unwrap()
}

fn incarnation(number: u128) -> Incarnation {
    Incarnation::new(Uuid::from_u128(number))
}

fn power(target: PowerTarget) -> CommandBody {
    CommandBody::from(Order::new(node_id(), Action::power(target)))
}

fn maintenance(reason: Option<&str>) -> CommandBody {
    let reason = reason.map(str::to_owned);
    CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason }
}

/// A node's lifecycle from creation to deletion, with failures, aborts and conductor changes.
fn lifecycle() -> World {
    let mut world = World::new();
    let changes = vec![FieldChange::Description("rack 7".to_owned())];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    let port = PortId::new(Uuid::from_u128(77));
    let spec = PortSpec {
        physical_network: "provisioning".to_owned(),
        ..PortSpec::new(node_id(), "52:54:00:00:00:07".parse().unwrap())
    };
    world.expect(CommandBody::CreatePort { port, spec: Box::new(spec) });
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    world.settle();
    world.expect(maintenance(Some("fan")));
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap_err();
    world.expect(maintenance(None));

    world.verb(Action::Deploy(deployment().into())).unwrap();
    world.register("c2", 2);
    world.expect(CommandBody::DrainConductor { conductor: conductor("c1"), force: true });
    assert!(world.work(), "c1 releases the node");
    world.expect(CommandBody::ResumeConductor { conductor: conductor("c1") });
    let (lost, process) = (conductor("c2"), incarnation(2));
    world.expect(CommandBody::ExpireConductor { conductor: lost, incarnation: process });
    world.begin(Step::Deploy);
    let bind = || {
        let token_digest = "ab".repeat(32);
        CommandBody::BindAgent { node: node_id(), token_digest, held_digest: None }
    };
    world.expect(bind());
    let epoch = world.node().epoch();
    world.expect(CommandBody::ResetAgent { node: node_id(), epoch });
    world.expect(bind());
    world.settle();
    world.expect(power(PowerTarget::Off));
    world.settle();
    world.expect(power(PowerTarget::On));
    let (epoch, result) = (world.node().epoch(), Err("the BMC is silent".to_owned()));
    world.expect(CommandBody::ReportPower { node: node_id(), epoch, requested_at: None, result });
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::WriteImage);
    let (reason, message) = ("DISK_FAILED".to_owned(), "no space".to_owned());
    world.report(StepReport::Failed { reason, message });
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Provide).unwrap();
    world.begin(Step::EraseDevicesMetadata);
    world.verb(Action::Abort).unwrap();
    world.verb(Action::Manage).unwrap();
    world.expect(CommandBody::DeletePort { port });
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
    let (gone, process) = (conductor("c1"), incarnation(1));
    world.expect(CommandBody::UnregisterConductor { conductor: gone, incarnation: process });
    world
}

/// Raising the feature level.
fn upgrade_scenario() -> World {
    World::new()
}

/// Rescue, service and holds.
fn rescue_scenario() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    world.settle();
    let deploy_steps = vec![requested("hold", 50), requested("reboot", 45)];
    let spec = DeploymentSpec { deploy_steps, ..deployment() };
    world.verb(Action::Deploy(spec.into())).unwrap();
    world.begin(Step::asked_for(requested("hold", 50)));
    world.verb(Action::Unhold).unwrap();
    world.settle();
    let changes = vec![
        FieldChange::Protected(true),
        FieldChange::ProtectedReason("the database".to_owned()),
        FieldChange::Trait("CUSTOM_GPU".parse().unwrap(), true),
        FieldChange::Lessee("p".to_owned()),
        FieldChange::Shard("s".to_owned()),
        FieldChange::RetiredReason(String::new()),
    ];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world.verb(Action::Rescue { password_hash: "$6$salt$hash".to_owned() }).unwrap();
    world.settle();
    world.verb(Action::Unrescue).unwrap();
    world.settle();
    world.verb(Action::Service(vec![requested("burn_in", 90)])).unwrap();
    world.begin(Step::PrepareService);
    world.verb(Action::Abort).unwrap();
    world.settle();
    world.verb(Action::Abort).unwrap();
    world.settle();
    world.expect(CommandBody::from(Order::new(
        node_id(),
        Action::Power {
            target: PowerTarget::SoftReboot,
            limit_seconds: Some(60),
            boot_device: None,
        },
    )));
    world
}

/// Allocations.
fn allocation_scenario() -> World {
    let mut world = World::new();
    let changes = vec![
        FieldChange::ResourceClass("gold".to_owned()),
        FieldChange::AutomatedClean(Some(false)),
    ];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    let mut allocate = |number, name: &str, node| {
        let allocation = AllocationId::new(Uuid::from_u128(number));
        let spec = AllocationSpec {
            name: Some(NodeName::try_new(name).unwrap()),
            resource_class: "gold".to_owned(),
            ..AllocationSpec::default()
        };
        let spec = Box::new(spec);
        world.expect(CommandBody::CreateAllocation { allocation, spec, node });
        allocation
    };
    let first = allocate(0x501, "first", None);
    allocate(0x502, "none-left", None);
    world.expect(CommandBody::DeleteAllocation { allocation: first });
    world.verb(Action::Deploy(deployment().into())).unwrap();
    world.settle();
    let spec = Box::new(AllocationSpec::default());
    let (allocation, node) = (AllocationId::new(Uuid::from_u128(0x503)), Some(node_id()));
    world.expect(CommandBody::CreateAllocation { allocation, spec, node });
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    world
}

/// Deploy templates and runbooks.
fn template_scenario() -> World {
    let mut world = World::new();
    let template = TemplateId::new(Uuid::from_u128(0x601));
    let spec = TemplateSpec {
        public: None,
        defer_checks: false,
        orders: Vec::new(),
        kind: TemplateKind::Runbook,
        name: "CUSTOM_BURN_IN".parse().unwrap(),
        description: "two days".to_owned(),
        steps: vec![requested("burn_in", 90)],
        traits: BTreeSet::from(["CUSTOM_GPU".parse().unwrap()]),
        owner: "ops".to_owned(),
        extra: serde_json::Map::new(),
    };
    world.expect(CommandBody::CreateTemplate { template, spec: Box::new(spec.clone()) });
    let spec = Box::new(TemplateSpec { description: "three days".to_owned(), ..spec });
    let expected_version = Some(1);
    world.expect(CommandBody::UpdateTemplate { template, expected_version, spec });
    world.expect(CommandBody::DeleteTemplate { template });
    world
}

/// Power sync of nodes that have no pending work.
fn power_sync_scenario() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    let silent = || Err("the BMC is silent".to_owned());
    for (seen, force) in
        [(Ok(PowerState::On), false), (Ok(PowerState::Off), true), (silent(), false)]
    {
        let (conductor, incarnation) = (conductor("c1"), incarnation(1));
        let (node, version) = (node_id(), world.node().version);
        let sync = CommandBody::SyncPower { node, version, conductor, incarnation, seen, force };
        world.expect(sync);
        world.settle();
    }
    world
}

/// Installer reports.
fn installer_scenario() -> World {
    let mut world = World::with_ipmi();
    let report = |status, message: &str| CommandBody::ReportInstaller {
        node: ipmi_node_id(),
        token_digest: "ab".repeat(32),
        status,
        message: message.to_owned(),
    };
    world.verb(Action::Deploy(anaconda().into())).unwrap();
    world.begin(Step::RunInstaller);
    world.expect(report(InstallerStatus::Fetched, ""));
    let epoch = world.node().epoch();
    world.expect(CommandBody::ResetAgent { node: ipmi_node_id(), epoch });
    world.expect(report(InstallerStatus::Fetched, ""));
    world.expect(report(InstallerStatus::Start, "begins"));
    world.expect(report(InstallerStatus::End, "is installed"));
    world.settle();
    world
}

/// Inspection rules.
fn inspection_scenario() -> World {
    let mut world = World::new();
    let rule = InspectionRuleId::new(Uuid::from_u128(0x701));
    let spec = big();
    world.expect(CommandBody::CreateInspectionRule { rule, spec: Box::new(spec.clone()) });
    let spec = Box::new(InspectionRuleSpec { priority: 7, ..spec });
    world.expect(CommandBody::UpdateInspectionRule { rule, expected_version: Some(1), spec });
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    let inspected = Inspected {
        inventory: inventory(64 << 30),
        changes: vec![FieldChange::ResourceClass("big".to_owned())],
        ports: vec![(PortId::new(Uuid::from_u128(0x702)), "52:54:00:00:00:09".parse().unwrap())],
        firmware: None,
    };
    let result = StepResult::Inspected(Box::new(inspected));
    world.report(StepReport::Completed(Box::new(result)));
    world.settle();
    world.expect(CommandBody::DeleteInspectionRule { rule });
    world
}

/// Software RAID and networks without DHCP.
fn raid_scenario() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    let object = |json: serde_json::Value| json.as_object().unwrap().clone();
    let raid = object(json!({"logical_disks": [
        {"size_gb": 100, "raid_level": "1", "physical_disks": [{"serial": "A"}, {"serial": "B"}]},
        {"size_gb": "MAX", "raid_level": "1+0"},
    ]}));
    let network = object(json!({
        "links": [{"id": "card", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01"}],
        "networks": [{"type": "ipv4", "link": "card", "ip_address": "192.0.2.5/24"}],
    }));
    let changes = vec![
        FieldChange::TargetRaidConfig(RaidConfig::read(raid).unwrap()),
        FieldChange::NetworkData(network),
    ];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world.verb(Action::Clean(vec![Step::CreateRaid])).unwrap();
    world.settle();
    world.verb(Action::Clean(vec![Step::DeleteRaid, Step::EraseDevices])).unwrap();
    world.begin(Step::EraseDevices);
    world
}

/// Firmware steps, one-time boot devices and port updates.
fn firmware_scenario() -> World {
    let mut world = World::new();
    let port = PortId::new(Uuid::from_u128(0x801));
    let address = |last: u8| format!("52:54:00:00:00:{last:02}").parse().unwrap();
    let spec = Box::new(PortSpec::new(node_id(), address(1)));
    world.expect(CommandBody::CreatePort { port, spec });
    let changes = vec![
        PortChange::Address(address(2)),
        PortChange::PxeEnabled(false),
        PortChange::PhysicalNetwork("provisioning".to_owned()),
        PortChange::Extra(serde_json::Map::new()),
        PortChange::ExtraKey("rack".to_owned(), Some(json!(7))),
    ];
    world.expect(CommandBody::UpdatePort { port, expected_version: Some(1), changes });
    world.verb(Action::Manage).unwrap();
    world.settle();
    for device in BootOnce::VARIANTS {
        world.expect(CommandBody::from(Order::new(
            node_id(),
            Action::Power {
                target: PowerTarget::Reboot,
                limit_seconds: None,
                boot_device: Some(*device),
            },
        )));
        world.settle();
    }
    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    let inspected = Inspected {
        inventory: inventory(64 << 30),
        changes: Vec::new(),
        ports: Vec::new(),
        firmware: Some(firmware("1.0")),
    };
    world.report(StepReport::Completed(Box::new(StepResult::Inspected(Box::new(inspected)))));
    world.settle();
    let steps = FirmwareStep::NAMES.iter().zip([
        json!({"settings": [{"name": "ProcTurboMode", "value": "Disabled"}]}),
        json!({}),
        json!({"settings": [{"component": "bios", "url": "http://mirror/bios", "wait": 5}]}),
        json!({"enabled": true}),
    ]);
    let steps = steps.map(|(name, args)| {
        let args = args.as_object().unwrap().clone();
        Step::asked_for(RequestedStep { args, ..requested(name, 90) })
    });
    world.verb(Action::Clean(steps.collect())).unwrap();
    world.settle();
    world
}

/// Port groups, and the rest of Ironic's port fields.
fn portgroup_scenario() -> World {
    let mut world = World::new();
    let (id, port) = (group_id(0x901), PortId::new(Uuid::from_u128(0x902)));
    let object = |json: serde_json::Value| json.as_object().unwrap().clone();
    let spec = PortgroupSpec {
        address: Some("52:54:00:00:00:0a".parse().unwrap()),
        properties: object(json!({"miimon": 100})),
        category: "hsn".to_owned(),
        extra: object(json!({"rack": 7})),
        ..group(node_id(), "bond0")
    };
    let create = Edit::Create { id, spec: Box::new(spec.clone()) };
    world.expect(CommandBody::Portgroup(create));
    let address = "52:54:00:00:00:01".parse().unwrap();
    let spec_of_port = Box::new(PortSpec::new(node_id(), address));
    world.expect(CommandBody::CreatePort { port, spec: spec_of_port });
    let link = json!({"switch_id": "0a:1b:2c:3d:4e:5f", "port_id": "Ethernet3/1"});
    let changes = vec![
        PortChange::Name(Some(NodeName::try_new("eth0").unwrap())),
        PortChange::Description("left".to_owned()),
        PortChange::Portgroup(Some(id)),
        PortChange::LocalLinkConnection(object(link)),
        PortChange::IsSmartnic(true),
        PortChange::Vendor("v".to_owned()),
        PortChange::Category("hsn".to_owned()),
        PortChange::AvailableForDynamicPortgroup(Some(false)),
    ];
    world.expect(CommandBody::UpdatePort { port, expected_version: None, changes });
    let spec = Box::new(PortgroupSpec { physical_network: "storage".to_owned(), ..spec });
    let update = Edit::Update { id, expected_version: Some(1), spec };
    world.expect(CommandBody::Portgroup(update));
    world.expect(CommandBody::DeletePort { port });
    world.expect(CommandBody::Portgroup(Edit::Delete { id }));
    world
}

/// Volume connectors and targets.
fn volume_scenario() -> World {
    let mut world = World::new();
    let id = volumes::connector_id(0xa01);
    let spec = volumes::connector();
    let changed = VolumeConnectorSpec { connector_id: "other".to_owned(), ..spec.clone() };
    for edit in [
        Edit::Create { id, spec: Box::new(spec) },
        Edit::Update { id, expected_version: Some(1), spec: Box::new(changed) },
        Edit::Delete { id },
    ] {
        world.expect(CommandBody::VolumeConnector(edit));
    }
    let id = volumes::target_id(0xa02);
    for edit in [
        Edit::Create { id, spec: Box::new(volumes::target(0)) },
        Edit::Update { id, expected_version: Some(1), spec: Box::new(volumes::target(1)) },
        Edit::Delete { id },
    ] {
        world.expect(CommandBody::VolumeTarget(edit));
    }
    world
}

/// Chassis.
fn chassis_scenario() -> World {
    let mut world = World::new();
    let id = ChassisId::new(Uuid::from_u128(0xb01));
    let described = |text: &str| {
        let extra = serde_json::Map::from_iter([("unit".to_owned(), 12.into())]);
        Box::new(ChassisSpec { description: text.to_owned(), extra })
    };
    world.expect(CommandBody::Chassis(Edit::Create { id, spec: described("rack 7") }));
    let spec = described("rack 8");
    world.expect(CommandBody::Chassis(Edit::Update { id, expected_version: Some(1), spec }));
    for chassis in [Some(id), None] {
        let changes = vec![FieldChange::Chassis(chassis)];
        world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    }
    world.expect(CommandBody::Chassis(Edit::Delete { id }));
    world
}

/// Rollouts.
fn rollout_scenario() -> World {
    let (mut world, nodes) = fleet(3);
    let reason = Some("fan".to_owned());
    world.expect(CommandBody::SetMaintenance { node: nodes[2], expected_version: None, reason });
    let check = HealthCheckKind::Url("http://{name}/health".to_owned());
    let spec = RolloutSpec {
        name: Some(NodeName::try_new("weekly").unwrap()),
        ..rollouts::checked(check, rollouts::spec(1, 2, 50))
    };
    world.expect(CommandBody::CreateRollout {
        rollout: rollouts::id(1),
        spec: Box::new(spec),
        nodes: nodes.clone(),
        image_bytes: Some(1 << 30),
        options: RolloutOptions::default(),
    });
    rollouts::fail(&mut world, nodes[0]);
    rollouts::steer(&mut world, RolloutVerb::Resume).unwrap();
    rollouts::steer(&mut world, RolloutVerb::Pause).unwrap();
    rollouts::succeed(&mut world, nodes[1]);
    world.expect(CommandBody::ReportHealth {
        rollout: rollouts::id(1),
        node: nodes[1],
        conductor: conductor("c1"),
        incarnation: incarnation(1),
        failure: None,
    });
    // Enough rollouts for the first one to be pruned.
    let again = RolloutSpec { work: rollouts::rebuild(), ..rollouts::spec(1, 1, 0) };
    for number in 2..22 {
        rollouts::create(&mut world, number, &again, &nodes[1..2]).unwrap();
        rollouts::succeed(&mut world, nodes[1]);
    }
    world
}

/// Health checks by command and by call-back.
fn health_check_scenario() -> World {
    let (mut world, nodes) = fleet(2);
    let command = HealthCheckKind::Command("web-answers".to_owned());
    for (number, kind) in [(1, command), (2, HealthCheckKind::CallBack {})] {
        let (spec, node) = (rollouts::checked(kind, rollouts::spec(1, 1, 0)), nodes[number - 1]);
        rollouts::create(&mut world, number as u128, &spec, &[node]).unwrap();
        rollouts::succeed(&mut world, node);
    }
    let (rollout, node) = (rollouts::id(2), nodes[1]);
    world.expect(CommandBody::CallBack { rollout, node, failure: None });
    world
}

/// An NMI, which is sent at most once.
fn nmi_scenario() -> World {
    let mut world = World::active(deployment());
    world.expect(power(PowerTarget::Nmi));
    let (node, epoch) = (node_id(), world.node().epoch());
    let requested_at = world.node().power.request.as_ref().unwrap().since;
    world.expect(CommandBody::BeginPower { node, epoch, requested_at });
    world
}

/// Feature level 2: a late retry is rejected.
fn late_repeat_scenario() -> World {
    let (mut world, repeat) = late_retry(1, RETENTION * 2);
    world.apply(repeat).unwrap_err();
    world
}

/// Feature level 4: the indicator, virtual media and allocation updates.
fn management_scenario() -> World {
    let mut world = World::active(deployment());
    management::set_management(&mut world, BLINK).unwrap();
    let request = world.node().management.requests[0].clone();
    management::report(&mut world, request, Some("the BMC has no indicator"));
    management::set_management(&mut world, attach()).unwrap();
    world.settle();
    let (allocation, spec) = (AllocationId::new(Uuid::from_u128(0x501)), Box::default());
    world.expect(CommandBody::CreateAllocation { allocation, spec, node: Some(node_id()) });
    let (name, extra) = (NodeName::try_new("web").ok(), [("a".to_owned(), json!(1))]);
    let (extra, expected_version) = (extra.into_iter().collect(), Some(1));
    world.expect(CommandBody::UpdateAllocation { allocation, expected_version, name, extra });
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world
}

/// A deployment with each deploy interface, with a config drive where the interface accepts one.
fn every_deploy_interface() -> World {
    let object = |value: serde_json::Value| value.as_object().cloned();
    let drive = ConfigDrive {
        meta_data: object(json!({"hostname": "größer", "public_keys": {"a": "ssh-ed25519 AAAA"}}))
            .unwrap(),
        network_data: object(json!({"links": [], "networks": [], "services": []})),
        user_data: Some("I2Nsb3VkLWNvbmZpZwo=".to_owned()),
        vendor_data: object(json!({"ratio": 2.5, "nothing": null})),
        files: Vec::new(),
    };
    let by = |deploy_interface| DeploymentSpec { deploy_interface, ..deployment() };
    let root_device = [("serial".to_owned(), "S3Z".to_owned())].into();
    let specs = [
        DeploymentSpec { root_device, ..deployment() },
        raw_over_http(),
        custom_agent(),
        ramdisk(),
        by(DeployInterface::Ansible),
        bootc(),
        by(DeployInterface::Autodetect),
    ];
    let with_drive = |spec| DeploymentSpec { config_drive: Some(drive.clone()), ..spec };
    let mut world = World::with_ipmi();
    let deploy = |world: &mut World, spec: DeploymentSpec| {
        world.verb(Action::Deploy(spec.into())).unwrap();
        world.settle();
        world.verb(Action::Undeploy).unwrap();
        world.settle();
    };
    deploy(&mut world, with_drive(anaconda()));
    world.subject = node_id();
    for verb in [Action::Manage, Action::Provide] {
        world.verb(verb).unwrap();
        world.settle();
    }
    for spec in specs.map(with_drive).into_iter().chain([by(DeployInterface::Noop)]) {
        deploy(&mut world, spec);
    }
    world.verb(Action::Deploy(with_drive(deployment()).into())).unwrap();
    world
}

/// A machine's identity and boot settings, as conductors report them and operators change them.
fn recorded_machine() -> World {
    let mut world = World::active(deployment());
    world.record(vec![
        MachineFact::Identity(SystemIdentity::new(
            "4C4C4544-0042-3510-8052-B4C04F564433",
            ["B5R4VD3"],
        )),
        MachineFact::BootToken("ab".repeat(32)),
        MachineFact::BootMode(BootMode::Bios, BootChangeCause::Observed),
        MachineFact::SecureBoot(true, BootChangeCause::Deployment),
    ]);
    management::set_management(&mut world, ManagementChange::BootMode(BootMode::Uefi)).unwrap();
    management::set_management(&mut world, ManagementChange::SecureBoot(false)).unwrap();
    world.settle();
    world.expect(CommandBody::RecordLookupConflict {
        nodes: vec![node_id()],
        message: "another machine".to_owned(),
    });
    world
}

/// A model, a change of health, and controller RAID.
fn reported_by_bmc() -> World {
    use bessemer_domain::identity::{MachineHealth, MachineModel};

    let mut world = World::available();
    let model = MachineModel {
        vendor: "Example".to_owned(),
        product: "One".to_owned(),
        architecture: "aarch64".to_owned(),
    };
    world.record(vec![MachineFact::Model(model), MachineFact::Health(MachineHealth::Ok)]);
    world.expect(CommandBody::SyncHealth {
        node: node_id(),
        conductor: ConductorId::try_new("c1").unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(1)),
        health: MachineHealth::Critical,
        cause: None,
    });
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Clean(vec![Step::DeleteVolumes])).unwrap();
    world.settle();
    world
}
