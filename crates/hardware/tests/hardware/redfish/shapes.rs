//! Vendors' variations of the schemas.

use bessemer_hardware::redfish::Redfish;
use bessemer_hardware::{Bmc, BootDevice, NetworkProtocol, unclaimed};
use bessemer_testkit::redfish::{Boot, RedfishSimulator, Shape, Switched, drive};
use serde_json::{Value, json};

use super::server::{CD, ISO, SYSTEM, Server};

const INSERT: &str = "POST /redfish/v1/Systems/1/VirtualMedia/Cd/Actions/VirtualMedia.InsertMedia";
const EJECT: &str = "POST /redfish/v1/Systems/1/VirtualMedia/Cd/Actions/VirtualMedia.EjectMedia";

async fn boot(server: &Server, device: BootDevice) {
    server.machine().set_boot_device(device, &unclaimed).await.unwrap();
}

fn boot_patches(server: &Server) -> Vec<Value> {
    let orders = server.orders();
    let patches =
        orders.iter().filter_map(|order| order.strip_prefix("PATCH /redfish/v1/Systems/1 "));
    patches.map(|body| serde_json::from_str::<Value>(body).unwrap()["Boot"].clone()).collect()
}

#[tokio::test]
async fn boots_ramdisk_once_and_disk_persistently() {
    let server = Server::start();
    boot(&server, BootDevice::Ramdisk).await;
    assert_eq!(server.shows(CD, "/Image"), ISO);
    boot(&server, BootDevice::Disk).await;
    assert_eq!(server.shows(CD, "/Inserted"), false);
    let expected = [
        json!({"BootSourceOverrideTarget": "Cd", "BootSourceOverrideEnabled": "Once"}),
        json!({"BootSourceOverrideTarget": "Hdd", "BootSourceOverrideEnabled": "Continuous"}),
    ];
    assert_eq!(boot_patches(&server), expected);
}

#[tokio::test]
async fn boots_iso_once_or_persistently() {
    for (lasting, expected) in [(false, "Once"), (true, "Continuous")] {
        let server = Server::start();
        server.machine().set_boot_iso(ISO, None, lasting, &unclaimed).await.unwrap();
        assert_eq!(server.shows(CD, "/Image"), ISO);
        assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideEnabled"), expected);
    }
}

#[tokio::test]
async fn ejects_media_for_network_boot() {
    let network = |protocol, lasting| BootDevice::Network { protocol, lasting };
    let server = Server::start();
    boot(&server, BootDevice::Ramdisk).await;
    boot(&server, network(NetworkProtocol::Pxe, false)).await;
    assert_eq!(server.shows(CD, "/Inserted"), false);
    boot(&server, network(NetworkProtocol::Pxe, true)).await;
    let http = network(NetworkProtocol::UefiHttp, false);
    let error = server.machine().set_boot_device(http, &unclaimed).await.unwrap_err();
    assert!(
        error.to_string().contains("no BootSourceOverrideTarget UefiHttp is allowed"),
        "{error}"
    );
    let allowed = "/Boot/BootSourceOverrideTarget@Redfish.AllowableValues";
    server.bend(SYSTEM, allowed, json!(["Pxe", "UefiHttp"]));
    boot(&server, http).await;
    let expected = [
        json!({"BootSourceOverrideTarget": "Cd", "BootSourceOverrideEnabled": "Once"}),
        json!({"BootSourceOverrideTarget": "Pxe"}),
        json!({"BootSourceOverrideTarget": "Pxe", "BootSourceOverrideEnabled": "Continuous"}),
        json!({"BootSourceOverrideTarget": "UefiHttp", "BootSourceOverrideEnabled": "Once"}),
    ];
    assert_eq!(boot_patches(&server), expected);
}

#[tokio::test]
async fn supports_manager_media_and_slow_drives() {
    let server = Server::start();
    let cd = "/redfish/v1/Managers/1/VirtualMedia/2";
    server.take(Shape::MediaOfManager);
    boot(&server, BootDevice::Ramdisk).await;
    assert_eq!(server.shows(cd, "/Image"), ISO);
    boot(&server, BootDevice::Disk).await;
    assert_eq!(server.shows(cd, "/Image"), "");
}

#[tokio::test]
async fn ejects_other_medium_and_keeps_matching_one() {
    let server = Server::start();
    server.bend(CD, "/Image", json!("http://elsewhere/other.iso"));
    server.bend(CD, "/Inserted", json!(true));
    boot(&server, BootDevice::Ramdisk).await;
    boot(&server, BootDevice::Ramdisk).await;
    let orders = server.orders();
    let media: Vec<_> = orders.iter().filter(|order| order.contains("Media ")).collect();
    assert_eq!(media.len(), 2, "{orders:?}");
    assert!(media[0].starts_with(EJECT) && media[1].starts_with(INSERT), "{orders:?}");
}

