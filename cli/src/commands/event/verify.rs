//! `event verify`: verifies the whole history on the client.

use std::path::PathBuf;

use bessemer_client::Client;
use bessemer_proto::v1::Event;
use serde::Serialize;

use super::chain::{Chain, Witness};
use super::history;
use crate::failure::Failure;
use crate::output::print;
use crate::progress::Screen;
use crate::session::Session;

/// `event verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// A revision and hash from an earlier run, which the history must still contain; repeatable.
    #[arg(long = "against", value_name = "HASH@REVISION")]
    witnesses: Vec<Witness>,
    /// Verify a file from `bessemer event export` instead of a site.
    #[arg(long)]
    file: Option<PathBuf>,
}

/// Summary of a verified history.
#[derive(Debug, Serialize)]
pub(crate) struct Verified {
    pub events: u64,
    /// Older events have been pruned.
    pub first_revision: u64,
    /// Hash of the newest event, in hexadecimal. It covers all earlier events, so it can serve as a
    /// witness.
    pub hash: String,
}

impl Verify {
    /// Fails at the first invalid event.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let Self { witnesses, file } = self;
        let take = |chain: &Chain, event: &Event| compare(&witnesses, chain, event);
        let chain = match file {
            Some(file) => history::of_file(&file, None, take)?,
            None => history::of_cluster(&session.client, &mut Screen::stderr(), take).await?,
        };
        let there = chain.first()..=chain.revision();
        if let Some(absent) = witnesses.iter().find(|witness| !there.contains(&witness.revision)) {
            return Err(Failure::failed(format!(
                "revision {} of --against is out of range: history begins at revision {} and ends at revision {}",
                absent.revision,
                there.start(),
                there.end()
            )));
        }
        if session.format.is_data() {
            return session.format.data(&Verified::of(&chain));
        }
        print(&format!(
            "{}, none missing, none altered\ntip {}@{}\n",
            chain.extent(),
            chain.tip(),
            chain.revision()
        ))
    }
}

impl Verified {
    fn of(chain: &Chain) -> Self {
        Self { events: chain.count(), first_revision: chain.first(), hash: chain.tip() }
    }
}

/// Checks all events up to the revision that the cluster has now.
pub(crate) async fn verify(client: &Client, screen: &mut Screen) -> Result<Verified, Failure> {
    Ok(Verified::of(&history::of_cluster(client, screen, |_, _| Ok(())).await?))
}

fn compare(witnesses: &[Witness], chain: &Chain, event: &Event) -> Result<(), Failure> {
    for witness in witnesses.iter().filter(|witness| witness.revision == event.revision) {
        chain.compare(witness).map_err(|error| history::broken(&error))?;
    }
    Ok(())
}
