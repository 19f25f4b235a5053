//! Hosts that are lost.

use bessemer_testkit::wait_for;

use super::{LIMIT, NODE, Site, assert_refused};

fn files(site: &Site, directory: &str, suffix: &str) -> Vec<String> {
    let entries = std::fs::read_dir(site.path(directory)).into_iter().flatten();
    let paths = entries.map(|it| it.unwrap().path().display().to_string());
    paths.filter(|path| path.ends_with(suffix)).collect()
}

async fn until_copies(site: &Site, id: &str, hosts: &[u8], count: usize) {
    let has_it = |host: &&u8| {
        files(site, &format!("h{host}/var/image-cache/images"), "").iter().any(|it| it.contains(id))
    };
    let is_reached = async || {
        let holders: Vec<_> = hosts.iter().filter(has_it).collect();
        (holders.len() == count).then_some(()).ok_or_else(|| format!("{holders:?}"))
    };
    wait_for("the copies", LIMIT, is_reached).await.unwrap();
}

async fn upload(site: &Site, host: u8, name: &str, byte: u8) -> String {
    std::fs::write(site.path("disk.raw"), vec![byte; 1 << 20]).unwrap();
    let image = site.json(host, &format!("image prepare ./disk.raw --name {name}")).await;
    image["manifest_digest"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn images_survive_a_silent_host_which_catches_up_when_it_returns() {
    let mut site = Site::of(1).await;
    let golden = upload(&site, 1, "golden", 1).await;
    let unwanted = upload(&site, 1, "unwanted", 2).await;
    upload(&site, 1, "moving", 3).await;
    site.must(1, "image pin golden").await;
    site.join(2, 1).await;
    site.join(3, 2).await;
    for id in [&golden, &unwanted] {
        until_copies(&site, id, &[2, 3], 1).await;
    }

    site.hosts[&1].pause().unwrap();
    site.until(3, "conductor list", "offline").await;
    assert_eq!(site.json(3, "image show golden").await["pinned"], true);
    assert_refused(site.run(3, "image evict golden --force").await, "pinned");
    site.must(2, "image verify golden").await;
    site.must(2, "image evict unwanted --force").await;
    let moved = upload(&site, 2, "moving", 4).await;
    site.must(3, "image prefetch ./disk.raw").await;
    until_copies(&site, &golden, &[2, 3], 2).await;

    site.hosts[&1].resume().unwrap();
    until_copies(&site, &unwanted, &[1, 2, 3], 0).await;
    site.until(1, "image show moving", &moved).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_continues_from_a_survivor_and_from_a_backup() {
    let mut site = Site::of(2).await;
    site.must(1, NODE).await;
    assert_refused(site.init(2, "--recover").await, "API service 1 at");
    site.kill(1);
    assert_refused(site.init(2, "--recover").await, "must be stopped");
    site.kill(2);
    std::fs::remove_dir_all(site.path("h2/var/backups")).ok();
    // As an interrupted attempt leaves it.
    std::fs::create_dir_all(site.path("h2/var/api/.recovering/index")).unwrap();
    site.init(2, "--recover").await.unwrap();
    site.serve(2).await;
    assert!(site.must(2, "cluster holds").await.contains("kept"));
    // The lost host returns, and stops.
    site.start(1).ended(LIMIT).await.unwrap();

    let newest = async || files(&site, "h2/var/backups", ".backup").pop().ok_or_else(String::new);
    let restore = format!("--restore {}", wait_for("a backup", LIMIT, newest).await.unwrap());
    site.kill(2);
    assert_refused(site.init(1, "--recover").await, "retired");
    let keys = site.read(2, "secret-keys");
    assert_refused(site.init(7, &restore).await, keys.split(' ').next().unwrap());
    site.init(7, &format!("{restore} --keys h2/etc/join.json")).await.unwrap();
    site.serve(7).await;
    let token = site.must(7, "host join-token").await;
    assert_refused(site.init(2, &format!("--join {token}")).await, "has been retired");
    site.join(8, 7).await;
    assert_eq!(site.must(8, "node list -o name").await, "kept");
    site.must(8, "event verify").await;
    site.must(8, "secrets rotate").await;
    site.until_status(8, &format!("-H X-Auth-Token:{}", site.read(1, "dashboard-token")), "200")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_first_host_rejoins_without_replacing_the_history() {
    let mut site = Site::of(3).await;
    site.must(1, NODE).await;
    site.until_file(1, "api.toml", &site.address(3)).await;
    site.kill(1);
    std::fs::remove_dir_all(site.path("h1/var/api")).unwrap();
    assert!(!site.start(1).ended(LIMIT).await.unwrap().success());
    site.must(2, "cluster remove 1").await;
    site.serve(1).await;
    assert_eq!(site.must(1, "node list -o name").await, "kept");
    assert_eq!(site.must(1, "cluster status -o name").await, "1\n2\n3");
    // It stands for election again.
    assert!(!site.path("h1/var/api/catching-up").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_copy_is_replaced_before_the_other_host_retires() {
    let site = Site::of(2).await;
    upload(&site, 1, "golden", 1).await;
    let copy =
        async || files(&site, "h2/var/image-cache/images", ".pack").pop().ok_or_else(String::new);
    std::fs::remove_file(wait_for("the copy", LIMIT, copy).await.unwrap()).unwrap();
    site.must(2, "host retire 1").await;
    site.must(2, "image verify golden").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_restore_knows_the_hosts_that_joined_after_the_backup() {
    let mut site = Site::of(1).await;
    site.must(1, "cluster backup early").await;
    site.join(2, 1).await;
    site.kill(1);
    site.kill(2);
    site.init(7, "--restore early --keys h2/etc").await.unwrap();
    // As a failed attempt leaves it.
    std::fs::remove_dir_all(site.path("h7/var/api")).unwrap();
    std::fs::create_dir_all(site.path("h7/var/api/.restoring")).unwrap();
    site.init(7, "--restore early --keys h2/etc").await.unwrap();
    site.serve(7).await;
    assert!(site.must(7, "host list").await.contains(&site.address(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_whose_conductor_cannot_listen_gets_no_vote() {
    let site = Site::of(1).await;
    site.init(2, "--join h1/etc/join.json").await.unwrap();
    let _taken = std::net::TcpListener::bind((site.address(2), 6387)).unwrap();
    assert!(!site.start(2).ended(LIMIT).await.unwrap().success());
    site.must(1, NODE).await;
}
