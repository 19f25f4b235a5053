//! `event replay`: rebuilds the cluster's state at a revision from an export.

use std::path::PathBuf;

use bessemer_domain::migrate::Reader;
use bessemer_domain::{EventHash, EventRecord, SealedEvent, State};
use bessemer_proto::v1::{Event, Node};
use bessemer_wire::node;

use super::history;
use crate::commands::node::columns::NODES;
use crate::failure::Failure;
use crate::session::Session;

/// `event replay`.
#[derive(Debug, clap::Args)]
pub(crate) struct Replay {
    /// File from `bessemer event export`.
    file: PathBuf,
    /// Last revision to replay. Default: the whole history.
    #[arg(long = "at", value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    at_revision: Option<u64>,
    /// Show the details of this node, by name or id.
    #[arg(long)]
    node: Option<String>,
}

impl Replay {
    /// Verifies and folds the history, and prints the nodes. Contacts no cluster.
    pub(super) fn run(self, session: &Session) -> Result<(), Failure> {
        let mut reader = Reader::default();
        let chain = history::of_file(&self.file, self.at_revision, |chain, event| {
            if let Some(dropped) = chain.dropped() {
                return Err(Failure::refused(format!(
                    "{} cannot be replayed: its events up to revision {} were no longer retained",
                    self.file.display(),
                    dropped.revision
                )));
            }
            let event = sealed(event)?;
            reader.fold(&event.record, event.hash);
            Ok(())
        })?;
        if let Some(asked) = self.at_revision.filter(|asked| *asked > chain.revision()) {
            let (path, newest) = (self.file.display(), chain.revision());
            return Err(Failure::refused(format!(
                "--at {asked} is beyond the newest revision in {path}, {newest}"
            )));
        }
        let state = reader.into_state();
        let Some(wanted) = self.node else {
            let nodes: Vec<_> = state.nodes().map(|node| node::to_proto(&state, node)).collect();
            return session.format.list(&nodes, &NODES);
        };
        session.format.show(&find(&state, &wanted, chain.revision())?, &NODES)
    }
}

/// Decodes an event whose position and hash have been verified.
fn sealed(event: &Event) -> Result<SealedEvent, Failure> {
    let unknown = |reason: String| {
        Failure::failed(format!("event {} cannot be replayed: {reason}", event.revision))
            .hint("a newer version may have written it; replay with that version")
    };
    let record = EventRecord::decode(&event.record).map_err(|error| unknown(error.to_string()))?;
    let hash = <[u8; 32]>::try_from(&*event.hash).map_err(|error| unknown(error.to_string()))?;
    Ok(SealedEvent { record, bytes: event.record.to_vec(), hash: EventHash(hash) })
}

fn find(state: &State, wanted: &str, revision: u64) -> Result<Node, Failure> {
    let mut named = state.nodes().filter(|node| {
        node.id.to_string() == wanted
            || node.name.as_ref().is_some_and(|name| name.as_str() == wanted)
    });
    let node = named.next().ok_or_else(|| {
        Failure::refused(format!("no node `{wanted}` at revision {revision}"))
            .hint("omit --node to list all nodes at that revision")
    })?;
    Ok(node::to_proto(state, node))
}
