//! Orders for a machine whose disks are no longer as recorded.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use bessemer_testkit::redfish::SYSTEM;
use bessemer_testkit::with_partition_table;

use crate::images::{IMAGE_BYTES, assert_disk_holds_image, placed};
use crate::redfish_site::{Site, mac_address};
use crate::safety::{has_data, write_data};

const SMALL_BYTES: u64 = 32 << 20;

/// Adds a disk with data, or replaces one.
fn plug(site: &Site, name: &str, serial: &str) -> PathBuf {
    let disk = site.file(0, &format!("{name}.img"));
    write_data(&disk);
    let udev = format!("E:ID_SERIAL_SHORT={serial}\nE:ID_WWN=0x0000000000000000\n");
    fs::write(site.file(0, &format!("{name}.img.udev")), udev).unwrap();
    disk
}

/// An active node `n` with a small system on the disk `a`, which has this size, and data on `b`.
async fn deployed(system_bytes: u64) -> (Site, PathBuf) {
    let site = Site::start(1).await;
    let system = fs::File::options().write(true).open(plug(&site, "a", "SYSTEM")).unwrap();
    system.set_len(system_bytes).unwrap();
    plug(&site, "b", "DATA");
    site.enroll(0, "n", &format!("--port {} --property disk_wait_seconds=1", mac_address(0))).await;
    let directory = site.cluster.home().join("small");
    fs::create_dir(&directory).unwrap();
    let image = bessemer_testkit::PartitionedImage::build(&directory, 24, 1).unwrap().raw;
    let options = "--provide --root-device serial=SYSTEM --wait";
    site.succeeds(&format!("node deploy n --image {} {options}", image.display())).await;
    let data = plug(&site, "b", "DATA");
    (site, data)
}

