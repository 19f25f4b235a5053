//! The nodes and commands of the table's rows.

use bessemer_domain::CommandBody;
use bessemer_domain::boot::BootInterface;
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::disk::RaidConfig;
use bessemer_domain::model::ids::{NodeId, PortId, RolloutId};
use bessemer_domain::network::port::PortChange;
use bessemer_domain::node::NodeSpec;
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::{RequestedStep, Step};
use bessemer_domain::rollout::{Limits, RolloutOptions, RolloutSpec, RolloutWork};
use bessemer_domain::site::SiteCommand;
use bessemer_proto::v1;
use bessemer_wire::deployment::spec_from_proto;
use serde_json::{Value, json};
use uuid::Uuid;

/// The key of a node's `extra` that says what goes wrong with its kexec.
pub(super) const KEXEC_FAULT: &str = "kexec_fault";

pub(super) const NODE: NodeId = NodeId::new(Uuid::from_u128(1));

pub(super) struct Scenario {
    pub(super) spec: NodeSpec,
    /// The last one is interrupted.
    pub(super) commands: Vec<CommandBody>,
    /// Whether the BMC leaves changes to the next boot.
    pub(super) stages_changes: bool,
    /// Whether the deployed system ignores the power button.
    pub(super) ignores_button: bool,
}

impl Scenario {
    fn then(mut self, verb: Action) -> Self {
        self.commands.push(provision(verb));
        self
    }

    fn with(mut self, change: impl FnOnce(&mut NodeSpec)) -> Self {
        change(&mut self.spec);
        self
    }

    fn staged(self) -> Self {
        Self { stages_changes: true, ..self }
    }
}

pub(super) fn provision(verb: Action) -> CommandBody {
    CommandBody::from(Order::new(NODE, verb))
}

fn step(name: &str, priority: u32, args: Value) -> RequestedStep {
    RequestedStep {
        step: name.to_owned(),
        args: serde_json::from_value(args).unwrap(),
        priority,
        limit_seconds: None,
    }
}

/// Steps without arguments, except for `wait`, in this order.
fn steps(names: &[&str]) -> Vec<RequestedStep> {
    let args = |name| if name == "wait" { json!({"seconds": 200}) } else { json!({}) };
    names.iter().zip(0..).map(|(name, index)| step(name, 95 - index, args(*name))).collect()
}

fn deployment(interface: DeployInterface, source: &str) -> Box<DeploymentSpec> {
    let image = v1::ImageSpec { source: source.to_owned(), ..Default::default() };
    let given = v1::DeploymentSpec { image: Some(image), ..Default::default() };
    Box::new(spec_from_proto(&given, interface).unwrap())
}

fn image() -> Box<DeploymentSpec> {
    deployment(DeployInterface::Direct, "file:///images/os.raw")
}

fn available() -> Scenario {
    verify().with(|spec| spec.automated_clean = Some(false)).then(Action::Provide)
}

pub(super) fn active() -> Scenario {
    available().then(Action::Deploy((*image()).into()))
}

/// A step of the BMC, followed by one that needs the agent.
fn bmc_step(name: &str, args: Value) -> Scenario {
    verify().then(Action::Clean(vec![
        Step::asked_for(step(name, 99, args)),
        Step::EraseDevicesMetadata,
    ]))
}

fn root_volume() -> Value {
    let volume =
        json!({"size_gb": 100, "raid_level": "1", "controller": "c1", "is_root_volume": true});
    json!({"logical_disks": [volume]})
}

fn raid(config: Value, steps: Vec<Step>) -> Scenario {
    let config = RaidConfig::read(serde_json::from_value(config).unwrap()).unwrap();
    verify().with(|spec| spec.target_raid_config = config).then(Action::Clean(steps))
}

fn firmware_images() -> Value {
    let image = |name| json!({"component": name, "url": "http://images/firmware.bin"});
    json!({"settings": [image("bmc"), image("bios")]})
}

