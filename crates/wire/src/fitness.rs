//! Alerts, and what a node's status says of its use, as messages and in words.

use bessemer_domain::fitness::{Severity, describe_gpus};
use bessemer_domain::node::Node;
use bessemer_domain::rollout::queries::turn_of;
use bessemer_domain::{Invalid, State};
use bessemer_proto::{message, v1};

use crate::{inventory, quantity, time};

/// The critical alerts come first.
pub(crate) fn alerts_to_proto(node: &Node) -> Vec<v1::Alert> {
    let mut alerts = Vec::from_iter(&node.machine.alerts);
    alerts.sort_by_key(|(_, alert)| std::cmp::Reverse(alert.severity));
    let messages = alerts.into_iter().map(|(source, alert)| {
        message!(v1::Alert {
            source: source.clone(),
            severity: alert.severity.into_str().to_owned(),
            message: alert.message.clone(),
            since: Some(time::to_proto(alert.since)),
        })
    });
    messages.collect()
}

/// The alert that a request raises; `None` if it clears one.
///
/// # Errors
/// [`Invalid`] with the request's field.
pub fn alert_from_proto(
    request: &v1::SetNodeAlertRequest,
) -> Result<Option<(Severity, String)>, Invalid> {
    match (request.clear, request.severity.as_str(), request.message.trim()) {
        (true, "", "") => Ok(None),
        (true, ..) => Err(Invalid::new("clear", "true", "takes no severity and no message")),
        (false, "", message) => Ok(Some((Severity::Critical, message.to_owned()))),
        (false, severity, message) => Ok(Some((severity.parse()?, message.to_owned()))),
    }
}

pub(crate) fn turn_to_proto(state: &State, node: &Node) -> Option<v1::RolloutTurn> {
    let turn = turn_of(state, node.id)?;
    let spec = &turn.rollout.spec;
    let runbook = turn.rollout.turns.as_ref().and_then(|turns| turns.schedule.runbook_of(node.id));
    Some(message!(v1::RolloutTurn {
        id: turn.rollout.id.to_string(),
        name: spec.name.as_ref().map(ToString::to_string).unwrap_or_default(),
        work: runbook.map_or_else(|| spec.verb().to_string(), |runbook| runbook.name.to_string()),
        state: turn.state.to_owned(),
        release_by: turn.release_by.map(time::to_proto),
    }))
}

/// An alert in one line, such as `critical, dcgm: Xid 79`.
#[must_use]
pub fn describe_alert(alert: &v1::Alert) -> String {
    let v1::Alert { severity, source, message, .. } = alert;
    if message.is_empty() {
        format!("{severity}, {source}")
    } else {
        format!("{severity}, {source}: {message}")
    }
}

/// The node's turn in words; empty if it has none.
#[must_use]
pub fn describe_turn(status: &v1::NodeStatus) -> String {
    let Some(turn) = &status.rollout else { return String::new() };
    let rollout = if turn.name.is_empty() { &turn.id } else { &turn.name };
    let mut text = format!("{rollout} ({}): {}", turn.work, turn.state);
    if turn.state == "waiting" {
        text += " for `rollout release`";
    }
    if turn.release_by.is_some() {
        text += &format!(", until {} at most", quantity::instant(turn.release_by.as_ref()));
    }
    text
}

/// The GPUs by model, with the names that the BMC has for them; empty if there are none.
#[must_use]
pub fn gpus(inventory: &v1::Inventory) -> String {
    let listed = inventory.details.iter().flat_map(|details| &details.modules);
    let mut names =
        Vec::from_iter(listed.filter(|it| it.kind == "gpu").map(|it| it.model.as_str()));
    let (count, found) = (names.len(), describe_gpus(&inventory::from_proto(inventory.clone())));
    names.retain(|name| !name.is_empty());
    names.sort_unstable();
    names.dedup();
    let is_from_bmc = inventory.details.as_ref().is_some_and(|details| details.is_from_bmc);
    match (names.join(", "), is_from_bmc && count > 0) {
        (names, true) => format!("{count} × {names}"),
        (names, false) if names.is_empty() || found.is_empty() => found,
        (names, false) => format!("{found} ({names})"),
    }
}
