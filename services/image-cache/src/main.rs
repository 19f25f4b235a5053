//! The image cache as a process.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use bessemer_image_cache::{Config, check, decode, is_decoder, start};
use bessemer_runtime::config::Settings;
use clap::Parser;

/// Prepares images once and serves them to agents.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Configuration file (TOML). Without one, the defaults apply.
    #[arg(long, value_name = "FILE", env = "BESSEMER_IMAGE_CACHE_CONFIG")]
    config: Option<PathBuf>,
    /// Validate the configuration, print each value with its source, and exit.
    #[arg(long)]
    check_config: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    // Check before spawning any thread, which would not be confined.
    if is_decoder() { Ok(decode()) } else { serve() }
}

#[tokio::main]
async fn serve() -> anyhow::Result<ExitCode> {
    bessemer_runtime::install_tls_provider();
    let arguments = Arguments::parse();
    let settings = Settings::read(arguments.config.as_deref())?;
    let config: Config = settings.config()?;
    if arguments.check_config {
        check(&config)?;
        print!("{}", settings.effective(&config)?);
        return Ok(ExitCode::SUCCESS);
    }
    let _telemetry = bessemer_runtime::telemetry::init("bessemer-image-cache", &config.telemetry)?;
    let stop = bessemer_runtime::on_signal().context("cannot handle signals")?;
    start(config, stop).await?.finished().await?;
    Ok(ExitCode::SUCCESS)
}
