//! Runs an API member until it receives a stop signal.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use bessemer_runtime::config::Settings;
use clap::Parser;

/// Applying a command allocates a dozen times. jemalloc reuses the most recently freed memory,
/// which is still in the CPU cache.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// `EX_CONFIG`: a restart would not help, and the systemd unit makes none.
const EXIT_REFUSED: u8 = 78;

/// The API service: serves requests and replicates the site's state.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Configuration file, TOML.
    #[arg(long, default_value = "/etc/bessemer/api.toml")]
    config: PathBuf,
    /// Validate the configuration, print each value with its source, and exit.
    #[arg(long)]
    check_config: bool,
    /// Verify a backup as a restore would, and exit.
    #[arg(long, value_name = "FILE", conflicts_with = "check_config")]
    check_backup: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    bessemer_runtime::install_tls_provider();
    let arguments = Arguments::parse();
    if let Some(path) = &arguments.check_backup {
        let header = bessemer_api::backup::verify(path)?;
        println!("{}@{}", header.hash, header.revision);
        return Ok(ExitCode::SUCCESS);
    }
    let settings = Settings::read(Some(&arguments.config))?;
    let config = bessemer_api::Config::read(&settings)?;
    if arguments.check_config {
        bessemer_api::check(&config)?;
        print!("{}", settings.effective(&config)?);
        return Ok(ExitCode::SUCCESS);
    }
    let _telemetry = bessemer_runtime::telemetry::init_instance(
        "bessemer-api",
        config.member_id.to_string(),
        &config.telemetry,
    )?;
    let shutdown = bessemer_runtime::on_signal().context("cannot handle signals")?;
    let service = bessemer_api::start(config, shutdown).await?;
    let refused = service.refused();
    match service.stopped().await {
        Err(error) if refused.is_cancelled() => {
            eprintln!("Error: {error}");
            Ok(ExitCode::from(EXIT_REFUSED))
        }
        result => Ok(result.map(|()| ExitCode::SUCCESS)?),
    }
}
