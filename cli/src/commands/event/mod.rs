//! `bessemer event`: the history of the cluster.

pub(crate) mod archive;
pub(crate) mod chain;
mod export;
mod history;
mod record;
mod replay;
mod tail;
mod verify;

pub(crate) use bessemer_wire::words::describe;
use clap::Subcommand;

pub(crate) use export::export_history;
pub(crate) use record::{Printed, Record};
pub(crate) use verify::verify;

use crate::failure::Failure;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum EventCommand {
    /// Print events as they happen
    Tail(tail::Tail),
    /// Verify that no event is missing or altered.
    Verify(verify::Verify),
    /// Verify the event history and write it to a file.
    Export(export::Export),
    /// Show the site's state at a revision, from an exported history.
    Replay(replay::Replay),
}

impl EventCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Tail(tail) => tail.run(session).await,
            Self::Verify(verify) => verify.run(session).await,
            Self::Export(export) => export.run(session).await,
            Self::Replay(replay) => replay.run(session),
        }
    }
}
