//! Verbs beside deploying: a machine is inspected, erased and adopted.

use std::time::Duration;

use bessemer_proto::v1::{
    CleanNodeRequest, DeployNodeRequest, GetNodeFirmwareRequest, PowerState, PowerTarget,
    RequestedStep, RescueNodeRequest, ServiceNodeRequest, SetNodePowerRequest,
};
use bessemer_testkit::redfish::{RedfishSimulator, SYSTEM};
use bessemer_testkit::{Cluster, Options, prost_struct, verb, wait_for};
use prost_types::value::Kind;
use prost_types::{ListValue, Struct, Value};
use serde_json::json;
use uuid::Uuid;

use crate::images::deployment;
use crate::power_sync::{managed, until};

const DISK_BYTES: u64 = 64 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_inspected_erased_and_adopted() {
    let cluster = Cluster::start(&Options { conductors: 2, ..Options::site() }).await.unwrap();
    let node = cluster.available_node("m", DISK_BYTES).await.unwrap();
    let disk = cluster.disk(&node);
    cluster.client.manage_node(verb("m")).await.unwrap();
    std::fs::write(&disk, vec![0xa5; DISK_BYTES as usize]).unwrap();

    cluster.client.inspect_node(verb("m")).await.unwrap();
    let inspected = cluster.until_state("m", "manageable").await.unwrap();
    let inventory = inspected.status.unwrap().inventory.unwrap();
    assert_eq!(inventory.disks[0].size_bytes, DISK_BYTES);
    assert!(std::fs::read(&disk).unwrap().iter().all(|byte| *byte == 0xa5), "it was touched");

    let clean = CleanNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "m".into(),
        version: 0,
        clean_steps: vec!["erase_devices".into()],
        ..CleanNodeRequest::default()
    };
    cluster.client.clean_node(clean).await.unwrap();
    cluster.until_state("m", "manageable").await.unwrap();
    assert!(std::fs::read(&disk).unwrap().iter().all(|byte| *byte == 0), "something is left");

    let adopt = DeployNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "m".into(),
        version: 0,
        deployment: Some(deployment(&cluster)),
    };
    cluster.client.adopt_node(adopt).await.unwrap();
    let adopted = cluster.until_state("m", "active").await.unwrap();
    let held = adopted.status.unwrap().deployment.unwrap();
    assert!(held.write.is_none(), "nothing was written");
    assert!(std::fs::read(&disk).unwrap().iter().all(|byte| *byte == 0), "it was touched");
}

/// Generous: the machine that runs the tests may be slow.
const LIMIT: Duration = Duration::from_secs(180);

fn step(step: &str) -> RequestedStep {
    RequestedStep { step: step.into(), ..RequestedStep::default() }
}

