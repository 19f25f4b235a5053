//! Derives findings from observations of the cluster. Does no I/O.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::conductors::conductors;
use super::finding::{Finding, Severity, Subject, examples, label};
use super::members::{members, versions};
use super::observations::Observations;

/// All findings, with the most severe of each subject first.
pub(super) fn examine(seen: &Observations) -> Vec<Finding> {
    let subjects = [
        members(seen),
        conductors(seen),
        versions(seen),
        images(seen),
        nodes(seen),
        super::settings::findings(&seen.nodes, seen.erases_all),
    ];
    let mut findings = Vec::new();
    for mut subject in subjects {
        subject.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        findings.extend(subject);
    }
    findings
}

fn images(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("images", Vec::new());
    if let Err(reason) = &seen.images {
        let advice = "start an image cache, and name it in `image_caches` of every API service";
        subject.problem(format!("no image cache answers: {reason}"), advice);
    }
    subject.or_healthy(|| format!("{} prepared", seen.images.as_ref().unwrap_or(&0)))
}

fn nodes(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("nodes", Vec::new());
    let mut groups = BTreeMap::<(Severity, String, String), Vec<&str>>::new();
    for node in &seen.nodes {
        let Some(status) = &node.status else { continue };
        let label = label(node);
        let mut group = |severity, what: String, advice: String| {
            groups.entry((severity, what, advice)).or_default().push(label);
        };
        for alert in status.alerts.iter().filter(|alert| alert.severity == "critical") {
            let what = format!("with a critical alert from `{}`", alert.source);
            group(Severity::Warning, what, "`bessemer node show` has the alert".to_owned());
        }
        let waiting = status.waiting_on.as_ref();
        let is_late =
            waiting.and_then(|it| it.until).and_then(|until| SystemTime::try_from(until).ok());
        if let Some(waiting) = waiting.filter(|_| is_late.is_some_and(|until| until < seen.now)) {
            let what = format!("past the deadline, waiting for {}", waiting.what);
            group(Severity::Problem, what, "`bessemer node show` shows more".to_owned());
        }
    }
    for ((severity, what, advice), labels) in groups {
        let message = format!("{} {what}: {}", labels.len(), examples(&labels));
        subject.note(severity, message, advice);
    }
    for (message, advice) in super::causes::by_cause(&seen.nodes) {
        subject.warn(message, advice);
    }
    subject.or_healthy(|| format!("{}, none of them failed or late", seen.nodes.len()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bessemer_domain::RequestError;
    use bessemer_proto::v1::{
        ClusterStatus, Conductor, ConductorCondition, Member, Metadata, Node, NodeSpec, NodeStatus,
        ProcessVersion, WaitingOn,
    };
    use prost_types::Timestamp;

    use super::Severity::{Problem, Warning};
    use super::*;
    use crate::handlers::diagnose::observations::{ExaminedMember, MemberReport, NoCache};

    fn member(id: u64, leader_id: u64) -> ExaminedMember {
        let status = ClusterStatus {
            leader_id,
            version: "1".into(),
            feature_level: bessemer_domain::FeatureLevel::CURRENT.0,
            ..ClusterStatus::default()
        };
        let member = Member { id, address: format!("h{id}:1"), voter: true, ..Member::default() };
        ExaminedMember { member, said: Ok(MemberReport { status, skew: Duration::ZERO }) }
    }

    fn process(kind: &str, name: &str, version: &str, error: &str) -> ProcessVersion {
        let mut process = ProcessVersion::default();
        process.kind = kind.to_owned();
        process.name = name.to_owned();
        process.version = version.to_owned();
        process.error = error.to_owned();
        process
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp { seconds, nanos: 0 }
    }

    fn conductor(id: &str) -> Conductor {
        Conductor {
            id: id.into(),
            online: true,
            hardware_types: vec!["fake".into()],
            ..Conductor::default()
        }
    }

    fn node(name: &str, state: &str) -> Node {
        Node {
            metadata: Some(Metadata { name: name.into(), ..Metadata::default() }),
            spec: Some(NodeSpec { driver: "fake".into(), ..NodeSpec::default() }),
            status: Some(NodeStatus {
                provision_state: state.into(),
                failed: state.ends_with("failed"),
                ..NodeStatus::default()
            }),
            ..Node::default()
        }
    }

    fn well() -> Observations {
        Observations {
            members: vec![member(1, 2), member(2, 2), member(3, 2)],
            conductors: vec![conductor("c1"), conductor("c2")],
            nodes: vec![node("n1", "active")],
            processes: Vec::new(),
            images: Ok(4),
            has_hosts: false,
            has_quorum: true,
            erases_all: false,
            now: SystemTime::UNIX_EPOCH + Duration::from_secs(1000),
        }
    }

    /// The findings other than `Ok` after a change to a healthy cluster.
    fn complaints(change: impl FnOnce(&mut Observations)) -> Vec<(Severity, String)> {
        let mut seen = well();
        change(&mut seen);
        let findings = examine(&seen).into_iter().filter(|it| it.severity != Severity::Ok);
        findings.map(|finding| (finding.severity, finding.message)).collect()
    }

    #[test]
    fn reports_healthy_cluster() {
        let findings = examine(&well());
        let messages: Vec<_> = findings.iter().map(|finding| finding.message.as_str()).collect();
        assert_eq!(
            messages,
            [
                "all 3 answer; API service 2 leads in term 0",
                "2 online",
                "4 prepared",
                "1, none of them failed or late",
                "unless their tenant changes, cleaning erases only metadata on the disks of 1 node"
            ]
        );
        assert!(findings.iter().all(|finding| finding.severity == Severity::Ok));
    }

    /// A change and its expected findings.
    type Case = (fn(&mut Observations), Vec<(Severity, &'static str)>);

    fn check(cases: Vec<Case>) {
        for (number, (change, wanted)) in cases.into_iter().enumerate() {
            let found = complaints(change);
            let is_right = found.len() == wanted.len()
                && found
                    .iter()
                    .zip(&wanted)
                    .all(|(found, wanted)| found.0 == wanted.0 && found.1.contains(wanted.1));
            assert!(is_right, "case {number}: {found:?} instead of {wanted:?}");
        }
    }

    fn failed(message: &str) -> RequestError {
        let message = message.to_owned();
        bessemer_domain::ErrorKind::Upgrading { message }.into()
    }

    #[test]
    fn reports_member_problems_by_severity() {
        check(vec![
            (
                |seen| seen.members[2].said = Err(failed("refused")),
                vec![
                    (Problem, "API service 3 at h3:1 does not answer: refused"),
                    (Warning, "2 of 3 voters"),
                ],
            ),
            (
                |seen| {
                    seen.members[2].said = Err(failed("no such host"));
                    seen.members[2].member.up = Some(true);
                },
                vec![(
                    Warning,
                    "API service 3 answers the leader, and not the examining API service: no such host",
                )],
            ),
            (|seen| seen.has_quorum = false, vec![(Problem, "no leader confirms a read")]),
            (|seen| seen.members.truncate(1), vec![(Warning, "there is one voter")]),
            (|seen| seen.members.truncate(2), vec![(Warning, "2 of 2 voters answer")]),
            (
                |seen| {
                    for at in [1, 2] {
                        seen.members[at].said = Err(failed("refused"));
                    }
                },
                vec![
                    (Problem, "API service 2"),
                    (Problem, "API service 3"),
                    (Problem, "1 of 3 voters answer, and 2"),
                ],
            ),
            (|seen| seen.members[0] = member(1, 3), vec![(Warning, "different leaders: 2, 3")]),
            (
                |seen| seen.members[0] = member(1, 0),
                vec![(Problem, "API service 1 knows no leader")],
            ),
            (
                |seen| seen.members[1].said.as_mut().unwrap().skew = Duration::from_secs(7),
                vec![(Warning, "the clock of API service 2 is 7.0s from")],
            ),
            (
                |seen| seen.members[1].said.as_mut().unwrap().status.version = "2".into(),
                vec![(Warning, "the API services run versions 1, 2")],
            ),
            (
                |seen| {
                    seen.processes.push(process("conductor", "c1", "0", ""));
                },
                vec![(Warning, "conductor c1 runs version 0, and the API services run 1")],
            ),
            (
                |seen| {
                    seen.processes.push(process("image-cache", "a", "", "b"));
                },
                vec![(Warning, "the version of image-cache a is unknown: b")],
            ),
        ]);
    }

    #[test]
    fn reports_other_problems_by_severity() {
        check(vec![
            (
                |seen| seen.conductors.truncate(1),
                vec![(Warning, "one conductor drives the node with")],
            ),
            (
                |seen| seen.conductors.clear(),
                vec![(Problem, "none is online"), (Problem, "no conductor drives the node with")],
            ),
            (
                |seen| {
                    let status = &mut seen.members[0].said.as_mut().unwrap().status;
                    status.certificate_expires_at = Some(at(1000 + 3 * 24 * 3600));
                    let condition = ConductorCondition {
                        unpublished_subjects: 2,
                        unpublished_since: Some(at(900)),
                        certificate_expires_at: Some(at(999)),
                        ..ConductorCondition::default()
                    };
                    seen.conductors[1].condition = Some(condition);
                },
                vec![
                    (Warning, "the certificate of API service 1 expires in 3d"),
                    (Problem, "the certificate of conductor c2 has expired"),
                    (Warning, "c2 has had events to publish for 1m"),
                ],
            ),
            (
                |seen| {
                    for (conductor, has_bmc_address) in
                        seen.conductors.iter_mut().zip([true, false])
                    {
                        conductor.condition =
                            Some(ConductorCondition { has_bmc_address, ..Default::default() });
                    }
                },
                vec![(Warning, "c1 has an address for BMCs, and c2 has none")],
            ),
            (
                |seen| seen.images = Err(NoCache { errors: Vec::new() }),
                vec![(Problem, "no image cache answers: none")],
            ),
            (
                |seen| {
                    seen.nodes = (1..=5).map(|n| node(&format!("n{n}"), "deploy failed")).collect()
                },
                vec![(Warning, "5 in `deploy failed` with an error: n1, n2, n3, …")],
            ),
            (
                |seen| {
                    let until = Some(at(999));
                    let what = "the agent".to_owned();
                    let waiting = WaitingOn { what, until, ..WaitingOn::default() };
                    seen.nodes[0].status.as_mut().unwrap().waiting_on = Some(waiting);
                },
                vec![(Problem, "1 past the deadline, waiting for the agent: n1")],
            ),
        ]);
    }
}
