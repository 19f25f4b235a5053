//! What a new user does first: `init`, `node import`, and a deployment of a local file that reports
//! in.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use bessemer_testkit::{Cluster, Options, Process, binary, free_port, python, run, wait_for};
use serde_json::Value;
use tokio::process::Command;

use crate::config_drive::drive_file;
use crate::images::{IMAGE, LARGE_DISK_BYTES, assert_holds_image};
use crate::redfish_site::said;

const LIMIT: Duration = Duration::from_secs(120);

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me@example";

/// Runs a command with the contexts in `home`.
async fn in_site(home: &Path, line: &str) -> Output {
    let mut command = Command::new(binary("bessemer"));
    command
        .args(line.split_whitespace())
        .current_dir(home)
        .env("BESSEMER_CONTEXTS_FILE", home.join("contexts.toml"));
    command.kill_on_drop(true).output().await.unwrap()
}

async fn succeeds(home: &Path, line: &str) -> String {
    let output = in_site(home, line).await;
    assert!(output.status.success(), "{line}: {}", said(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path())
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    all.sort();
    all
}

async fn assert_secrets_are_sealed(home: &Path) {
    succeeds(home, "node create --name n --driver ipmi --driver-info ipmi_password=not-in-the-log")
        .await;
    succeeds(home, "cluster settings seal_config_drives=true").await;
    let history = succeeds(home, "node history n -o json").await;
    assert!(
        !history.contains("not-in-the-log")
            && !said(&in_site(home, "doctor").await).contains("sealed")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn init_sets_up_a_secure_site_that_grows_to_three_members() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    // The ports are fixed, so the site gets loopback addresses of its own.
    let [a, b] = free_port().to_be_bytes();
    let address = |host: usize| format!("127.{a}.{b}.{host}");
    let mut hosts = Vec::new();
    for host in 1..=3 {
        let join = if host == 1 { "" } else { "--join h1/etc/join.json" };
        succeeds(home, &format!("init --address {} --dir h{host} {join}", address(host))).await;
        let arguments = ["serve".to_owned(), format!("--dir={}/h{host}", home.display())];
        hosts.push(
            Process::start(&format!("host-{host}"), &binary("bessemer"), &arguments, home).unwrap(),
        );
        wait_for("the host's member and conductor", LIMIT, async || {
            let output = in_site(home, "cluster status -o json").await;
            let status: Value =
                serde_json::from_slice(&output.stdout).map_err(|_| said(&output))?;
            let count = |list: &str, flag: &str| {
                status[list].as_array().unwrap().iter().filter(|it| it[flag] == true).count()
            };
            let is_ready =
                (count("members", "voter"), count("conductors", "online")) == (host, host);
            is_ready
                .then_some(())
                .ok_or_else(|| format!("{status} {}", hosts[host - 1].last_words()))
        })
        .await
        .unwrap();
    }

    // The manager writes these files last when the site has grown.
    wait_for("the first host's manager", LIMIT, async || {
        let read = |name| fs::read_to_string(home.join("h1/etc").join(name)).unwrap_or_default();
        let texts = ["nats.conf", "conductor.toml", "prometheus-targets.json"].map(read);
        texts
            .iter()
            .all(|it| it.contains(&address(3)))
            .then_some(())
            .ok_or_else(|| hosts[0].last_words())
    })
    .await
    .unwrap();
    let again = format!("init --address {} --dir h1", address(1));
    succeeds(home, &again).await;
    assert!(
        fs::read_to_string(home.join("h1/etc/api.toml"))
            .unwrap()
            .contains(&format!("{}:6385", address(3)))
    );
    let before = files(&home.join("h1/etc"));
    succeeds(home, &again).await;
    assert!(before == files(&home.join("h1/etc")), "a repeat changed a file");
    let moved = in_site(home, &format!("init --address {} --dir h1", address(9))).await;
    assert!(said(&moved).contains("its address cannot change"), "{}", said(&moved));

    assert_secrets_are_sealed(home).await;
    let nodes = format!("https://{}:6380/v1/nodes", address(2));
    let token = fs::read_to_string(home.join("h1/etc/dashboard-token")).unwrap();
    for (header, status) in [
        ("X-None: 1".to_owned(), "401"),
        (format!("Authorization: Bearer {}", token.trim()), "200"),
    ] {
        let arguments = [
            "-so",
            "/dev/null",
            "-w",
            "%{http_code}",
            "--cacert",
            "h1/etc/ca.pem",
            "-H",
            &header,
            &nodes,
        ];
        assert_eq!(
            Command::new("curl").args(arguments).current_dir(home).output().await.unwrap().stdout,
            status.as_bytes()
        );
    }
}

#[tokio::test]
async fn dnsmasq_accepts_the_network_boot_configurations() {
    for mode in ["127.0.0.100,127.0.0.200", "proxy"] {
        let home = tempfile::tempdir().unwrap();
        succeeds(
            home.path(),
            &format!("init --address 127.0.0.1 --dir site --network-boot {mode}"),
        )
        .await;
        let file = home.path().join("site/etc/dnsmasq.conf");
        assert!(fs::read_to_string(&file).unwrap().contains("http://127.0.0.1:6387/v1/boot.ipxe"));
        run(
            std::process::Command::new("/usr/sbin/dnsmasq")
                .arg("--test")
                .arg(format!("--conf-file={}", file.display())),
            "apt-get install dnsmasq-base",
        );
    }
}

pub(crate) async fn cluster(nats: bool) -> Cluster {
    let conductor_config =
        format!("[http]\ninsecure = true\nlisten = \"127.0.0.1:{}\"\n", free_port());
    // With TLS, the test's NATS requires a client certificate, which the example subscriber lacks.
    Cluster::start(&Options { nats, tls: !nats, conductor_config, ..Options::site() })
        .await
        .unwrap()
}

pub(crate) fn command(cluster: &Cluster, directory: &Path, line: &str) -> Command {
    let mut command =
        Command::from(cluster.command(&[1], &line.split_whitespace().collect::<Vec<_>>()).unwrap());
    command.current_dir(directory).kill_on_drop(true);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_image_is_uploaded_and_the_deployment_ends_when_the_system_reports_in() {
    let cluster = cluster(true).await;
    let node = cluster.enrol("m", LARGE_DISK_BYTES).await.unwrap();
    // Outside the cache's `file_roots`.
    let workstation = tempfile::tempdir().unwrap();
    fs::copy(&IMAGE.qcow2, workstation.path().join("os.qcow2")).unwrap();
    fs::write(workstation.path().join("id.pub"), format!("\u{feff}{KEY}\r\n")).unwrap();
    let run = |line: &str| command(&cluster, workstation.path(), line).output();
    assert!(run("node manage m --wait").await.unwrap().status.success());
    let deploy = "node deploy m --image os.qcow2 --ssh-key id.pub --wait-for-boot";
    let refused = said(&run(deploy).await.unwrap());
    assert!(refused.contains("add --provide: it cleans the node first"), "{refused}");

    // Simulate cloud-init.
    let boot = async {
        wait_for("the wait for the boot", LIMIT, async || {
            let waiting = cluster
                .node("m")
                .await
                .unwrap()
                .status
                .unwrap()
                .waiting_on
                .unwrap_or_default()
                .what;
            waiting.contains("report in").then_some(()).ok_or(waiting)
        })
        .await
        .unwrap();
        let read = |name| {
            serde_json::from_slice::<Value>(&drive_file(
                &cluster.disk(&node),
                &format!("openstack/latest/{name}"),
            ))
            .unwrap()
        };
        assert_eq!(read("meta_data.json")["public_keys"]["ssh-key-1"], KEY);
        let parts =
            bessemer_testkit::mime_parts(read("vendor_data.json")["cloud-init"].as_str().unwrap());
        assert_eq!(parts[0], format!("#cloud-boothook\n{}", parts[1]));
        let url = parts[1].split_once("urls='").unwrap().1.split(['\'', ' ']).next().unwrap();
        let guessed = format!("{}/{}", url.rsplit_once('/').unwrap().0, uuid::Uuid::new_v4());
        reqwest::Client::new().post(guessed).send().await.unwrap();
        assert_eq!(cluster.node("m").await.unwrap().status.unwrap().provision_state, "deploying");
        // The script must get past a conductor that is gone.
        let script = parts[1].replace("urls='", "urls='http://127.0.0.1:1/ ");
        let script = script.replace("/var/lib/cloud/instance", cluster.home().to_str().unwrap());
        assert!(std::process::Command::new("sh").args(["-c", &script]).status().unwrap().success());
    };
    let (deployed, ()) = tokio::join!(run(&format!("{deploy} --provide")), boot);
    let deployed = said(&deployed.unwrap());
    assert!(
        deployed.contains("is `active` after") && deployed.contains(", at 127.0.0.1"),
        "{deployed}"
    );
    assert!(!deployed.contains("uploading"), "the prepared image was uploaded again: {deployed}");
    assert_holds_image(&cluster, &node);

    let silent =
        run("node rebuild m --image os.qcow2 --wait-for-boot --boot-timeout 2s").await.unwrap();
    assert!(
        silent.status.code() == Some(1) && said(&silent).contains("the system has not booted"),
        "{}",
        said(&silent)
    );

    // The manual's subscriber names the node.
    let python = tokio::task::spawn_blocking(|| {
        python(env!("CARGO_TARGET_TMPDIR").as_ref(), "nats-py==2.11.0")
    })
    .await
    .unwrap();
    let arguments = [
        format!("{}/../../docs/examples/subscribe.py", env!("CARGO_MANIFEST_DIR")),
        cluster.nats.as_ref().unwrap().url(),
    ];
    let subscriber = Process::start("subscriber", &python, &arguments, workstation.path()).unwrap();
    wait_for("the subscriber's line", LIMIT, async || {
        let words = subscriber.last_words();
        words.contains("m: TIMED_OUT: gave up on deploy.wait_for_boot").then_some(()).ok_or(words)
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_workbook_is_checked_whole_and_imported_once() {
    let cluster = cluster(false).await;
    let workstation = tempfile::tempdir().unwrap();
    let script = r#"
import openpyxl
for name, more in ("good", []), ("bad", [["n3", "10.0.7.3", "root", "x", "5254.0000.0001"], ["n4", "10.0.7.4", "root", "x", "none"]]):
    book = openpyxl.Workbook()
    book.active.append(["Notes"])
    sheet = book.create_sheet("Rack 7")
    for row in [["Delivery of May"], [], ["Host Name", "iDRAC IP", "User", "Password", "MAC Address", "Rack"],
                ["n1", "10.0.7.1", "root", 12345678, 525400000001, 7], ["n2", "10.0.7.2", "root", "x", "5254.0000.0002"], *more]:
        sheet.append(row)
    sheet.merge_cells("F4:F5")
    book.save(name + ".xlsx")
"#;
    let directory = workstation.path().to_owned();
    tokio::task::spawn_blocking(move || {
        let python = python(env!("CARGO_TARGET_TMPDIR").as_ref(), "openpyxl==3.1.5");
        run(std::process::Command::new(python).args(["-c", script]).current_dir(directory), "");
    })
    .await
    .unwrap();
    let import = async |file: &str| {
        command(&cluster, workstation.path(), &format!("node import {file} --extra-column rack"))
            .output()
            .await
            .unwrap()
    };

    let bad = import("bad.xlsx").await;
    let parts = [
        "row 6: MAC address 52:54:00:00:00:01 belongs to node n1",
        "row 7: `none` is not a MAC address",
    ];
    assert!(
        bad.status.code() == Some(2) && parts.iter().all(|part| said(&bad).contains(part)),
        "{}",
        said(&bad)
    );
    assert!(cluster.node("n1").await.is_err());
    let mut versions = Vec::new();
    for _ in 0..2 {
        let good = import("good.xlsx").await;
        assert!(good.status.success(), "{}", said(&good));
        versions.push(cluster.node("n2").await.unwrap().version);
    }
    assert_eq!(versions[0], versions[1]);
    assert!(
        cluster.node("n2").await.unwrap().spec.unwrap().extra.unwrap().fields.contains_key("Rack")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_deploy_interface_applies_to_new_nodes_that_name_none() {
    let cluster = cluster(false).await;
    for line in [
        "node create --name old --driver redfish",
        "cluster settings default_deploy_interface=autodetect",
        "node create --name new --driver redfish",
        "node create --name own --driver redfish --deploy-interface ramdisk",
    ] {
        let output = command(&cluster, Path::new("."), line).output().await.unwrap();
        assert!(output.status.success(), "{line}: {}", said(&output));
    }
    for (name, interface) in [("old", ""), ("new", "autodetect"), ("own", "ramdisk")] {
        assert_eq!(cluster.node(name).await.unwrap().spec.unwrap().deploy_interface, interface);
    }
}