#[tokio::test]
async fn reports_missing_cd_drive_and_boots_disk() {
    let server = Server::start();
    server.bend(CD, "/MediaTypes", json!(["USBStick"]));
    let machine = server.machine();
    let error = machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap_err();
    assert!(!error.is_retryable());
    let expected = format!(
        "BMC {}: GET {SYSTEM}: neither the system nor its managers have a virtual drive for CDs; use boot interface ipxe",
        server.address
    );
    assert_eq!(error.to_string(), expected);
    boot(&server, BootDevice::Disk).await;
}

#[tokio::test]
async fn adapts_insert_parameters_to_bmc() {
    let server = Server::start();
    server.service().insert_needs = vec!["TransferProtocolType", "TransferMethod"];
    server.service().insert_refuses = vec!["WriteProtected", "Inserted"];
    boot(&server, BootDevice::Ramdisk).await;
    let orders = server.orders();
    let last = orders.iter().rfind(|order| order.starts_with(INSERT)).unwrap();
    let body: Value = serde_json::from_str(last.strip_prefix(INSERT).unwrap()).unwrap();
    let expected =
        json!({"Image": ISO, "TransferProtocolType": "HTTP", "TransferMethod": "Stream"});
    assert_eq!(body, expected);
}

#[tokio::test]
async fn patches_drive_without_actions() {
    let server = Server::start();
    server.take(Shape::PatchedDrive);
    boot(&server, BootDevice::Ramdisk).await;
    assert_eq!(server.shows(CD, "/Image"), ISO);
    boot(&server, BootDevice::Disk).await;
    assert_eq!(server.shows(CD, "/Image"), Value::Null);
}

#[tokio::test]
async fn uses_usb_cd_and_full_boot_request_on_supermicro() {
    let server = Server::start();
    server.take(Shape::Supermicro);
    boot(&server, BootDevice::Ramdisk).await;
    let expected = json!({
        "BootSourceOverrideTarget": "UsbCd", "BootSourceOverrideEnabled": "Once",
        "BootSourceOverrideMode": "UEFI",
    });
    assert_eq!(boot_patches(&server), [expected]);
}

#[tokio::test]
async fn sends_etags_in_accepted_form() {
    for (given, wanted) in [
        (Some("\"7\""), "\"7\""),
        (Some("W/\"7\""), "W/\"7\""),
        (Some("W/\"7\""), "\"7\""),
        (None, "*"),
    ] {
        let server = Server::start();
        server.bend(SYSTEM, "/@odata.etag", json!(given));
        server.service().if_match = Some(wanted);
        boot(&server, BootDevice::Disk).await;
        assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideTarget"), "Hdd", "{given:?}");
    }
}

#[tokio::test]
async fn sends_boot_changes_to_settings_resource() {
    let server = Server::start();
    let settings = "/redfish/v1/Systems/1/Settings";
    server.bend(settings, "/Boot", json!({"BootSourceOverrideTarget": "None"}));
    let link = json!({"SettingsObject": {"@odata.id": settings}});
    server.bend(SYSTEM, "/@Redfish.Settings", link);
    boot(&server, BootDevice::Disk).await;
    assert_eq!(server.shows(settings, "/Boot/BootSourceOverrideTarget"), "Hdd");
    assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideTarget"), "None");
}

#[tokio::test]
async fn falls_back_to_one_time_disk_override() {
    let server = Server::start();
    // With and without the boot mode.
    for _ in 0..2 {
        server.fail("PATCH /redfish/v1/Systems/1", 400, "Continuous is not supported");
    }
    boot(&server, BootDevice::Disk).await;
    assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideEnabled"), "Once");
}

#[tokio::test]
async fn chooses_allowed_reset_type() {
    const ALLOWED: &str = "/Actions/#ComputerSystem.Reset/ResetType@Redfish.AllowableValues";
    let server = Server::start();
    server.bend(SYSTEM, ALLOWED, json!(["ForceOn", "PushPowerButton"]));
    server.machine().power_on(&unclaimed).await.unwrap();
    let error = server.machine().power_off(&unclaimed).await.unwrap_err();
    assert!(!error.is_retryable());
    let expected = format!(
        "BMC {}: GET {SYSTEM}: no ResetType ForceOff is allowed, only: ForceOn, PushPowerButton",
        server.address
    );
    assert_eq!(error.to_string(), expected);
    // A BMC that lists no reset types is assumed to allow all.
    server.bend(SYSTEM, ALLOWED, Value::Null);
    server.machine().power_off(&unclaimed).await.unwrap();
    assert_eq!(server.shows(SYSTEM, "/PowerState"), "Off");
}

