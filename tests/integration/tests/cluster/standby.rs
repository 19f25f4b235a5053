//! Boots that are saved: by fast track, by booting while the image is prepared, and by staging.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc;

use bessemer_proto::v1::PowerState;
use bessemer_testkit::redfish::SYSTEM;
use bessemer_testkit::{PartitionedImage, digest_of_file, digest_of_prefix};

use crate::boot_mode::legacy_image;
use crate::images::{IMAGE_BYTES, placed};
use crate::redfish_site::{Site, mac_address};

const CONFIG: &str = "[redfish]\ndeploy_iso = \"http://images.example/deploy.iso\"\n";

async fn manageable(fast_track: &str, arguments: &str) -> Site {
    let site = Site::with_config(1, format!("[fast_track]\n{fast_track}\n{CONFIG}")).await;
    site.bmc(0).has_firmware();
    site.enroll(0, "n", &format!("--port {} {arguments}", mac_address(0))).await;
    site
}

fn boots(site: &Site) -> usize {
    site.bmc(0).orders().iter().filter(|order| order.contains(r#""On""#)).count()
}

async fn deploy(site: &Site, image: &Path) {
    site.succeeds(&format!("node deploy n --image file://{} --wait", image.display())).await;
}

/// Serves a file, but sends its second half only once the sender is dropped.
fn slow_origin(image: &Path) -> (String, mpsc::Sender<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/disk.qcow2", listener.local_addr().unwrap());
    let (content, (hold, held)) = (fs::read(image).unwrap(), mpsc::channel());
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let (first, second) = content.split_at(content.len() / 2);
            let mut answer = || {
                connection.read(&mut [0; 4096]).map(drop)?;
                write!(
                    connection,
                    "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
                    content.len()
                )?;
                connection.write_all(first)?;
                held.recv().ok();
                connection.write_all(second)
            };
            answer().ok();
        }
    });
    (url, hold)
}

