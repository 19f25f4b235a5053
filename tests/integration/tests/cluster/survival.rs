//! After SIGKILL during an image write, the deployment resumes and completes exactly once.

use std::time::Duration;

use bessemer_proto::v1::Node;
use bessemer_testkit::{Cluster, Options, assert_stream_complete, wait_for};

use crate::images::LARGE_DISK_BYTES;
use crate::images::large::{assert_holds_image, deployment};

/// Slow enough that something can be killed in the middle: about 64 MiB come over the wire.
const SLOW_BYTES_PER_SECOND: u64 = 12 << 20;

/// After an interruption, only the bytes in flight are fetched twice.
const REPEATED_BYTES_MAX: u64 = 8 << 20;

const NAME: &str = "survivor";

/// A cluster in the middle of an image write.
async fn half_written() -> (Cluster, Node) {
    half_written_in(&Options::replicated_site()).await
}

async fn half_written_in(options: &Options) -> (Cluster, Node) {
    let cluster = Cluster::start(options).await.unwrap();
    let node = cluster.available_node(NAME, LARGE_DISK_BYTES).await.unwrap();
    limit_caches(&cluster, SLOW_BYTES_PER_SECOND);
    cluster.deploy(NAME, deployment(&cluster)).await.unwrap();
    wait_for("half of the image", Duration::from_secs(90), async || {
        let node = cluster.node(NAME).await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap();
        let progress = status.progress.unwrap_or_default();
        let image = status.deployment.and_then(|deployment| deployment.image).unwrap_or_default();
        // Measure transferred bytes, because the image's zeros take no time.
        if progress.wire_bytes > 0 && progress.wire_bytes * 2 >= image.pack_size_bytes {
            return Ok(());
        }
        Err(format!("{}, {progress:?}", status.provision_state))
    })
    .await
    .unwrap();
    (cluster, node)
}

fn limit_caches(cluster: &Cluster, bytes_per_second: u64) {
    for cache in &cluster.caches {
        cache.proxy.limit_bytes_per_second(bytes_per_second);
    }
}

