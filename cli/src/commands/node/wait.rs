//! `--wait`: polls a node until it reaches a stable state, and shows its progress.

use std::time::{Duration, Instant, SystemTime};

use bessemer_client::{Goal, Verdict, WaitError, WaitOptions};
use bessemer_proto::v1::Node;

use super::{raw_digest, steps};
use crate::arguments::{Wait, WaitLimits};
use crate::failure::{Exit, Failure};
use crate::output::{escaped, quantity};
use crate::progress::Screen;
use crate::session::Session;

/// Conductors report progress at about this interval.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Prints the result of a request that starts work, after waiting for `goal` if requested.
pub(super) async fn settle(
    session: &Session,
    node: Node,
    goal: &Goal,
    wait: &Wait,
) -> Result<(), Failure> {
    let shown = request_warnings(&node, goal);
    print_warnings(&node, shown.iter());
    if !is_awaited(&node, goal, wait) {
        return super::columns::answer(session.format, &node, &progress(&node, goal));
    }
    let began = Instant::now();
    let mut screen = Screen::stderr();
    let show = |node: &Node| {
        screen.draw(&steps::live(node, SystemTime::now()), &[steps::plain(node)]);
    };
    let node = follow(session, node, goal, wait.limits(), POLL_INTERVAL, show).await?;
    warn(&node, &shown);
    let node = with_warnings(node, shown);
    let took = quantity::duration(began.elapsed());
    let sentence = match goal {
        Goal::Managed => format!("has the requested setting after {took}"),
        Goal::Staged => format!("has the image staged after {took}"),
        Goal::Cleaned => progress(&node, goal),
        _ => {
            format!("is `{}` after {took}", super::name::state(&node))
        }
    };
    let addresses = node
        .status
        .as_ref()
        .and_then(|status| status.deployment.as_ref())
        .map(|it| it.addresses.join(", "));
    let at = addresses
        .filter(|it| !it.is_empty() && *goal == Goal::State("active"))
        .map(|it| format!(", at {it}"));
    super::columns::answer(session.format, &node, &(sentence + &at.unwrap_or_default()))
}

fn is_deployment(goal: &Goal) -> bool {
    matches!(goal, Goal::State("active") | Goal::Cleaned)
}

/// Whether the command waits. It does so for the cleaning of `--provide` even without `--wait`.
pub(super) fn is_awaited(node: &Node, goal: &Goal, wait: &Wait) -> bool {
    wait.wait || (*goal == Goal::Cleaned && goal.verdict(node) != Verdict::Reached)
}

/// Describes a node whose work continues after the command.
fn progress(node: &Node, goal: &Goal) -> String {
    match node.status.as_ref().map(|status| &status.target_provision_state) {
        Some(target) if !target.is_empty() => {
            format!("is `{}`, on its way to `{target}`", super::name::state(node))
        }
        _ if *goal == Goal::Managed => "is waiting for its BMC to apply the change".to_owned(),
        _ => format!("is `{}`", super::name::state(node)),
    }
}

/// Polls a node until it reaches the goal or no longer can, and passes each reading to `show`.
pub(crate) async fn follow(
    session: &Session,
    node: Node,
    goal: &Goal,
    WaitLimits { timeout, awaits_digest }: WaitLimits,
    interval: Duration,
    show: impl FnMut(&Node),
) -> Result<Node, Failure> {
    let mut options = WaitOptions::default();
    options.interval = interval;
    options.timeout = timeout;
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let node =
        Box::pin(session.client.wait_for(node, goal, options, show)).await.map_err(|error| {
            match error {
                WaitError::Failed { node, message } => failed(&node, goal, &message),
                WaitError::TimedOut(node) => timed_out(&node, goal, timeout.unwrap_or_default()),
                WaitError::Call(error) => Failure::from(error).after_change(),
                error => Failure::failed(error.to_string()),
            }
        })?;
    let operation = node.status.as_ref().and_then(|status| status.operation.as_ref());
    let has_successor = operation.is_some_and(|it| it.has_successor);
    if *goal == Goal::State("active") && !has_successor && awaits_digest {
        return Ok(Box::pin(raw_digest::complete(&session.client, node, deadline)).await);
    }
    Ok(node)
}

