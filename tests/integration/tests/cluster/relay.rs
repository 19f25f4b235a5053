//! Machines that pass an image on to each other, while some of them and parts of the cluster fail.

use std::time::Duration;

use bessemer_proto::v1::{Node, NodeStatus};
use bessemer_testkit::{Cluster, Options, wait_for};

use crate::images::LARGE_DISK_BYTES;
use crate::images::large::{assert_holds_image, deployment};

/// The rate of each connection to the cache. The pack of about 64 MiB then takes 20 s.
const SLOW_BYTES_PER_SECOND: u64 = 3 << 20;

struct Rack {
    cluster: Cluster,
    nodes: Vec<Node>,
}

fn name(number: usize) -> String {
    format!("m{number}")
}

impl Rack {
    async fn start(count: usize) -> Self {
        let options = Options { conductors: 2, ..Options::site() };
        let cluster = Cluster::start(&options).await.unwrap();
        let mut nodes = Vec::new();
        for number in 0..count {
            nodes.push(cluster.available_node(&name(number), LARGE_DISK_BYTES).await.unwrap());
        }
        cluster.caches[0].proxy.limit_bytes_per_second(SLOW_BYTES_PER_SECOND);
        Self { cluster, nodes }
    }

    async fn relaying(count: usize) -> Self {
        let rack = Self::start(count).await;
        rack.run(&["cluster", "settings", "image_relay=true"]);
        rack
    }

    fn run(&self, arguments: &[&str]) {
        let output = self.cluster.bessemer(&[1], arguments).unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Deploys each node after the one before it has received data, which fixes their order.
    async fn deploy_in_order(&self) {
        let deployment = deployment(&self.cluster);
        for number in 0..self.nodes.len() {
            self.cluster.deploy(&name(number), deployment.clone()).await.unwrap();
            self.until(number, |status| {
                status.progress.as_ref().is_some_and(|it| it.wire_bytes > 2 << 20)
                    || status.provision_state == "active"
            })
            .await;
        }
    }

    async fn until(&self, number: usize, condition: impl Fn(&NodeStatus) -> bool) {
        wait_for("progress", Duration::from_secs(180), async || {
            let status = self.cluster.node(&name(number)).await.unwrap().status.unwrap();
            if condition(&status) { Ok(()) } else { Err(format!("{:?}", status.progress)) }
        })
        .await
        .unwrap();
    }

    /// Checks a node's disk once it is active, and returns the notes of its write.
    async fn finish(&self, number: usize) -> String {
        let active = self.cluster.until_state(&name(number), "active").await.unwrap();
        assert_holds_image(&self.cluster, &self.nodes[number]);
        let steps = active.status.unwrap().plan.unwrap().steps;
        steps.into_iter().find(|step| step.name == "write_image").unwrap().notes.join("; ")
    }

    async fn copies_sent(&self) -> f64 {
        let status = self.cluster.node("m0").await.unwrap().status.unwrap();
        let pack_bytes = status.deployment.unwrap().image.unwrap().pack_size_bytes;
        self.cluster.caches[0].proxy.passed_bytes() as f64 / pack_bytes as f64
    }
}

fn has_relayed(note: &str) -> bool {
    assert!(note.contains("came from other machines"), "{note}");
    !note.starts_with("0 B of")
}

#[tokio::test(flavor = "multi_thread")]
async fn relay_is_off_by_default() {
    let rack = Rack::start(2).await;
    rack.deploy_in_order().await;
    rack.cluster.caches[0].proxy.limit_bytes_per_second(0);
    assert_eq!([rack.finish(0).await, rack.finish(1).await], ["", ""]);
    assert!(rack.copies_sent().await > 1.95);
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_that_boot_at_different_times_relay_within_their_project() {
    let rack = Rack::relaying(5).await;
    for (number, flag, project) in [
        (0, "--owner", "red"),
        (1, "--owner", "blue"),
        (2, "--owner", "red"),
        (3, "--owner", "blue"),
        (3, "--lessee", "red"),
        (4, "--owner", "red"),
        (4, "--lessee", "green"),
    ] {
        rack.run(&["node", "set", &name(number), flag, project]);
    }
    rack.deploy_in_order().await;
    let mut relayed = Vec::new();
    for number in 0..5 {
        relayed.push(has_relayed(&rack.finish(number).await));
    }
    assert_eq!([relayed[1], relayed[2], relayed[3], relayed[4]], [false, true, true, false]);
    let copies = rack.copies_sent().await;
    assert!(copies < 4.5, "{copies}");
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_and_frozen_parents_fail_no_deployment() {
    // The tracker reorders a chain by the measured rates, so on a busy host an agent may no longer
    // be a parent when it is killed. Such a round must deploy too, but does not count.
    for _ in 0..4 {
        let [child_of_killed, child_of_frozen] = kill_and_freeze_parents().await;
        if child_of_killed.contains("its connection failed") && has_relayed(&child_of_frozen) {
            return;
        }
        eprintln!("notes of the children: {child_of_killed:?}, {child_of_frozen:?}");
    }
    panic!("no round has made an agent drop its killed parent");
}

/// Checks the disks of all four machines, and returns the notes of the second and the fourth.
async fn kill_and_freeze_parents() -> [String; 2] {
    let rack = Rack::relaying(4).await;
    rack.deploy_in_order().await;
    let frozen = rack.cluster.agent_of(&rack.nodes[2]).unwrap();
    frozen.set_paused(true).unwrap();
    rack.cluster.agent_of(&rack.nodes[0]).unwrap().kill().unwrap();
    let notes = [rack.finish(1).await, rack.finish(3).await];
    // It is gone if the conductor has booted the machine again.
    frozen.set_paused(false).ok();
    rack.cluster.caches[0].proxy.limit_bytes_per_second(0);
    rack.finish(0).await;
    rack.finish(2).await;
    notes
}

#[tokio::test(flavor = "multi_thread")]
async fn chain_forms_again_after_the_tracker_and_a_conductor_are_killed() {
    let mut rack = Rack::relaying(3).await;
    rack.deploy_in_order().await;
    let claim = rack.cluster.node("m1").await.unwrap().status.unwrap().claim.unwrap();
    let owner: usize = claim.conductor_id.trim_start_matches('c').parse().unwrap();
    rack.cluster.conductors[owner].kill();
    rack.cluster.caches[0].process.restart().unwrap();
    for number in 0..3 {
        rack.finish(number).await;
    }
    let copies = rack.copies_sent().await;
    assert!(copies < 2.5, "{copies}");
}