pub(super) fn verify() -> Scenario {
    let spec = NodeSpec { driver: "redfish".to_owned(), ..NodeSpec::default() };
    Scenario { spec, commands: Vec::new(), stages_changes: false, ignores_button: false }
        .then(Action::Manage)
}

pub(super) fn adopt() -> Scenario {
    verify().then(Action::Adopt((*image()).into()))
}

pub(super) fn inspect() -> Scenario {
    verify().then(Action::Inspect)
}

pub(super) fn inspect_out_of_band() -> Scenario {
    inspect().with(|spec| spec.interfaces.extend([("inspect".to_owned(), "redfish".to_owned())]))
}

pub(super) fn clean() -> Scenario {
    verify().with(|spec| spec.erase_devices = true).then(Action::Provide)
}

pub(super) fn clean_with_fast_track() -> Scenario {
    clean().with(|spec| spec.driver_info.extend([("fast_track".to_owned(), true.into())]))
}

pub(super) fn provide_and_deploy() -> Scenario {
    let mut scenario = verify();
    scenario
        .commands
        .push(CommandBody::from(Order::new(NODE, Action::ProvideAndDeploy((*image()).into()))));
    scenario
}

pub(super) fn stage() -> Scenario {
    let mut scenario = available();
    scenario.commands.push(CommandBody::from(Order::new(NODE, Action::Stage((*image()).into()))));
    scenario
}

pub(super) fn direct() -> Scenario {
    direct_with_boot_timeout(Some(600))
}

pub(super) fn direct_with_boot_timeout(chosen: Option<u32>) -> Scenario {
    let mut spec = image();
    spec.config_drive = serde_json::from_value(json!({"meta_data": {}})).unwrap();
    spec.boot_timeout_seconds = chosen.or(Some(DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS));
    spec.has_exact_boot_timeout = chosen.is_some();
    let capabilities = ("capabilities".to_owned(), "boot_mode:uefi,secure_boot:true".into());
    available()
        .with(|spec| spec.properties.extend([capabilities]))
        .then(Action::Deploy((*spec).into()))
}

pub(super) fn direct_with_fast_track() -> Scenario {
    clean_with_fast_track().then(Action::Deploy((*image()).into()))
}

pub(super) fn kexec() -> Scenario {
    let mut spec = image();
    spec.config_drive = serde_json::from_value(json!({"meta_data": {}})).unwrap();
    available()
        .with(|spec| spec.driver_info.extend([("kexec".to_owned(), true.into())]))
        .then(Action::Deploy((*spec).into()))
}

pub(super) fn refused_kexec() -> Scenario {
    kexec().with(|spec| spec.extra.extend([(KEXEC_FAULT.to_owned(), "refused".into())]))
}

pub(super) fn silent_kexec() -> Scenario {
    kexec().with(|spec| spec.extra.extend([(KEXEC_FAULT.to_owned(), "silent".into())]))
}

pub(super) fn silent_kexec_without_power_off() -> Scenario {
    silent_kexec().with(|spec| spec.disable_power_off = true)
}

pub(super) fn rebuild() -> Scenario {
    active().then(Action::Rebuild(DeployOrder::repeat()))
}

pub(super) fn rebuild_without_power_off() -> Scenario {
    rebuild().with(|spec| spec.disable_power_off = true)
}

pub(super) fn ansible() -> Scenario {
    available().then(Action::Deploy(
        (*deployment(DeployInterface::Ansible, "file:///images/os.raw")).into(),
    ))
}

pub(super) fn bootc() -> Scenario {
    available()
        .then(Action::Deploy((*deployment(DeployInterface::Bootc, "oci://registry/os:1")).into()))
}

pub(super) fn anaconda() -> Scenario {
    available()
        .with(|spec| spec.boot_interface = Some(BootInterface::Ipxe))
        .then(Action::Deploy((*deployment(DeployInterface::Anaconda, "http://mirror/os/")).into()))
}

