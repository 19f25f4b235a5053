//! `--wait`: shows a rollout's progress until it ends or needs an operator.

use std::time::{Duration, Instant};

use bessemer_proto::v1::{GetNodeRequest, Node, Rollout, RolloutNode, RolloutStatus};
use futures::future::join_all;

use super::{label, read, status, view};
use crate::arguments::Wait;
use crate::commands::node::fan_out::poll_interval;
use crate::commands::node::steps;
use crate::failure::{Exit, Failure};
use crate::output::quantity;
use crate::progress::{Plain, Screen, bar};
use crate::session::Session;

/// Maximum number of nodes with a progress line of their own; the rest are only counted.
const DRAWN_MAX: usize = 16;

/// In terminal columns.
const BAR_WIDTH: usize = 40;

/// Shows progress until the rollout has no work in flight or left to start.
pub(super) async fn until_ended(
    session: &Session,
    rollout: &str,
    wait: &Wait,
) -> Result<(), Failure> {
    let began = Instant::now();
    let mut screen = Screen::stderr();
    loop {
        let rollout = read(session, rollout).await?;
        let status = status(&rollout);
        let at_work = at_work(session, &status).await;
        screen.draw(&live(&rollout, &status, &at_work), &[plain(&rollout, &status)]);
        if let Some(verdict) = verdict(&rollout, &status) {
            view::show(session.format, &rollout)?;
            return verdict;
        }
        if let Some(timeout) = wait.timeout.filter(|timeout| began.elapsed() >= *timeout) {
            return Err(timed_out(&rollout, &status, timeout));
        }
        tokio::time::sleep(poll_interval(status.nodes.len())).await;
    }
}

/// The result, or `None` while nodes are in flight or yet to start.
fn verdict(rollout: &Rollout, status: &RolloutStatus) -> Option<Result<(), Failure>> {
    let name = label(rollout);
    let failed = |what: String| Failure::failed(format!("rollout {name} {what}"));
    let look = format!("`bessemer rollout status {name}` names the machines");
    match status.state.as_str() {
        _ if status.in_flight_count > 0 => None,
        "completed" if status.failed_count == 0 => Some(check_missed(rollout)),
        "completed" => {
            let what = format!("has ended, and {} machines failed", status.failed_count);
            Some(Err(failed(what).hint(look)))
        }
        "aborted" => Some(Err(failed("was aborted".to_owned()).hint(look))),
        "stopped" => {
            let error = failed(format!("has stopped: {}", status.reason));
            let on = format!(
                "`bessemer rollout resume {name}` resumes it, `bessemer rollout abort {name}` ends it"
            );
            Some(Err(error.hint(look).hint(on)))
        }
        _ => None,
    }
}

/// Fails if the rollout skips nodes that were named, and that need its work.
pub(super) fn check_missed(rollout: &Rollout) -> Result<(), Failure> {
    let status = status(rollout);
    let count = status.missed_count;
    if count == 0 {
        return Ok(());
    }
    let first = status.nodes.iter().find(|it| it.state == "skipped" && !it.name.is_empty());
    let example =
        first.map(|it| format!(", such as {}: {}", it.name, it.reason)).unwrap_or_default();
    Err(Failure::failed(format!("the rollout skips {count} of the nodes that were named{example}")))
}

fn timed_out(rollout: &Rollout, status: &RolloutStatus, timeout: Duration) -> Failure {
    let (name, timeout) = (label(rollout), quantity::duration(timeout));
    let waits = status.waiting_on.as_ref().map(|on| format!(", waiting for {}", on.what));
    let state = &status.state;
    let message =
        format!("rollout {name} is still {state} after {timeout}{}", waits.unwrap_or_default());
    Failure::new(Exit::TimedOut, message)
        .hint(format!("it continues; `bessemer rollout pause {name}` pauses it"))
}

/// Reads the in-flight nodes that are displayed. A failed read is retried at the next poll.
async fn at_work(session: &Session, status: &RolloutStatus) -> Vec<Node> {
    let is_at_work =
        |node: &&RolloutNode| ["deploying", "running", "checking"].contains(&node.state.as_str());
    let nodes = status.nodes.iter().filter(is_at_work).take(DRAWN_MAX).map(|node| {
        let request = GetNodeRequest { node: node.node_id.clone(), ..GetNodeRequest::default() };
        session.client.get_node(request)
    });
    join_all(nodes).await.into_iter().filter_map(Result::ok).collect()
}

fn counts(status: &RolloutStatus) -> String {
    let RolloutStatus { succeeded_count, failed_count, in_flight_count, pending_count, .. } =
        status;
    let waiting = match status.nodes.iter().filter(|it| it.state == "waiting").count() {
        0 => String::new(),
        count => format!(" ({count} waiting for `rollout release`)"),
    };
    format!(
        "{succeeded_count} done, {failed_count} failed, {in_flight_count} in flight, {pending_count} to come{waiting}"
    )
}

fn live(rollout: &Rollout, status: &RolloutStatus, at_work: &[Node]) -> Vec<String> {
    let ended = u64::from(status.succeeded_count + status.failed_count);
    let total = ended + u64::from(status.in_flight_count + status.pending_count);
    let mut lines = vec![
        format!("rollout {} is {}: {}", label(rollout), status.state, counts(status)),
        bar(ended, total, BAR_WIDTH),
    ];
    let at_work: Vec<_> = at_work.iter().map(steps::plain).collect();
    let width = at_work.iter().map(|line| line.about.len()).max().unwrap_or_default();
    let drawn = at_work.iter();
    lines.extend(
        drawn.map(|line| format!("  {:<width$}  {}  {}", line.about, line.stage, line.figures)),
    );
    let rest = (status.in_flight_count as usize).saturating_sub(at_work.len());
    if rest > 0 {
        lines.push(format!("  and {rest} more"));
    }
    lines
}

fn plain(rollout: &Rollout, status: &RolloutStatus) -> Plain {
    let about = format!("rollout {}", label(rollout));
    Plain { about, stage: status.state.clone(), figures: counts(status) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: &str, in_flight_count: u32, failed_count: u32) -> RolloutStatus {
        let state = state.to_owned();
        RolloutStatus { state, in_flight_count, failed_count, ..RolloutStatus::default() }
    }

    #[test]
    fn ends_when_no_node_is_running_or_will_start() {
        let verdict = |status| verdict(&Rollout::default(), &status).map(|it| it.is_ok());
        assert_eq!(verdict(status("running", 0, 0)), None);
        assert_eq!(verdict(status("paused", 0, 0)), None, "somebody may resume it");
        assert_eq!(verdict(status("stopped", 2, 1)), None, "what is in flight is left to end");
        assert_eq!(verdict(status("stopped", 0, 1)), Some(false));
        assert_eq!(verdict(status("aborted", 0, 0)), Some(false));
        assert_eq!(verdict(status("completed", 0, 1)), Some(false));
        assert_eq!(verdict(status("completed", 0, 0)), Some(true));
    }
}
