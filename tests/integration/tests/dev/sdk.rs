//! The examples of the SDKs, run as their users would.

use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_testkit::{binary, python, run, with_partition_table};

use crate::{Dev, LIMIT};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Runs an example that deploys a small image, and must report the node's progress to `active`.
async fn deploys(mut example: Command) {
    let data = tempfile::tempdir().unwrap();
    let dev = Dev::start(&["--listen", "127.0.0.1:0"], data.path()).await;
    let image = data.path().join("disk.raw");
    std::fs::write(&image, with_partition_table(vec![7; 1 << 20])).unwrap();
    // The first address has no listener.
    example
        .args([&format!("http://127.0.0.1:1,{}", dev.api), "m1"])
        .arg(format!("file://{}", image.display()));
    let output = tokio::process::Command::from(example).kill_on_drop(true).output();
    let output = tokio::time::timeout(LIMIT, output).await.unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(told.contains("node.created") && told.contains("node.deployment_requested"), "{told}");
    assert_eq!(dev.json("node show m1").await["status"]["provision_state"], "active");
    dev.interrupt().await;
}

#[tokio::test]
async fn the_example_in_rust_deploys() {
    let directory: PathBuf = binary("bessemer").parent().unwrap().join("examples");
    deploys(Command::new(directory.join("deploy"))).await;
}

#[tokio::test]
async fn the_example_in_python_deploys() {
    let python = tokio::task::spawn_blocking(|| {
        let python = python(env!("CARGO_TARGET_TMPDIR").as_ref(), "grpcio==1.76.0");
        let mut install = Command::new(&python);
        install.args(["-m", "pip", "install", "--quiet"]);
        run(install.arg(Path::new(ROOT).join("sdk/python")), "apt-get install python3-venv");
        python
    });
    let mut example = Command::new(python.await.unwrap());
    example.arg(Path::new(ROOT).join("sdk/python/examples/deploy.py"));
    deploys(example).await;
}