#[tokio::test]
async fn requires_system_id_with_several_systems() {
    let server = Server::start();
    let link = |path: &str| json!({"@odata.id": path});
    server.bend(
        "/redfish/v1/Systems",
        "/Members",
        json!([link(SYSTEM), link("/redfish/v1/Systems/2")]),
    );
    server.bend("/redfish/v1/Systems/2", "/Boot", server.shows(SYSTEM, "/Boot"));
    let error = server.machine().is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    let listed = "names none: /redfish/v1/Systems/1, /redfish/v1/Systems/2";
    assert!(error.to_string().ends_with(listed), "{error}");

    let chosen = server.machine().with_chosen_system(Some(SYSTEM.to_owned()));
    assert!(!chosen.is_on().await.unwrap());

    let redfish = Redfish::default();
    let named = server.machine_with(&redfish, json!({"redfish_system_id": SYSTEM}));
    assert!(!named.is_on().await.unwrap());
    let wrong =
        server.machine_with(&redfish, json!({"redfish_system_id": "/redfish/v1/Systems/9"}));
    let error = wrong.is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    assert!(error.to_string().contains("there is no system /redfish/v1/Systems/9"), "{error}");
}

#[tokio::test]
async fn machines_of_every_shape_boot_the_ramdisk_and_then_their_disk() {
    bessemer_runtime::install_tls_provider();
    let machines = RedfishSimulator::start(Shape::ALL.len()).unwrap();
    let mut switched = machines.switched();
    for (number, (bmc, shape)) in machines.bmcs().iter().zip(Shape::ALL).enumerate() {
        bmc.take(shape);
        let info = json!({"redfish_address": bmc.address, "deploy_iso": ISO});
        let machine = Redfish::default().machine(info.as_object().unwrap()).unwrap();
        for (device, boots) in [(BootDevice::Ramdisk, Boot::Cd), (BootDevice::Disk, Boot::Other)] {
            machine.set_boot_device(device, &unclaimed).await.unwrap();
            machine.power_on(&unclaimed).await.unwrap();
            machine.power_off(&unclaimed).await.unwrap();
            let on = Switched { machine: number, boots: Some(boots) };
            assert_eq!(switched.recv().await, Some(on), "{shape:?}");
            assert_eq!(switched.recv().await, Some(Switched { boots: None, ..on }));
        }
    }
}

#[tokio::test]
async fn chooses_drive_by_id_in_any_listed_order() {
    for ids in [["10", "2"], ["2", "10"]] {
        let server = Server::start();
        let paths = ids.map(|id| format!("{SYSTEM}/VirtualMedia/{id}"));
        for path in &paths {
            server.service().resources.insert(path.clone(), drive(path).into());
        }
        let members = paths.map(|path| json!({"@odata.id": path}));
        server.bend(&format!("{SYSTEM}/VirtualMedia"), "/Members", json!(members));
        boot(&server, BootDevice::Ramdisk).await;
        assert_eq!(server.shows(&format!("{SYSTEM}/VirtualMedia/2"), "/Image"), ISO, "{ids:?}");
    }
}

#[tokio::test]
async fn unreadable_system_does_not_hide_the_only_bootable_one() {
    let board = "/redfish/v1/Systems/HGX";
    let server = Server::start();
    let members = [board, SYSTEM].map(|path| json!({"@odata.id": path}));
    server.bend("/redfish/v1/Systems", "/Members", json!(members));
    for status in [400, 403, 404, 500, 503] {
        server.fail("GET /redfish/v1/Systems/HGX", status, "");
        assert_eq!(server.machine().chosen_system().await.unwrap().as_deref(), Some(SYSTEM));
    }
    // The baseboard alone is no machine.
    server.bend(board, "/PowerState", json!("On"));
    server.fail("GET /redfish/v1/Systems/1", 503, "");
    assert!(server.machine().chosen_system().await.unwrap_err().is_retryable());
}

#[tokio::test]
async fn busy_blade_is_not_taken_for_a_baseboard() {
    let server = Server::start();
    let members = [SYSTEM, "/redfish/v1/Systems/20"].map(|path| json!({"@odata.id": path}));
    server.bend("/redfish/v1/Systems", "/Members", json!(members));
    server.fail("GET /redfish/v1/Systems/20", 503, "");
    assert!(server.machine().power_off(&unclaimed).await.unwrap_err().is_retryable());
}

#[tokio::test]
async fn named_profile_chooses_between_cd_and_usb_cd() {
    let server = Server::start();
    server.take(Shape::Supermicro);
    let machine = server.machine_with(&Redfish::default(), json!({"bmc_profile": "openbmc"}));
    machine.set_boot_iso(ISO, None, false, &unclaimed).await.unwrap();
    assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideTarget"), "Cd");
}
