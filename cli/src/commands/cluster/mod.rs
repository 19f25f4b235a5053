//! `bessemer cluster`: status, membership, settings, backups and upgrades.

pub(crate) mod backup;
mod backup_series;
mod holds;
mod members;
pub(crate) mod recover;
mod settings;
mod upgrade;
pub(crate) mod versions;

pub(crate) use members::promote;

use std::time::{Duration, SystemTime};

use bessemer_proto::v1::{
    AddMemberRequest, ClusterStatus, Conductor, GetStatusRequest, ListConductorsRequest,
    ListMembersRequest, Member, RemoveMemberRequest, TakeSnapshotRequest, TransferLeaderRequest,
    Versions,
};
use clap::Subcommand;
use serde_json::json;

use self::members::MEMBERS;
use crate::arguments::duration;
use crate::commands::conductor::CONDUCTORS;
use crate::failure::Failure;
use crate::output::{Format, fields, json as message_json, print};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show hosts, leader, conductors, versions, feature level and node counts by state.
    Status,
    /// Add an API service as a learner, which replicates the log but does not vote.
    Add {
        /// The API service's `member_id`.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// HOST:PORT of its listener, as the other hosts reach it
        address: String,
    },
    /// Promote a learner that has caught up to a voter.
    Promote {
        /// The API service's `member_id`.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// Wait until the learner has caught up.
        #[arg(long, help_heading = "Waiting")]
        wait: bool,
        /// Timeout for --wait, such as 90, 90s, 10m or 2h. Default: none.
        #[arg(long, value_name = "DURATION", value_parser = duration, requires = "wait",
              help_heading = "Waiting")]
        timeout: Option<Duration>,
    },
    /// Remove an API service permanently. A leader first transfers its leadership.
    Remove {
        /// The API service's `member_id`.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// Remove it even if that loses quorum; the site is then unavailable until enough voters
        /// return.
        #[arg(long, help_heading = "Safety")]
        force: bool,
        #[command(flatten)]
        yes: crate::confirm::Yes,
    },
    /// Transfer leadership to another voter.
    TransferLeader {
        /// The API service's `member_id`.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
    },
    /// Take a snapshot on the contacted host, so that it can truncate its log.
    Snapshot,
    /// Write the event history and state to a file, and verify it.
    Backup(backup::Backup),
    /// Restore a backup into the data directory of a new one-host site; the directory must not be
    /// in use.
    Restore(backup::Restore),
    /// Make a stopped API service the only voter, after the others were lost. On a host that `init`
    /// set up, use `init --recover`.
    Recover(recover::Recover),
    /// Upgrade the site to this version, after its package was installed on every host: check the
    /// hosts, take a backup, restart all services together, and wait until the site serves again.
    Upgrade(upgrade::Upgrade),
    /// List the nodes that are held since a restore or an upgrade, and what would happen to them.
    Holds,
    /// Release held nodes. Their pending work is cancelled, and no machine is touched.
    Release(holds::Release),
    /// Show the settings of the whole site, or change them.
    Settings(settings::Settings),
}

impl ClusterCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Status => status(session).await,
            Self::Add { id, address } => {
                let answer = session.client.add_member(AddMemberRequest { id, address }).await?;
                members::show(session, &answer, || {
                    format!(
                        "API service {id} is a learner; once it has caught up, `bessemer cluster promote {id}`"
                    )
                })
            }
            Self::Promote { id, wait, timeout } => {
                let answer = members::promote(&session.client, id, wait, timeout).await?;
                members::show(session, &answer, || format!("API service {id} is a voter"))
            }
            Self::Remove { id, force, yes } => {
                yes.ask(
                    session,
                    &format!("Remove API service {id}? It can never return with its data."),
                )?;
                let request = RemoveMemberRequest { id, force };
                let answer = session.client.remove_member(request).await?;
                members::show(session, &answer, || {
                    format!("API service {id} was removed; its process ends")
                })
            }
            Self::TransferLeader { id } => {
                let answer = session.client.transfer_leader(TransferLeaderRequest { id }).await?;
                members::show(session, &answer, || format!("API service {id} is the leader"))
            }
            Self::Holds => holds::list(session).await,
            Self::Release(release) => release.run(session).await,
            Self::Settings(settings) => settings.run(session).await,
            Self::Upgrade(upgrade) => Box::pin(upgrade.run(session)).await,
            Self::Snapshot => snapshot(session).await,
            Self::Backup(backup) => backup.run(session).await,
            Self::Recover(recover) => Box::pin(recover.run(session)).await,
            Self::Restore(restore) => restore.run(session).await,
        }
    }
}

async fn snapshot(session: &Session) -> Result<(), Failure> {
    let taken = session.client.take_snapshot(TakeSnapshotRequest {}).await?;
    if session.format.is_data() {
        return session.format.data(&message_json(&taken));
    }
    let (member, index) = (taken.member_id, taken.log_index);
    print(&format!("API service {member} has a snapshot up to log entry {index}\n"))
}

