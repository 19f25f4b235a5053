//! New addresses and planned reboots.

use super::{NODE, Site, assert_refused};

#[tokio::test(flavor = "multi_thread")]
async fn move_keeps_a_write_that_the_first_host_has_missed() {
    let mut site = Site::of(3).await;
    for host in [1, 2] {
        site.until_file(host, "api.toml", &site.address(3)).await;
    }
    site.kill(1);
    site.until(2, "doctor", "API service 1 at").await;
    site.must(2, NODE).await;
    site.kill(2);
    site.kill(3);
    site.network = bessemer_testkit::free_port().to_be_bytes();
    assert_refused(site.init(1, "").await, "--move");
    assert_refused(site.init(1, &format!("--move 2={}", site.address(1))).await, "this is host 1");
    let list = [1, 2, 3].map(|host| format!("{host}={}", site.address(host))).join(",");
    for host in 1..=3 {
        site.init(host, &format!("--move {list}")).await.unwrap();
    }
    site.start_all(&[1, 2, 3]);
    site.until(1, "doctor", "ok       hosts       3 active").await;
    assert!(site.must(1, "host list").await.contains(&site.address(3)));
    assert_eq!(site.must(1, "node list -o name").await, "kept");
    assert!(!site.must(1, "cluster holds").await.contains("kept"));
}

#[tokio::test(flavor = "multi_thread")]
async fn reboot_is_prepared_for_one_host_and_ends_when_it_is_back() {
    let mut site = Site::of(3).await;
    site.must(1, NODE).await;
    site.until_file(1, "conductor.toml", &site.address(3)).await;
    let good = site.read(1, "conductor.toml");
    site.write(1, "conductor.toml", &format!("unknown = 1\n{good}"));
    site.until(1, "doctor", "would not start again").await;
    site.until(1, "host prepare-reboot 1", "is not safe to reboot: conductor.toml").await;
    let log = ["log", "log-end"].map(|it| (site.path(&format!("h1/var/api/{it}")), site.path(it)));
    for (path, away) in &log {
        std::fs::rename(path, away).unwrap();
    }
    site.write(1, "conductor.toml", &good);
    site.until(1, "doctor", "has lost its Raft log").await;
    site.until(1, "host prepare-reboot 1", "has lost its Raft log").await;
    assert_refused(site.run(2, "host retire 3").await, "repair or retire host 1 first");
    for (path, away) in &log {
        std::fs::rename(away, path).unwrap();
    }
    site.until(1, "host prepare-reboot 1", "is safe to reboot").await;
    assert_ne!(
        site.json(2, "cluster status").await["status"]["leader_id"].to_string().trim_matches('"'),
        "1"
    );
    assert!(site.must(2, "conductor list").await.contains("drained"));
    site.until(2, "host prepare-reboot 2", "until host 1 is back").await;
    assert_refused(site.run(2, "host retire 3").await, "prepared for a reboot");
    site.kill(1);
    site.until(2, "host prepare-reboot 2", "API service 1 is down").await;
    site.serve(1).await;
    site.until(2, "host prepare-reboot 2", "is safe to reboot").await;
    site.must(2, "host prepare-reboot 2 --cancel").await;
    assert!(!site.must(2, "conductor list").await.contains("drained"));
}
