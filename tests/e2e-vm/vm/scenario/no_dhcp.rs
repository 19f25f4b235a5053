//! A network without DHCP. The machine first runs from an ISO, and is then deployed from a deploy
//! ISO that contains its network configuration.

use anyhow::Context;
use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use serde_json::json;

use super::deploy::in_memory_then_on_disk;
use super::object;
use crate::domain::{Domain, Link};
use crate::site::Site;

/// An unused address on the bridge's network.
const ADDRESS: &str = "10.231.0.200/24";

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    site.serve_ramdisk().await?;
    let directory = site.cluster.home().join("lab");
    let mut machine = Domain::new("vm4", Link::Bridge, 1, &directory)?;
    site.lab.install(&machine)?;
    shown(site, &mut machine).await.with_context(|| machine.console.last_words())
}

async fn shown(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    let card =
        json!({"id": "card", "type": "phy", "ethernet_mac_address": machine.mac_address.as_str()});
    let network = json!({"id": "n", "type": "ipv4", "link": "card", "ip_address": ADDRESS});
    let spec = NodeSpec {
        network_data: Some(object(json!({ "links": [card], "networks": [network] }))),
        ..NodeSpec::default()
    };
    let iso = DeploymentSpec { boot_iso: site.served("os.iso"), ..DeploymentSpec::default() };
    in_memory_then_on_disk(site, machine, spec, vec![iso], "fifth.example").await
}
