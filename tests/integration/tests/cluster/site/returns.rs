//! Hosts that return after the site has changed, and retirements that would lose something.

use std::time::Duration;

use serde_json::json;

use super::{Site, assert_refused};

/// Longer than a member relies on its last contact with the leader.
const ABSENCE: Duration = Duration::from_secs(2);

/// The time for a command to start and connect.
const HEAD_START: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread")]
async fn first_requests_to_a_returning_host_see_the_sites_tokens_and_settings() {
    let site = Site::of(3).await;
    let issue = async |name: &str| {
        let token = site.must(1, &format!("token issue {name} --role operator")).await;
        std::fs::write(site.path(name), token).unwrap();
    };
    let create = |name: &str, options: &str| {
        let address = site.address(3);
        format!("--api https://{address}:6385 {options} node create --name {name} --driver ipmi")
    };
    let with_token =
        |name: &str| create(name, &format!("--ca-file h3/etc/ca.pem --token-file {name}"));
    issue("old").await;
    site.must(3, &with_token("old")).await;
    site.must(1, "node delete old").await;

    site.hosts[&3].pause().unwrap();
    site.must(1, "token revoke old").await;
    site.must(1, "cluster settings erase_devices=true").await;
    issue("new").await;
    tokio::time::sleep(ABSENCE).await;
    let certificate = "--ca-file h3/etc/ca.pem --certificate-file h3/etc/admin.pem \
                       --key-file h3/etc/admin-key.pem";
    let lines = [with_token("old"), with_token("new"), create("plain", certificate)];
    let resume = async {
        tokio::time::sleep(HEAD_START).await;
        site.hosts[&3].resume().unwrap();
    };
    let (results, ()) =
        tokio::join!(futures::future::join_all(lines.iter().map(|it| site.run(3, it))), resume);

    assert_refused(results[0].clone(), "revoked");
    for (name, result) in ["new", "plain"].iter().zip(&results[1..]) {
        assert!(result.is_ok(), "{name}: {result:?}");
        let node = site.json(1, &format!("node show {name}")).await;
        assert_eq!(node["spec"]["erase_devices"], json!(true), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retirement_waits_for_a_lost_host_with_the_only_copy_of_a_pinned_image() {
    let mut site = Site::of(1).await;
    site.must(1, "cluster settings image_copies=1").await;
    std::fs::write(site.path("disk.raw"), vec![1; 1 << 20]).unwrap();
    site.must(1, "image prepare ./disk.raw --name golden").await;
    site.must(1, "image pin golden").await;
    site.join(2, 1).await;
    site.join(3, 1).await;
    site.kill(1);
    site.until(2, "conductor list", "offline").await;

    assert_refused(site.run(2, "host retire 1 --timeout 10").await, "no other has golden");
    site.must(2, "host retire 1 --force").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_is_not_retired_while_its_nodes_have_no_other_conductor() {
    let mut site = Site::of(2).await;
    let config = format!("conductor_group = \"edge\"\n{}", site.read(2, "conductor.toml"));
    site.kill(2);
    std::fs::write(site.path("h2/etc/conductor.toml"), config).unwrap();
    site.serve(2).await;
    site.until(1, "node create --name far --driver ipmi --conductor-group edge", "enrolled").await;

    assert_refused(site.run(1, "host retire 2").await, "no other online conductor");
    assert!(!site.must(1, "host list").await.contains("retir"));
    site.must(1, "host retire 2 --force").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_hosts_stop_after_a_restore_elsewhere_and_a_rotation() {
    let mut site = Site::of(2).await;
    site.must(1, "cluster backup saved").await;
    site.kill(1);
    site.kill(2);
    site.init(7, "--restore saved --keys h1/etc").await.unwrap();
    site.serve(7).await;
    site.must(7, "host rotate-authority").await;

    // Without its manager, a member cannot be told.
    let config = [format!("--config={}", site.path("h1/etc/api.toml").display())];
    let mut member =
        super::Process::start("member", &super::binary("bessemer-api"), &config, site.home.path())
            .unwrap();
    site.until(7, "doctor", &format!("retired host 1 at {} still answers", site.address(1))).await;
    member.kill();

    for (host, mut process) in [1, 2].map(|host| (host, site.start(host))) {
        process.ended(super::LIMIT).await.unwrap();
        assert!(site.read(host, "retired").contains(&site.address(7)));
    }
    site.until(7, "doctor", "1 active").await;
    site.kill(7);
    assert_eq!(site.start(1).ended(super::LIMIT).await.unwrap().code(), Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn retirement_does_not_rely_on_a_host_whose_manager_is_silent() {
    let mut site = Site::of(3).await;
    site.until(1, "doctor", "ok       hosts       3 active").await;
    site.kill(2);
    let config = [format!("--config={}", site.path("h2/etc/api.toml").display())];
    let program = bessemer_testkit::binary("bessemer-api");
    let mut member =
        bessemer_testkit::Process::start("member-2", &program, &config, site.home.path()).unwrap();
    site.until(1, "host retire 3 --timeout 10", "host 2 cannot be checked").await;
    assert!(!site.must(1, "host list").await.contains("retir"));
    member.kill();
    site.serve(2).await;
    site.until(1, "host retire 3", "is retired").await;
}
