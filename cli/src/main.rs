//! The `bessemer` command-line client.

mod arguments;
mod command_line;
mod commands;
mod confirm;
mod failure;
mod files;
#[cfg(test)]
mod fuzz;
mod help;
mod host;
mod output;
mod progress;
mod remedies;
mod session;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::ExitCode;

use bessemer_runtime::{chain, telemetry};
use clap::Parser;
use tokio::runtime::Builder;

use crate::command_line::CommandLine;
use crate::failure::Failure;
use crate::host::demo;

/// The API server's allocator, because `dev` runs members in this process.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Enough for network I/O. Disk writes and decoding have their own threads.
const AGENT_THREADS: usize = 2;

fn main() -> ExitCode {
    // This must precede any other thread, which would not be sandboxed.
    if bessemer_image_cache::is_decoder() {
        return bessemer_image_cache::decode();
    }
    if bessemer_conductor::is_renderer() {
        return bessemer_conductor::render_kickstart();
    }
    bessemer_runtime::install_tls_provider();
    let result = if is_agent() {
        run(Builder::new_multi_thread().worker_threads(AGENT_THREADS), agent())
    } else {
        let arguments: Vec<_> = std::env::args_os().collect();
        match CommandLine::try_parse_from(&arguments) {
            Ok(command_line) => run(&mut Builder::new_multi_thread(), command_line.run()),
            Err(error) => return help::report(error, &arguments),
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Whether this program was started under the agent's name, as the demo's machines do it.
fn is_agent() -> bool {
    let name = std::env::args_os().next().map(PathBuf::from);
    name.is_some_and(|name| name.file_name() == Some(OsStr::new(demo::AGENT_PROGRAM)))
}

async fn agent() -> Result<(), Failure> {
    let config = bessemer_agent::Config::parse();
    let logs = telemetry::Config::default();
    telemetry::keep_recent();
    let _telemetry = telemetry::init(demo::AGENT_PROGRAM, &logs)
        .map_err(|error| Failure::failed(chain(&error)))?;
    let stop = bessemer_runtime::on_signal().map_err(|error| Failure::failed(chain(&error)))?;
    bessemer_agent::run(config, stop).await.map_err(|error| Failure::failed(chain(&error)))
}

fn run(
    runtime: &mut Builder,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    runtime
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?
        .block_on(work)
}
