//! `cluster holds` and `cluster release`.

use bessemer_proto::v1::{Hold, ListHoldsRequest, ReleaseHoldsRequest};

use crate::failure::Failure;
use crate::output::{Column, View, print};
use crate::session::Session;

/// Nodes in one command.
const BATCH: usize = 500;

const HOLDS: View<Hold> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |hold, _| hold.name.clone() },
        Column { title: "STATE", wide: false, cell: |hold, _| hold.provision_state.clone() },
        Column { title: "POWER", wide: false, cell: |hold, _| hold.power_state.clone() },
        Column { title: "HELD ACTIONS", wide: false, cell: |hold, _| hold.actions.join("; ") },
    ],
    name: |hold| hold.name.clone(),
    fields: |_, _| Vec::new(),
};

#[derive(Debug, clap::Args)]
pub(crate) struct Release {
    /// Names or ids.
    #[arg(value_name = "NODE", required_unless_present = "all", conflicts_with = "all")]
    nodes: Vec<String>,
    /// Release all held nodes.
    #[arg(long)]
    all: bool,
    /// Carry out the held actions. After a restore, they can destroy data that is newer than the backup.
    #[arg(long)]
    resume: bool,
    /// Leave `available` nodes available. By default they become `manageable`.
    #[arg(long)]
    keep_available: bool,
}

pub(super) async fn list(session: &Session) -> Result<(), Failure> {
    session
        .format
        .list(&session.client.list_holds(ListHoldsRequest::default()).await?.holds, &HOLDS)
}

impl Release {
    pub(super) async fn run(mut self, session: &Session) -> Result<(), Failure> {
        if self.all {
            let holds = session.client.list_holds(ListHoldsRequest::default()).await?.holds;
            self.nodes = holds.into_iter().map(|hold| hold.node_id).collect();
        }
        let mut released = Vec::new();
        for nodes in self.nodes.chunks(BATCH) {
            let mut request = ReleaseHoldsRequest::default();
            request.nodes = nodes.to_vec();
            request.resume = self.resume;
            request.keep_available = self.keep_available;
            released.extend(session.client.release_holds(request).await?.holds);
        }
        session.format.list(&released, &HOLDS)?;
        if session.format.is_prose() {
            let work = if self.resume { "continues" } else { "is cancelled" };
            print(&format!("{} released; pending work {work}\n", released.len()))?;
        }
        Ok(())
    }
}
