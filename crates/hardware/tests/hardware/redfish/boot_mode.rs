//! The boot mode and the identity of a machine.

use bessemer_hardware::{Bmc, BootDevice, BootMode, unclaimed};
use bessemer_testkit::redfish::Shape;
use serde_json::{Value, json};

use super::server::{SYSTEM, Server};

const MODE: &str = "/Boot/BootSourceOverrideMode";

#[tokio::test]
async fn boot_device_requests_keep_the_mode() {
    for shape in Shape::ALL {
        let server = Server::start();
        server.take(shape);
        server.bend(SYSTEM, MODE, json!("Legacy"));
        for device in [BootDevice::Ramdisk, BootDevice::Disk] {
            server.machine().set_boot_device(device, &unclaimed).await.unwrap();
            assert_eq!(server.shows(SYSTEM, MODE), "Legacy", "{shape:?}");
        }
    }
}

#[tokio::test]
async fn mode_is_set_and_read_back() {
    for shape in Shape::ALL {
        let server = Server::start();
        server.take(shape);
        for mode in [BootMode::Bios, BootMode::Uefi] {
            server.machine().set_boot_mode(mode, &unclaimed).await.unwrap();
            assert_eq!(
                server.machine().system_info().await.unwrap().boot_mode,
                Some(mode),
                "{shape:?}"
            );
        }
    }
}

#[tokio::test]
async fn bmc_without_a_mode_accepts_only_uefi() {
    let server = Server::start();
    server.bend(SYSTEM, MODE, Value::Null);
    server.machine().set_boot_mode(BootMode::Uefi, &unclaimed).await.unwrap();
    let refused = server.machine().set_boot_mode(BootMode::Bios, &unclaimed).await.unwrap_err();
    assert!(
        refused.to_string().contains("BootSourceOverrideMode") && !refused.is_retryable(),
        "{refused}"
    );
    assert_eq!(server.orders(), [""; 0]);
}

#[tokio::test]
async fn service_tag_of_a_dell_counts_as_a_serial_number() {
    let server = Server::start();
    server.bend(SYSTEM, "/SerialNumber", json!("CN747510"));
    server.bend(SYSTEM, "/SKU", json!("B5R4VD3"));
    assert_eq!(server.machine().system_info().await.unwrap().serials, ["CN747510"]);
    server.bend(SYSTEM, "/Manufacturer", json!("Dell Inc."));
    assert_eq!(server.machine().system_info().await.unwrap().serials, ["CN747510", "B5R4VD3"]);
}
