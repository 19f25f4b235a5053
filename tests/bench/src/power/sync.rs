//! The cost of power state sync in an idle data centre.

use std::time::Duration;

use anyhow::Context;
use bessemer_proto::v1::GetStatusRequest;
use bessemer_testkit::redfish::RedfishSimulator;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Arguments, cluster, manage};
use crate::report::{Report, mebibytes};

/// The tolerance for a late poll.
const LATE_MAX: Duration = Duration::from_secs(1);

pub(super) async fn measure(report: &mut Report, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { watched: machines, interval_seconds, intervals, .. } = *arguments;
    let latency = Duration::from_millis(arguments.latency_milliseconds);
    eprintln!("{machines} idle machines, polled every {interval_seconds} s");
    let simulator = RedfishSimulator::start(machines)?;
    for bmc in simulator.bmcs() {
        bmc.service().has_login = true;
    }
    let config = format!("[power_sync]\ninterval_seconds = {interval_seconds}\n");
    let cluster = cluster(config, machines).await?;
    manage(&cluster.client, simulator.bmcs()).await?;
    for bmc in simulator.bmcs() {
        bmc.service().latency = latency;
    }
    let interval = Duration::from_secs(interval_seconds.into());
    // Skip the enrolment round and one full round.
    sleep(2 * interval).await;

    for bmc in simulator.bmcs() {
        bmc.service().longest_unseen = Duration::ZERO;
    }
    let conductor = cluster.conductors[0].id().context("the conductor is gone")?;
    let revision =
        async || anyhow::Ok(cluster.client.get_status(GetStatusRequest {}).await?.revision);
    let (began, before, revision_before) = (Instant::now(), usage(conductor)?, revision().await?);
    sleep(intervals * interval).await;
    let after = usage(conductor)?;
    let cores = (after.processor - before.processor).as_secs_f64() / began.elapsed().as_secs_f64();
    anyhow::ensure!(revision().await? == revision_before, "history grew while nothing changed");
    let unseen = simulator.bmcs().iter().map(|bmc| bmc.service().longest_unseen);
    let unseen = unseen.max().unwrap_or_default();

    let row =
        |took: String, bound: String, rest: String| vec![machines.to_string(), took, bound, rest];
    let bound = interval + LATE_MAX;
    let rest = format!("memory {} before, {} after", mebibytes(before.rss), mebibytes(after.rss));
    let took = format!("{:.2} s", unseen.as_secs_f64());
    let bound_shown = format!("{:.0} s", bound.as_secs_f64());
    report.less_is_better(
        "between-looks",
        unseen.as_secs_f64(),
        bound.as_secs_f64(),
        row(took, bound_shown, rest),
    );
    let rest = format!("{:.0} looks/s", machines as f64 / interval.as_secs_f64());
    report.less_is_better(
        "processor",
        cores,
        1.0,
        row(format!("{cores:.2} cores"), "1 core".to_owned(), rest),
    );
    switch_by_hand(report, &cluster, &simulator, interval).await
}

/// Measures how long an out-of-band power-on of a rack takes to be recorded.
async fn switch_by_hand(
    report: &mut Report,
    cluster: &bessemer_testkit::Cluster,
    simulator: &RedfishSimulator,
    interval: Duration,
) -> anyhow::Result<()> {
    let rack = simulator.bmcs().len().div_ceil(100);
    let revision =
        async || anyhow::Ok(cluster.client.get_status(GetStatusRequest {}).await?.revision);
    let (began, before) = (Instant::now(), revision().await?);
    for bmc in &simulator.bmcs()[..rack] {
        bmc.bend(bessemer_testkit::redfish::SYSTEM, "/PowerState", json!("On"));
    }
    let limit = 2 * interval;
    bessemer_testkit::wait_for("record of the power changes", limit, async || {
        let seen = revision().await.map_err(|error| error.to_string())? - before;
        if seen == rack as u64 { Ok(()) } else { Err(format!("{seen} of {rack}")) }
    })
    .await?;
    let took = began.elapsed().as_secs_f64();
    let bound = (interval + LATE_MAX).as_secs_f64();
    let row = vec![
        rack.to_string(),
        format!("{took:.2} s"),
        format!("{bound:.0} s"),
        "switched by hand, recorded".to_owned(),
    ];
    report.less_is_better("switched", took, bound, row);
    Ok(())
}

/// A process's resource usage.
struct Usage {
    processor: Duration,
    rss: u64,
}

fn usage(pid: u32) -> anyhow::Result<Usage> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // After the name, which may hold anything: proc(5).
    let fields = stat.rsplit_once(')').context("no name in /proc")?.1;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let number = |place: usize| -> anyhow::Result<u64> {
        Ok(fields.get(place).context("too few fields in /proc")?.parse()?)
    };
    let ticks = number(11)? + number(12)?;
    Ok(Usage {
        processor: Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second()),
        rss: number(21)? * rustix::param::page_size() as u64,
    })
}