async fn status(session: &Session) -> Result<(), Failure> {
    let client = &session.client;
    let (status, members, versions) = tokio::try_join!(
        client.get_status(GetStatusRequest {}),
        client.list_members(ListMembersRequest {}),
        versions::fetch(client)
    )?;
    let members = members.members;
    // A member that waits has no conductors to list, and must still be able to say why.
    let conductors = match status.waits_for.as_str() {
        "" => client.list_conductors(ListConductorsRequest {}).await?.conductors,
        _ => Vec::new(),
    };
    match session.format {
        Format::Json | Format::Yaml => session.format.data(&json!({
            "status": message_json(&status),
            "members": members.iter().map(message_json).collect::<Vec<_>>(),
            "conductors": conductors.iter().map(message_json).collect::<Vec<_>>(),
            "versions": versions.as_ref().map(message_json),
        })),
        Format::Name => session.format.list(&members, &MEMBERS),
        Format::Table | Format::Wide => {
            print(&report(&status, &members, &conductors, versions.as_ref(), SystemTime::now()))
        }
    }
}

fn report(
    status: &ClusterStatus,
    members: &[Member],
    conductors: &[Conductor],
    versions: Option<&Versions>,
    now: SystemTime,
) -> String {
    let leader = match status.leader_id {
        0 => "none".to_owned(),
        id => format!("API service {id}, term {}", status.term),
    };
    let mut states: Vec<_> =
        status.provision_states.iter().filter(|(_, count)| **count > 0).collect();
    states.sort();
    let states: Vec<_> = states.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let nodes = match status.node_count {
        0 => "0".to_owned(),
        count => format!("{count}: {}", states.join(", ")),
    };
    let mut summary = vec![
        ("Site", status.cluster_id.clone()),
        ("Leader", leader),
        ("Revision", status.revision.to_string()),
        ("Hash", hex::encode(&status.hash)),
        (
            "Log",
            format!(
                "{} to {}, applied {}, snapshot {} (API service {})",
                status.first_log_index,
                status.last_log_index,
                status.applied_index,
                status.snapshot_index,
                status.member_id
            ),
        ),
        ("Version", status.version.clone()),
        ("Feature level", versions::feature_level(versions)),
        ("Nodes", nodes),
    ];
    if !status.waits_for.is_empty() {
        // A member that waits has no state to show.
        summary.retain(|(name, _)| !["Revision", "Hash", "Nodes"].contains(name));
        summary.push(("Waits for", status.waits_for.clone()));
    }
    let summary = fields(&summary);
    let members = MEMBERS.table(members, false, now).render();
    let conductors = CONDUCTORS.table(conductors, false, now).render();
    let mut sections = vec![summary, members, conductors];
    sections.extend(versions.map(versions::table));
    sections.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_status_report() {
        let status = ClusterStatus {
            cluster_id: "c0ffee".into(),
            member_id: 1,
            leader_id: 2,
            term: 3,
            first_log_index: 12,
            last_log_index: 40,
            applied_index: 40,
            snapshot_index: 0,
            revision: 57,
            hash: vec![0xab, 0xcd],
            node_count: 3,
            provision_states: [("active".into(), 2), ("deploying".into(), 1), ("error".into(), 0)]
                .into(),
            version: "0.1.0".into(),
            waits_for: String::new(),
            time: None,
            certificate_expires_at: None,
            feature_level: 4,
            ..ClusterStatus::default()
        };
        let member = |id, leader| Member {
            id,
            address: format!("10.0.0.{id}:6385"),
            voter: true,
            leader,
            matched_index: leader.then_some(40),
            lag: leader.then_some(0),
            up: leader.then_some(true),
        };
        let conductor = Conductor {
            id: "c1".into(),
            hardware_types: vec!["fake".into()],
            address: "http://10.0.0.9:6386".into(),
            online: true,
            node_count: 3,
            ..Conductor::default()
        };
        let versions = crate::output::from_json(json!({
                    "feature_level": 9,
                    "processes": [
                        {"kind": "member", "name": "1", "version": "0.1.0"},
                        {"kind": "member", "name": "2", "version": "0.2.0"},
        {"kind": "conductor", "name": "c1", "error": "refused"},
                    ],
                }));
        let members = [member(1, false), member(2, true)];
        let text =
            report(&status, &members, &[conductor], Some(&versions.unwrap()), SystemTime::now());
        let expected = "\
Site           c0ffee
Leader         API service 2, term 3
Revision       57
Hash           abcd
Log            12 to 40, applied 40, snapshot 0 (API service 1)
Version        0.1.0
Feature level  9; the processes run different versions, so run `bessemer cluster upgrade`
Nodes          3: 2 active, 1 deploying

API SERVICE  ADDRESS        ROLE    UP   LOG  LAG
1            10.0.0.1:6385  voter   -    -    -
2            10.0.0.2:6385  leader  yes  40   0

CONDUCTOR  STATE   FOR  NODES  GROUP  HARDWARE TYPES  ADDRESS
c1         online  -    3      -      fake            http://10.0.0.9:6386

PROCESS      NAME  VERSION
API service  1     0.1.0
API service  2     0.2.0
conductor    c1    unknown: refused
";
        assert_eq!(text, expected);
    }
}
