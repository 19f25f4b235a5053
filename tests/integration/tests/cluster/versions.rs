//! `cluster status` reports the feature level and the version of each process.

use bessemer_testkit::{Cluster, Options};
use serde_json::Value;

fn versions(cluster: &Cluster) -> Value {
    let output = cluster.bessemer(&[1], &["cluster", "status", "-o", "json"]).unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["versions"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_every_version_and_names_a_process_that_is_down() {
    let options = Options::site();
    let mut cluster = Cluster::start(&options).await.unwrap();
    let all_up = versions(&cluster);
    assert!(all_up["feature_level"].as_u64() >= Some(5), "{all_up}");
    assert_eq!(all_up["feature_level"], all_up["supported_feature_level"]);
    for (index, kind) in ["member", "image-cache", "conductor"].into_iter().enumerate() {
        assert_eq!(all_up["processes"][index]["kind"], kind);
        assert_eq!(all_up["processes"][index]["version"], env!("CARGO_PKG_VERSION"), "{all_up}");
    }

    cluster.caches[0].process.kill();
    let cache = &versions(&cluster)["processes"][1];
    assert_eq!(cache["version"], Value::Null);
    assert!(cache["error"].as_str().unwrap().starts_with("cannot reach https://"), "{cache}");
}
