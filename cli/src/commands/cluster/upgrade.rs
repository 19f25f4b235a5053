//! `bessemer cluster upgrade`: checks the hosts, takes a backup, restarts the site and waits for it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bessemer_client::{Client, Error};
use bessemer_host::manager;
use bessemer_proto::message;
use bessemer_proto::v1::{self, ClusterStatus, Member};
use clap::Args;
use futures::future::join_all;
use serde_json::json;
use tonic::Code;

use super::backup::{Backup, timestamp};
use super::versions;
use crate::arguments::duration;
use crate::failure::{Exit, Failure};
use crate::output::print;
use crate::session::Session;

const VERSION: &str = env!("CARGO_PKG_VERSION");

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for one question to one member, which may be restarting.
const ASK_DEADLINE: Duration = Duration::from_secs(3);

/// `bessemer cluster upgrade`.
#[derive(Debug, Args)]
pub(crate) struct Upgrade {
    /// File for the backup. Default: before-VERSION-TIME.backup in the current directory
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Restart nothing, but wait while you restart the services. A site without hosts implies this
    #[arg(long)]
    manual: bool,
    /// Only check that the site can be upgraded
    #[arg(long)]
    dry_run: bool,
    /// Time to wait for the restarted site, such as 90, 90s, 10m or 2h
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "15m")]
    timeout: Duration,
}

/// The site as its members report it.
struct Seen {
    /// Each member with its own status, if it responds.
    members: Vec<(Member, Result<ClusterStatus, Error>)>,
    /// The online conductors and the hosts' running services, such as NATS, if a member serves.
    running: Option<BTreeSet<String>>,
    /// The conductors and image caches of other versions, each with its version or error.
    outdated: Vec<String>,
    /// The names of the offline conductors. One of an earlier level cannot come online.
    offline: Vec<String>,
}

impl Upgrade {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let members = session.client.list_members(v1::ListMembersRequest {}).await?.members;
        let scheme = if session.is_secure { "https" } else { "http" };
        let urls: Vec<_> = members.iter().map(|it| format!("{scheme}://{}", it.address)).collect();
        let site = Site { session, members, any: session.client_of(&urls)?, urls };

        let before = site.look().await?;
        for conductor in &before.offline {
            eprintln!(
                "warning: conductor {conductor} is offline; it can return only with version {VERSION}"
            );
        }
        if before.waits_for(&BTreeSet::new()).is_none() {
            return report(session, None, &format!("the site already runs version {VERSION}"));
        }
        before.check_members()?;
        let is_manual = self.manual || !site.has_hosts(&before).await;
        if !is_manual {
            site.restart(true).await?;
        }
        if self.dry_run {
            let message = if is_manual {
                format!(
                    "all API services respond; the other requirements of version {VERSION} were not checked"
                )
            } else {
                format!("the site can be upgraded to version {VERSION}")
            };
            return report(session, None, &message);
        }

        let backup = self.save_backup(&site, &before).await?;
        if is_manual {
            eprintln!(
                "now restart all API services, image caches and conductors together, with version {VERSION}"
            );
        } else {
            site.restart(false).await?;
            eprintln!("restarting the services of {} hosts", site.members.len());
        }
        site.wait(&before.running.unwrap_or_default(), self.timeout).await?;
        let message = format!("the site runs version {VERSION}; run `bessemer doctor` to check it");
        report(session, backup, &message)
    }

    /// `None` if an earlier attempt has gone too far: its backup is then the only way back.
    async fn save_backup(&self, site: &Site<'_>, seen: &Seen) -> Result<Option<PathBuf>, Failure> {
        if seen.own_version().any(|it| it.waits_for.is_empty()) {
            eprintln!("no backup is taken, because the site already serves with version {VERSION}");
            return Ok(None);
        }
        if seen.running.is_none() && seen.is_converting() {
            eprintln!(
                "no backup is taken, because the site serves no request until it is upgraded"
            );
            return Ok(None);
        }
        let default = || PathBuf::from(format!("before-{VERSION}-{}.backup", timestamp()));
        let file = self.backup.clone().unwrap_or_else(default);
        let header = Backup::save_to(&site.any, &file).await?;
        eprintln!("saved a backup up to revision {} in {}", header.revision, file.display());
        Ok(Some(file))
    }
}