/// Reads a machine's BMC log or console output.
fn record(disk: &std::path::Path, name: &str) -> String {
    std::fs::read_to_string(disk.with_file_name(name)).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_rescued_serviced_and_held_and_keeps_its_deployment() {
    let options = Options { conductors: 2, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let node = cluster.available_node("m", crate::images::LARGE_DISK_BYTES).await.unwrap();
    let disk = cluster.disk(&node);
    cluster.deploy("m", deployment(&cluster)).await.unwrap();
    cluster.until_state("m", "active").await.unwrap();

    let rescue = RescueNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "m".into(),
        version: 0,
        rescue_password: "correct horse battery".into(),
    };
    cluster.client.rescue_node(rescue).await.unwrap();
    cluster.until_state("m", "rescue").await.unwrap();
    let hash = record(&disk, "memory/rescue-password-hash");
    assert!(hash.starts_with("$6$rounds="), "{hash}");
    for event in cluster.events("m").await.unwrap() {
        let record = String::from_utf8_lossy(&event.record);
        assert!(!record.contains("correct horse"), "the password is in history: {record}");
    }
    cluster.client.unrescue_node(verb("m")).await.unwrap();
    cluster.until_state("m", "active").await.unwrap();

    let service = ServiceNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "m".into(),
        version: 0,
        service_steps: vec![step("reboot"), step("hold"), step("wait")],
        runbook: String::new(),
    };
    cluster.client.service_node(service).await.unwrap();
    wait_for("the hold", LIMIT, async || {
        let node = cluster.node("m").await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap();
        if status.provision_state == "service hold" { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await
    .unwrap();
    cluster.client.unhold_node(verb("m")).await.unwrap();
    let active = cluster.until_state("m", "active").await.unwrap();
    let status = active.status.unwrap();
    let steps: Vec<_> = status.plan.unwrap().steps.into_iter().map(|step| step.name).collect();
    let expected = [
        "prepare_service",
        "reboot",
        "hold",
        "wait",
        "tear_down_service",
        "prepare_instance_boot",
        "boot_instance",
    ];
    assert_eq!(steps, expected);
    assert!(status.deployment.is_some());
    crate::images::assert_holds_image(&cluster, &node);
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_soft_power_off_and_nmi() {
    let options = Options { conductors: 2, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let disk = cluster.disk(&cluster.available_node("m", DISK_BYTES).await.unwrap());
    let power = |target: PowerTarget, limit_seconds| SetNodePowerRequest {
        command_id: Uuid::new_v4().to_string(),
        node: "m".into(),
        version: 0,
        target: target.into(),
        limit_seconds,
        boot_device: String::new(),
    };
    cluster.client.set_node_power(power(PowerTarget::On, 0)).await.unwrap();
    until_power(&cluster, PowerState::On, "").await;
    cluster.client.set_node_power(power(PowerTarget::Nmi, 0)).await.unwrap();
    wait_for("the NMI", LIMIT, async || {
        let console = record(&disk, "console.log");
        if console.ends_with("NMI\n") { Ok(()) } else { Err(console) }
    })
    .await
    .unwrap();
    // A soft power-off times out with an error if the machine ignores it, and otherwise succeeds.
    std::fs::write(disk.with_file_name("ignores_button"), "").unwrap();
    for (limit_seconds, state, said) in
        [(1, PowerState::On, "power soft off was given up"), (0, PowerState::Off, "")]
    {
        cluster.client.set_node_power(power(PowerTarget::SoftOff, limit_seconds)).await.unwrap();
        until_power(&cluster, state, said).await;
        std::fs::remove_file(disk.with_file_name("ignores_button")).ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_indicator_and_ejects_media_before_next_user() {
    const ISO: &str = "http://images/data.iso";
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let disk = cluster.disk(&cluster.available_node("m", DISK_BYTES).await.unwrap());
    let node = |arguments: &[&str]| {
        let output = cluster.bessemer(&[1], &[&["node"], arguments].concat()).unwrap();
        let said =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        if output.status.success() { Ok(said.into_owned()) } else { Err(said.into_owned()) }
    };
    node(&["indicator", "blinking", "m", "--wait"]).unwrap();
    node(&["media", "m", "--attach", ISO, "--wait"]).unwrap();
    assert_eq!([record(&disk, "indicator"), record(&disk, "cd")], ["Blinking", ISO]);
    let shown = node(&["show", "m"]).unwrap();
    assert!(shown.contains("blinking") && shown.contains(ISO), "{shown}");
    // A `noop` deployment makes no BMC requests of its own.
    node(&["deploy", "m", "--deploy-interface", "noop", "--wait"]).unwrap();
    assert_eq!(record(&disk, "cd"), "");
    assert!(!node(&["show", "m"]).unwrap().contains(ISO));

    // A BMC without an indicator.
    let bmc = RedfishSimulator::start(1).unwrap().bmcs()[0].clone();
    managed(&cluster, &bmc).await;
    let refused = node(&["indicator", "on", "m1", "--wait"]).unwrap_err();
    assert!(refused.contains("has an indicator"), "{refused}");
}

/// The conductor dies while it waits for the BMC's answer.
#[tokio::test(flavor = "multi_thread")]
async fn takeover_does_not_resend_nmi() {
    const RESETS: &str = "/Actions/#ComputerSystem.Reset/ResetType@Redfish.AllowableValues";
    let options = Options::site();
    let mut cluster = Cluster::start(&options).await.unwrap();
    let bmc = RedfishSimulator::start(1).unwrap().bmcs()[0].clone();
    managed(&cluster, &bmc).await;
    bmc.bend(SYSTEM, "/PowerState", json!("On"));
    bmc.bend(SYSTEM, RESETS, json!(["Nmi"]));
    bmc.service().latency = Duration::from_secs(5);
    let nmi = SetNodePowerRequest {
        node: "m1".into(),
        target: PowerTarget::Nmi.into(),
        ..SetNodePowerRequest::default()
    };
    cluster.client.set_node_power(nmi).await.unwrap();
    let sent = || bmc.orders().iter().filter(|order| order.contains("Nmi")).count();
    wait_for("the NMI", LIMIT, async || if sent() == 1 { Ok(()) } else { Err(String::new()) })
        .await
        .unwrap();
    cluster.conductors[0].kill();
    bmc.service().latency = Duration::ZERO;
    cluster.conductors[0].restart().unwrap();
    until(&cluster, "word of the NMI", |it| it.last_error.contains("may have been sent")).await;
    assert_eq!(sent(), 1);
}

async fn until_power(cluster: &Cluster, state: PowerState, said: &str) {
    wait_for("end of the power change", LIMIT, async || {
        let node = cluster.node("m").await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap();
        let is_over = status.target_power_state() == PowerState::Unspecified;
        let is_so = status.power_state() == state && status.last_error.contains(said);
        if is_over && is_so { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await
    .unwrap();
}

/// One setting, as the arguments of a firmware step.
fn settings(setting: Struct) -> Struct {
    let setting = Value { kind: Some(Kind::StructValue(setting)) };
    let list = Value { kind: Some(Kind::ListValue(ListValue { values: vec![setting] })) };
    Struct { fields: [("settings".to_owned(), list)].into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_configures_and_updates_firmware_out_of_band() {
    let options = Options { conductors: 2, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let node = cluster.available_node("m", DISK_BYTES).await.unwrap();
    let disk = cluster.disk(&node);
    cluster.client.manage_node(verb("m")).await.unwrap();
    cluster.client.inspect_node(verb("m")).await.unwrap();
    cluster.until_state("m", "manageable").await.unwrap();
    let told = async || {
        let request = GetNodeFirmwareRequest { node: "m".into() };
        let told = cluster.client.get_node_firmware(request).await.unwrap();
        let turbo = told.bios.unwrap().fields["ProcTurboMode"].kind.clone();
        let bios = told.components.into_iter().find(|part| part.name == "BIOS").unwrap();
        (turbo, bios.version)
    };
    let text = |text: &str| Some(Kind::StringValue(text.to_owned()));
    assert_eq!(told().await, (text("Enabled"), "1.0".to_owned()));

    let clean = async |name: &str, setting: [(&str, &str); 2]| {
        let (interface, step) = name.split_once('.').unwrap();
        let step = RequestedStep {
            interface: interface.into(),
            step: step.into(),
            args: Some(settings(prost_struct(setting))),
            ..RequestedStep::default()
        };
        let clean = CleanNodeRequest {
            command_id: Uuid::new_v4().to_string(),
            node: "m".into(),
            plugin_steps: vec![step],
            ..CleanNodeRequest::default()
        };
        cluster.client.clean_node(clean).await.unwrap();
    };
    clean("bios.apply_configuration", [("name", "ProcTurboMode"), ("value", "Disabled")]).await;
    cluster.until_state("m", "manageable").await.unwrap();
    assert_eq!(told().await, (text("Disabled"), "1.0".to_owned()));
    clean("firmware.update", [("component", "BIOS"), ("url", "http://mirror/2.0")]).await;
    let cleaned = cluster.until_state("m", "manageable").await.unwrap();
    assert_eq!(told().await, (text("Disabled"), "2.0".to_owned()));
    assert!(!record(&disk, "orders.log").lines().last().unwrap().contains("Ramdisk"));
    let status = cleaned.status.unwrap();
    assert_eq!(status.power_state, i32::from(PowerState::On));

    clean("bios.apply_configuration", [("name", "Turbo"), ("value", "1")]).await;
    let failed = cluster.until_state("m", "clean failed").await.unwrap().status.unwrap();
    assert!(failed.last_error.contains("has no setting `Turbo`"), "{}", failed.last_error);

    let setup = SetNodePowerRequest {
        node: "m".into(),
        target: PowerTarget::Reboot.into(),
        boot_device: "setup".into(),
        ..SetNodePowerRequest::default()
    };
    cluster.client.set_node_power(setup).await.unwrap();
    wait_for("the menus", LIMIT, async || {
        let console = record(&disk, "console.log");
        if console.ends_with("in the menus of its firmware\n") { Ok(()) } else { Err(console) }
    })
    .await
    .unwrap();
}
