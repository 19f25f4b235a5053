//! Findings about members, their quorum, and the versions of the other services.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_proto::v1::{Member, ProcessVersion};
use bessemer_wire::quantity;

use super::finding::{Finding, Severity, Subject, certificate, listed};
use super::observations::{ExaminedMember, MemberReport, Observations};

/// Clocks that differ by more give wrong times in history, and deadlines that come early or late.
const SKEW_MAX: Duration = Duration::from_secs(1);

/// A member that lags by more log entries takes a while to catch up.
const LAG_MAX: u64 = 10_000;

const FINISH_UPGRADE: &str = "finish the upgrade with `bessemer cluster upgrade`";

/// All that a member can report before it has joined: its empty state says nothing of the cluster.
pub(super) fn not_joined(member_id: u64) -> Finding {
    Finding {
        severity: Severity::Problem,
        about: "members",
        message: format!("API service {member_id} has not joined a site, and cannot examine one"),
        advice: "ask another API service with --api; `bessemer serve` joins a site's host, \
                 and `bessemer cluster add` any other API service"
            .to_owned(),
    }
}

/// All that a member can report before its data is converted.
pub(super) fn unconverted(member_id: u64, waits_for: &str) -> Finding {
    Finding {
        severity: Severity::Problem,
        about: "members",
        message: format!("API service {member_id} waits for {waits_for}"),
        advice: String::new(),
    }
}

pub(super) fn members(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("members", Vec::new());
    for ExaminedMember { member, said } in &seen.members {
        one_member(&mut subject, member, said, seen.has_hosts);
        if let Ok(said) = said {
            let expires_at = said.status.certificate_expires_at.as_ref();
            certificate(&mut subject, &format!("API service {}", member.id), expires_at, seen.now);
            let file = &said.status.unapplied_commands_file;
            if !file.is_empty() {
                subject.warn(
                    format!("the upgrade did not apply some of the last commands in the log of API service {}; the earlier version may have accepted them", member.id),
                    format!("read {file} on its host, repeat the requests that you still need, and delete the file"),
                );
            }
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
            "check the load of the API services, the latency of their disks, and the network between them",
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
            format!("{answering} of {count} voters answer: one more failure stops the site");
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
        let message = format!("the API services name different leaders: {}", listed(&leaders));
        subject.warn(
            message,
            "retry: an election takes a second; if this persists, check the network between the API services",
        );
    }
    let versions = member_versions(seen);
    if versions.len() > 1 {
        subject
            .warn(format!("the API services run versions {}", listed(&versions)), FINISH_UPGRADE);
    }
    subject.or_healthy(|| {
        let term = said().map(|said| said.status.term).max().unwrap_or_default();
        format!(
            "all {} answer; API service {} leads in term {term}",
            seen.members.len(),
            listed(&leaders)
        )
    })
}

fn one_member(
    subject: &mut Subject,
    member: &Member,
    said: &Result<MemberReport, bessemer_domain::RequestError>,
    is_host: bool,
) {
    let Member { id, address, .. } = member;
    let said = match said {
        Ok(said) => said,
        Err(reason) if member.up == Some(true) => {
            let message = format!(
                "API service {id} answers the leader, and not the examining API service: {reason}"
            );
            return subject.warn(
                message,
                format!("check the network between the API services and {address}"),
            );
        }
        Err(reason) => {
            let remove = if is_host { "host retire" } else { "cluster remove" };
            let advice = format!(
                "start it; if its computer is gone for good, `bessemer {remove} {id}` and add another one"
            );
            return subject.problem(
                format!("API service {id} at {address} does not answer: {reason}"),
                advice,
            );
        }
    };
    if !said.status.waits_for.is_empty() {
        let message =
            format!("API service {id} takes no part: it waits for {}", said.status.waits_for);
        subject.problem(message, "");
    } else if said.status.feature_level < bessemer_domain::FeatureLevel::CURRENT.0 {
        subject.problem(
            format!(
                "API service {id} takes no part: it still runs version {}",
                said.status.version
            ),
            FINISH_UPGRADE,
        );
    } else if said.status.leader_id == 0 {
        subject.problem(
            format!("API service {id} knows no leader"),
            "see whether it reaches the other API services",
        );
    }
    if let Some(lag) = member.lag.filter(|lag| *lag > LAG_MAX) {
        subject.warn(format!("API service {id} is {lag} log entries behind"), "");
    }
    if said.skew > SKEW_MAX {
        let skew = quantity::duration(said.skew);
        let message = format!("the clock of API service {id} is {skew} from the majority's");
        subject.warn(message, super::clocks::ADVICE);
    }
}

/// Includes the members whose version is known, but whose status is not.
fn member_versions(seen: &Observations) -> BTreeSet<&String> {
    let statuses = seen.members.iter().filter_map(|seen| seen.said.as_ref().ok());
    let members = seen.processes.iter().filter(|it| it.kind == "member" && !it.version.is_empty());
    statuses.map(|said| &said.status.version).chain(members.map(|it| &it.version)).collect()
}

/// Conductors and image caches whose version is unknown, or is not that of a member.
pub(super) fn versions(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("versions", Vec::new());
    let of_members = member_versions(seen);
    let others = seen.processes.iter().filter(|process| process.kind != "member");
    for ProcessVersion { kind, name, version, error, .. } in others {
        if version.is_empty() {
            let advice = "check that it runs, and that the API services can reach it";
            subject.warn(format!("the version of {kind} {name} is unknown: {error}"), advice);
        } else if !of_members.is_empty() && !of_members.contains(version) {
            let members = listed(&of_members);
            let message =
                format!("{kind} {name} runs version {version}, and the API services run {members}");
            subject.warn(message, FINISH_UPGRADE);
        }
    }
    subject.1
}