/// Checks that the deployment completes with a correct disk, without restarting the download, and
/// without missing or duplicate events.
async fn assert_completes(cluster: &Cluster, node: &Node) {
    limit_caches(cluster, 0);
    let active = cluster.until_state(NAME, "active").await.unwrap();
    assert_holds_image(cluster, node);
    let deployment = active.status.unwrap().deployment.unwrap();
    let (image, write) = (deployment.image.unwrap(), deployment.write.unwrap());
    assert!(
        write.wire_bytes <= image.pack_size_bytes + REPEATED_BYTES_MAX,
        "{write:?} of a pack of {} bytes",
        image.pack_size_bytes
    );
    let events = cluster.events(NAME).await.unwrap();
    let written = events.iter().filter(|event| {
        event.r#type == "node.step_completed"
            && String::from_utf8_lossy(&event.record).contains("deploy.write_image")
    });
    assert_eq!(written.count(), 1);
    assert_stream_complete(cluster).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_is_killed() {
    let (mut cluster, node) = half_written().await;
    let leader = cluster.leader().await.unwrap();
    cluster.members[leader].kill();
    assert_completes(&cluster, &node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owning_conductor_is_killed() {
    let (mut cluster, node) = half_written().await;
    let claim = cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    cluster.conductors[owner].kill();
    assert_completes(&cluster, &node).await;
    let after = cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    assert!(after.conductor_id != claim.conductor_id && after.epoch > claim.epoch);
}

/// The agent keeps writing without a pause or a restart, and reports to the new conductor.
#[tokio::test(flavor = "multi_thread")]
async fn the_owning_conductor_is_drained() {
    let (cluster, node) = half_written().await;
    let claim = cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let drain = ["conductor", "drain", &claim.conductor_id, "--wait", "--timeout", "120s"];
    let output = cluster.bessemer(&[1], &drain).unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("online, drained"), "{output:?}");
    wait_for("another claim", Duration::from_secs(120), async || {
        let status = cluster.node(NAME).await.map_err(|error| error.to_string())?.status.unwrap();
        let after = status.claim.unwrap();
        let moved = after.conductor_id != claim.conductor_id && after.epoch > claim.epoch;
        if moved { Ok(()) } else { Err(after.conductor_id) }
    })
    .await
    .unwrap();
    assert_completes(&cluster, &node).await;

    // Draining the last conductor requires `--force`.
    let last = if claim.conductor_id == "c0" { "c1" } else { "c0" };
    let output = cluster.bessemer(&[2], &["conductor", "drain", last]).unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(said.contains("no other online conductor can take over 1 of the nodes"), "{said}");
    let output = cluster.bessemer(&[3], &["conductor", "resume", &claim.conductor_id]).unwrap();
    assert!(output.status.success(), "{output:?}");
    let output = cluster.bessemer(&[3], &["conductor", "drain", last, "--wait"]).unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_image_cache_is_killed() {
    let (mut cluster, node) = half_written().await;
    cluster.caches[0].process.kill();
    cluster.caches[0].process.restart().unwrap();
    assert_completes(&cluster, &node).await;
}

/// Kills one of two caches permanently, whichever the agent reads from. Both require signed URLs.
async fn an_image_cache_is_lost(place: usize) {
    let options = Options { caches: 2, ..Options::replicated_site() };
    let (mut cluster, node) = half_written_in(&options).await;
    cluster.caches[place].process.kill();
    assert_completes(&cluster, &node).await;
    // The agent's log must not contain usable signed URLs.
    let log = std::fs::read_to_string(cluster.disk(&node).with_file_name("agent.log")).unwrap();
    let urls = log.matches("/v1/permits/").count();
    assert_eq!(log.matches("/v1/permits/******/").count(), urls, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_image_cache_is_lost() {
    Box::pin(an_image_cache_is_lost(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_image_cache_is_lost() {
    Box::pin(an_image_cache_is_lost(1)).await;
}

/// Its store is lost as well: the stream is completed from the ledger.
#[tokio::test(flavor = "multi_thread")]
async fn nats_is_killed_and_its_store_lost() {
    let (mut cluster, node) = half_written().await;
    cluster.nats.as_mut().unwrap().lose_everything().unwrap();
    assert_completes(&cluster, &node).await;
}

/// A machine that stops in the middle is booted again, and what is on its disk is not fetched
/// twice.
#[tokio::test(flavor = "multi_thread")]
async fn the_agent_is_killed() {
    let (cluster, node) = half_written().await;
    let program = cluster.agent_of(&node).unwrap();
    program.kill().unwrap();
    assert_completes(&cluster, &node).await;
    let active = cluster.node(NAME).await.unwrap().status.unwrap();
    let write = active.deployment.unwrap().write.unwrap();
    assert!(write.resumed_bytes > 0, "{write:?}");
}

/// The BMC still reports power when the next conductor first asks. That must not cost another boot
/// of the agent.
#[tokio::test(flavor = "multi_thread")]
async fn takeover_during_a_slow_power_off_does_not_boot_the_agent_again() {
    let (mut cluster, node) = half_written().await;
    let machine = cluster.disk(&node).parent().unwrap().to_owned();
    let agent_boots =
        || std::fs::read_to_string(machine.join("orders.log")).unwrap().matches("Ramdisk").count();
    let boots_before = agent_boots();
    // The simulated BMC changes no power state while this is locked.
    let bmc_lock = std::fs::File::open(machine.join("bmc.lock")).unwrap();
    bmc_lock.lock().unwrap();
    limit_caches(&cluster, 0);
    until_tear_down_attempt(&cluster, 1).await;

    let claim = cluster.node(NAME).await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    cluster.conductors[owner].kill();
    cluster.agent_of(&node).unwrap().kill().unwrap();
    until_tear_down_attempt(&cluster, 2).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    std::fs::write(machine.join("power"), "off").unwrap();
    drop(bmc_lock);

    assert_completes(&cluster, &node).await;
    assert_eq!(agent_boots(), boots_before);
}

async fn until_tear_down_attempt(cluster: &Cluster, attempt: usize) {
    wait_for("tear_down_agent to start", Duration::from_secs(90), async || {
        let events = cluster.events(NAME).await.map_err(|error| error.to_string())?;
        let starts = events.iter().filter(|event| {
            event.r#type == "node.step_started"
                && String::from_utf8_lossy(&event.record).contains("deploy.tear_down_agent")
        });
        match starts.count() {
            count if count >= attempt => Ok(()),
            count => Err(format!("{count} attempts")),
        }
    })
    .await
    .unwrap();
}
