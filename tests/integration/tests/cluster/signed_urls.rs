//! A conductor and an image cache whose signing keys differ.

use std::fs;
use std::time::Duration;

use bessemer_testkit::{Cluster, Options};

use crate::images::{LARGE_DISK_BYTES, assert_holds_image, deployment};
use crate::members::said;

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_with_a_wrong_url_key_leaves_the_system_running() {
    let keys = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
    for key in &keys {
        fs::write(key.path(), "the first key, which has at least 32 bytes").unwrap();
    }
    let [key, conductors_key] = keys.each_ref().map(tempfile::NamedTempFile::path);
    let options = Options {
        cache_config: format!("url_key_files = [{key:?}]\n"),
        conductor_config: format!("[signed_urls]\nkey_file = {conductors_key:?}\n"),
        tls: false,
        ..Options::site()
    };
    let mut cluster = Cluster::start(&options).await.unwrap();
    let node = cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    cluster.deploy("n", deployment(&cluster)).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();
    let orders = cluster.disk(&node).with_file_name("orders.log");
    let orders_before = fs::read_to_string(&orders).unwrap();

    fs::write(key, "the second key, which has at least 32 bytes").unwrap();
    cluster.caches[0].process.restart().unwrap();
    said(&cluster.bessemer(&[1], &["node", "rebuild", "n"]).unwrap());
    let error = cluster.until_state("n", "deploy failed").await.unwrap().status.unwrap().last_error;
    assert!(error.contains("URL_NOT_SIGNED") && error.contains("url_key_files"), "{error}");
    assert_eq!(fs::read_to_string(orders.with_file_name("power")).unwrap(), "on");
    assert_eq!(fs::read_to_string(&orders).unwrap(), orders_before);

    said(&cluster.bessemer(&[1], &["node", "abort", "n"]).unwrap());
    cluster.until_state("n", "active").await.unwrap();
    assert_holds_image(&cluster, &node);

    // The conductor follows its file without a restart.
    fs::copy(key, conductors_key).unwrap();
    bessemer_testkit::wait_for("a rebuild with the new key", Duration::from_secs(60), async || {
        let output = cluster.bessemer(&[1], &["node", "rebuild", "n", "--wait"]).unwrap();
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await
    .unwrap();
}
