//! `bessemer rollout`: deploys to many nodes, or runs a runbook on them, canaries first.

mod begin;
mod follow;
mod view;

use bessemer_proto::message;
use bessemer_proto::v1::{
    GetRolloutRequest, ListRolloutsRequest, ReportHealthRequest, Rollout, RolloutNodeRequest,
    RolloutStatus, SteerRolloutRequest,
};
use clap::Subcommand;

use crate::arguments::{Mutation, Wait};
use crate::failure::Failure;
use crate::output::print;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Show the nodes, pace and worst case of a rollout. Changes nothing.
    Plan(Box<begin::RolloutArguments>),
    /// Show the plan, and start the rollout.
    Apply(Box<begin::Apply>),
    /// Show a rollout's progress.
    Status(Status),
    /// List running and recently ended rollouts.
    List,
    /// Pause a rollout; nodes in progress finish.
    Pause(ControlArguments),
    /// Resume a paused or stopped rollout.
    Resume(ControlArguments),
    /// Abort a rollout; nodes in progress finish.
    Abort(ControlArguments),
    /// Report a node's health to a rollout started with `--health-call-back`.
    Report(Report),
    /// Let a node's turn start, in a rollout started with `--wait-for-release`.
    Release(Turn),
    /// Leave a node out of a rollout, or free the place that a failed node has in `--max-per`.
    Skip(Skip),
}

/// `rollout release`.
#[derive(Debug, clap::Args)]
pub(crate) struct Turn {
    /// Name or id of the rollout
    rollout: String,
    /// Name or id of the node
    node: String,
    #[command(flatten)]
    mutation: Mutation,
}

/// `rollout skip`.
#[derive(Debug, clap::Args)]
pub(crate) struct Skip {
    #[command(flatten)]
    turn: Turn,
    /// The reason, for the rollout's record.
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
}

impl Turn {
    fn request(self, reason: String) -> RolloutNodeRequest {
        let command_id = self.mutation.command_id();
        message!(RolloutNodeRequest { command_id, rollout: self.rollout, node: self.node, reason })
    }
}

/// `rollout status`.
#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Name or id
    rollout: String,
    #[command(flatten)]
    wait: Wait,
}

/// Arguments of `pause`, `resume` and `abort`.
#[derive(Debug, clap::Args)]
pub(crate) struct ControlArguments {
    /// Name or id
    rollout: String,
    #[command(flatten)]
    mutation: Mutation,
}

/// `rollout report`.
#[derive(Debug, clap::Args)]
pub(crate) struct Report {
    /// Name or id of the rollout
    rollout: String,
    /// Name or id of the node, which must be `checking`
    node: String,
    /// The node is healthy.
    #[arg(long, required_unless_present = "failed", conflicts_with = "failed")]
    healthy: bool,
    /// The node is unhealthy, for this reason.
    #[arg(long, value_name = "REASON")]
    failed: Option<String>,
    #[command(flatten)]
    mutation: Mutation,
}

impl Report {
    fn request(self) -> ReportHealthRequest {
        ReportHealthRequest {
            command_id: self.mutation.command_id(),
            rollout: self.rollout,
            node: self.node,
            healthy: self.healthy,
            reason: self.failed.unwrap_or_default(),
        }
    }
}

impl ControlArguments {
    fn request(self) -> SteerRolloutRequest {
        SteerRolloutRequest { command_id: self.mutation.command_id(), rollout: self.rollout }
    }
}

impl RolloutCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let client = &session.client;
        let steered = match self {
            Self::Plan(asked) if asked.has_nothing_to_do(session).await? => return Ok(()),
            Self::Plan(asked) => {
                let plan = client.plan_rollout(asked.request(session).await?).await?;
                return view::show_plan(session.format, &plan);
            }
            Self::Apply(apply) => return apply.run(session).await,
            Self::Status(Status { rollout, wait }) if wait.wait => {
                return follow::until_ended(session, &rollout, &wait).await;
            }
            Self::Status(Status { rollout, .. }) => {
                let rollout = read(session, &rollout).await?;
                view::warn_of_runbooks(&rollout);
                return view::show(session.format, &rollout);
            }
            Self::List => {
                let list = client.list_rollouts(ListRolloutsRequest::default()).await?;
                return session.format.list(&list.rollouts, &view::ROLLOUTS);
            }
            Self::Report(report) => {
                let node = client.report_health(report.request()).await?;
                return session.format.show(&node, &view::NODES);
            }
            Self::Release(turn) => {
                let node = client.release_rollout_node(turn.request(String::new())).await?;
                return session.format.show(&node, &view::NODES);
            }
            Self::Skip(Skip { turn, reason }) => {
                let node = client.skip_rollout_node(turn.request(reason)).await?;
                return session.format.show(&node, &view::NODES);
            }
            Self::Pause(steer) => client.pause_rollout(steer.request()).await?,
            Self::Resume(steer) => client.resume_rollout(steer.request()).await?,
            Self::Abort(steer) => client.abort_rollout(steer.request()).await?,
        };
        view::warn_of_runbooks(&steered);
        if !session.format.is_prose() {
            return session.format.show(&steered, &view::ROLLOUTS);
        }
        let RolloutStatus { state, in_flight_count, pending_count, .. } = status(&steered);
        let left = if state == "running" { "" } else { ", which will finish" };
        let name = label(&steered);
        print(&format!(
            "rollout {name} is {state}: {in_flight_count} in flight{left}; {pending_count} have not begun\n"
        ))
    }
}

async fn read(session: &Session, rollout: &str) -> Result<Rollout, Failure> {
    let request = GetRolloutRequest { rollout: rollout.to_owned(), stale_ok: false };
    Ok(session.client.get_rollout(request).await?)
}

fn status(rollout: &Rollout) -> RolloutStatus {
    rollout.status.clone().unwrap_or_default()
}

/// The display name: the name, or the id if there is no name.
fn label(rollout: &Rollout) -> String {
    let metadata = rollout.metadata.clone().unwrap_or_default();
    if metadata.name.is_empty() { metadata.id } else { metadata.name }
}