async fn facts(site: &Site, order: &str) -> String {
    let preview = site.succeeds(&format!("{order} --dry-run")).await;
    preview.split_whitespace().last().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn image_that_is_too_large_for_the_root_disk_leaves_the_way_back() {
    let (site, data) = deployed(SMALL_BYTES).await;
    let system = fs::read(site.file(0, "a.img")).unwrap();
    let image = placed(&site.cluster);
    let order = format!("node rebuild n --image file://{} --wait", image.display());
    site.fails(&order, &["SYSTEM", "node abort n"]).await;
    site.succeeds("node abort n --wait").await;
    assert_eq!(site.bmc(0).shows(SYSTEM, "/PowerState"), "On");
    assert!(has_data(&data) && fs::read(site.file(0, "a.img")).unwrap() == system);

    site.succeeds(&format!("image prepare {} --name large", image.display())).await;
    site.fails("node rebuild n --image large --dry-run", &["IMAGE_LARGER_THAN_DISK"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_root_disk_is_written_only_when_it_is_named() {
    let (site, data) = deployed(SMALL_BYTES).await;
    let replacement = plug(&site, "a", "NEW");
    site.fails("node rebuild n --wait", &["serial SYSTEM", "nothing was written"]).await;
    assert!(has_data(&data) && has_data(&replacement));

    let image = placed(&site.cluster);
    let order =
        format!("node rebuild n --image file://{} --reset root-disk --wait", image.display());
    site.fails(&format!("{order} --root-device rotational=false"), &["other data"]).await;
    assert!(has_data(&data) && has_data(&replacement));
    site.succeeds(&format!("{order} --root-device serial=NEW")).await;
    assert_disk_holds_image(&replacement);
    assert!(has_data(&data));
}

#[tokio::test(flavor = "multi_thread")]
async fn plugin_is_not_given_a_data_disk_by_changed_hints_of_the_node() {
    let site = Site::start(1).await;
    let script = r#"#!/bin/sh
        if [ "$1" = describe ]; then echo '{"steps": [{"name": "install"}]}'; else cat >/dev/null; fi
    "#;
    crate::plugins::install(&site.cluster, "install", script);
    fs::rename(site.cluster.home().join("steps.d"), site.file(0, "steps.d")).unwrap();
    plug(&site, "a", "SYSTEM");
    let hint = |serial| format!(r#"--property root_device={{"serial":"{serial}"}}"#);
    site.enroll(0, "n", &format!("--port {} {}", mac_address(0), hint("SYSTEM"))).await;
    let steps = r#"[{"step":"install","priority":80}]"#;
    let options = format!("--deploy-interface custom-agent --deploy-steps {steps} --wait");
    site.succeeds(&format!("node deploy n --provide {options}")).await;
    plug(&site, "b", "DATA");
    site.succeeds(&format!("node set n {}", hint("DATA"))).await;
    site.fails(&format!("node rebuild n {options}"), &["other data", "serial DATA"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_a_previewed_order_has_missed_still_fails_the_cleaning() {
    let (site, data) = deployed(IMAGE_BYTES).await;
    let facts = facts(&site, "node rebuild n").await;
    fs::remove_file(data).unwrap();
    site.fails(&format!("node rebuild n --expect {facts} --wait"), &["serial DATA", "missing"])
        .await;
    site.fails("node undeploy n --wait", &["did not find", "serial DATA"]).await;
    assert_eq!(site.status("n").await.provision_state, "clean failed");
    site.succeeds("node manage n --wait").await;
    let preview = site.succeeds("node provide n --dry-run").await;
    assert!(preview.contains("serial DATA") && preview.contains("was missing"), "{preview}");
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_appears_after_the_cleaning_is_named_in_a_warning() {
    let site = Site::start(1).await;
    plug(&site, "a", "SYSTEM");
    site.enroll(0, "n", &format!("--port {}", mac_address(0))).await;
    site.succeeds("node provide n --wait").await;
    let late = plug(&site, "b", "LATE");
    let image = placed(&site.cluster);
    let order =
        format!("node deploy n --image file://{} --root-device serial=SYSTEM", image.display());
    let output = site.succeeds(&format!("{order} --wait")).await;
    assert!(output.contains("did not erase") && output.contains("serial LATE"), "{output}");
    assert!(has_data(&late));
}

#[tokio::test(flavor = "multi_thread")]
async fn used_disk_that_appears_after_the_cleaning_reaches_no_lessee() {
    const SECRET: &[u8] = b"another tenant's database";
    const OFFSET: u64 = 20 << 20;
    let site = Site::start(1).await;
    let small = |name, serial| {
        let path = plug(&site, name, serial);
        let disk = fs::File::options().read(true).write(true).open(path).unwrap();
        disk.set_len(2 * IMAGE_BYTES).unwrap();
        disk
    };
    small("a", "SYSTEM");
    site.enroll(0, "n", &format!("--port {} --lessee red", mac_address(0))).await;
    site.succeeds("node provide n --wait").await;
    let late = small("b", "LATE");
    late.write_all_at(&with_partition_table(vec![0; 1 << 20]), 0).unwrap();
    late.write_all_at(SECRET, OFFSET).unwrap();
    let has_secret = || {
        let mut found = [0; SECRET.len()];
        late.read_exact_at(&mut found, OFFSET).unwrap();
        found == SECRET
    };

    let image = placed(&site.cluster);
    let order = format!(
        "node deploy n --image file://{} --root-device serial=SYSTEM --wait",
        image.display()
    );
    site.fails(&order, &["UNCLEANED_DISK", "serial LATE", "undeploy"]).await;
    site.fails(&order, &["UNCLEANED_DISK"]).await;
    assert!(has_secret());
    site.succeeds("node undeploy n --wait").await;
    site.succeeds(&order).await;
    assert!(!has_secret());
}

#[tokio::test(flavor = "multi_thread")]
async fn spare_from_another_machine_stops_a_rebuild_before_it_can_pass_for_the_system() {
    let (site, data) = deployed(2 * IMAGE_BYTES).await;
    site.succeeds("node rebuild n --meta-data hostname=other --wait").await;
    fs::copy(site.file(0, "a.img"), &data).unwrap();
    let system = fs::read(site.file(0, "a.img")).unwrap();
    site.fails("node rebuild n --wait", &["serial DATA", "old config drive", "node abort n"]).await;
    site.succeeds("node abort n --wait").await;

    site.succeeds(r#"node set n --property skip_block_devices=[{"serial":"DATA"}]"#).await;
    site.fails("node rebuild n --wait", &["serial DATA", "same partition ids", "node abort n"])
        .await;
    site.succeeds("node abort n --wait").await;
    assert!([&site.file(0, "a.img"), &data].iter().all(|it| fs::read(it).unwrap() == system));

    // Another image has other ids, and the protection accepts the config drive.
    let image = placed(&site.cluster);
    site.succeeds(&format!("node rebuild n --image file://{} --wait", image.display())).await;
    assert!(fs::read(data).unwrap() == system);
}