pub(super) fn ramdisk() -> Scenario {
    available().then(Action::Deploy(
        DeploymentSpec {
            image: None,
            deploy_interface: DeployInterface::Ramdisk,
            boot_iso: Some("file:///images/live.iso".to_owned()),
            ..*image()
        }
        .into(),
    ))
}

pub(super) fn custom_agent() -> Scenario {
    available().then(Action::Deploy(
        DeploymentSpec {
            image: None,
            deploy_interface: DeployInterface::CustomAgent,
            deploy_steps: steps(&["reboot", "burn_in", "power_off", "wait", "hold", "power_on"]),
            ..*image()
        }
        .into(),
    ))
}

pub(super) fn undeploy() -> Scenario {
    direct().then(Action::Undeploy)
}

pub(super) fn undeploy_without_power_off() -> Scenario {
    ramdisk().with(|spec| spec.disable_power_off = true).then(Action::Undeploy)
}

pub(super) fn rescue() -> Scenario {
    active().then(Action::Rescue { password_hash: "hash".to_owned() })
}

pub(super) fn unrescue() -> Scenario {
    rescue().then(Action::Unrescue)
}

pub(super) fn service() -> Scenario {
    active().then(Action::Service(steps(&["burn_in"])))
}

pub(super) fn service_without_agent() -> Scenario {
    active().then(Action::Service(steps(&["reboot", "wait", "power_off", "power_on"])))
}

pub(super) fn abort_service() -> Scenario {
    // The agent has to boot before the step is known to be missing.
    active().then(Action::Service(steps(&["not_offered"]))).then(Action::Abort)
}

pub(super) fn abort_service_of_untouched_system() -> Scenario {
    let unknown = json!({"settings": [{"name": "Unknown", "value": "on"}]});
    active()
        .then(Action::Service(vec![step("bios.apply_configuration", 1, unknown)]))
        .then(Action::Abort)
}

pub(super) fn software_raid() -> Scenario {
    let array = json!({"size_gb": "MAX", "raid_level": "1", "controller": "software"});
    raid(json!({"logical_disks": [array]}), vec![Step::DeleteRaid, Step::CreateRaid])
}

pub(super) fn staged_volumes() -> Scenario {
    raid(root_volume(), vec![Step::DeleteVolumes, Step::CreateVolumes]).staged()
}

pub(super) fn deleted_root_volume() -> Scenario {
    let hint = ("root_device".to_owned(), json!({"wwn_with_extension": "0x1"}));
    raid(root_volume(), vec![Step::DeleteVolumes, Step::EraseDevicesMetadata])
        .with(|spec| spec.properties.extend([hint]))
}

pub(super) fn replaced_volumes() -> Scenario {
    bmc_step(
        "raid.apply_configuration",
        json!({"raid_config": root_volume(), "delete_existing": true}),
    )
}

pub(super) fn immediate_bios_setting() -> Scenario {
    bmc_step("bios.apply_configuration", json!({"settings": [{"name": "Turbo", "value": "off"}]}))
}

pub(super) fn staged_bios_setting() -> Scenario {
    immediate_bios_setting().staged()
}

pub(super) fn bios_reset() -> Scenario {
    bmc_step("bios.factory_reset", json!({})).staged()
}

pub(super) fn secure_boot() -> Scenario {
    bmc_step("management.set_secure_boot", json!({"enabled": true})).staged()
}

pub(super) fn bmc_reset() -> Scenario {
    bmc_step("management.known_good_state", json!({}))
}

pub(super) fn firmware_update() -> Scenario {
    bmc_step("firmware.update", firmware_images()).staged()
}

pub(super) fn firmware_update_without_agent() -> Scenario {
    active().then(Action::Service(vec![step("firmware.update", 1, firmware_images())])).staged()
}

pub(super) fn service_of_a_stuck_system() -> Scenario {
    Scenario { ignores_button: true, ..service() }
}

