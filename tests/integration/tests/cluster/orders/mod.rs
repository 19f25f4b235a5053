//! Orders through the real services: their results, their machine, and their allocation.

mod allocations;
mod apply;
mod holders;
mod operations;

use std::fs;

use bessemer_testkit::with_partition_table;

use crate::redfish_site::Site;

/// A site with `available` nodes of the driver `fake` and the resource class `gold`.
async fn site_with(names: &[&str]) -> Site {
    let site = Site::start(0).await;
    for name in names {
        site.cluster.available_node(name, 64 << 20).await.unwrap();
        site.succeeds(&format!("node set {name} --resource-class gold --automated-clean false"))
            .await;
    }
    site
}

/// The URL of a new image.
fn image(site: &Site, name: &str) -> String {
    let path = site.cluster.home().join(name);
    fs::write(&path, with_partition_table(vec![name.as_bytes()[0]; 1 << 20])).unwrap();
    format!("file://{}", path.display())
}

async fn deployment_id(site: &Site, node: &str) -> Option<String> {
    site.status(node).await.deployment.map(|it| it.id)
}
