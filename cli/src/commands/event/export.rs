//! `event export`: writes the event history to a file, for archives and audits.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use bessemer_client::Client;
use serde::Serialize;

use super::chain::Chain;
use super::{archive, history};
use crate::failure::Failure;
use crate::output::{file, print};
use crate::progress::Screen;
use crate::session::Session;

/// `event export`.
#[derive(Debug, clap::Args)]
pub(crate) struct Export {
    /// Output file; an existing export is replaced atomically, unless that would lose events.
    file: PathBuf,
}

#[derive(Debug, Serialize)]
struct Exported {
    file: PathBuf,
    events: u64,
    /// Older events have been pruned.
    first_revision: u64,
    /// Hash of the newest event, in hexadecimal.
    hash: String,
}

impl Export {
    /// Refuses to replace an export that has events which the site has since deleted.
    fn check_replaces(&self, chain: &Chain) -> Result<(), Failure> {
        let old = self.file.is_file().then(|| archive::Archive::open(&self.file)?.next());
        let Some(Ok(Some(first))) = old else { return Ok(()) };
        if first.revision >= chain.first() {
            return Ok(());
        }
        let message = format!(
            "{} has events from revision {}, and the site keeps them only from {}; it is unchanged",
            self.file.display(),
            first.revision,
            chain.first()
        );
        Err(Failure::refused(message).hint("export to a new file, or move that one away"))
    }

    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut out = file::create(&self.file)?;
        let chain = export_history(&session.client, out.as_file_mut()).await?;
        self.check_replaces(&chain)?;
        out.commit().map_err(file::not_written(&self.file))?;
        if session.format.is_data() {
            return session.format.data(&Exported {
                file: self.file,
                events: chain.count(),
                first_revision: chain.first(),
                hash: chain.tip(),
            });
        }
        print(&format!(
            "{}, none missing, none altered, are in {}\ntip {}@{}\n",
            chain.extent(),
            self.file.display(),
            chain.tip(),
            chain.revision()
        ))
    }
}

/// Verifies the history while writing it, and returns the verified chain.
pub(crate) async fn export_history(client: &Client, out: &mut File) -> Result<Chain, Failure> {
    let failed = |error: io::Error| Failure::failed(format!("cannot write the history: {error}"));
    let (mut out, mut screen) = (BufWriter::new(out), Screen::stderr());
    let chain = history::of_cluster(client, &mut screen, |chain, event| {
        if let Some(dropped) = chain.dropped().filter(|_| event.revision == chain.first()) {
            out.write_all(&archive::dropped_line(dropped)).map_err(failed)?;
        }
        out.write_all(&archive::line(event)).map_err(failed)
    });
    let chain = chain.await?;
    out.flush().map_err(failed)?;
    Ok(chain)
}
