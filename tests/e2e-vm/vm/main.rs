//! Virtual machines with empty disks, BMCs that speak Redfish, and a real cluster, all on one
//! computer.
//!
//! Everything is set up once. The scenarios run one after the other, since a machine with an
//! emulated processor takes a core; each reports its duration.

mod console;
mod domain;
mod lab;
mod ramdisk;
mod scenario;
mod site;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bessemer_testkit::{binary, enter_own_network};
use clap::Parser;

use crate::scenario::{ContainerArguments, Scenario};
use crate::site::Site;

/// Runs end-to-end scenarios on virtual machines.
#[derive(Debug, Parser)]
struct Arguments {
    /// Only these scenarios.
    #[arg(value_enum)]
    scenarios: Vec<Scenario>,
    /// Leaves out this scenario.
    #[arg(long, value_enum, value_name = "SCENARIO")]
    skip: Vec<Scenario>,
    /// Agent binary to use instead of the one built with the tests, such as a smaller one.
    #[arg(long, value_name = "PATH", default_value_os_t = binary("bessemer-agent"))]
    agent: PathBuf,
    /// Path of the sushy-tools emulator.
    #[arg(long, value_name = "PATH")]
    sushy_emulator: PathBuf,
    /// Debian package of the ramdisk's kernel. The default has few drivers and starts faster.
    #[arg(long, value_name = "NAME", default_value = "linux-image-cloud-amd64")]
    kernel_package: String,
    #[command(flatten)]
    container: ContainerArguments,
}

impl Arguments {
    /// The scenarios to run, in order.
    fn wanted(&self) -> impl Iterator<Item = &Scenario> {
        let named = if self.scenarios.is_empty() { Scenario::ALL } else { &self.scenarios };
        named.iter().filter(|scenario| !self.skip.contains(scenario))
    }
}

const SCENARIO_LIMIT: Duration = Duration::from_secs(90);

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    enter_own_network()?;
    tokio::runtime::Runtime::new()?.block_on(until_interrupted(arguments))
}

async fn until_interrupted(arguments: Arguments) -> anyhow::Result<()> {
    tokio::select! {
        outcome = run(&arguments) => outcome,
        // Dropping the site stops its processes.
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            anyhow::bail!("interrupted")
        }
    }
}

async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut site = Site::prepare(arguments).await?;
    println!("set-up: {:.1} s", began.elapsed().as_secs_f64());
    for scenario in arguments.wanted() {
        let began = Instant::now();
        let outcome = scenario.run(&mut site, arguments).await;
        if let Err(error) = outcome {
            let summary = format!("scenario {scenario:?}: {}", error.root_cause());
            return Err(error.context(format!("{summary}\n{}", site.last_words())));
        }
        let took = began.elapsed();
        println!("{scenario:?}: passed, {:.1} s", took.as_secs_f64());
        if took > SCENARIO_LIMIT {
            println!("{scenario:?}: took longer than {SCENARIO_LIMIT:?}; is the computer busy?");
        }
    }
    Ok(())
}
