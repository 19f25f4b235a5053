//! Orders with `--kexec` on simulated machines, which always end in a firmware boot.

use std::fs;

use serde_json::Value;

use crate::config_drive::drive_file;
use crate::first_hour::{cluster, command};
use crate::images::{IMAGE, LARGE_DISK_BYTES};
use crate::redfish_site::said;

#[tokio::test(flavor = "multi_thread")]
async fn order_preview_and_operation_say_why_the_firmware_boots() {
    let cluster = cluster(true).await;
    let node = cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    let workstation = tempfile::tempdir().unwrap();
    fs::copy(&IMAGE.qcow2, workstation.path().join("os.qcow2")).unwrap();
    fs::write(workstation.path().join("user-data"), "#cloud-config\n{}\n").unwrap();
    let run = async |line: &str| {
        let output = command(&cluster, workstation.path(), line).output().await.unwrap();
        assert!(output.status.success(), "{line}: {}", said(&output));
        output
    };

    let text = said(&run("node deploy m --image os.qcow2 --kexec --wait").await);
    let warning = "warning: m: firmware boot: the deployment writes no config drive";
    assert!(text.contains(warning) && text.contains("is `active`"), "{text}");

    let rebuild = "node rebuild m --user-data user-data --kexec";
    let text = said(&run(&format!("{rebuild} --dry-run")).await);
    assert!(text.contains("kexec: the agent starts the system"), "{text}");
    let output = run(&format!("{rebuild} --wait -o json")).await;
    let rebuilt: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(rebuilt["status"]["provision_state"], "active");
    let id = rebuilt["status"]["operation"]["id"].as_str().unwrap();
    let text = said(&run(&format!("operation show {id}")).await);
    // The image's EFI system partition has no file system.
    assert!(text.contains("firmware boot: cannot read the EFI system partition"), "{text}");

    let vendor_data = drive_file(&cluster.disk(&node), "openstack/latest/vendor_data.json");
    let vendor_data: Value = serde_json::from_slice(&vendor_data).unwrap();
    let hook = &bessemer_testkit::mime_parts(vendor_data["cloud-init"].as_str().unwrap())[0];
    assert!(hook.starts_with("#cloud-boothook\n#!/bin/sh"), "{hook}");
    // A call that no deployment waits for must not hold its system.
    let url = hook.split_once("urls='").unwrap().1.split(['\'', ' ']).next().unwrap();
    assert_eq!(reqwest::Client::new().post(url).send().await.unwrap().status(), 200);

    let unawaited = "node rebuild m --wait-for-boot --boot-timeout 30m --timeout 5";
    command(&cluster, workstation.path(), unawaited).output().await.unwrap();
    let output = run("node show m -o json").await;
    let rebuilt: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(rebuilt["status"]["deployment"]["spec"]["boot_timeout_seconds"], 1800);
}
