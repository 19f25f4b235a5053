//! Machines that relay one image, against one machine alone, direct download and libtorrent.
//!
//! The image cache and every machine have a network namespace, and links of the same rate. The
//! agents are processes of the real program. It needs root.

mod rack;
mod torrent;

use std::time::Duration;

use rack::{Case, Fault, Measured, Rack};

use crate::report::{Report, mebibytes};

/// The sizes and the links.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The numbers of machines. The first is also used for direct download and for the faults.
    #[arg(long, value_delimiter = ',', default_values_t = [16, 64],
        value_parser = clap::value_parser!(u8).range(4..=200))]
    machines: Vec<u8>,
    /// The size of the image's files in MiB. Half of it travels. Disks are kept in /dev/shm.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u64).range(64..))]
    data_mib: u64,
    /// The rate of every link in each direction, in Mbit/s.
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u64).range(10..))]
    link_mbit: u64,
    /// Leave out direct download and libtorrent, which take most of the time.
    #[arg(long)]
    no_baselines: bool,
}

/// Installs the baseline. The benchmark's own network has no route to PyPI.
pub(crate) fn install_baseline(arguments: &Arguments) -> anyhow::Result<()> {
    if arguments.no_baselines { Ok(()) } else { torrent::install().map(drop) }
}

const COLUMNS: [&str; 5] = ["machines", "time", "against", "copies from the cache", "agent RSS"];

fn add(report: &mut Report, name: &str, ours: &Measured, against_seconds: f64) {
    let row = vec![
        ours.machines.to_string(),
        format!("{:.1} s", ours.seconds),
        format!("{against_seconds:.1} s"),
        format!("{:.2}", ours.copies),
        mebibytes(ours.peak_rss_bytes),
    ];
    report.less_is_better(name, ours.seconds, against_seconds, row);
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let sizes: Vec<_> = arguments.machines.iter().map(|count| usize::from(*count)).collect();
    let most = sizes.iter().copied().max().unwrap_or_default();
    let rack = Rack::start(most, arguments.data_mib, arguments.link_mbit * 1_000_000).await?;
    let mut report = Report::new("relay", &COLUMNS);
    let case = |machines| Case { machines, is_relayed: true, ..Case::default() };

    let one = rack.deploy(Case { is_relayed: false, ..case(1) }).await?;
    for (position, machines) in sizes.iter().copied().enumerate() {
        let suffix = if position == 0 { String::new() } else { format!("-{machines}") };
        let ours = rack.deploy(case(machines)).await?;
        add(&mut report, &format!("one{suffix}"), &ours, one.seconds);
        if !arguments.no_baselines {
            let seconds = tokio::task::block_in_place(|| torrent::distribute(&rack, machines))?;
            add(&mut report, &format!("libtorrent{suffix}"), &ours, seconds);
        }
        if position == 0 {
            if !arguments.no_baselines {
                let direct = rack.deploy(Case { is_relayed: false, ..case(machines) }).await?;
                add(&mut report, "direct", &ours, direct.seconds);
            }
            disturbed(&rack, &mut report, &ours, one.seconds).await?;
        }
    }
    report.print();
    Ok(())
}

/// The cases with late and faulty machines, against the undisturbed relay.
async fn disturbed(
    rack: &Rack,
    report: &mut Report,
    healthy: &Measured,
    one_seconds: f64,
) -> anyhow::Result<()> {
    let machines = healthy.machines;
    let case = Case { machines, is_relayed: true, ..Case::default() };
    let boot_spread = Duration::from_secs_f64(one_seconds);
    let late = rack.deploy(Case { boot_spread, ..case }).await?;
    add(report, "late-boots", &late, healthy.seconds + one_seconds);
    let after = Duration::from_secs_f64(one_seconds / 3.0);
    for (name, fault) in [
        ("slow-first", Fault::Slow(0)),
        ("slow-middle", Fault::Slow(machines / 2)),
        ("dead-middle", Fault::Cut(machines / 2, after)),
    ] {
        // The spread fixes the order of the chain.
        let boot_spread = Duration::from_millis(50) * u32::try_from(machines)?;
        let ours = rack.deploy(Case { fault: Some(fault), boot_spread, ..case }).await?;
        add(report, name, &ours, healthy.seconds);
    }
    Ok(())
}
