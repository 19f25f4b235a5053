//! Derives findings from observations of the cluster. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, SystemTime};

use bessemer_proto::v1::{
    ClusterStatus, Conductor, ConductorCondition, Member, Node, ProcessVersion,
};
use bessemer_wire::{ApiError, quantity};
use prost_types::Timestamp;

/// Clocks that differ by more give wrong times in history, and deadlines that come early or late.
const SKEW_MAX: Duration = Duration::from_secs(1);

/// A member that lags by more log entries takes a while to catch up.
const LAG_MAX: u64 = 10_000;

/// A certificate that expires within this time is due for renewal.
const RENEW_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

/// Events are normally published within a second. A longer delay than this means a stall.
pub(super) const PUBLISHED_WITHIN: Duration = Duration::from_secs(30);

/// The most names listed as examples.
const EXAMPLES_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    Ok,
    /// It could not be observed.
    Unknown,
    /// Works now, but may fail soon.
    Warning,
    /// Something does not work.
    Problem,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    pub(super) about: &'static str,
    pub(super) message: String,
    /// The suggested fix; empty if none is needed.
    pub(super) advice: String,
}

impl Finding {
    /// Without a quorum, the state can be of any age, and only what was asked directly is known.
    pub(super) fn mark_stale(&mut self) {
        if self.severity == Severity::Ok
            && !["images", "space", "netboot", "backups"].contains(&self.about)
        {
            self.severity = Severity::Unknown;
            self.message = format!("there is no quorum; last recorded: {}", self.message);
        }
    }
}

/// A member and its reported status.
pub(super) struct ExaminedMember {
    pub(super) member: Member,
    pub(super) said: Result<MemberReport, NoReport>,
}

impl ExaminedMember {
    /// Whether it responds to the examining member, or at least to the leader.
    pub(super) fn is_there(&self) -> bool {
        self.said.is_ok() || self.member.up == Some(true)
    }
}

/// The reason for which a member's status is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoReport {
    #[error("its version is too old to report its status to members")]
    TooOld,
    #[error(transparent)]
    Call(#[from] ApiError),
}

/// No image cache has listed its images.
#[derive(Debug)]
pub(super) struct NoCache {
    /// The URL and the error of each configured cache.
    pub(super) errors: Vec<(String, ApiError)>,
}

impl fmt::Display for NoCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.errors.is_empty() {
            return f.write_str("none is configured");
        }
        let errors = self.errors.iter().map(|(url, error)| format!("{url}: {error}"));
        f.write_str(&Vec::from_iter(errors).join("; "))
    }
}

/// A member's status response.
pub(super) struct MemberReport {
    pub(super) status: ClusterStatus,
    /// The absolute offset of its clock from the majority's, less the response time.
    pub(super) skew: Duration,
}

/// The observations of a cluster.
pub(super) struct Observations {
    pub(super) members: Vec<ExaminedMember>,
    pub(super) conductors: Vec<Conductor>,
    pub(super) processes: Vec<ProcessVersion>,
    pub(super) nodes: Vec<Node>,
    /// The number of images, or the error from listing them.
    pub(super) images: Result<usize, NoCache>,
    pub(super) now: SystemTime,
    /// Whether `bessemer init` set the site up.
    pub(super) has_hosts: bool,
    pub(super) has_quorum: bool,
    /// Whether cleaning erases all data on every node.
    pub(super) erases_all: bool,
}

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

