//! Firmware: settings, secure boot, versions and updates.

use bessemer_hardware::{Bmc, Firmware, FirmwareChange, HardwareError, Update, Written, unclaimed};
use bessemer_testkit::redfish::BIOS;
use serde_json::{Map, Value, json};

use super::server::{SYSTEM, Server, retry};

const LOOK: &str = "GET /redfish/v1/TaskService/Tasks/1";

fn server() -> Server {
    let server = Server::start();
    server.has_firmware();
    server
}

fn object(value: Value) -> Map<String, Value> {
    value.as_object().unwrap().clone()
}

async fn change(server: &Server, change: FirmwareChange<'_>) -> Result<(), String> {
    let change = server.machine().change_firmware(change, &unclaimed).await;
    change.map_err(|error| {
        assert!(!error.is_retryable(), "{error}");
        error.to_string()
    })
}

/// Has the BMC fetch an image, and follows its task.
pub(super) async fn flash(
    bmc: &dyn Bmc,
    component: &str,
    url: &str,
) -> Result<Written, HardwareError> {
    let before = bmc.update_traces().await?;
    match bmc.update_firmware(component, url, &unclaimed).await? {
        Update::Started(task) => bmc.follow_update(task.as_deref(), &before).await,
        upload @ Update::NeedsUpload(_) => panic!("{upload:?}"),
    }
}

async fn update(server: &Server, component: &str, url: &str) -> Result<Written, String> {
    flash(&server.machine(), component, url).await.map_err(|error| {
        assert!(!error.is_retryable(), "{error}");
        error.to_string()
    })
}

fn versions(firmware: &Firmware) -> Vec<(&str, &str)> {
    firmware.components.iter().map(|it| (&*it.name, &*it.version)).collect()
}

#[tokio::test]
async fn omits_missing_resources_and_secrets() {
    let server = Server::start();
    assert_eq!(server.machine().firmware().await.unwrap(), Firmware::default());
    server.has_firmware();
    let told = server.machine().firmware().await.unwrap();
    let bios = json!({"ProcTurboMode": "Enabled", "NumCores": 10, "QuietBoot": true});
    assert_eq!(told.bios, object(bios));
    assert_eq!(told.secure_boot, Some(false));
    assert_eq!(versions(&told), [("System BIOS", "1.0")]);
}

#[tokio::test]
async fn reports_bios_and_bmc_under_ironic_names() {
    let server = Server::start();
    server.bend(SYSTEM, "/BiosVersion", json!("U30"));
    server.bend("/redfish/v1/Managers/1", "/FirmwareVersion", json!("2.1"));
    let told = server.machine().firmware().await.unwrap();
    assert_eq!(versions(&told), [("bios", "U30"), ("bmc", "2.1")]);
}

#[tokio::test]
async fn settings_wait_for_the_next_start() {
    let server = server();
    let wanted = object(json!({"ProcTurboMode": "Disabled"}));
    for (order, expected) in
        [(FirmwareChange::Bios(&wanted), "Disabled"), (FirmwareChange::ResetBios, "Enabled")]
    {
        let before = server.shows(BIOS, "/Attributes/ProcTurboMode");
        change(&server, order).await.unwrap();
        assert_eq!(server.shows(BIOS, "/Attributes/ProcTurboMode"), before);
        server.machine().power_off(&unclaimed).await.unwrap();
        server.machine().power_on(&unclaimed).await.unwrap();
        let told = server.machine().firmware().await.unwrap();
        assert_eq!(told.bios["ProcTurboMode"], expected);
    }
    let orders = server.orders();
    let apply = r#""@Redfish.SettingsApplyTime":{"ApplyTime":"OnReset"}"#;
    assert!(orders[0].starts_with(&format!("PATCH {BIOS}/Settings")), "{orders:?}");
    assert!(orders[0].contains(apply), "{orders:?}");
}

#[tokio::test]
async fn follows_update_across_bmc_faults() {
    let server = server();
    // The BMC restarts during the update.
    server.fail(LOOK, 503, "");
    server.fail(LOOK, 200, r#"{"TaskState": "Interrupted"}"#);
    assert!(update(&server, "BIOS", "http://mirror/1.1").await.unwrap().is_confirmed);
    let told = server.machine().firmware().await.unwrap();
    assert_eq!(versions(&told), [("System BIOS", "1.1")]);
    let orders = server.orders();
    assert!(orders[0].contains(r#""TransferProtocol":"HTTP""#), "{orders:?}");

    let refused = update(&server, "BIOS", "http://mirror/bad").await.unwrap_err();
    let expected = "the task ended as Exception: the image was looked at";
    assert!(refused.ends_with(expected), "{refused}");
    server.fail(LOOK, 200, r#"{"TaskState": "Completed", "TaskStatus": "Critical"}"#);
    let refused = update(&server, "BIOS", "http://mirror/1.2").await.unwrap_err();
    assert!(refused.ends_with("the task ended as Completed, but Critical"), "{refused}");
    // For an unknown component, the image determines the target.
    update(&server, "bmc", "http://mirror/2.0").await.unwrap();
    assert!(!server.orders().last().unwrap().contains("Targets"));
}

#[tokio::test]
async fn rejects_unsupported_change_by_name() {
    let server = Server::start();
    let settings = Map::new();
    let cases = [
        (FirmwareChange::Bios(&settings), "the BMC has no Bios"),
        (FirmwareChange::SecureBoot(true), "the BMC has no SecureBoot"),
    ];
    for (order, expected) in cases {
        let refused = change(&server, order).await.unwrap_err();
        assert!(refused.ends_with(expected), "{refused}");
    }
    let refused = update(&server, "bmc", "http://a/b").await.unwrap_err();
    assert!(refused.ends_with("the BMC has no UpdateService"), "{refused}");
    server.has_firmware();
    server.fail("PATCH", 503, "");
    let machine = server.machine();
    let order = FirmwareChange::SecureBoot(true);
    let (done, passing) = retry(async || machine.change_firmware(order, &unclaimed).await).await;
    done.unwrap();
    assert_eq!(passing.len(), 1);
}
