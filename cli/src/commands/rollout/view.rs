//! Rollouts as tables.

use std::time::SystemTime;

use bessemer_proto::v1::{Rollout, RolloutNode, RolloutSpec, TenantRestarts};
use bessemer_wire::rollout::{conditions_in_words, health_check_in_words};

use super::{label, status};
use crate::failure::Failure;
use crate::output::{Column, Format, View, fields, print, quantity};

pub(super) const ROLLOUTS: View<Rollout> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |it, _| label(it) },
        Column { title: "STATE", wide: false, cell: |it, _| status(it).state },
        Column { title: "DONE", wide: false, cell: |it, _| done(it) },
        Column { title: "FAILED", wide: false, cell: |it, _| status(it).failed_count.to_string() },
        Column {
            title: "IN FLIGHT",
            wide: false,
            cell: |it, _| status(it).in_flight_count.to_string(),
        },
        Column { title: "SKIPPED", wide: true, cell: |it, _| status(it).skipped_count.to_string() },
        Column { title: "WHAT", wide: false, cell: |it, _| what(it) },
        Column { title: "BY", wide: true, cell: |it, _| status(it).created_by },
        Column {
            title: "AGE",
            wide: false,
            cell: |it, now| {
                quantity::age(it.metadata.as_ref().and_then(|data| data.created_at.as_ref()), now)
            },
        },
        Column { title: "WAITS FOR", wide: false, cell: |it, _| reason(it) },
    ],
    name: label,
    fields: |it, now| {
        let age = quantity::age(it.metadata.as_ref().and_then(|it| it.created_at.as_ref()), now);
        let status = status(it);
        vec![
            ("Rollout", label(it)),
            ("State", status.state.clone()),
            ("What", what(it)),
            ("Done", done(it)),
            ("Failed", status.failed_count.to_string()),
            ("In flight", status.in_flight_count.to_string()),
            ("To come", status.pending_count.to_string()),
            ("Not touched", status.skipped_count.to_string()),
            ("Begun", format!("{age} ago by {}", status.created_by)),
            ("Waits for", reason(it)),
        ]
    },
};

pub(super) const NODES: View<RolloutNode> = View {
    columns: &[
        Column { title: "NODE", wide: false, cell: |it, _| name_of(it) },
        Column { title: "STATE", wide: false, cell: |it, _| it.state.clone() },
        Column { title: "REASON", wide: false, cell: |it, _| it.reason.clone() },
    ],
    name: name_of,
    fields: |it, _| {
        vec![("Node", name_of(it)), ("State", it.state.clone()), ("Reason", it.reason.clone())]
    },
};

fn name_of(node: &RolloutNode) -> String {
    if node.name.is_empty() { node.node_id.clone() } else { node.name.clone() }
}

fn spec(rollout: &Rollout) -> RolloutSpec {
    rollout.spec.clone().unwrap_or_default()
}

fn done(rollout: &Rollout) -> String {
    let status = status(rollout);
    format!("{}/{}", status.succeeded_count, total(rollout))
}

fn total(rollout: &Rollout) -> u32 {
    let status = status(rollout);
    status.pending_count + status.in_flight_count + status.succeeded_count + status.failed_count
}

/// A summary such as `deploy debian-12.qcow2`.
fn what(rollout: &Rollout) -> String {
    let RolloutSpec { verb, deployment, runbooks, .. } = spec(rollout);
    if !runbooks.is_empty() {
        return format!("run {}", runbooks.join(", "));
    }
    let deployment = deployment.unwrap_or_default();
    let source = deployment.image.map(|image| image.source).unwrap_or(deployment.boot_iso);
    let file = crate::commands::image_argument::file_name(&source);
    let what = if file.is_empty() { &deployment.deploy_interface } else { file };
    format!("{verb} {what}")
}

/// The reason that the rollout has stopped or is waiting.
fn reason(rollout: &Rollout) -> String {
    let status = status(rollout);
    let waits = status.waiting_on.map(|waits| waits.what).unwrap_or_default();
    if status.reason.is_empty() { waits } else { status.reason }
}

/// Prints a rollout and its nodes. Pending and succeeded nodes appear only with `-o wide`.
pub(super) fn show(format: Format, rollout: &Rollout) -> Result<(), Failure> {
    format.show(rollout, &ROLLOUTS)?;
    let is_quiet = |node: &RolloutNode| ["pending", "succeeded"].contains(&node.state.as_str());
    let mut nodes = status(rollout).nodes;
    if format == Format::Table {
        nodes.retain(|node| !is_quiet(node));
    }
    if format.is_prose() { print_nodes(&nodes) } else { Ok(()) }
}

pub(super) fn warn(plan: &Rollout) {
    for warning in &status(plan).warnings {
        eprintln!("warning: {}", crate::output::escaped(warning));
    }
}

/// A running rollout of runbooks warns if one of them has changed.
pub(super) fn warn_of_runbooks(rollout: &Rollout) {
    if !spec(rollout).runbooks.is_empty() {
        warn(rollout);
    }
}

