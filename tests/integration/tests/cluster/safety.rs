//! Only the node's own machine is erased, and only its permitted disks.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bessemer_testkit::redfish::SYSTEM;

use crate::images::{LARGE_DISK_BYTES, placed};
use crate::redfish_site::{Site, mac_address};

pub(crate) const DATA: &[u8] = b"somebody's data";
const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f564433";
const OTHER_UUID: &str = "37383638-3330-4d32-3237-333530333536";

pub(crate) fn write_data(disk: &Path) {
    let file = fs::File::create(disk).unwrap();
    file.set_len(LARGE_DISK_BYTES).unwrap();
    file.write_all_at(DATA, 0).unwrap();
}

pub(crate) fn has_data(disk: &Path) -> bool {
    let mut start = [0; DATA.len()];
    fs::File::open(disk).unwrap().read_exact_at(&mut start, 0).unwrap();
    start == DATA
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_with_the_address_of_a_node_and_another_uuid_is_not_erased() {
    let site = Site::start(1).await;
    let disk = site.file(0, "a.img");
    write_data(&disk);
    fs::write(site.file(0, "uuid"), OTHER_UUID).unwrap();
    site.bmc(0).bend(SYSTEM, "/UUID", UUID.into());
    site.enroll(0, "n", &format!("--port {}", mac_address(0))).await;
    site.succeeds("node provide n").await;
    let status = site.until("n", |status| !status.lookup_conflict.is_empty()).await;
    assert!(
        [UUID, OTHER_UUID].iter().all(|uuid| status.lookup_conflict.contains(uuid)),
        "{status:?}"
    );
    site.fails("doctor", &["an agent was refused for n", "only metadata on the disks"]).await;
    assert!(has_data(&disk));

    site.succeeds(&format!("node set n --property system_uuid={OTHER_UUID}")).await;
    site.until("n", |status| status.provision_state == "available").await;
    assert!(!has_data(&disk));
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_disk_survives_cleaning_and_deployment() {
    let site = Site::start(1).await;
    let (protected, other) = (site.file(0, "a.img"), site.file(0, "b.img"));
    write_data(&protected);
    write_data(&other);
    let skip = format!(r#"--property skip_block_devices=[{{"name":"{}"}}]"#, protected.display());
    site.enroll(0, "n", &format!("--port {} {skip}", mac_address(0))).await;
    site.succeeds("node provide n --wait").await;
    assert!(has_data(&protected) && !has_data(&other));

    site.succeeds(&format!(
        "node deploy n --image file://{} --wait",
        placed(&site.cluster).display()
    ))
    .await;
    let written = site.status("n").await.deployment.unwrap().write.unwrap();
    assert_eq!(Path::new(&written.device), other);
    assert!(has_data(&protected));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_cannot_be_identified_fails_before_the_machine_is_touched() {
    let site = Site::start(1).await;
    site.enroll(
        0,
        "n",
        "--driver-info redfish_usernam=admin --property root_device={\"size\":\"big\"}",
    )
    .await;
    let problems = ["no port", "did you mean redfish_username?", "properties.root_device"];
    site.fails("node validate n", &problems).await;
    site.fails("node provide n --wait", &["no port", "bessemer port create"]).await;
    assert!(
        !site.bmc(0).orders().iter().any(|order| order.contains(r#""On""#)),
        "{:?}",
        site.bmc(0).orders()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_fails_when_a_disk_is_missing() {
    let site = Site::start(0).await;
    site.succeeds(
        "node create --name n --driver fake --port 52:54:00:00:03:ff --property expected_disks=2",
    )
    .await;
    site.succeeds("node manage n --wait").await;
    site.fails("node provide n --wait", &["1 of 2 expected disks", "properties.expected_disks=1"])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_that_misses_a_disk_does_not_forget_it() {
    let site = Site::start(1).await;
    let second = site.file(0, "b.img");
    write_data(&second);
    site.enroll(0, "n", &format!("--port {}", mac_address(0))).await;
    site.succeeds("node provide n --wait").await;
    fs::remove_file(second).unwrap();
    site.succeeds("node set n --property disk_wait_seconds=1").await;
    site.succeeds(&format!(
        "node deploy n --image file://{} --wait",
        placed(&site.cluster).display()
    ))
    .await;
    assert_eq!(site.status("n").await.inventory.unwrap().disks.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_board_gets_no_request_until_it_is_accepted() {
    let site = Site::start(1).await;
    site.bmc(0).bend(SYSTEM, "/UUID", UUID.into());
    site.enroll(0, "n", &format!("--port {}", mac_address(0))).await;
    site.bmc(0).bend(SYSTEM, "/UUID", OTHER_UUID.into());

    for order in ["power on n --wait", "provide n --dry-run", "inspect n --wait"] {
        site.fails(&format!("node {order}"), &[UUID, OTHER_UUID, "accept-machine n"]).await;
    }
    assert_eq!(site.bmc(0).orders(), [""; 0]);

    site.succeeds(&format!("node accept-machine n --port {}", mac_address(9))).await;
    let ports = site.succeeds("port list").await;
    assert!(ports.contains(&mac_address(9)) && !ports.contains(&mac_address(0)), "{ports}");
    site.succeeds("node power on n --wait").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_the_system_is_previewed_and_disables_the_old_one() {
    let site = Site::start(1).await;
    write_data(&site.file(0, "b.img"));
    for (disk, serial) in [("a", "FIRST"), ("b", "SECOND")] {
        fs::write(site.file(0, &format!("{disk}.img.udev")), format!("E:ID_SERIAL_SHORT={serial}"))
            .unwrap();
    }
    site.enroll(0, "n", &format!("--port {} --automated-clean false", mac_address(0))).await;
    let image = placed(&site.cluster);
    let options = "--provide --root-device serial=FIRST --meta-data hostname=old --wait";
    site.succeeds(&format!("node deploy n --image file://{} {options}", image.display())).await;
    fs::remove_file(image).unwrap();

    site.fails("node rebuild n --root-device serial=TYPO --dry-run", &["would fail"]).await;
    site.fails("node rebuild n --root-device serial=TYPO --wait", &["node abort n"]).await;
    assert!(site.succeeds("node abort n --wait").await.contains("is `active`"));
    assert_eq!(site.bmc(0).shows(SYSTEM, "/PowerState"), "On");

    let order = "node rebuild n --root-device serial=SECOND";
    let preview = site.succeeds(&format!("{order} --dry-run")).await;
    let has_line =
        |words: [&str; 2]| preview.lines().any(|line| words.iter().all(|it| line.contains(it)));
    assert!(
        [["SECOND", "written"], ["FIRST", "at risk"], ["Digest", "sha"]].into_iter().all(has_line),
        "{preview}"
    );
    let facts = preview.split_whitespace().last().unwrap();
    site.fails(&format!("node rebuild n --expect {facts}"), &["preview in: disks"]).await;
    assert!(has_data(&site.file(0, "b.img")));

    let output = site.succeeds(&format!("{order} --expect {facts} --wait")).await;
    assert!(
        !output.contains("old config drive") && !output.contains("same partition ids"),
        "{output}"
    );
    let table = std::process::Command::new("sfdisk")
        .arg("--dump")
        .arg(site.file(0, "a.img"))
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&table.stderr).contains("does not contain"), "{table:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ramdisk_interface_in_instance_info_boots_once_and_spares_the_disk() {
    let site = Site::start(1).await;
    write_data(&site.file(0, "a.img"));
    let keys = "--driver-info force_persistent_boot_device=Never";
    site.enroll(0, "n", &format!("--port {} {keys}", mac_address(0))).await;
    let patch = r#"[{"op": "add", "path": "/instance_info/deploy_interface", "value": "ramdisk"}]"#;
    let request = crate::http::client(&site.cluster)
        .patch(site.cluster.rest_url(1).unwrap() + "/v1/nodes/n")
        .header("X-OpenStack-Ironic-API-Version", "1.80")
        .header("Content-Type", "application/json");
    request.body(patch).send().await.unwrap().error_for_status().unwrap();
    site.succeeds("cluster settings --automated-clean false").await;
    site.succeeds("node deploy n --provide --boot-iso http://images.example/live.iso --wait").await;
    assert_ne!(site.bmc(0).shows(SYSTEM, "/Boot/BootSourceOverrideEnabled"), "Continuous");
    assert!(has_data(&site.file(0, "a.img")));
}

#[tokio::test(flavor = "multi_thread")]
async fn image_name_follows_the_last_preparation_and_never_falls_back() {
    let site = Site::start(0).await;
    let file = site.cluster.home().join("os.raw");
    let client = site.cluster.client_of(&[1]).unwrap();
    let named =
        || client.get_image(bessemer_proto::v1::GetImageRequest { image: "os.raw".to_owned() });
    let mut ids = Vec::new();
    for byte in [1, 2, 1] {
        fs::write(&file, vec![byte; 1 << 20]).unwrap();
        site.succeeds(&format!("image prepare {}", file.display())).await;
        ids.push(named().await.unwrap().manifest_digest);
    }
    assert!(ids[0] != ids[1] && ids[0] == ids[2], "{ids:?}");
    site.succeeds("image evict os.raw --force").await;
    assert!(named().await.is_err());
    let listed = client.list_images(Default::default()).await.unwrap().images;
    assert_eq!(listed.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), [&ids[1][..12]]);
}