pub(super) fn bmc_update_beside_a_system() -> Scenario {
    let image = json!({"component": "bmc", "url": "http://images/firmware.bin"});
    active()
        .then(Action::Service(vec![step("firmware.update", 1, json!({"settings": [image]}))]))
        .staged()
}

/// The second version of the BIOS needs the first.
pub(super) fn stepped_update() -> Scenario {
    let image = |version: &str| json!({"component": "bios", "url": format!("http://images/{version}"), "version": version});
    let images = json!({"settings": [image("2"), image("3")]});
    active().then(Action::Service(vec![step("firmware.update", 1, images)])).staged()
}

/// The system is stopped again while it boots, as in a rollout for a machine that was off.
pub(super) fn power_off_after_a_setting() -> Scenario {
    let setting = json!({"settings": [{"name": "Turbo", "value": "off"}]});
    let steps = vec![step("bios.apply_configuration", 2, setting), step("power_off", 1, json!({}))];
    active()
        .with(|spec| spec.driver_info.extend([("shutdown_seconds".to_owned(), 100.into())]))
        .then(Action::Service(steps))
}

/// A rollout of a setting and of two images.
pub(super) fn baseline() -> Scenario {
    let setting = json!({"settings": [{"name": "Turbo", "value": "off"}]});
    let steps = [
        step("bios.apply_configuration", 2, setting),
        step("firmware.update", 1, firmware_images()),
    ];
    let runbook = json!({"kind": "runbook", "name": "CUSTOM_A", "steps": steps});
    let mut options = RolloutOptions::default();
    options.runbooks.push(serde_json::from_value(runbook).unwrap());
    let mut scenario = active().with(|spec| spec.traits.extend("CUSTOM_A".parse())).staged();
    let limits = Limits { canary: 1, max_in_flight: 1, max_failed_percent: 0 };
    let rollout = CommandBody::CreateRollout {
        rollout: RolloutId::new(Uuid::from_u128(1)),
        spec: Box::new(RolloutSpec { limits, ..RolloutSpec::new(RolloutWork::Runbooks) }),
        nodes: vec![NODE],
        image_bytes: None,
        options,
    };
    scenario.commands.push(rollout);
    scenario
}

pub(super) fn deploy_on_tenant_network() -> Scenario {
    let interface = ("network".to_owned(), "ironic-networking".to_owned());
    let mut scenario = active().with(|spec| spec.interfaces.extend([interface]));
    scenario.commands.splice(0..0, network_setup());
    scenario
}

pub(super) fn rescue_on_tenant_network() -> Scenario {
    deploy_on_tenant_network().then(Action::Rescue { password_hash: "hash".to_owned() })
}

pub(super) fn undeploy_from_tenant_network() -> Scenario {
    deploy_on_tenant_network().with(|spec| spec.automated_clean = Some(true)).then(Action::Undeploy)
}

pub(super) const SERVICE_VLAN: u16 = 10;
pub(super) const TENANT_VLAN: u16 = 100;

/// The site's networks, and the node's link and VLAN.
fn network_setup() -> [CommandBody; 2] {
    let values = [
        ("url", "http://switches".to_owned()),
        ("idle_network", "access/native_vlan=999".to_owned()),
        ("provisioning_network", format!("access/native_vlan={SERVICE_VLAN}")),
    ];
    let values = values.map(|(key, value)| (format!("ironic_networking.{key}"), Some(value)));
    let link = json!({"switch_id": "02:00:00:00:00:01", "port_id": "p1"});
    let vlan = json!({"mode": "access", "native_vlan": TENANT_VLAN});
    let changes = vec![
        PortChange::LocalLinkConnection(serde_json::from_value(link).unwrap()),
        PortChange::ExtraKey("switchport".to_owned(), Some(vlan)),
    ];
    let port = PortId::new(Uuid::from_u128(1));
    [
        CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values: values.into() }] },
        CommandBody::UpdatePort { port, expected_version: None, changes },
    ]
}