async fn until_event(site: &Site, kind: &str, count: usize) {
    let seen = async || {
        let events = site.cluster.events("n").await.unwrap();
        let found = events.iter().filter(|event| event.r#type == kind).count();
        if found >= count { Ok(()) } else { Err(format!("{found} of {kind}")) }
    };
    bessemer_testkit::wait_for(kind, std::time::Duration::from_secs(120), seen).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fast_track_takes_two_boots_across_a_takeover_and_a_new_agent_after_the_instance() {
    let mut site = manageable("enabled = true", "").await;
    site.succeeds("node inspect n --wait").await;
    site.succeeds("node provide n --wait").await;
    assert!(site.succeeds("node show n").await.contains("Idle agent"));
    site.cluster.conductors[0].kill();
    site.cluster.conductors[0].restart().unwrap();
    deploy(&site, &placed(&site.cluster)).await;
    assert_eq!(boots(&site), 2, "{:?}", site.bmc(0).orders());
    assert_eq!(site.status("n").await.idle_until, None);

    site.succeeds("node undeploy n --wait").await;
    assert_eq!(boots(&site), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_overrides_the_site_and_an_idle_machine_is_powered_off() {
    let site = manageable("idle_seconds = 1", "").await;
    site.succeeds("node inspect n --wait").await;
    assert_eq!(site.status("n").await.power_state(), PowerState::Off);

    site.succeeds("node set n --driver-info fast_track=sometimes").await;
    site.fails("node inspect n --wait", &["driver_info.fast_track", "true or false"]).await;
    site.succeeds("node set n --driver-info fast_track=true").await;
    site.succeeds("node inspect n --wait").await;
    assert!(site.succeeds("node history n --events").await.contains("the agent stays up for 1 s"));
    let status = site.until("n", |status| status.power_state() == PowerState::Off).await;
    assert_eq!((status.idle_until, status.last_error.as_str()), (None, ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_boot_settings_cost_a_boot_and_keep_the_idle_timeout() {
    let site = manageable("enabled = true\nidle_seconds = 20", "").await;
    site.succeeds("node inspect n --wait").await;
    site.succeeds("node set n --driver-info kernel_append_params=a").await;
    site.succeeds("node provide n --wait").await;
    assert_eq!(boots(&site), 2, "{:?}", site.bmc(0).orders());

    site.succeeds("node set n --driver-info kernel_append_params=b").await;
    let status = site.until("n", |status| status.power_state() == PowerState::Off).await;
    assert_eq!(status.warnings, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_that_ends_with_power_off_leaves_the_machine_off() {
    let site = manageable("enabled = true", "").await;
    site.succeeds(r#"runbook create CUSTOM_OFF --steps [{"step":"power_off"}]"#).await;
    site.succeeds("cluster settings cleaning.runbook_validate_traits=false").await;
    site.succeeds("node set n --driver-info cleaning_runbook=CUSTOM_OFF").await;
    site.succeeds("node provide n --wait").await;
    assert_eq!((boots(&site), site.status("n").await.power_state()), (1, PowerState::Off));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_agent_in_the_wrong_boot_mode_is_booted_again() {
    let site = manageable("enabled = true", "").await;
    site.succeeds("node provide n --wait").await;
    deploy(&site, &legacy_image(&site)).await;
    assert_eq!(site.bmc(0).shows(SYSTEM, "/Boot/BootSourceOverrideMode"), "Legacy");
    assert_eq!(boots(&site), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn available_machine_boots_while_its_image_is_prepared_and_a_running_one_does_not() {
    let site = manageable("", "--automated-clean false").await;
    site.succeeds("node provide n --wait").await;
    let image = placed(&site.cluster);
    let (url, hold) = slow_origin(&image);
    site.succeeds(&format!(
        "node deploy n --image {url} --checksum {}",
        digest_of_file(&image).unwrap()
    ))
    .await;
    until_event(&site, "node.agent_bound", 1).await;
    drop(hold);
    site.until("n", |status| status.provision_state == "active").await;
    assert_eq!(boots(&site), 2);

    let (orders, (url, hold)) = (site.bmc(0).orders(), slow_origin(&image));
    site.succeeds(&format!("node rebuild n --image {url} --checksum {}", "ab".repeat(32))).await;
    // Longer than the preparation's head start.
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    drop(hold);
    site.until("n", |status| status.provision_state == "deploy failed").await;
    assert_eq!(site.bmc(0).orders(), orders);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_checksum_after_an_early_boot_writes_nothing_and_powers_off() {
    let site = manageable("", "--automated-clean false").await;
    site.succeeds("node provide n --wait").await;
    fs::File::options()
        .write(true)
        .open(site.file(0, "a.img"))
        .unwrap()
        .write_all(&[7; 4096])
        .unwrap();
    let before = digest_of_prefix(&site.file(0, "a.img"), IMAGE_BYTES).unwrap();
    let (url, hold) = slow_origin(&placed(&site.cluster));
    site.succeeds(&format!("node deploy n --image {url} --checksum {}", "ab".repeat(32))).await;
    until_event(&site, "node.agent_bound", 1).await;
    drop(hold);
    site.until("n", |status| status.provision_state == "deploy failed").await;
    // The first recorded change of power can be the start.
    let is_off = async || match site.bmc(0).shows(SYSTEM, "/PowerState") {
        power if power == "Off" => Ok(()),
        power => Err(power.to_string()),
    };
    let limit = std::time::Duration::from_secs(60);
    bessemer_testkit::wait_for("the power-off", limit, is_off).await.unwrap();
    assert_eq!(digest_of_prefix(&site.file(0, "a.img"), IMAGE_BYTES).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn staged_image_does_not_boot_and_only_its_tables_and_damage_are_sent_later() {
    let site = manageable("enabled = true", "").await;
    site.succeeds("node provide n --wait").await;
    let missing =
        format!("node stage n --image file://{}/none.raw --wait", site.cluster.home().display());
    site.fails(&missing, &["none.raw"]).await;

    let directory = site.cluster.home().join("staged");
    fs::create_dir(&directory).unwrap();
    let image = PartitionedImage::build(&directory, 192, 128).unwrap();
    let disk = site.file(0, "a.img");
    site.succeeds(&format!("node stage n --image file://{} --wait", image.qcow2.display())).await;
    let status = site.status("n").await;
    assert_eq!((status.provision_state.as_str(), status.deployment), ("available", None));
    assert!(status.staged_image.unwrap().source.ends_with(".qcow2"));
    let file = fs::File::options().read(true).write(true).open(&disk).unwrap();
    for offset in [0, image.raw_bytes - (1 << 20)] {
        let mut table = vec![1; 1 << 20];
        file.read_exact_at(&mut table, offset).unwrap();
        assert!(table.iter().all(|byte| *byte == 0), "at {offset}");
    }

    file.write_all_at(b"damage", 40 << 20).unwrap();
    deploy(&site, &image.qcow2).await;
    let deployment = site.status("n").await.deployment.unwrap();
    let (sent, pack) =
        (deployment.write.unwrap().wire_bytes, deployment.image.unwrap().pack_size_bytes);
    assert!(sent * 20 < pack, "{sent} of {pack} bytes");
    assert_eq!(boots(&site), 2);

    // The same disk as after a deployment that was not staged.
    let staged = digest_of_prefix(&disk, image.raw_bytes).unwrap();
    bessemer_testkit::empty_disk(&disk).unwrap();
    site.succeeds("node rebuild n --wait").await;
    assert_eq!(digest_of_prefix(&disk, image.raw_bytes).unwrap(), staged);
}
