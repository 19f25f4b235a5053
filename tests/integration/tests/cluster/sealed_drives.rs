//! Sealed config drives reach the machine as they were given, and each node can get its own
//! network data.

use std::fs;
use std::process::{Command, Output};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_proto::v1::Node;
use bessemer_testkit::{Cluster, Options, binary, wait_for, with_partition_table};

const USER_DATA: &str = "#cloud-config\npassword: pl4nt3d-drive-2207\n";
const IMAGE: &str = "--image=./disk.raw";

fn try_run(cluster: &Cluster, line: &str) -> Output {
    let words: Vec<_> = line.split(' ').collect();
    cluster.command(&[1], &words).unwrap().current_dir(cluster.home()).output().unwrap()
}

fn run(cluster: &Cluster, line: &str) -> String {
    let output = try_run(cluster, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn refusal(cluster: &Cluster, line: &str) -> String {
    let output = try_run(cluster, line);
    assert!(!output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn is_on_disk(cluster: &Cluster, node: &Node, text: &str) -> bool {
    let mut grep = Command::new("grep");
    grep.args(["-qaF", "-e", text.lines().last().unwrap()]).arg(cluster.disk(node));
    grep.status().unwrap().success()
}

async fn start() -> (Cluster, [Node; 2]) {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let a = cluster.available_node("a", 96 << 20).await.unwrap();
    let b = cluster.available_node("b", 96 << 20).await.unwrap();
    fs::write(cluster.home().join("disk.raw"), with_partition_table(vec![1; 1 << 20])).unwrap();
    fs::write(cluster.home().join("data"), USER_DATA).unwrap();
    (cluster, [a, b])
}

#[tokio::test(flavor = "multi_thread")]
async fn drives_survive_sealing_merging_and_the_removal_of_their_first_key() {
    let (cluster, [a, b]) = start().await;
    run(&cluster, "cluster settings seal_config_drives=false");
    run(&cluster, &format!("node deploy a {IMAGE} --user-data=data --wait"));
    run(&cluster, "cluster settings seal_config_drives=true");
    let is_sealed = async || {
        let last = cluster.events("a").await.unwrap().pop().unwrap();
        let record = String::from_utf8_lossy(&last.record).into_owned();
        if record.contains("request_resealed") { Ok(()) } else { Err(record) }
    };
    wait_for("the leader to seal it", std::time::Duration::from_secs(60), is_sealed).await.unwrap();
    run(&cluster, &format!("node deploy b {IMAGE} --user-data=data --wait"));
    assert!(is_on_disk(&cluster, &b, USER_DATA));

    let file = cluster.home().join("secret-keys");
    let new = Command::new(binary("bessemer")).args(["secrets", "key"]).output().unwrap().stdout;
    fs::write(&file, [new.clone(), fs::read(&file).unwrap()].concat()).unwrap();
    run(&cluster, "secrets rotate");
    fs::write(&file, &new).unwrap();
    let name = String::from_utf8(new).unwrap().split(' ').next().unwrap().to_owned();
    for node in ["a", "b"] {
        let last = cluster.events(node).await.unwrap().pop().unwrap();
        assert!(String::from_utf8_lossy(&last.record).contains(&format!("sealed:v1:{name}:")));
    }

    run(&cluster, "node rebuild a --meta-data=admin_pass=first-2208 --wait");
    run(
        &cluster,
        &format!("rollout apply b --rebuild {IMAGE} --meta-data=admin_pass=second-2209 --wait"),
    );
    for (node, password) in [(&a, "first-2208"), (&b, "second-2209")] {
        assert!(is_on_disk(&cluster, node, USER_DATA) && is_on_disk(&cluster, node, password));
    }
    let shown = cluster.node("b").await.unwrap().status.unwrap().deployment.unwrap().spec.unwrap();
    assert_eq!(shown.config_drive.unwrap().user_data, USER_DATA.as_bytes());
    run(&cluster, "node validate b");

    let copied = format!("node rebuild a --meta-data=admin_pass=sealed:v1:{name}:AAAA");
    assert!(refusal(&cluster, &copied).contains("has a sealed value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn drive_with_a_lost_key_stops_a_rebuild_until_it_is_reset() {
    let (cluster, [a, _]) = start().await;
    run(&cluster, &format!("node deploy a {IMAGE} --user-data=data --wait"));
    let spec = cluster.node("a").await.unwrap().status.unwrap().deployment.unwrap().spec.unwrap();
    let source = spec.image.unwrap().source;
    let manifest = format!(
        "kind: Node\nmetadata: {{name: a}}\ndeployment:\n  image: {{source: '{source}'}}\n  \
         config_drive: {{user_data: {}}}\n",
        BASE64.encode(USER_DATA)
    );
    fs::write(cluster.home().join("a.yaml"), manifest).unwrap();
    let system = async || cluster.node("a").await.unwrap().status.unwrap().system;
    let deployed = system().await;
    assert!(run(&cluster, "apply -f a.yaml").contains("is up to date"));
    let other = Command::new(binary("bessemer")).args(["secrets", "key"]).output().unwrap().stdout;
    fs::write(cluster.home().join("secret-keys"), other).unwrap();
    let is_lost = async || match String::from_utf8(try_run(&cluster, "doctor").stdout).unwrap() {
        said if said.contains("lacks the sealing key") => Ok(()),
        said => Err(said),
    };
    wait_for("the loss of the key", std::time::Duration::from_secs(60), is_lost).await.unwrap();
    for option in [IMAGE, "--wait", "--dry-run"] {
        let error = refusal(&cluster, &format!("node rebuild a {option}"));
        assert!(error.contains("config_drive.user_data is sealed with key"), "{error}");
    }
    let applied = try_run(&cluster, "apply -f a.yaml");
    assert!(format!("{applied:?}").contains("user data"), "{applied:?}");
    let error = refusal(&cluster, "apply -f a.yaml --reinstall");
    assert!(error.contains("cannot be compared"), "{error}");
    let status = cluster.until_state("a", "active").await.unwrap().status.unwrap();
    assert_eq!(system().await, deployed);
    assert!(status.warnings.iter().any(|it| it.contains("config drive cannot be shown")));
    assert_eq!(status.deployment.unwrap().spec.unwrap().config_drive.unwrap().user_data, b"******");
    assert!(is_on_disk(&cluster, &a, USER_DATA));
    run(&cluster, &format!("node rebuild a {IMAGE} --reset=config-drive --wait"));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_gets_its_own_network_data() {
    let (cluster, nodes) = start().await;
    let deploy = format!("node deploy a b {IMAGE} --node-network-data --wait");
    assert!(refusal(&cluster, &deploy).contains("has no network_data"));
    let set = |name: &str, address: &str| {
        let ports = run(&cluster, &format!("port list --node {name}"));
        let card = ports.split_whitespace().find(|it| it.len() == 17 && it.contains(':')).unwrap();
        let data = serde_json::json!({
            "links": [{"id": "l", "type": "phy", "ethernet_mac_address": card}],
            "networks": [{"id": "n", "type": "ipv4", "link": "l", "ip_address": address,
                "netmask": "255.255.255.0", "network_id": "n", "routes": []}],
        });
        fs::write(cluster.home().join("network.json"), data.to_string()).unwrap();
        run(&cluster, &format!("node set {name} --network-data=network.json"));
    };
    let rollout = format!("rollout apply a b --rebuild {IMAGE} --node-network-data --wait");
    for (command, addresses) in
        [(deploy, ["10.1.0.11", "10.1.0.12"]), (rollout, ["10.2.0.11", "10.2.0.12"])]
    {
        set("a", addresses[0]);
        set("b", addresses[1]);
        run(&cluster, &command);
        for (index, node) in nodes.iter().enumerate() {
            assert!(is_on_disk(&cluster, node, addresses[index]), "{command}");
            assert!(!is_on_disk(&cluster, node, addresses[1 - index]), "{command}");
        }
    }
}
