//! Selections leave allocated nodes alone.

use super::{deployment_id, image, site_with};

#[tokio::test(flavor = "multi_thread")]
async fn selection_skips_an_allocated_node_and_a_name_deploys_it_with_a_warning() {
    let site = site_with(&["taken", "one", "two"]).await;
    let image = image(&site, "os");
    site.succeeds("allocation create --name job --resource-class gold --candidate-node taken")
        .await;
    assert_eq!(site.succeeds("node list --allocated true -o name").await.trim(), "taken");

    let deploy = format!("node deploy --image {image} --wait");
    site.fails(&format!("{deploy} one --allocation job"), &["is not the node of allocation job"])
        .await;
    let preview = format!("{deploy} --dry-run --select state=available");
    let output = site.succeeds(&preview).await;
    assert!(output.contains("skipping 1 allocated node (taken)"), "{output}");
    assert!(!site.succeeds(&format!("{preview},allocated=any")).await.contains("skipping"));

    let rollout = format!("rollout apply --image {image}");
    let output = site.succeeds(&format!("{rollout} taken --dry-run")).await;
    assert!(output.contains("taken is allocated to job"), "{output}");
    let output = site.succeeds(&format!("{rollout} --select state=available --wait")).await;
    assert!(output.contains("is allocated to job"), "{output}");
    assert!(deployment_id(&site, "two").await.is_some());
    site.fails(&format!("{deploy} --select state=available"), &["is allocated: taken"]).await;
    assert_eq!(deployment_id(&site, "taken").await, None);

    let output = site.succeeds(&format!("{deploy} taken")).await;
    assert!(output.contains("the node is allocated to job"), "{output}");
}
