//! A rebuild names what it keeps from the previous deployment.

use std::fs;

use bessemer_testkit::{Cluster, Options, with_partition_table};

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ada";

/// The output of `ssh-keygen -l` for the key.
const FINGERPRINT: &str = "SHA256:ZkAslGjFiUHdGf/WUL8rQvkib4PTvQatUV0OUQSncCA ada";

/// Runs a command that must succeed in the cluster's directory. Returns its warnings.
pub(crate) fn warnings(cluster: &Cluster, line: &str) -> String {
    let mut command = cluster.command(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
    let output = command.current_dir(cluster.home()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {stderr}");
    stderr.lines().filter(|line| line.starts_with("warning: ")).collect::<Vec<_>>().join("\n")
}

async fn start(nodes: &[&str]) -> Cluster {
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    for name in nodes {
        cluster.available_node(name, 256 << 20).await.unwrap();
    }
    write_image(&cluster, 1);
    cluster
}

fn write_image(cluster: &Cluster, byte: u8) {
    fs::write(cluster.home().join("disk.raw"), with_partition_table(vec![byte; 1 << 20])).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_names_kept_keys_and_user_data() {
    let mut cluster = start(&["a", "b"]).await;
    fs::write(cluster.home().join("key.pub"), KEY).unwrap();
    fs::write(cluster.home().join("data"), "#cloud-config\nhostname: m\n").unwrap();
    let run = |line: &str| warnings(&cluster, &format!("{line} --image ./disk.raw --wait"));
    assert_eq!(run("node deploy a b --ssh-key key.pub --user-data data"), "");

    for (line, names_key, names_user_data) in [
        ("node rebuild a --user-data data", true, false),
        ("node rebuild a --ssh-key key.pub -o json", false, true),
        ("node rebuild a b", true, true),
        ("rollout apply a b --rebuild -o json", true, true),
        ("node rebuild a --reset config-drive", false, false),
    ] {
        let warnings = run(line);
        assert_eq!(warnings.contains(FINGERPRINT), names_key, "{line}: {warnings}");
        assert_eq!(warnings.contains("the user data"), names_user_data, "{line}: {warnings}");
    }

    let preview = cluster.bessemer(&[1], &["node", "rebuild", "b", "--dry-run"]).unwrap();
    assert!(String::from_utf8_lossy(&preview.stdout).contains(FINGERPRINT), "{preview:?}");

    cluster.conductors[0].kill();
    let arguments = ["node", "rebuild", "a", "b", "--wait", "--timeout", "1"];
    let timed_out = cluster.bessemer(&[1], &arguments).unwrap();
    assert_eq!(timed_out.status.code(), Some(3), "{timed_out:?}");
    assert!(String::from_utf8_lossy(&timed_out.stderr).contains(FINGERPRINT), "{timed_out:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_reports_a_modified_file_and_one_that_cannot_be_checked() {
    let cluster = start(&["a"]).await;
    let file = cluster.home().join("disk.raw");
    warnings(&cluster, &format!("node deploy a --image file://{} --wait", file.display()));
    let rebuild = || warnings(&cluster, "node rebuild a --wait");
    assert_eq!(rebuild(), "");

    write_image(&cluster, 2);
    assert!(rebuild().starts_with("warning: a: the image's file was modified"));

    fs::remove_file(file).unwrap();
    assert!(rebuild().contains("could not be checked"));
}
