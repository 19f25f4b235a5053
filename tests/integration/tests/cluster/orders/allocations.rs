//! Groups of allocations, and selections that leave allocated nodes alone.

use std::time::Duration;

use bessemer_testkit::wait_for;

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
    site.fails(
        &format!("{deploy} --select state=available"),
        &["is skipped: 1 allocated node (taken)"],
    )
    .await;
    assert_eq!(deployment_id(&site, "taken").await, None);

    let output = site.succeeds(&format!("{deploy} taken")).await;
    assert!(output.contains("the node is allocated to job"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_allocated_whole_and_expires_except_where_it_is_deployed() {
    let site = site_with(&["a1", "a2", "b1"]).await;
    let image = image(&site, "os");
    site.succeeds("node set a1 --extra rack=a").await;
    site.succeeds("node set a2 --extra rack=a").await;
    site.succeeds("node set b1 --extra rack=b").await;
    let listed = async |selector: &str| {
        site.succeeds(&format!("node list --select {selector} -o name")).await.trim().to_owned()
    };
    assert_eq!(listed("extra.rack!=a").await, "b1");

    let create = "allocation create --name job --resource-class gold --same extra.rack --ttl 1h";
    site.fails(&format!("{create} --count 3"), &["condition `same` leaves 2 of the 3"]).await;
    site.fails(&format!("{create} --count 1 --node b1"), &["cannot be used with"]).await;
    assert_eq!(listed("allocated").await, "");
    assert_eq!(site.succeeds(&format!("{create} --count 2 -o name")).await.trim(), "job-1\njob-2");
    assert_eq!(listed("!allocated").await, "b1");

    let deploy = format!("node deploy --allocation job --image {image} --wait");
    site.fails(&format!("{deploy} b1"), &["is not the node of allocation job"]).await;
    site.succeeds(&format!("{deploy} a1")).await;
    site.fails("allocation delete --group job", &["a1 is `active`"]).await;
    site.succeeds("allocation renew --group job --ttl 2s").await;
    let expired = async || {
        let names = listed("allocated").await;
        if names == "a1" { Ok(()) } else { Err(names) }
    };
    wait_for("the expiry", Duration::from_secs(120), expired).await.unwrap();
    site.fails("allocation renew job-1 job-2", &["nothing was renewed"]).await;
}
