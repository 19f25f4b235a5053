//! The `bessemer-agent` binary.

use bessemer_agent::{Config, HostConfig};
use clap::Parser;

/// Threads of the runtime: the network needs no more; disks and decoding have their own.
const RUNTIME_THREADS: usize = 2;

/// The agent that runs on a machine and writes its disk.
#[derive(Parser)]
#[command(name = "bessemer-agent", version)]
struct Arguments {
    #[command(flatten)]
    host: HostConfig,
    #[command(flatten)]
    config: Config,
}

fn main() -> anyhow::Result<()> {
    bessemer_runtime::install_tls_provider();
    let Arguments { host, config } = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(RUNTIME_THREADS)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let telemetry = bessemer_runtime::telemetry::Config {
            file: config.log_file.clone(),
            otlp_endpoint: config.otlp_endpoint.clone(),
            ..Default::default()
        };
        bessemer_runtime::telemetry::keep_recent();
        let _telemetry = bessemer_runtime::telemetry::init("bessemer-agent", &telemetry)?;
        let stop = bessemer_runtime::on_signal()?;
        bessemer_agent::run_on_host(config, host, stop).await?;
        Ok(())
    })
}
