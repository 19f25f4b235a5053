//! Ironic's REST API on a whole cluster, through the `baremetal` command and openstacksdk.

use std::path::Path;
use std::process::Command;

use bessemer_testkit::redfish::{Boot, RedfishSimulator};
use bessemer_testkit::{Cluster, Options, digest_of_file, python};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::images::{LARGE_DISK_BYTES, assert_holds_image, placed};

/// Also installs openstacksdk.
const CLIENT: &str = "python-ironicclient==6.3.0";

/// Runs a script, by its path from the repository root. It gets the API's URL as an argument or
/// from the environment.
async fn script(cluster: &Cluster, path: &'static str, arguments: Vec<String>, deployment: &Value) {
    let environment = cluster.openstack_environment().unwrap();
    let deployment = deployment.to_string();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    let run = move || {
        let mut command = Command::new(python(env!("CARGO_TARGET_TMPDIR").as_ref(), CLIENT));
        // The client caches the negotiated microversion in the home directory.
        let cache = tempfile::tempdir().unwrap();
        command.env("XDG_CACHE_HOME", cache.path()).env("HOME", cache.path());
        command.envs(environment);
        command.arg(script).args(arguments).env("DEPLOYMENT", deployment).output().unwrap()
    };
    let output = tokio::task::spawn_blocking(run).await.unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{complaints}\n{}", cluster.last_words());
}

/// What the scripts deploy on which machine.
fn deployment(cluster: &Cluster, name: &str, machine: Uuid, number: u8) -> Value {
    let image = placed(cluster);
    json!({
        "a": name,
        "machine": machine,
        "disk_bytes": LARGE_DISK_BYTES.to_string(),
        "address": format!("52:54:00:bb:00:{number:02x}"),
        "image": format!("file://{}", image.display()),
        "checksum": digest_of_file(&image).unwrap(),
        "drive": r#"{"meta_data":{"hostname":"h"},"user_data":"x"}"#,
        "file": cluster.home().join("inventory.json"),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_clients_work_unchanged() {
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let by_command = deployment(&cluster, "by-command", Uuid::new_v4(), 1);
    let url = vec![cluster.rest_url(1).unwrap()];
    script(&cluster, "tests/peers/ironic/session.py", url.clone(), &by_command).await;
    let machine = Uuid::new_v4();
    let simulator = RedfishSimulator::start(1).unwrap();
    let mut switched = simulator.switched();
    let mut by_sdk = deployment(&cluster, "by-sdk", machine, 2);
    by_sdk["bmc"] = simulator.bmcs()[0].address.as_str().into();
    by_sdk["iso"] = "http://images.example/live.iso".into();
    script(&cluster, "tests/peers/ironic/sdk.py", url, &by_sdk).await;
    let boots: Vec<_> =
        std::iter::from_fn(|| switched.try_recv().ok()).filter_map(|it| it.boots).collect();
    assert_eq!(boots, [Boot::Cd]);
    // The script leaves its node, with what it deployed.
    let node = cluster.node("by-sdk").await.unwrap();
    assert_eq!(node.metadata.as_ref().unwrap().id, machine.to_string());
    assert_holds_image(&cluster, &node);

    let by_guide = deployment(&cluster, "by-guide", Uuid::new_v4(), 3);
    let said =
        ["a", "address", "image", "checksum"].map(|key| by_guide[key].as_str().unwrap().to_owned());
    script(&cluster, "docs/examples/deploy_with_openstacksdk.py", said.into(), &by_guide).await;
    cluster.until_state("by-guide", "active").await.unwrap();
}
