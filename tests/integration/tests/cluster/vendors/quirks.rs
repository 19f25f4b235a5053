//! Vendor behaviour that no recording shows, added to the invented BMC.

use std::time::Duration;

use bessemer_proto::v1::PowerState;
use bessemer_testkit::redfish::{Behaviour, Quirk, Recorded};
use bessemer_testkit::wait_for;
use serde_json::{Value, json};

use super::features::{lab_with, lab_with_quirk, machine};
use super::operations::Machine;

const STORAGE: &str = "/redfish/v1/Systems/1/Storage/RAID.1";
const UPDATES: &str = "/redfish/v1/UpdateService";

fn link(path: &str) -> Value {
    json!({"@odata.id": path})
}

/// Adds a collection with one member, and returns the link to it.
fn collection(bmc: &mut Recorded, path: &str, member: Value) -> Value {
    *bmc.tree.edit(&format!("{path}/1")) = member;
    bmc.tree.edit(path)["Members"] = json!([link(&format!("{path}/1"))]);
    link(path)
}

fn update(machine: &Machine<'_>, mut image: Value) -> String {
    image["component"] = "BIOS".into();
    image["url"] = format!("{}/bios.bin", machine.lab.web.url).into();
    let steps = json!([{"interface": "firmware", "step": "update", "args": {"settings": [image]}}]);
    format!("--plugin-steps {steps}")
}

