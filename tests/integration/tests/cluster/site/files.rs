//! A host's files, and the settings that come from them.

use std::fs;

use super::{LIMIT, NODE, Site, assert_refused};

#[tokio::test]
async fn init_keeps_every_file_that_it_cannot_read() {
    let site = Site::of(0).await;
    for name in [
        "api.toml",
        "conductor.toml",
        "image-cache.toml",
        "secret-keys",
        "tokens",
        "ca.pem",
        "join.json",
        "member.pem",
    ] {
        let path = site.path(&format!("h1/etc/{name}"));
        let good = fs::read(&path).unwrap();
        let bad = [&good[..], b"halle = 'S\xfcd'\n"].concat();
        fs::write(&path, &bad).unwrap();
        assert_refused(site.init(1, "").await, name);
        assert_eq!(fs::read(&path).unwrap(), bad);
        fs::write(&path, good).unwrap();
    }
    assert_refused(
        site.init(1, "--network-boot 192.0.2.10,192.0.2.20").await,
        "outside the subnet",
    );
    assert_refused(
        site.init(1, "--network-boot proxy --router 127.0.0.9").await,
        "network_boot.router",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joined_leader_keeps_the_settings_and_a_command_overrides_the_files() {
    let mut site = Site::of(0).await;
    let config = format!(
        "erase_devices = true\n{}[deploy]\nerase_devices_priority = 10\n",
        site.read(1, "api.toml")
    );
    fs::write(site.path("h1/etc/api.toml"), config).unwrap();
    site.serve(1).await;
    site.join(2, 1).await;
    site.must(2, "cluster transfer-leader 2").await;
    site.until(2, "doctor", "cleaning erases all data").await;
    site.must(2, NODE).await;
    assert_eq!(site.json(2, "node show kept").await["spec"]["erase_devices"], true);

    site.must(2, "cluster settings erase_devices=false").await;
    site.until(1, "doctor", "overrides `true` in the file of API service 1").await;
    site.must(1, "node create --name later --driver ipmi").await;
    assert_ne!(site.json(1, "node show later").await["spec"]["erase_devices"], true);
    assert_refused(
        site.run(1, "cluster settings raft.heartbeat_milliseconds=400").await,
        "at least 6 times",
    );

    assert_refused(
        site.run(1, "cluster settings network_boot.range=192.0.2.10,192.0.2.20").await,
        "no host",
    );

    assert_refused(site.run(1, "cluster settings nats.replicas=3").await, "external servers");
    let nats = format!("cluster settings nats.url=nats://user:hunter2@{}:4333", site.address(9));
    site.must(1, &nats).await;
    assert!(site.read(2, "nats-login").contains("hunter2"));
    site.must(1, "cluster backup all --compress=false").await;
    assert!(!fs::read_to_string(site.path("all")).unwrap().contains("hunter2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_founded_once_and_no_process_takes_another() {
    let mut site = Site::of(1).await;
    let other = uuid::Uuid::max().to_string();
    assert_refused(
        site.run(1, &format!("node list --cluster-id {other}")).await,
        "belongs to site",
    );
    site.until_file(1, "conductor.toml", "cluster_id").await;
    let own =
        site.json(1, "cluster status").await["status"]["cluster_id"].as_str().unwrap().to_owned();
    site.kill(1);

    for (name, error) in
        [("conductor.toml", "this server belongs to site"), ("api.toml", "holds site")]
    {
        let good = site.read(1, name);
        let path = site.path(&format!("h1/etc/{name}"));
        fs::write(&path, good.replace(&own, &other)).unwrap();
        let mut process = site.start(1);
        let is_refused = async || {
            process.log().contains(error).then_some(()).ok_or_else(|| process.last_words())
        };
        bessemer_testkit::wait_for(error, LIMIT, is_refused).await.unwrap();
        process.kill();
        fs::write(&path, good).unwrap();
    }

    fs::remove_dir_all(site.path("h1/var/api")).unwrap();
    let mut emptied = site.start(1);
    assert!(!emptied.ended(LIMIT).await.unwrap().success());
    assert!(emptied.log().contains("restore a backup"), "{}", emptied.last_words());
}

#[tokio::test]
async fn init_refuses_a_file_with_a_latin_1_comment_and_keeps_it() {
    let site = Site::of(0).await;
    let path = site.path("h1/etc/conductor.toml");
    let added = b"\n# f\xfcr Halle 2\n[concurrency]\ndeploys = 7\n";
    let edited = [&fs::read(&path).unwrap()[..], added].concat();
    fs::write(&path, &edited).unwrap();
    let error = site.init(1, "").await.unwrap_err();
    assert!(error.contains("conductor.toml") && error.contains("save it as UTF-8"), "{error}");
    assert_eq!(fs::read(&path).unwrap(), edited);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_key_file_is_reported_and_its_copy_is_kept() {
    let site = Site::of(1).await;
    let copy = site.read(1, "join.json");
    for name in ["url-key", "secret-keys", "ca-key.pem"] {
        let key = site.read(1, name);
        fs::write(site.path(&format!("h1/etc/{name}")), "").unwrap();
        site.until(1, "doctor", &format!("{name} is empty")).await;
        assert_eq!(site.read(1, "join.json"), copy, "{name}");
        site.init(1, "").await.unwrap();
        assert_eq!(site.read(1, name), key, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn manager_program_reports_an_unusable_file_and_does_not_edit_it() {
    let site = Site::of(0).await;
    let good = site.read(1, "conductor.toml");
    let bad = format!("{good}[concurrency]\ndeploy = 1\n");
    site.write(1, "conductor.toml", &bad);
    let start = |program, option, path| {
        let arguments = [format!("{option}={}", site.path(path).display())];
        super::Process::start(program, &super::binary(program), &arguments, site.home.path())
            .unwrap()
    };
    let _member = start("bessemer-api", "--config", "h1/etc/api.toml");
    let _manager = start("bessemer-host", "--dir", "h1");
    for finding in
        ["conductor.toml is not updated", "bessemer-conductor would not start", "the newest is"]
    {
        site.until(1, "doctor", finding).await;
    }
    assert_eq!(site.read(1, "conductor.toml"), bad);
    site.write(1, "conductor.toml", &good);
    site.until(1, "doctor", "1 active").await;
    assert!(site.read(1, "conductor.toml").contains("cluster_id"));

    let curl = ["-sk", &format!("https://{}:9385/metrics", site.address(1))];
    let has_metrics = async || {
        let text = super::said(&super::Command::new("curl").args(curl).output().await.unwrap());
        let count = text.lines().filter(|it| it.starts_with("bessemer_api_host_")).count();
        (count == 5 && text.contains("manager_up{host=\"1\"} 1")).then_some(()).ok_or(text)
    };
    bessemer_testkit::wait_for("the host's metrics", LIMIT, has_metrics).await.unwrap();
}

#[tokio::test]
async fn init_ignores_a_strict_umask() {
    let site = Site::of(0).await;
    let script = format!("umask 077; exec \"$0\" init --address {} --dir h2", site.address(2));
    let mut init = tokio::process::Command::new("sh");
    init.args(["-c", &script]).arg(bessemer_testkit::binary("bessemer"));
    init.current_dir(site.home.path()).env("BESSEMER_CONTEXTS_FILE", site.path("contexts2.toml"));
    let output = init.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    for name in ["", "etc", "etc/api.toml", "etc/ca.pem", "etc/secret-keys"] {
        let mode = |host| fs::metadata(site.path(host).join(name)).unwrap().permissions();
        assert_eq!(mode("h2"), mode("h1"), "{name}");
    }
}