struct Site<'a> {
    session: &'a Session,
    members: Vec<Member>,
    urls: Vec<String>,
    /// A client of all members.
    any: Client,
}

impl Site<'_> {
    async fn look(&self) -> Result<Seen, Failure> {
        let mut statuses = Vec::new();
        for url in &self.urls {
            let client =
                self.session.client_of(std::slice::from_ref(url))?.with_deadline(ASK_DEADLINE);
            statuses.push(async move { client.get_status(v1::GetStatusRequest {}).await });
        }
        let members: Vec<_> = self.members.iter().cloned().zip(join_all(statuses).await).collect();
        let mut seen = Seen { members, running: None, outdated: Vec::new(), offline: Vec::new() };
        let serves = |(_, status): &(Member, Result<ClusterStatus, _>)| {
            status.as_ref().is_ok_and(|it| it.waits_for.is_empty() && it.leader_id != 0)
        };
        let Some(serving) = seen.members.iter().position(serves) else { return Ok(seen) };
        let client =
            self.session.client_of(&self.urls[serving..=serving])?.with_deadline(ASK_DEADLINE);
        let listed = client.list_conductors(v1::ListConductorsRequest {});
        if let Ok((listed, versions)) = tokio::try_join!(listed, versions::fetch(&client)) {
            let (online, offline): (Vec<_>, Vec<_>) =
                listed.conductors.into_iter().partition(|it| it.online);
            let conductors = online.into_iter().map(|it| format!("conductor {}", it.id));
            seen.running = Some(conductors.chain(host_services(&client).await).collect());
            seen.offline = offline.into_iter().map(|it| it.id).collect();
            let processes = versions.into_iter().flat_map(|it| it.processes);
            seen.outdated = processes
                .filter(|it| it.kind != "member" && it.version != VERSION)
                .map(|it| format!("{} {} ({}{})", it.kind, it.name, it.version, it.error))
                .collect();
        }
        Ok(seen)
    }

    /// Whether `bessemer init` set the site up. If no member can say, any host's manager shows it.
    async fn has_hosts(&self, seen: &Seen) -> bool {
        if seen.running.is_some()
            && let Ok(listed) = self.any.list_hosts(v1::ListHostsRequest::default()).await
        {
            return !listed.hosts.is_empty();
        }
        let answers = join_all(self.members.iter().map(|it| self.ask_manager(it, true))).await;
        answers
            .iter()
            .any(|it| !it.as_ref().is_err_and(|status| status.code() == Code::Unavailable))
    }

    /// Asks all hosts at once, so that the site pauses only once.
    async fn restart(&self, check_only: bool) -> Result<(), Failure> {
        let answers =
            join_all(self.members.iter().map(|it| self.ask_manager(it, check_only))).await;
        let faults = self.members.iter().zip(answers).filter_map(|(member, answer)| {
            let status = answer.err()?;
            let reason = match status.code() {
                // With TLS, a manager denies the calls that it does not know.
                Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated => format!(
                    "its manager refuses the call ({}). Install the package of {VERSION} there, and run this \
                     command on a host; if it runs `bessemer serve`, use --manual",
                    status.message()
                ),
                Code::FailedPrecondition => status.message().to_owned(),
                _ => format!("its manager does not respond ({}); start bessemer-host there", status.message()),
            };
            Some(format!("host {} at {}: {reason}", member.id, member.address))
        });
        let faults = faults.collect::<Vec<_>>().join("\n");
        match (faults.is_empty(), check_only) {
            (true, _) => Ok(()),
            (false, true) => Err(Failure::refused(faults).hint("nothing was restarted")),
            (false, false) => {
                Err(Failure::failed(faults)
                    .hint("the other hosts are restarting; repeat this command"))
            }
        }
    }

    async fn ask_manager(&self, member: &Member, check_only: bool) -> Result<(), tonic::Status> {
        let unreachable =
            |error: &dyn std::fmt::Display| tonic::Status::unavailable(error.to_string());
        let address: SocketAddr = member.address.parse().map_err(|it| unreachable(&it))?;
        let mut manager = manager::client(&self.session.transport, address.ip())
            .map_err(|it| unreachable(&it))?;
        let request = message!(v1::RestartServicesRequest {
            version: VERSION.to_owned(),
            check_only: check_only
        });
        manager.restart_services(request).await.map(drop)
    }

    /// Waits until every process runs this version, and all that was `running` is back.
    async fn wait(&self, running: &BTreeSet<String>, timeout: Duration) -> Result<(), Failure> {
        let (started, mut shown) = (Instant::now(), String::new());
        while let Some(what) = self.look().await?.waits_for(running) {
            if started.elapsed() > timeout {
                return Err(Failure::new(Exit::TimedOut, format!("the site still waits for {what}"))
                    .hint("restart what still runs the old version, or read its log; then repeat this command"));
            }
            if what != shown {
                eprintln!("waiting for {what}");
                shown = what;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

impl Seen {
    /// The statuses of the members that run this version already.
    fn own_version(&self) -> impl Iterator<Item = &ClusterStatus> {
        self.members
            .iter()
            .filter_map(|(_, status)| status.as_ref().ok())
            .filter(|it| it.version == VERSION)
    }

    /// Whether such a member waits for the others.
    fn is_converting(&self) -> bool {
        self.own_version().any(|it| !it.waits_for.is_empty())
    }

    /// The conversion may need the last events of every member.
    fn check_members(&self) -> Result<(), Failure> {
        let Some((member, Err(error))) = self.members.iter().find(|(_, status)| status.is_err())
        else {
            return Ok(());
        };
        let Member { id, address, .. } = member;
        let if_lost = if self.running.is_some() {
            format!(
                "first run `bessemer host retire {id}` or, without hosts, `bessemer cluster remove {id}`"
            )
        } else {
            "recover with `bessemer init --recover` or, without hosts, `bessemer cluster recover`"
                .to_owned()
        };
        Err(Failure::refused(format!("API service {id} at {address} does not respond: {error}"))
            .hint(format!("start it; if it is lost, {if_lost}")))
    }

    /// The first thing that keeps the site from serving with this version.
    fn waits_for(&self, expected: &BTreeSet<String>) -> Option<String> {
        let is_upgraded = |status: &Result<ClusterStatus, _>| {
            status.as_ref().is_ok_and(|it| it.version == VERSION)
        };
        if let Some((member, _)) = self.members.iter().find(|(_, status)| !is_upgraded(status)) {
            return Some(format!("API service {} to run version {VERSION}", member.id));
        }
        if self.is_converting() {
            return Some("the API services to convert the data".to_owned());
        }
        let Some(running) = &self.running else { return Some("a leader".to_owned()) };
        let outdated = self.outdated.first().map(|it| format!("{it} to run version {VERSION}"));
        outdated.or_else(|| {
            expected.difference(running).next().map(|it| format!("{it} to come online"))
        })
    }
}

/// The services that the hosts' managers report as running. A site without hosts has none.
async fn host_services(client: &Client) -> Vec<String> {
    let listed = client.list_hosts(v1::ListHostsRequest::default()).await;
    let of_host = |host: v1::Host| {
        let services = host.status.into_iter().flat_map(|it| it.services);
        services.map(move |name| format!("{name} on host {}", host.id))
    };
    listed.into_iter().flat_map(|it| it.hosts).flat_map(of_host).collect()
}

fn report(session: &Session, backup: Option<PathBuf>, message: &str) -> Result<(), Failure> {
    if session.format.is_data() {
        return session.format.data(&json!({ "version": VERSION, "backup": backup }));
    }
    print(&format!("{message}\n"))
}
