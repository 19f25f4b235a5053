//! `bessemer conductor`: lists conductors, and drains them before they are stopped.

use std::time::{Duration, Instant};

use bessemer_proto::message;
use bessemer_proto::v1::{
    Conductor, DrainConductorRequest, ForgetConductorRequest, ListConductorsRequest,
    ResumeConductorRequest,
};
use clap::Subcommand;

use crate::arguments::duration;
use crate::failure::{Exit, Failure};
use crate::output::{Column, View, quantity};
use crate::session::Session;

/// Poll interval while a conductor drains.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) const CONDUCTORS: View<Conductor> = View {
    columns: &[
        Column { title: "CONDUCTOR", wide: false, cell: |conductor, _| conductor.id.clone() },
        Column { title: "STATE", wide: false, cell: |conductor, _| state(conductor) },
        Column {
            title: "FOR",
            wide: false,
            cell: |conductor, now| quantity::age(conductor.since.as_ref(), now),
        },
        Column {
            title: "NODES",
            wide: false,
            cell: |conductor, _| conductor.node_count.to_string(),
        },
        Column {
            title: "GROUP",
            wide: false,
            cell: |conductor, _| conductor.conductor_group.clone(),
        },
        Column {
            title: "HARDWARE TYPES",
            wide: false,
            cell: |conductor, _| conductor.hardware_types.join(","),
        },
        Column { title: "ADDRESS", wide: false, cell: |conductor, _| conductor.address.clone() },
    ],
    name: |conductor| conductor.id.clone(),
    fields: |_, _| Vec::new(),
};

#[derive(Debug, Subcommand)]
pub(crate) enum ConductorCommand {
    /// List all registered conductors, online or not.
    List,
    /// Move a conductor's nodes and running work to other conductors, and assign it no new nodes.
    Drain {
        /// Id of the conductor.
        conductor: String,
        /// Drain even if no other conductor can take over; the nodes then wait for one.
        #[arg(long, help_heading = "Safety")]
        force: bool,
        /// Wait until the conductor has released all busy nodes and can be stopped.
        #[arg(long, help_heading = "Waiting")]
        wait: bool,
        /// Timeout for --wait, such as 90, 90s, 10m or 2h. Default: none.
        #[arg(long, value_name = "DURATION", value_parser = duration, requires = "wait",
              help_heading = "Waiting")]
        timeout: Option<Duration>,
    },
    /// Remove an offline conductor from the list. It registers again if it is started.
    Forget {
        /// Id of the conductor.
        conductor: String,
    },
    /// Assign nodes to a drained conductor again.
    Resume {
        /// Id of the conductor.
        conductor: String,
    },
}

impl ConductorCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List => session.format.list(&conductors(session).await?, &CONDUCTORS),
            Self::Drain { conductor, force, wait, timeout } => {
                let request =
                    DrainConductorRequest { conductor, force, ..DrainConductorRequest::default() };
                let mut conductor = session.client.drain_conductor(request).await?;
                if wait {
                    conductor = until_drained(session, conductor, timeout).await?;
                }
                session.format.list(&[conductor], &CONDUCTORS)
            }
            Self::Forget { conductor } => {
                let what = format!("conductor {conductor}");
                session
                    .client
                    .forget_conductor(message!(ForgetConductorRequest { conductor }))
                    .await?;
                session.deleted(&what)
            }
            Self::Resume { conductor } => {
                let request =
                    ResumeConductorRequest { conductor, ..ResumeConductorRequest::default() };
                let conductor = session.client.resume_conductor(request).await?;
                session.format.list(&[conductor], &CONDUCTORS)
            }
        }
    }
}

async fn conductors(session: &Session) -> Result<Vec<Conductor>, Failure> {
    Ok(session.client.list_conductors(ListConductorsRequest {}).await?.conductors)
}

async fn until_drained(
    session: &Session,
    mut conductor: Conductor,
    timeout: Option<Duration>,
) -> Result<Conductor, Failure> {
    let started = Instant::now();
    while conductor.handing_over_count > 0 {
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            return Err(Failure::new(
                Exit::TimedOut,
                format!(
                    "conductor {} still has {} nodes to release; draining continues",
                    conductor.id, conductor.handing_over_count
                ),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = conductors(session).await?.into_iter().find(|other| other.id == conductor.id);
        conductor = now.ok_or_else(|| {
            Failure::failed(format!("conductor {} is no longer known", conductor.id))
        })?;
    }
    Ok(conductor)
}

fn state(conductor: &Conductor) -> String {
    let state = if conductor.online { "online" } else { "offline" };
    match (conductor.draining, conductor.handing_over_count) {
        (false, _) => state.to_owned(),
        (true, 0) => format!("{state}, drained"),
        (true, count) => format!("{state}, draining {count}"),
    }
}
