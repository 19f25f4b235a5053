//! Brings nodes and settings over from other systems.

mod config;
pub(crate) mod inventory;
mod ironic;
mod ironic_api;
mod node;
mod table;

use std::path::PathBuf;

use crate::failure::Failure;
use crate::session::Session;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ImportCommand {
    /// Copy Ironic's nodes and what belongs to them, with their UUIDs. Only reads from Ironic and from BMCs. Safe to repeat
    Ironic(ironic::Import),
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
            Self::IronicConfig { file } => config::run(&file),
        }
    }
}