#[tokio::test(flavor = "multi_thread")]
async fn flash_keeps_power_on_and_its_failure_fails_the_step() {
    for quirk in [Quirk::FlashesInJob, Quirk::FlashesWithoutTask] {
        let lab = lab_with_quirk(&[], quirk).await;
        let machine = machine(&lab);
        machine.enroll("").await;
        machine.node("power on", "--wait").await;
        let resets =
            || lab.site.bmc(0).orders().iter().filter(|it| it.contains("ResetType")).count();
        for (succeeds, state) in [(true, "manageable"), (false, "clean failed")] {
            let before = resets();
            machine.node("clean", &update(&machine, json!({}))).await;
            let started =
                async || machine.bmc(|bmc| bmc.is_flashing()).then_some(()).ok_or_else(String::new);
            wait_for("the flash", Duration::from_secs(120), started).await.unwrap();
            // Long enough for several polls.
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert_eq!(resets(), before, "{quirk:?}");
            machine.bmc(|bmc| bmc.finish_flash(succeeds));
            lab.site.cluster.until_state("n", state).await.unwrap();
            assert_eq!(resets() > before, succeeds, "{quirk:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn update_checks_expected_version_and_skips_current_component() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("--driver-info bmc_apply_timeout=1").await;
    for note in ["updated to BIOS 1.0.1", "BIOS skipped: it has version 1.0.1"] {
        machine.node("clean", &(update(&machine, json!({"version": "1.0.1"})) + " --wait")).await;
        assert!(machine.node("show", "").await.contains(note));
        assert_eq!(machine.bmc(|bmc| (bmc.installed.len(), bmc.boots.len())), (1, 1));
    }
    let wrong = [
        (json!({"checksum": "ab".repeat(32)}), "abababab", 1),
        (json!({"version": "2"}), "`1.0.1.1`, not `2`", 2),
    ];
    for (image, error, installed) in wrong {
        lab.site.fails(&format!("node clean n --wait {}", update(&machine, image)), &[error]).await;
        assert_eq!(machine.bmc(|bmc| bmc.installed.len()), installed);
        machine.node("maintenance off", "").await;
        machine.node("manage", "--wait").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn update_waits_for_running_update_and_reports_why() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("").await;
    machine.bmc(|bmc| bmc.tree.edit(UPDATES)["Oem"]["Hpe"]["State"] = "Writing".into());
    machine.node("clean", &update(&machine, json!({}))).await;
    lab.site
        .until("n", |status| {
            status
                .waiting_on
                .as_ref()
                .is_some_and(|it| it.what.contains("retrying: the BMC is writing"))
        })
        .await;
    assert_eq!(machine.bmc(|bmc| bmc.installed.len()), 0);
    machine.bmc(|bmc| bmc.finish_flash(true));
    lab.site.cluster.until_state("n", "manageable").await.unwrap();
}

/// An iDRAC without a vendor name, with a failed drive, a spare and four passed-through drives.
fn as_unbranded_idrac(bmc: &mut Recorded) {
    bmc.tree.edit("/redfish/v1")["Oem"] = json!({"Dell": {}});
    bmc.tree.edit(&bmc.system)["Manufacturer"] = "".into();
    bmc.tree.edit(&bmc.system)["Links"]["Oem"]["Dell"]["DellRaidService"] = link("/raid");
    bmc.tree.edit("/raid")["Actions"]["#DellRaidService.ConvertToRAID"]["target"] =
        "/convert".into();
    let manager = bmc.tree.edit(&bmc.manager());
    manager["Id"] = "iDRAC.Embedded.1".into();
    manager["Actions"]["#OemManager.ImportSystemConfiguration"]["target"] = "/import".into();
    let paths: Vec<_> = (0..6).map(|it| format!("/redfish/v1/Chassis/1/Drives/{it}")).collect();
    for path in &paths {
        *bmc.tree.edit(path) = json!({"CapacityBytes": 1_u64 << 40});
        bmc.tree.edit(path)["Oem"]["Dell"]["DellPhysicalDisk"]["RaidStatus"] = "NonRAID".into();
    }
    bmc.tree.edit(&paths[0])["Status"]["Health"] = "Critical".into();
    bmc.tree.edit(&paths[1])["HotspareType"] = "Global".into();
    bmc.tree.edit(STORAGE)["Drives"] = paths.iter().map(|it| link(it)).collect();
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_volumes_are_made_one_at_a_time_of_good_drives_despite_pending_jobs() {
    for (quirk, boots) in [(Quirk::NeedsVolumeName, 3), (Quirk::LacksAttributes, 5)] {
        let lab = lab_with_quirk(&[Behaviour::CdIsPhysical], quirk).await;
        let machine = machine(&lab);
        machine.bmc(as_unbranded_idrac);
        let mirror = json!({"size_gb": "MAX", "raid_level": "1", "controller": "hardware"});
        machine
            .enroll(&format!("--target-raid-config {}", json!({"logical_disks": [mirror, mirror]})))
            .await;
        machine.node("clean", "--clean-step create_configuration --wait").await;
        let drives: Vec<_> =
            lab.site.status("n").await.raid.into_iter().map(|it| it.disks).collect();
        assert_eq!(drives, [["2", "3"], ["4", "5"]]);
        let booted = machine.bmc(|bmc| bmc.boots.clone());
        assert!(booted.len() == boots && booted.iter().all(|it| it != "disk"), "{booted:?}");

        machine.bmc(|bmc| {
            bmc.tree.edit(STORAGE)["Name"] = "HPE NS204i-u".into();
            bmc.tree.edit(STORAGE)["StorageControllers"][0]["SupportedRAIDTypes"] =
                json!(["RAID1"]);
        });
        machine.node("clean", "--clean-step delete_configuration --wait").await;
        assert!(machine.node("show", "").await.contains("kept the fixed mirror"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn finds_virtual_cd_and_disks_on_old_ilo() {
    let lab = lab_with_quirk(&[], Quirk::PatchesImageOnly).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| {
        bmc.tree.remove("/redfish/v1/Systems/1/VirtualMedia/2");
        bmc.tree.edit("/redfish/v1/Systems/1/VirtualMedia/1")["Actions"] = Value::Null;
        bmc.tree.remove(STORAGE);
        let volumes = collection(bmc, "/volumes", json!({"CapacityMiB": 2048}));
        bmc.tree.edit("/smart")["Links"]["ArrayControllers"] =
            collection(bmc, "/controllers", json!({"Links": {"LogicalDrives": volumes}}));
        bmc.tree.edit(&bmc.system)["Oem"]["Hpe"]["Links"]["SmartStorage"] = link("/smart");
    });
    machine.enroll("--inspect-interface redfish").await;
    machine.node("inspect", "--wait").await;
    assert_eq!(lab.site.status("n").await.inventory.unwrap().disks[0].size_bytes, 2 << 30);
    machine.node("provide", "--wait").await;
    machine.node("deploy", &machine.live_iso()).await;
    assert_eq!(machine.bmc(|bmc| bmc.media().len()), 1);
    machine.node("undeploy", "--wait").await;
    assert_eq!(machine.bmc(|bmc| bmc.media().len()), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn inspects_and_updates_cisco_with_vendor_formats() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| {
        bmc.tree.edit(&bmc.system)["Manufacturer"] = "Cisco Systems Inc".into();
        bmc.tree.edit(&bmc.system)["EthernetInterfaces"] = Value::Null;
        let functions =
            collection(bmc, "/functions", json!({"Ethernet": {"MACAddress": "00:25:B5:00:00:01"}}));
        bmc.tree.edit("/redfish/v1/Chassis/1")["NetworkAdapters"] =
            collection(bmc, "/adapters", json!({"NetworkDeviceFunctions": functions}));
        bmc.tree.edit("/redfish/v1/Chassis/1/Drives/0")["CapacityBytes"] = 4096.into();
        let action = &mut bmc.tree.edit(UPDATES)["Actions"]["#UpdateService.SimpleUpdate"];
        action["target"] = "/update".into();
        action["ImageURI@Redfish.AllowableValues"] = json!(["In the form IP:/PATH"]);
        action["Targets@Redfish.AllowableValues"] = json!(["One of the inventory"]);
    });
    machine.enroll("--inspect-interface redfish").await;
    machine.node("inspect", "--wait").await;
    let inventory = lab.site.status("n").await.inventory.unwrap();
    assert_eq!(inventory.interfaces[0].mac_address, "00:25:b5:00:00:01");
    assert_eq!(inventory.disks[0].size_bytes, 4 << 30);
    machine.node("clean", &(update(&machine, json!({})) + " --wait")).await;
    let image = format!("{}:/bios.bin", lab.web.url.trim_start_matches("http://"));
    assert_eq!(
        machine.bmc(|bmc| bmc.installed.clone()),
        [(image, json!([format!("{UPDATES}/FirmwareInventory/BIOS")]))]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn power_off_waits_for_flash_that_outlives_its_step() {
    let lab = lab_with_quirk(&[], Quirk::IgnoresChanges).await;
    let machine = machine(&lab);
    machine.enroll("--driver-info bmc_apply_timeout=1").await;
    lab.site
        .fails(
            &format!("node clean n --wait {}", update(&machine, json!({"version": "99.0"}))),
            &["NOT_APPLIED"],
        )
        .await;
    machine.node("maintenance off", "").await;
    machine.bmc(|bmc| bmc.tree.edit(UPDATES)["Oem"]["Hpe"]["State"] = "Writing".into());
    let resets = || lab.site.bmc(0).orders().iter().filter(|it| it.contains("ResetType")).count();
    let before = resets();
    machine.node("power off", "").await;
    lab.site.until("n", |it| it.waiting_on.iter().any(|it| it.what.contains("retrying: "))).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(resets(), before);
    machine.bmc(|bmc| bmc.finish_flash(true));
    lab.site.until("n", |it| it.target_power_state() == PowerState::Unspecified).await;
    assert_eq!(resets(), before + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_end_of_secure_boot_fails_the_next_deployment_that_needs_it() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| {
        bmc.tree.edit(&bmc.system)["SecureBoot"] = link("/secure");
        bmc.tree.edit("/secure")["SecureBootEnable"] = false.into();
    });
    machine.enroll("--property capabilities=secure_boot:true").await;
    machine.node("provide", "--wait").await;
    machine.node("deploy", &machine.live_iso()).await;
    machine.bmc(|bmc| bmc.quirks.insert(Quirk::IgnoresChanges));
    machine.node("undeploy", "--wait").await;
    lab.site
        .fails(&format!("node deploy n {}", machine.live_iso()), &["will disable Secure Boot"])
        .await;
}