/// Findings about one subject.
pub(super) struct Subject(pub(super) &'static str, pub(super) Vec<Finding>);

impl Subject {
    fn note(&mut self, severity: Severity, message: String, advice: impl Into<String>) {
        self.1.push(Finding { severity, about: self.0, message, advice: advice.into() });
    }

    pub(super) fn ok(&mut self, message: String) {
        self.note(Severity::Ok, message, "");
    }

    pub(super) fn unknown(&mut self, message: String) {
        self.note(Severity::Unknown, message, "");
    }

    pub(super) fn warn(&mut self, message: String, advice: impl Into<String>) {
        self.note(Severity::Warning, message, advice);
    }

    pub(super) fn problem(&mut self, message: String, advice: impl Into<String>) {
        self.note(Severity::Problem, message, advice);
    }

    /// The findings, or one `Ok` finding if there are none.
    pub(super) fn or_healthy(mut self, well: impl FnOnce() -> String) -> Vec<Finding> {
        if self.1.is_empty() {
            self.ok(well());
        }
        self.1
    }
}

/// Adds a finding if a certificate is due for renewal.
fn certificate(
    subject: &mut Subject,
    whose: &str,
    expires_at: Option<&Timestamp>,
    now: SystemTime,
) {
    let Some(expires_at) = expires_at.and_then(|at| SystemTime::try_from(*at).ok()) else { return };
    let advice = "`bessemer pki issue` issues a new one, which is loaded without a restart";
    match expires_at.duration_since(now) {
        Ok(left) if left < RENEW_BEFORE => {
            let left = quantity::duration(left);
            subject.warn(format!("the certificate of {whose} expires in {left}"), advice);
        }
        Ok(_) => {}
        Err(_) => {
            subject.problem(format!("the certificate of {whose} has expired"), advice);
        }
    }
}

/// All that a member can report before it has joined: its empty state says nothing of the cluster.
pub(super) fn not_joined(member_id: u64) -> Finding {
    Finding {
        severity: Severity::Problem,
        about: "members",
        message: format!("member {member_id} has not joined a cluster, and cannot examine one"),
        advice: "ask another member with --api; `bessemer serve` joins a site's host, \
                 and `bessemer cluster add` any other member"
            .to_owned(),
    }
}

fn members(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("members", Vec::new());
    for ExaminedMember { member, said } in &seen.members {
        one_member(&mut subject, member, said, seen.has_hosts);
        if let Ok(said) = said {
            let expires_at = said.status.certificate_expires_at.as_ref();
            certificate(&mut subject, &format!("member {}", member.id), expires_at, seen.now);
        }
    }
    let voters: Vec<_> = seen.members.iter().filter(|seen| seen.member.voter).collect();
    let answering = voters.iter().filter(|seen| seen.is_there()).count();
    let (count, majority) = (voters.len(), voters.len() / 2 + 1);
    if answering < majority {
        let message = format!(
            "{answering} of {count} voters answer, and {majority} are needed: nothing is accepted"
        );
        subject.problem(
            message,
            "start the others; if they are lost, `bessemer init --recover` or `cluster recover`",
        );
    } else if !seen.has_quorum {
        subject.problem(
            "the voters answer, and no leader confirms a read: nothing is accepted".to_owned(),
            "check the members' load, the latency of their disks, and the network between them",
        );
    } else if count == 1 {
        let message = "there is one voter: while it is down, nothing is accepted".to_owned();
        let advice = if seen.has_hosts {
            "add two hosts: `bessemer host join-token`, then `bessemer init --join` there"
        } else {
            "add two voters with `bessemer cluster add` and `promote`"
        };
        subject.warn(message, advice);
    } else if answering == majority {
        let message =
            format!("{answering} of {count} voters answer: one more failure stops the cluster");
        subject.warn(
            message,
            if answering == count {
                "use an odd number of voters for better fault tolerance"
            } else {
                ""
            },
        );
    }
    let said = || seen.members.iter().filter_map(|seen| seen.said.as_ref().ok());
    let leaders: BTreeSet<_> =
        said().map(|said| said.status.leader_id).filter(|id| *id > 0).collect();
    if leaders.len() > 1 {
        let message = format!("members name different leaders: {}", listed(&leaders));
        subject.warn(
            message,
            "retry: an election takes a second; if this persists, check the network between the members",
        );
    }
    let versions = member_versions(seen);
    if versions.len() > 1 {
        subject.warn(format!("members run versions {}", listed(&versions)), "finish the upgrade");
    }
    subject.or_healthy(|| {
        let term = said().map(|said| said.status.term).max().unwrap_or_default();
        format!(
            "all {} answer; member {} leads in term {term}",
            seen.members.len(),
            listed(&leaders)
        )
    })
}

/// An older member does not give its status to others, but its version is known all the same.
fn member_versions(seen: &Observations) -> BTreeSet<&String> {
    let statuses = seen.members.iter().filter_map(|seen| seen.said.as_ref().ok());
    let members = seen.processes.iter().filter(|it| it.kind == "member" && !it.version.is_empty());
    statuses.map(|said| &said.status.version).chain(members.map(|it| &it.version)).collect()
}

/// Conductors and image caches whose version is unknown, or is not that of a member.
fn versions(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("versions", Vec::new());
    let of_members = member_versions(seen);
    let others = seen.processes.iter().filter(|process| process.kind != "member");
    for ProcessVersion { kind, name, version, error, .. } in others {
        if version.is_empty() {
            let advice = "check that it runs, and that the members can reach it";
            subject.warn(format!("the version of {kind} {name} is unknown: {error}"), advice);
        } else if !of_members.is_empty() && !of_members.contains(version) {
            let members = listed(&of_members);
            let message =
                format!("{kind} {name} runs version {version}, and members run {members}");
            subject.warn(message, "finish the upgrade");
        }
    }
    subject.1
}

fn one_member(
    subject: &mut Subject,
    member: &Member,
    said: &Result<MemberReport, NoReport>,
    is_host: bool,
) {
    let Member { id, address, .. } = member;
    let said = match said {
        Ok(said) => said,
        Err(reason) if member.up == Some(true) => {
            let message =
                format!("member {id} answers the leader, and not the examining member: {reason}");
            return subject
                .warn(message, format!("check the network between the members and {address}"));
        }
        Err(reason) => {
            let remove = if is_host { "host retire" } else { "cluster remove" };
            let advice = format!(
                "start it; if its computer is gone for good, `bessemer {remove} {id}` and add another one"
            );
            return subject
                .problem(format!("member {id} at {address} does not answer: {reason}"), advice);
        }
    };
    if !said.status.waits_for.is_empty() {
        let message = format!("member {id} takes no part: it waits for {}", said.status.waits_for);
        subject.problem(message, "");
    } else if said.status.leader_id == 0 {
        subject.problem(
            format!("member {id} knows no leader"),
            "see whether it reaches the other members",
        );
    }
    if let Some(lag) = member.lag.filter(|lag| *lag > LAG_MAX) {
        subject.warn(format!("member {id} is {lag} log entries behind"), "");
    }
    if said.skew > SKEW_MAX {
        let skew = quantity::duration(said.skew);
        let message = format!("the clock of member {id} is {skew} from the majority's");
        subject.warn(message, super::clocks::ADVICE);
    }
}

/// By the conductor's own clock if it reports that, so that a wrong one does not matter.
pub(super) fn behind_for(condition: &ConductorCondition, now: SystemTime) -> Option<Duration> {
    let now = condition.said_at.unwrap_or_else(|| now.into());
    quantity::between(condition.unpublished_since.as_ref(), Some(&now))
}

fn conductors(seen: &Observations) -> Vec<Finding> {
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
                resume.unwrap_or_else(|| "start a second one".to_owned()),
            ),
            _ => {}
        }
    }
    subject.or_healthy(|| format!("{} online", online.len()))
}

