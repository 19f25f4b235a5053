//! A deployment of a large new image, which does not wait for the raw digest.

use std::process::Command;
use std::time::Duration;

use bessemer_proto::v1::DeploymentSpec;
use bessemer_testkit::{Cluster, Options, deployment_of, digest_of_file, run, wait_for};

use crate::images::{LARGE_DISK_BYTES, assert_holds_image, placed};

/// The size from which a cache defers the digest.
pub(crate) const DEFERRED_BYTES: u64 = 1 << 30;

/// A deployment of the tests' image on a larger virtual disk, and the digest of that disk.
pub(crate) fn large_deployment(cluster: &Cluster) -> (DeploymentSpec, String) {
    let qcow2 = placed(cluster);
    let raw = cluster.home().join("large.raw");
    let qemu_img = |command: &mut Command| run(command, "apt-get install qemu-utils");
    qemu_img(Command::new("qemu-img").arg("resize").arg(&qcow2).arg(DEFERRED_BYTES.to_string()));
    qemu_img(Command::new("qemu-img").args(["convert", "-O", "raw"]).args([&qcow2, &raw]));
    (deployment_of(&qcow2, &digest_of_file(&qcow2).unwrap()), digest_of_file(&raw).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_is_recorded_after_the_image_step_and_binds_a_rebuild() {
    let options = Options { conductors: 2, caches: 2, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let (deployment, digest) = large_deployment(&cluster);
    let node = cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    cluster.deploy("m", deployment).await.unwrap();
    cluster.until_state("m", "active").await.unwrap();
    assert_holds_image(&cluster, &node);

    let recorded = async || {
        let status = cluster.node("m").await.unwrap().status.unwrap();
        status.deployment.unwrap().image.unwrap().raw_hash_value
    };
    wait_for("the digest", Duration::from_secs(180), async || {
        let found = recorded().await;
        if found == digest { Ok(()) } else { Err(found) }
    })
    .await
    .unwrap();
    let events = cluster.events("m").await.unwrap();
    let mut steps = events.iter().filter(|it| it.r#type == "node.step_completed");
    assert!(steps.any(|it| String::from_utf8_lossy(&it.record).contains("raw_hash_value\":\"\"")));

    std::fs::remove_file(placed(&cluster)).unwrap();
    let output = cluster.bessemer(&[1], &["node", "rebuild", "m", "--wait"]).unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(recorded().await, digest);
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_returns_the_deferred_digest() {
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let (_, digest) = large_deployment(&cluster);
    cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    let image = format!("file://{}", placed(&cluster).display());

    let arguments =
        ["node", "deploy", "m", "--image", &image, "--wait", "--wait-for-digest", "-o", "json"];
    let output = cluster.bessemer(&[1], &arguments).unwrap();
    assert!(output.status.success(), "{output:?}");
    let node: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(node["status"]["deployment"]["image"]["raw_hash_value"], digest);
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_ends_without_the_digest_unless_it_is_asked_for() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    // Its digest takes minutes, so that it is missing in both waits.
    let bytes = 500 * DEFERRED_BYTES;
    let qcow2 = placed(&cluster);
    run(
        Command::new("qemu-img").arg("resize").arg(&qcow2).arg(bytes.to_string()),
        "apt-get install qemu-utils",
    );
    cluster.available_node("m", 2 * bytes).await.unwrap();
    let image = format!("file://{}", qcow2.display());
    let stderr = |arguments: &[&str]| {
        let output = cluster.bessemer(&[1], arguments).unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    let text = stderr(&["node", "deploy", "m", "--image", &image, "--wait"]);
    assert!(!text.contains("digest"), "{text}");
    cluster.until_state("m", "active").await.unwrap();
    let text = stderr(&["node", "rebuild", "m", "--wait", "--wait-for-digest", "--timeout", "20"]);
    assert!(
        text.contains("m is `active`; waiting for the image cache to compute the raw digest"),
        "{text}"
    );
}
