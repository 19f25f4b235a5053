//! The `bessemer-conductor` binary.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use bessemer_conductor::{Config, is_renderer, render_kickstart};
use bessemer_hardware::fake::AgentRunner;
use bessemer_runtime::config::Settings;
use clap::Parser;

/// Claims nodes, runs their steps and publishes their events.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Configuration file, TOML.
    #[arg(long, env = "BESSEMER_CONDUCTOR_CONFIG")]
    config: PathBuf,
    /// Validate the configuration, print each value with its source, and exit.
    #[arg(long)]
    check_config: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    if is_renderer() { Ok(render_kickstart()) } else { serve() }
}

#[tokio::main]
async fn serve() -> anyhow::Result<ExitCode> {
    bessemer_runtime::install_tls_provider();
    let arguments = Arguments::parse();
    let settings = Settings::read(Some(&arguments.config))?;
    let config: Config = settings.config()?;
    if arguments.check_config {
        bessemer_conductor::check(&config).await?;
        print!("{}", settings.effective(&config)?);
        return Ok(ExitCode::SUCCESS);
    }
    let _telemetry = bessemer_runtime::telemetry::init_instance(
        "bessemer-conductor",
        config.id.clone(),
        &config.telemetry,
    )?;
    let stop = bessemer_runtime::on_signal()?;
    let program = config.fake.as_ref().map(|fake| fake.agent_program.clone()).unwrap_or_default();
    let id = config.id.clone();
    let handle = bessemer_conductor::start(config, AgentRunner::Program(program), stop)
        .await
        .context("conductor not started")?;
    tracing::info!(conductor.id = id, address = %handle.address, "conductor started");
    handle.stopped().await;
    Ok(ExitCode::SUCCESS)
}
