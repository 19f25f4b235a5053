//! `apply` overwrites only what differs, and only what its own manifest has made.

use std::fs;

use super::{deployment_id, image, site_with};
use crate::redfish_site::Site;

fn apply(site: &Site, metadata: &str, image: &str) -> String {
    let path = site.cluster.home().join("manifest.yaml");
    let text = format!(
        "kind: Node\nmetadata: {metadata}\nspec: {{driver: fake}}\n\
         deployment: {{image: {{source: '{image}'}}}}\n"
    );
    fs::write(&path, text).unwrap();
    format!("apply -f {}", path.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_deployment_stays_and_another_namespace_is_refused() {
    let site = site_with(&["n"]).await;
    let old = image(&site, "old");
    let new = image(&site, "new");
    site.succeeds(&format!("node deploy n --image {old} --meta-data hostname=n --wait")).await;
    let by_hand = deployment_id(&site, "n").await;
    site.succeeds(&apply(&site, "{name: n, namespace: prod}", &old)).await;
    site.fails(&apply(&site, "{name: n, namespace: test}", &new), &["Node/prod"]).await;
    assert_eq!(deployment_id(&site, "n").await, by_hand);

    site.succeeds(&apply(&site, "{name: n, namespace: prod}", &new)).await;
    let applied = deployment_id(&site, "n").await;
    assert_ne!(applied, by_hand);
    site.fails(&apply(&site, "{name: n, namespace: test}", &old), &["Node/prod", "Node/test"])
        .await;
    assert_eq!(deployment_id(&site, "n").await, applied);
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_system_of_unknown_origin_needs_reinstall() {
    let site = site_with(&["n"]).await;
    site.succeeds("node manage n --wait").await;
    site.succeeds("node adopt n --deploy-interface noop --wait").await;
    let adopted = deployment_id(&site, "n").await;
    let apply = apply(&site, "{name: n}", &image(&site, "os"));
    site.fails(&apply, &["whose image is not known", "--reinstall"]).await;
    assert_eq!(deployment_id(&site, "n").await, adopted);
    site.succeeds(&format!("{apply} --reinstall")).await;
    assert!(site.status("n").await.deployment.unwrap().write.is_some());
}
