//! A machine loses one of its two network cards. Its next cleaning finds that, and it is not
//! allocated.

use anyhow::Context;
use bessemer_proto::v1::{NodeSpec, NodeStatus};
use bessemer_testkit::verb;

use super::deploy::manageable;
use crate::domain::{Domain, Link};
use crate::site::Site;

const CLASS: &str = "two-cards";

/// It has no cable, so that the agent has only one route to the cluster.
const SECOND_CARD: &str = include_str!("../card.xml");

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    let machine = Domain::new("vm10", Link::User, 1, &site.cluster.home().join("lab"))?;
    site.lab.install(&machine)?;
    lose_a_card(site, &machine).await.with_context(|| machine.console.last_words())
}

async fn lose_a_card(site: &Site, machine: &Domain) -> anyhow::Result<()> {
    let (cluster, name) = (&site.cluster, machine.name.as_str());
    site.lab.add_device(machine, SECOND_CARD)?;
    let spec = NodeSpec { resource_class: CLASS.to_owned(), ..NodeSpec::default() };
    manageable(site, machine, spec).await?;
    let status = cleaned(site, name).await?;
    anyhow::ensure!(status.fitness_checked_at.is_some(), "the cleaning has checked nothing");
    anyhow::ensure!(status.alerts.is_empty(), "{:?}", status.alerts);
    anyhow::ensure!(status.availability == "free", "the node is {}", status.availability);

    site.lab.remove_device(machine, SECOND_CARD)?;
    cluster.client.manage_node(verb(name)).await?;
    cluster.until_state(name, "manageable").await?;
    let status = cleaned(site, name).await?;
    let [alert] = status.alerts.as_slice() else { anyhow::bail!("alerts: {:?}", status.alerts) };
    anyhow::ensure!(alert.source == "parts" && alert.severity == "critical", "{alert:?}");
    anyhow::ensure!(alert.message.contains("1 of its 2 network devices"), "{alert:?}");

    let allocate = ["allocation", "create", "--resource-class", CLASS, "--count", "1"];
    let output = cluster.bessemer(&[1], &allocate)?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(!output.status.success() && said.contains("critical alert"), "{output:?}");

    // No node may have an alert at the end of a scenario.
    let output = cluster.bessemer(&[1], &["node", "delete", name])?;
    anyhow::ensure!(output.status.success(), "{output:?}");
    Ok(())
}

async fn cleaned(site: &Site, name: &str) -> anyhow::Result<NodeStatus> {
    site.cluster.client.provide_node(verb(name)).await?;
    Ok(site.cluster.until_state(name, "available").await?.status.unwrap_or_default())
}
