//! One conductor with thousands of Redfish BMCs, simulated in this process.
//!
//! It first syncs the power state of a whole data centre, which must take at most one core. It then
//! deploys a thousand machines at once through BMCs with random faults. There is no peer: the
//! figures are compared with fixed bounds.

mod sync;

use std::time::Duration;

use anyhow::bail;
use bessemer_client::Client;
use bessemer_proto::v1::{
    CreateNodeRequest, GetStatusRequest, ListNodesRequest, NodeFilter, NodeSpec,
};
use bessemer_testkit::redfish::{Mishap, Mishaps, RedfishBmc, RedfishSimulator, Shape};
use bessemer_testkit::{
    Cluster, Options, deployment_of, digest_of_file, prost_struct, verb, wait_for,
};
use tokio::time::Instant;

use crate::fleet::{IMAGE_BYTES, for_all, make_image, name};
use crate::machines::{self, Machines};
use crate::report::Report;

/// Options of the power benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Machines whose power state is synced; 0 skips this case.
    #[arg(long, default_value_t = 10_000)]
    watched: usize,
    /// Power sync interval.
    #[arg(long, default_value_t = 60)]
    interval_seconds: u32,
    /// Number of measured intervals, after two for warm-up.
    #[arg(long, default_value_t = 3)]
    intervals: u32,
    /// Response time of each BMC.
    #[arg(long, default_value_t = 200)]
    latency_milliseconds: u64,
    /// Machines that are deployed at once; 0 skips this case.
    #[arg(long, default_value_t = 1_000)]
    deployed: usize,
    /// Percentage of BMC requests that fail during deployments.
    #[arg(long, default_value_t = 5)]
    faults: u8,
}

/// Transient BMC faults that a retry overcomes.
const TRANSIENT_FAULTS: &[Mishap] = &[
    Mishap::Late(Duration::from_secs(5)),
    Mishap::Unavailable,
    Mishap::LostSession,
    Mishap::StuckPower,
    Mishap::MissingPower,
];

/// How long a thousand deployments may take when power requests get lost: each lost one costs a
/// minute.
const DEPLOYED_LIMIT: Duration = Duration::from_secs(1200);

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut report = Report::new("power", &["machines", "took", "bound", "what else"]);
    if arguments.watched > 0 {
        sync::measure(&mut report, &arguments).await?;
    }
    if arguments.deployed > 0 {
        deploy(&mut report, arguments.deployed, arguments.faults).await?;
    }
    report.print();
    Ok(())
}

/// A cluster with one conductor. `config` is additional configuration.
async fn cluster(config: String, machines: usize) -> anyhow::Result<Cluster> {
    let options = Options {
        members: 1,
        conductors: 1,
        nats: false,
        deploys_at_once: machines.max(1),
        conductor_config: config,
        ..Options::default()
    };
    Cluster::start(&options).await
}

/// Enrols the machines and has their power control verified.
async fn manage(client: &Client, bmcs: &[RedfishBmc]) -> anyhow::Result<()> {
    for_all(bmcs.len(), |number| enrol(client, number, &bmcs[number])).await?;
    crate::fleet::manage(client, bmcs.len()).await
}

async fn enrol(client: &Client, number: usize, bmc: &RedfishBmc) -> anyhow::Result<()> {
    let driver_info = prost_struct([
        ("redfish_address", bmc.address.as_str()),
        ("redfish_username", "admin"),
        ("redfish_password", "secret"),
        ("deploy_iso", "http://images.example/deploy.iso"),
    ]);
    let request = CreateNodeRequest {
        name: name(number),
        spec: Some(NodeSpec {
            driver: "redfish".to_owned(),
            driver_info: Some(driver_info),
            // Skip cleaning, which has low concurrency and is not the subject here.
            automated_clean: Some(false),
            ..NodeSpec::default()
        }),
        port_addresses: vec![machines::mac_address(number)],
        ..CreateNodeRequest::default()
    };
    client.create_node(request).await?;
    Ok(())
}

/// Deploys all machines at once, while their BMCs fail now and then.
async fn deploy(report: &mut Report, count: usize, faults: u8) -> anyhow::Result<()> {
    eprintln!("{count} deployments, {faults} % of the requests to their BMCs fail");
    let simulator = RedfishSimulator::start(count)?;
    for (number, bmc) in simulator.bmcs().iter().enumerate() {
        bmc.take(Shape::ALL[number % Shape::ALL.len()]);
        let mut service = bmc.service();
        service.has_login = true;
        service.mishaps = Some(Mishaps::new(faults, TRANSIENT_FAULTS, number as u64));
    }
    let config = "[power_sync]\ninterval_seconds = 30\n";
    let cluster = cluster(config.to_owned(), count).await?;
    let client = &cluster.client;
    let machines = Machines {
        api_urls: cluster.api_urls().to_vec(),
        home: cluster.home().join("machines"),
        disk_bytes: IMAGE_BYTES,
        firmware: Duration::ZERO,
    };
    let machines = machines::run(machines, simulator.switched());
    let image = cluster.home().join("image.raw");
    make_image(&image)?;
    manage(client, simulator.bmcs()).await?;

    for_all(count, |number| async move {
        client.provide_node(verb(&name(number))).await?;
        Ok(())
    })
    .await?;
    settled(client, count, "available").await?;
    let began = Instant::now();
    let deployment = deployment_of(&image, &digest_of_file(&image)?);
    for_all(count, |number| {
        let deployment = deployment.clone();
        let cluster = &cluster;
        async move {
            cluster.deploy(&name(number), deployment).await?;
            Ok(())
        }
    })
    .await?;
    settled(client, count, "active").await?;
    let took = began.elapsed().as_secs_f64();
    machines.abort();
    let bound = DEPLOYED_LIMIT.as_secs_f64();
    let row = vec![
        count.to_string(),
        format!("{took:.0} s"),
        format!("{bound:.0} s"),
        format!("{faults} % of the BMCs' requests went wrong"),
    ];
    report.less_is_better("deployments", took, bound, row);
    Ok(())
}

/// Waits until every node is in `state` or has failed, and returns an error if any has failed.
async fn settled(client: &Client, count: usize, state: &str) -> anyhow::Result<()> {
    let is_over = |reached: &str| reached == state || reached.ends_with("failed");
    let states = wait_for(&format!("{count} nodes {state}"), DEPLOYED_LIMIT, async || {
        let status = client.get_status(GetStatusRequest {}).await;
        let states = status.map_err(|error| error.to_string())?.provision_states;
        let over = states.iter().filter(|(reached, _)| is_over(reached)).map(|(_, nodes)| nodes);
        if over.sum::<u64>() == count as u64 { Ok(states) } else { Err(format!("{states:?}")) }
    })
    .await?;
    if states.len() == 1 {
        return Ok(());
    }
    let failed = ["clean failed", "deploy failed"].map(str::to_owned).to_vec();
    let filter = NodeFilter { provision_states: failed, ..NodeFilter::default() };
    let request = ListNodesRequest { filter: Some(filter), ..ListNodesRequest::default() };
    let nodes = client.list_nodes(request).await?.nodes;
    let errors: Vec<_> =
        nodes.into_iter().filter_map(|node| Some(node.status?.last_error)).collect();
    bail!("{states:?}: {errors:#?}")
}