/// Prints a plan's nodes, pace and worst case.
pub(super) fn show_plan(format: Format, plan: &Rollout) -> Result<(), Failure> {
    warn(plan);
    match format {
        Format::Table | Format::Wide => {
            print(&fields(&plan_fields(plan)))?;
            print_nodes(&status(plan).nodes)
        }
        Format::Json | Format::Yaml | Format::Name => format.show(plan, &ROLLOUTS),
    }
}

fn plan_fields(plan: &Rollout) -> Vec<(&'static str, String)> {
    let (status, spec) = (status(plan), spec(plan));
    let conditions = conditions_in_words(&spec);
    let RolloutSpec { canary, max_in_flight, max_failed_percent, health_check, runbooks, .. } =
        spec;
    let percent = max_failed_percent.unwrap_or_default();
    let unread = status.nodes.iter().filter(|it| it.awaits_reading).count();
    let total = (status.pending_count as usize).saturating_sub(unread);
    let unread =
        if unread > 0 { format!(", {unread} are read again first") } else { String::new() };
    let health = health_check.as_ref().map(health_check_in_words);
    let each = if runbooks.is_empty() { "" } else { " of each model" };
    let (first, fatal) = match canary {
        0 => (String::new(), String::new()),
        _ => (
            format!("{canary}{each} first; then "),
            format!("one of the first {canary}{each} fails, or "),
        ),
    };
    let pace = format!("{first}one more than have succeeded, up to {max_in_flight}");
    let fail = if status.failed_max == 1 { "machine fails" } else { "machines fail" };
    let done = match (health, runbooks.is_empty()) {
        (health, true) => health.unwrap_or_else(|| "`active`".to_owned()),
        (None, false) => "its steps have succeeded; if deployed, its system has booted".to_owned(),
        (Some(health), false) => format!("its steps have succeeded; if deployed, {health}"),
    };
    let mut fields = vec![
        ("Plan", what(plan)),
        (
            "Machines",
            format!("{total} take part{unread}, {} are not touched", status.skipped_count),
        ),
        ("At once", [vec![pace], conditions].concat().join("\n")),
        ("Done when", done),
        (
            "Stops when",
            format!(
                "{fatal}more than {percent} % of all{}",
                if canary == 0 { " fail" } else { "" }
            ),
        ),
        ("At worst", format!("{} {fail} before it has stopped", status.failed_max)),
    ];
    if !runbooks.is_empty() || !status.restarts.is_empty() {
        fields.insert(2, ("Restarts", restarts(&status.restarts)));
    }
    fields
}

/// Such as `3 running systems: 2 of red, 1 of the site`.
fn restarts(tenants: &[TenantRestarts]) -> String {
    let share = |it: &TenantRestarts| {
        format!("{} of {}", it.count, if it.tenant.is_empty() { "the site" } else { &it.tenant })
    };
    let shares = Vec::from_iter(tenants.iter().map(share)).join(", ");
    match tenants.iter().map(|it| it.count).sum::<u32>() {
        0 => "no running system".to_owned(),
        1 => format!("1 running system: {shares}"),
        count => format!("{count} running systems: {shares}"),
    }
}

fn print_nodes(nodes: &[RolloutNode]) -> Result<(), Failure> {
    if nodes.is_empty() {
        return Ok(());
    }
    print(&format!("\n{}", NODES.table(nodes, false, SystemTime::now()).render()))
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::{DeploymentSpec, ImageSpec, Metadata, RolloutStatus};

    use super::*;

    fn plan() -> Rollout {
        let image = ImageSpec { source: "http://h/debian-12.qcow2".into(), ..ImageSpec::default() };
        let deployment = DeploymentSpec { image: Some(image), ..DeploymentSpec::default() };
        Rollout {
            metadata: Some(Metadata { name: "weekly".into(), ..Metadata::default() }),
            spec: Some(RolloutSpec {
                verb: "deploy".into(),
                deployment: Some(deployment),
                canary: 1,
                max_in_flight: 20,
                max_failed_percent: Some(10),
                ..RolloutSpec::default()
            }),
            status: Some(RolloutStatus {
                pending_count: 187,
                skipped_count: 13,
                failed_max: 38,
                ..RolloutStatus::default()
            }),
            version: 0,
        }
    }

    #[test]
    fn plan_shows_worst_case() {
        let text = fields(&plan_fields(&plan()));
        let expected = "\
Plan        deploy debian-12.qcow2
Machines    187 take part, 13 are not touched
At once     1 first; then one more than have succeeded, up to 20
Done when   `active`
Stops when  one of the first 1 fails, or more than 10 % of all
At worst    38 machines fail before it has stopped
";
        assert_eq!(text, expected);
    }

    #[test]
    fn shows_stop_reason() {
        let mut stopped = plan();
        let status = stopped.status.as_mut().unwrap();
        status.reason = "the canary failed".into();
        status.failed_count = 1;
        assert_eq!(
            (done(&stopped), reason(&stopped)),
            ("0/188".into(), "the canary failed".into())
        );
    }
}
