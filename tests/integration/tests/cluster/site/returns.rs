//! Hosts that return after the site has changed, and retirements that would lose something.

use super::{Site, assert_refused};

#[tokio::test(flavor = "multi_thread")]
async fn retirement_waits_for_a_lost_host_with_the_only_copy_of_a_pinned_image() {
    let mut site = Site::of(1).await;
    site.must(1, "cluster settings image_copies=1").await;
    std::fs::write(site.path("disk.raw"), vec![1; 1 << 20]).unwrap();
    site.must(1, "image prepare ./disk.raw --name golden").await;
    site.must(1, "image pin golden").await;
    site.join(2, 1).await;
    site.join(3, 1).await;
    site.kill(1);
    site.until(2, "conductor list", "offline").await;

    assert_refused(site.run(2, "host retire 1 --timeout 10").await, "no other has golden");
    site.must(2, "host retire 1 --force").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_is_not_retired_while_its_nodes_have_no_other_conductor() {
    let mut site = Site::of(2).await;
    let config = format!("conductor_group = \"edge\"\n{}", site.read(2, "conductor.toml"));
    site.kill(2);
    std::fs::write(site.path("h2/etc/conductor.toml"), config).unwrap();
    site.serve(2).await;
    site.until(1, "node create --name far --driver ipmi --conductor-group edge", "enrolled").await;

    assert_refused(site.run(1, "host retire 2").await, "no other online conductor");
    assert!(!site.must(1, "host list").await.contains("retir"));
    site.must(1, "host retire 2 --force").await;
}
