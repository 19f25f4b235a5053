//! Imports nodes and settings from other systems.

mod ironic;
mod ironic_api;
mod item;
mod networks;
mod selection;
mod skip;
mod takeover;

use std::path::{Path, PathBuf};

use crate::failure::Failure;
use crate::files::input;
use crate::files::ironic_config::{effective, options, translate};
use crate::output::{escaped, print};
use crate::session::Session;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ImportCommand {
    /// Copy Ironic's nodes and their resources, with their UUIDs. Only reads from BMCs, and changes
    /// nothing in Ironic without --take-over
    Ironic(Box<ironic::Import>),
    /// Print the settings of an ironic.conf as TOML, and list those that have no counterpart
    IronicConfig {
        /// The ironic.conf
        file: PathBuf,
    },
}

impl ImportCommand {
    pub(crate) async fn run(
        self,
        session: impl FnOnce() -> Result<Session, Failure>,
    ) -> Result<(), Failure> {
        match self {
            Self::Ironic(import) => Box::pin(import.run(&session()?)).await,
            Self::IronicConfig { file } => translate_config(&file),
        }
    }
}

fn translate_config(file: &Path) -> Result<(), Failure> {
    let refuse =
        |reason: &dyn std::fmt::Display| Failure::refused(format!("{}: {reason}", file.display()));
    let text =
        input::file_or_stdin(file, input::VALUE_BYTES_MAX).map_err(|error| refuse(&error))?;
    let options = options(&text).map_err(|reason| refuse(&reason))?;
    let options = effective::with_defaults(options).map_err(|reason| refuse(&reason))?;
    let (files, mut left_out) = translate(&options);
    let warnings = effective::warnings(&options, &mut left_out);
    for (name, table) in files {
        print(&format!("# {name}.toml\n{table}\n"))?;
    }
    for line in left_out {
        eprintln!("not translated: {}", escaped(&line.to_string()));
    }
    for line in warnings {
        eprintln!("warning: {}", escaped(&line));
    }
    Ok(())
}