fn failed(node: &Node, goal: &Goal, message: &str) -> Failure {
    let mut failure = Failure::failed(format!("node {}: {message}", super::name::label(node)));
    let operation = node.status.as_ref().and_then(|status| status.operation.as_ref());
    if operation
        .is_some_and(|it| it.state == "superseded" || (it.has_successor && it.ended_by.is_empty()))
    {
        let name = super::name::label(node);
        return failure
            .hint(format!("`bessemer operation list --node {name}` shows the later operations"));
    }
    if matches!(goal, Goal::Power(_) | Goal::Managed) {
        return failure.hint(history_hint(node));
    }
    if let Some(status) = node.status.as_ref().filter(|it| !it.failure_remedy.is_empty()) {
        failure = failure.hint(format!("{}: {}", status.failure_reason, status.failure_remedy));
    }
    failure.hint(next_commands(node))
}

fn timed_out(node: &Node, goal: &Goal, timeout: Duration) -> Failure {
    let name = super::name::label(node);
    let waiting = node.status.as_ref().and_then(|status| status.waiting_on.as_ref());
    let waiting = waiting.map(|on| format!(", waiting for {}", on.what)).unwrap_or_default();
    let message = format!(
        "node {name} is still `{}` after {}{waiting}",
        super::name::state(node),
        quantity::duration(timeout)
    );
    let abort = match goal {
        // Requests to the BMC cannot be aborted.
        Goal::Power(_) | Goal::Managed => String::new(),
        _ => format!(", `bessemer node abort {name}` stops it"),
    };
    Failure::new(Exit::TimedOut, message)
        .hint(format!("it continues; `bessemer node show {name}` shows its progress{abort}"))
}

fn next_commands(node: &Node) -> String {
    let name = super::name::label(node);
    match super::name::state(node) {
        _ if node.status.as_ref().is_some_and(|status| status.can_revert) => format!(
            "nothing was written: `bessemer node abort {name}` returns it to `active` with \
             its previous deployment"
        ),
        _ if node.status.as_ref().is_some_and(|it| it.failure_reason == "RESTORE_HOLD") => {
            history_hint(node)
        }
        "deploy failed" => format!(
            "fix the cause, then `bessemer node rebuild {name}` repeats the deployment and \
             `bessemer node undeploy {name}` erases the machine; `bessemer node history {name}` shows what happened"
        ),
        "clean failed" => format!(
            "fix the cause, then run `bessemer node manage {name}`, and repeat the cleaning: \
             `bessemer node provide {name}` erases the disks, and `bessemer node clean` runs only the \
             steps that you name; `bessemer node history {name}` shows what happened"
        ),
        "service failed" => format!(
            "fix the cause, then `bessemer node service {name}` runs further steps and \
             `bessemer node abort {name}` returns to the deployed system"
        ),
        "rescue failed" | "unrescue failed" => format!(
            "`bessemer node unrescue {name}` boots the deployed system again; `bessemer node history {name}` shows what happened"
        ),
        "enroll" => format!(
            "check driver and driver_info (`bessemer node show {name}`), then `bessemer node manage {name}`"
        ),
        _ => history_hint(node),
    }
}

fn history_hint(node: &Node) -> String {
    format!("`bessemer node history {}` shows what happened", super::name::label(node))
}

/// The warnings in the response to an order. Those about the order are in no later reading. The
/// node's own may be outdated by the end of any order but a deployment.
pub(crate) fn request_warnings(response: &Node, goal: &Goal) -> Vec<String> {
    let Some(status) = &response.status else { return Vec::new() };
    if is_deployment(goal) { status.warnings.clone() } else { status.order_warnings.clone() }
}

/// Adds the warnings of a request to its failure, because the work may continue.
pub(crate) fn with_warning_hints(failure: Failure, warnings: &[String]) -> Failure {
    warnings.iter().fold(failure, |failure, warning| failure.hint(escaped(warning)))
}

/// Adds warnings that the node lacks, so that they are printed with it.
pub(crate) fn with_warnings(mut node: Node, warnings: Vec<String>) -> Node {
    let own = &mut node.status.get_or_insert_default().warnings;
    for warning in warnings {
        if !own.contains(&warning) {
            own.push(warning);
        }
    }
    node
}

/// Prints the node's warnings, except those that were shown before.
pub(super) fn warn(node: &Node, shown: &[String]) {
    let all = node.status.iter().flat_map(|status| &status.warnings);
    print_warnings(node, all.filter(|it| !shown.contains(it)));
}

pub(super) fn print_warnings<'a>(node: &Node, warnings: impl Iterator<Item = &'a String>) {
    for warning in warnings {
        eprintln!(
            "warning: {}: {}",
            super::name::label(node),
            escaped(&quantity::with_units(warning))
        );
    }
}
