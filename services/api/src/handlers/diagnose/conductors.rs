//! Findings about conductors, and the nodes that none can drive.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bessemer_proto::v1::{Conductor, ConductorCondition};
use bessemer_wire::quantity;

use super::finding::{Finding, Subject, certificate};
use super::observations::Observations;

/// Events are normally published within a second. A longer delay than this means a stall.
pub(super) const PUBLISHED_WITHIN: Duration = Duration::from_secs(30);

/// By the conductor's own clock if it reports that, so that a wrong one does not matter.
pub(super) fn behind_for(condition: &ConductorCondition, now: SystemTime) -> Option<Duration> {
    let now = condition.said_at.unwrap_or_else(|| now.into());
    quantity::between(condition.unpublished_since.as_ref(), Some(&now))
}

pub(super) fn conductors(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("conductors", Vec::new());
    let online: Vec<_> = seen.conductors.iter().filter(|conductor| conductor.online).collect();
    if online.is_empty() {
        subject.problem("none is online: no machine is driven".to_owned(), "start one");
    }
    for lost in seen.conductors.iter().filter(|conductor| !conductor.online && !conductor.draining)
    {
        let age = quantity::age(lost.since.as_ref(), seen.now);
        let advice = "its nodes went to others; start it again, or `bessemer conductor forget` it";
        subject.warn(format!("{} has been gone for {age}", lost.id), advice);
    }
    for conductor in &online {
        let Some(condition) = &conductor.condition else { continue };
        let expires_at = condition.certificate_expires_at.as_ref();
        certificate(&mut subject, &format!("conductor {}", conductor.id), expires_at, seen.now);
        let behind_for = behind_for(condition, seen.now);
        if let Some(behind_for) = behind_for.filter(|it| *it > PUBLISHED_WITHIN) {
            let (id, behind_for) = (&conductor.id, quantity::duration(behind_for));
            let message = format!("{id} has had events to publish for {behind_for}");
            subject.warn(message, "is NATS up? its log says more; nothing is lost meanwhile");
        }
    }
    bmc_addresses(&mut subject, &online);
    let mut kinds = BTreeMap::<(&str, &str), usize>::new();
    for node in &seen.nodes {
        let spec = node.spec.as_ref();
        let kind = spec.map(|spec| (spec.driver.as_str(), spec.conductor_group.as_str()));
        *kinds.entry(kind.unwrap_or_default()).or_default() += 1;
    }
    for ((driver, group), count) in kinds {
        let suits = |conductor: &&&Conductor| {
            let has = conductor.hardware_types.iter().any(|it| it == driver);
            has && conductor.conductor_group == group
        };
        let (drained, active): (Vec<&&Conductor>, Vec<_>) =
            online.iter().filter(suits).partition(|it| it.draining);
        let resume = drained.first().map(|it| format!("`bessemer conductor resume {}`", it.id));
        let of_group = match group {
            "" => String::new(),
            group => format!(" of group `{group}`"),
        };
        let nodes = if count == 1 { "the node".to_owned() } else { format!("the {count} nodes") };
        match active.len() {
            0 => subject.problem(
                format!("no conductor drives {nodes} with driver `{driver}`{of_group}"),
                resume.unwrap_or_else(|| {
                    format!("start one{of_group} that has the hardware type `{driver}`")
                }),
            ),
            1 => subject.warn(
                format!("one conductor drives {nodes} with driver `{driver}`{of_group}: no other conductor can take over"),
                resume.unwrap_or_else(|| "add a host, which runs a second one; `bessemer host join-token` prints the command".to_owned()),
            ),
            _ => {}
        }
    }
    subject.or_healthy(|| format!("{} online", online.len()))
}

/// A node can move to any conductor of its group, so its BMC must reach them all.
fn bmc_addresses(subject: &mut Subject, online: &[&Conductor]) {
    let has_address = |it: &Conductor| it.condition.as_ref().map(|it| it.has_bmc_address);
    for lacking in online.iter().filter(|it| has_address(it) == Some(false)) {
        let mut group = online.iter().filter(|it| it.conductor_group == lacking.conductor_group);
        if let Some(other) = group.find(|it| has_address(it) == Some(true)) {
            subject.warn(
                format!("{} has an address for BMCs, and {} has none", other.id, lacking.id),
                "unless BMCs reach its own address, repeat `bessemer init` there with --bmc-address",
            );
        }
    }
}
