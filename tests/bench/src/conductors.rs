//! The processor time that members and conductors need to enrol and verify a fleet, by the number of conductors.
//!
//! There is no peer: each size is compared with the first, times the target.

use anyhow::Context;
use bessemer_testkit::{Cluster, Options, Process};
use tokio::time::Instant;

use crate::fleet;
use crate::report::{Report, mebibytes, median};

/// The most that any number of conductors may cost, as a multiple of the first.
const TARGET: f64 = 1.5;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Nodes that are enrolled and verified.
    #[arg(long, default_value_t = 5_000)]
    nodes: usize,
    /// Numbers of conductors.
    #[arg(long, value_delimiter = ',', default_values_t = [2, 32])]
    conductors: Vec<usize>,
    /// Runs of each case; the median counts.
    #[arg(long, default_value_t = 3)]
    runs: usize,
}

struct Cost {
    seconds: f64,
    member_seconds: f64,
    conductor_seconds: f64,
    conductor_rss_bytes: u64,
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let columns =
        ["time", "members' CPU", "conductors' CPU", "CPU", "multiple", "largest conductor"];
    let mut report = Report::new("conductors", &columns);
    let mut costs: Vec<Vec<Cost>> = arguments.conductors.iter().map(|_| Vec::new()).collect();
    for _ in 0..arguments.runs {
        for (&conductors, costs) in arguments.conductors.iter().zip(&mut costs) {
            eprintln!("{conductors} conductors");
            costs.push(measure(arguments.nodes, conductors).await?);
        }
    }
    let mut first = None;
    for (conductors, costs) in arguments.conductors.iter().zip(&costs) {
        let of = |part: fn(&Cost) -> f64| median(costs.iter().map(part).collect());
        let total = of(|cost| cost.member_seconds + cost.conductor_seconds);
        let multiple = total / *first.get_or_insert(total);
        let seconds = [
            of(|cost| cost.seconds),
            of(|cost| cost.member_seconds),
            of(|cost| cost.conductor_seconds),
            total,
        ];
        let mut row = seconds.map(|seconds| format!("{seconds:.1} s")).to_vec();
        row.push(format!("{multiple:.2}"));
        row.push(mebibytes(
            costs.iter().map(|cost| cost.conductor_rss_bytes).max().unwrap_or_default(),
        ));
        report.less_is_better(&conductors.to_string(), multiple, TARGET, row);
    }
    report.print();
    Ok(())
}

async fn measure(nodes: usize, conductors: usize) -> anyhow::Result<Cost> {
    let cluster =
        Cluster::start(&Options { members: 3, conductors, nats: false, ..Options::default() })
            .await?;
    let before =
        (Instant::now(), cpu_seconds(&cluster.members)?, cpu_seconds(&cluster.conductors)?);
    fleet::for_all(nodes, |number| fleet::enrol(&cluster.client, number)).await?;
    fleet::manage(&cluster.client, nodes).await?;
    Ok(Cost {
        seconds: before.0.elapsed().as_secs_f64(),
        member_seconds: cpu_seconds(&cluster.members)? - before.1,
        conductor_seconds: cpu_seconds(&cluster.conductors)? - before.2,
        conductor_rss_bytes: largest_rss_bytes(&cluster.conductors)?,
    })
}

/// User and system time of the processes so far.
pub(crate) fn cpu_seconds(processes: &[Process]) -> anyhow::Result<f64> {
    /// `USER_HZ`, which is part of Linux's ABI.
    const TICKS_PER_SECOND: f64 = 100.0;
    let mut ticks = 0;
    for process in processes {
        let stat = std::fs::read_to_string(format!(
            "/proc/{}/stat",
            process.id().context("a process has ended")?
        ))?;
        let (_, fields) = stat.rsplit_once(") ").context("no process name")?;
        for field in fields.split(' ').skip(11).take(2) {
            ticks += field.parse::<u64>()?;
        }
    }
    Ok(ticks as f64 / TICKS_PER_SECOND)
}

pub(crate) fn largest_rss_bytes(processes: &[Process]) -> anyhow::Result<u64> {
    processes.iter().try_fold(0, |largest, process| Ok(largest.max(process.peak_rss_bytes()?)))
}
