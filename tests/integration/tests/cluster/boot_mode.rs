//! A deployment succeeds only in a boot mode in which its image can boot.

use std::fs;
use std::path::PathBuf;

use bessemer_testkit::redfish::SYSTEM;
use bessemer_testkit::with_partition_table;

use crate::images::placed;
use crate::redfish_site::{Site, mac_address};

const MODE: &str = "/Boot/BootSourceOverrideMode";
const SECURE_BOOT: &str = "/redfish/v1/Systems/1/SecureBoot";

/// An image with boot code and one active partition in an MBR.
pub(crate) fn legacy_image(site: &Site) -> PathBuf {
    let path = site.cluster.home().join("legacy.raw");
    fs::write(&path, with_partition_table(vec![7; 1 << 20])).unwrap();
    path
}

async fn available(arguments: &str) -> Site {
    let site = Site::start(1).await;
    site.bmc(0).has_firmware();
    site.enroll(0, "n", &format!("--port {} --automated-clean false {arguments}", mac_address(0)))
        .await;
    site.succeeds("node provide n --wait").await;
    site
}

fn deploy(image: &std::path::Path) -> String {
    format!("node deploy n --image file://{} --wait", image.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_switches_to_the_mode_of_its_image_and_a_reboot_keeps_it() {
    let site = available("").await;
    site.succeeds(&deploy(&legacy_image(&site))).await;
    site.succeeds("node power reboot n --wait").await;
    assert_eq!(site.bmc(0).shows(SYSTEM, MODE), "Legacy");
    assert_eq!(site.status("n").await.boot_mode, "bios");
    assert!(site.succeeds("node history n --events").await.contains("boot_mode_changed"));

    site.succeeds("node boot-mode uefi n --wait").await;
    assert_eq!(site.bmc(0).shows(SYSTEM, MODE), "UEFI");
}

#[tokio::test(flavor = "multi_thread")]
async fn image_that_cannot_boot_fails_before_the_machine_is_touched() {
    let site = available("--property capabilities=boot_mode:uefi").await;
    let text = site.cluster.home().join("notes.txt");
    fs::write(&text, "this is no disk\n".repeat(512)).unwrap();
    let legacy = legacy_image(&site);
    // A slow preparation would boot the machine meanwhile.
    for image in [&text, &legacy] {
        site.succeeds(&format!("image prefetch file://{}", image.display())).await;
    }
    let orders = site.bmc(0).orders();
    site.fails(&deploy(&text), &["no partition table", "skip_boot_check=true"]).await;
    site.fails(&deploy(&legacy), &["uefi", "MBR", "skip_boot_check=true"]).await;
    assert_eq!(site.bmc(0).orders(), orders);

    site.succeeds("node set n --property skip_boot_check=true").await;
    site.succeeds(&deploy(&legacy)).await;
    assert_eq!(site.bmc(0).shows(SYSTEM, MODE), "UEFI");
}

#[tokio::test(flavor = "multi_thread")]
async fn secure_boot_of_a_deployment_ends_with_it() {
    let site = available("--property capabilities=secure_boot:true").await;
    site.succeeds(&deploy(&placed(&site.cluster))).await;
    assert_eq!(site.bmc(0).shows(SECURE_BOOT, "/SecureBootEnable"), true);
    site.succeeds("node undeploy n --wait").await;
    assert_eq!(site.bmc(0).shows(SECURE_BOOT, "/SecureBootEnable"), false);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_boot_has_the_named_mode() {
    let site = available("--property capabilities=boot_mode:uefi").await;
    let deploy = deploy(&placed(&site.cluster));
    let work = [
        "node power on n --boot-device network --wait",
        "node inspect n --wait",
        "node clean n --clean-step erase_devices_metadata --wait",
    ];
    site.succeeds("node manage n --wait").await;
    for command in work.into_iter().chain([format!("{deploy} --provide").as_str()]) {
        // Some BMCs show this whenever no override is set.
        site.bmc(0).bend(SYSTEM, MODE, "Legacy".into());
        site.succeeds(command).await;
        assert_eq!(site.bmc(0).shows(SYSTEM, MODE), "UEFI", "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mode_that_the_bmc_lacks_leaves_the_system_running() {
    let site = available("").await;
    site.bmc(0).bend(SYSTEM, &format!("{MODE}@Redfish.AllowableValues"), ["UEFI"].into());
    site.succeeds("node set n --property skip_boot_check=true").await;
    site.succeeds(&deploy(&placed(&site.cluster))).await;
    site.succeeds("node set n --property skip_boot_check=false").await;
    let orders = site.bmc(0).orders();
    let rebuild = |image| deploy(image).replace("node deploy", "node rebuild");
    let legacy = legacy_image(&site);
    site.fails(&rebuild(&legacy), &["IMAGE_NOT_BOOTABLE", "only in bios mode"]).await;
    site.succeeds("node set n --property capabilities=boot_mode:bios").await;
    site.fails(&rebuild(&legacy), &["BOOT_MODE_NOT_APPLIED", "from uefi to bios"]).await;
    assert_eq!(site.bmc(0).orders(), orders);
}