fn images(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("images", Vec::new());
    if let Err(reason) = &seen.images {
        let advice = "start an image cache, and name it in `image_caches` of every member";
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

/// The name, or the id of a node without one.
pub(super) fn label(node: &Node) -> &str {
    node.metadata.as_ref().map_or("", |it| if it.name.is_empty() { &it.id } else { &it.name })
}

/// The first few names.
pub(super) fn examples(labels: &[&str]) -> String {
    let more = if labels.len() > EXAMPLES_MAX { ", …" } else { "" };
    format!("{}{more}", listed(labels.iter().take(EXAMPLES_MAX)))
}

pub(super) fn listed<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::{Metadata, NodeSpec, NodeStatus, WaitingOn};

    use super::Severity::{Problem, Warning};
    use super::*;

    fn member(id: u64, leader_id: u64) -> ExaminedMember {
        let status = ClusterStatus { leader_id, version: "1".into(), ..ClusterStatus::default() };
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
                "all 3 answer; member 2 leads in term 0",
                "2 online",
                "4 prepared",
                "1, none of them failed or late",
                "default cleaning erases only metadata, and leaves the data on the disks of 1 node"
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

    fn failed(message: &str) -> NoReport {
        let message = message.to_owned();
        ApiError::from(bessemer_wire::Failure::NotYetSupported { message }).into()
    }

    #[test]
    fn reports_member_problems_by_severity() {
        check(vec![
            (
                |seen| seen.members[2].said = Err(failed("refused")),
                vec![
                    (Problem, "member 3 at h3:1 does not answer: refused"),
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
                    "member 3 answers the leader, and not the examining member: no such host",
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
                    (Problem, "member 2"),
                    (Problem, "member 3"),
                    (Problem, "1 of 3 voters answer, and 2"),
                ],
            ),
            (|seen| seen.members[0] = member(1, 3), vec![(Warning, "different leaders: 2, 3")]),
            (|seen| seen.members[0] = member(1, 0), vec![(Problem, "member 1 knows no leader")]),
            (
                |seen| seen.members[1].said.as_mut().unwrap().skew = Duration::from_secs(7),
                vec![(Warning, "the clock of member 2 is 7.0s from")],
            ),
            (
                |seen| seen.members[1].said.as_mut().unwrap().status.version = "2".into(),
                vec![(Warning, "members run versions 1, 2")],
            ),
            (
                |seen| {
                    seen.processes.push(process("conductor", "c1", "0", ""));
                },
                vec![(Warning, "conductor c1 runs version 0, and members run 1")],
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
                    (Warning, "the certificate of member 1 expires in 3d"),
                    (Problem, "the certificate of conductor c2 has expired"),
                    (Warning, "c2 has had events to publish for 1m"),
                ],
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
