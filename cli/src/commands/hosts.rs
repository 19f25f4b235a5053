//! `bessemer host`: the hosts of a site that `init` has set up.

use std::time::{Duration, Instant};

use bessemer_access::token_hash;
use bessemer_domain::Cause;
use bessemer_domain::site::Credential;
use bessemer_proto::{message, v1};

use crate::arguments::duration;
use crate::failure::{Exit, Failure};
use crate::files::join_token::JoinToken;
use crate::output::{Column, View, json, print, quantity};
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The member in use may be the one that is retired, and another has to be found.
const RETIRE_DEADLINE: Duration = Duration::from_secs(30);

const HOSTS: View<v1::Host> = View {
    columns: &[
        Column { title: "HOST", wide: false, cell: |it, _| it.id.to_string() },
        Column { title: "ADDRESS", wide: false, cell: |it, _| it.address.clone() },
        Column { title: "STATE", wide: false, cell: |it, _| it.state.clone() },
        Column {
            title: "UP",
            wide: false,
            cell: |it, _| if it.status.is_some() { "yes" } else { "no" }.to_owned(),
        },
        Column { title: "ALSO RUNS", wide: false, cell: |it, _| status(it).services.join(", ") },
        Column {
            title: "LAST BACKUP",
            wide: false,
            cell: |it, now| quantity::age(status(it).last_backup_at.as_ref(), now),
        },
        Column {
            title: "CERTIFICATES EXPIRE",
            wide: false,
            cell: |it, _| quantity::instant(status(it).certificates_expire_at.as_ref()),
        },
        Column {
            title: "SEALING KEYS",
            wide: true,
            cell: |it, _| status(it).sealing_keys.join(", "),
        },
    ],
    name: |it| it.id.to_string(),
    fields: |_, _| Vec::new(),
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum HostCommand {
    /// List the hosts, with their services, backups and certificates.
    List,
    /// Print a token with which one host can join: `bessemer init --address IP --join TOKEN`.
    JoinToken {
        /// Validity period, at most 7d.
        #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1h")]
        valid_for: Duration,
    },
    /// Remove a host permanently, whether it is up or lost, and refuse its certificates.
    Retire {
        /// Id of the host, from `host list`.
        id: u64,
        /// Do not wait until its nodes and images have moved.
        #[arg(long, help_heading = "Safety")]
        force: bool,
        #[command(flatten)]
        yes: crate::confirm::Yes,
        /// Stop waiting after this time; the retirement continues.
        #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "30m")]
        timeout: Duration,
    },
    /// Make a host safe to reboot. It gets its nodes back by itself afterwards.
    PrepareReboot {
        /// Id of the host, from `host list`.
        id: u64,
        /// Return the host's nodes to it without a reboot.
        #[arg(long)]
        cancel: bool,
        /// Stop waiting after this time; the host gets no new nodes meanwhile.
        #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "30m")]
        timeout: Duration,
    },
    /// Give all hosts new certificates and keys now. They also renew them on their own.
    RenewCertificates,
    /// Replace the certificate authority on all hosts. Clients then need the new ca.pem.
    RotateAuthority,
}

impl HostCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List => session.format.list(
                &session.client.list_hosts(v1::ListHostsRequest::default()).await?.hosts,
                &HOSTS,
            ),
            Self::JoinToken { valid_for } => join_token(session, valid_for).await,
            Self::Retire { id, force, yes, timeout } => {
                yes.ask(session, &format!("Retire host {id}? It can never return with its data."))?;
                retire(session, message!(v1::RetireHostRequest { id, force }), timeout).await
            }
            Self::PrepareReboot { id, cancel, timeout } => {
                prepare_reboot(session, message!(v1::PrepareRebootRequest { id, cancel }), timeout)
                    .await
            }
            Self::RenewCertificates => {
                rotate(session, Credential::Certificates, "certificates").await.map(drop)
            }
            Self::RotateAuthority => {
                rotate(session, Credential::Authority, "authority").await?;
                eprintln!(
                    "Give clients the new ca.pem and NATS password, issue their certificates again, and save the new join.json. The new first token is in dashboard-token."
                );
                Ok(())
            }
        }
    }
}

fn status(host: &v1::Host) -> v1::HostStatus {
    host.status.clone().unwrap_or_default()
}

pub(super) fn ids(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

async fn join_token(session: &Session, valid_for: Duration) -> Result<(), Failure> {
    let secret = bessemer_random::hex::<16>();
    let request = message!(v1::IssueJoinTokenRequest {
        sha256: token_hash(&secret),
        valid_seconds: valid_for.as_secs()
    });
    let site = session.client.issue_join_token(request).await?;
    let token = JoinToken {
        hosts: site.addresses.iter().filter_map(|address| address.parse().ok()).collect(),
        secret,
        authority: site.authority_sha256.parse().map_err(Failure::failed)?,
    };
    if session.format.is_data() {
        return session.format.data(&serde_json::json!({ "token": token.to_string() }));
    }
    print(&format!("{token}\n"))?;
    eprintln!(
        "\nWithin {}, run on one new host: bessemer init --address ITS-IP --join TOKEN\n\
         If the BMCs have a network of their own, add --bmc-address with its IP on that network.",
        quantity::duration(valid_for)
    );
    Ok(())
}

async fn retire(
    session: &Session,
    request: v1::RetireHostRequest,
    timeout: Duration,
) -> Result<(), Failure> {
    let client = session.client.clone().with_deadline(RETIRE_DEADLINE);
    let started = Instant::now();
    let mut host = client.retire_host(request).await?;
    let mut shown = String::new();
    while host.state != "retired" || !host.message.is_empty() {
        show_wait(&host, &mut shown);
        if started.elapsed() > timeout {
            return Err(Failure::new(
                Exit::TimedOut,
                format!("host {} is still retiring", host.id),
            )
            .hint("--force does not wait for its nodes, images and NATS replicas"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        host = match client.retire_host(request).await {
            // If the command runs on that host, its certificate is now refused.
            Err(error) if error.reason() == Some("UNAUTHENTICATED") && !session.has_token => {
                if session.host_id().is_some_and(|id| id != host.id) {
                    let hint = format!(
                        "the host of this certificate may have been retired; check the state of \
                         host {} with `bessemer host list` on another",
                        host.id
                    );
                    return Err(Failure::from(error).hint(hint));
                }
                message!(v1::Host {
                    id: host.id,
                    address: host.address,
                    state: "retired".to_owned()
                })
            }
            result => result?,
        };
    }
    if session.format.is_data() {
        return session.format.data(&json(&host));
    }
    print(&format!("Host {} is retired, and its certificates are refused.\n", host.id))?;
    eprintln!(
        "Its disk holds the site's keys and first token. Unless you erase it, run `bessemer host \
         rotate-authority`, `bessemer secrets rotate --new-key` and `bessemer token revoke admin`."
    );
    Ok(())
}

async fn prepare_reboot(
    session: &Session,
    mut request: v1::PrepareRebootRequest,
    timeout: Duration,
) -> Result<(), Failure> {
    let id = request.id;
    let started = Instant::now();
    let cancel = format!("`bessemer host prepare-reboot {id} --cancel` gives it its nodes back");
    let mut host = session.client.prepare_reboot(request).await?;
    request.poll = true;
    let mut shown = String::new();
    while !host.message.is_empty() {
        show_wait(&host, &mut shown);
        if started.elapsed() > timeout {
            return Err(Failure::new(
                Exit::TimedOut,
                format!("host {id} is not safe to reboot yet"),
            )
            .hint(cancel));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let next = session.client.prepare_reboot(request).await;
        host = next.map_err(|error| {
            let is_prepared = error.cause() != Some(Cause::RebootEnded.as_str());
            let failure = Failure::from(error).after_change();
            if is_prepared { failure.hint(&cancel) } else { failure }
        })?;
    }
    if session.format.is_data() {
        return session.format.data(&json(&host));
    }
    let state = if request.cancel { "no longer prepared for a reboot" } else { "safe to reboot" };
    print(&format!("Host {id} at {} is {state}.\n", host.address))
}

fn show_wait(host: &v1::Host, shown: &mut String) {
    if !host.message.is_empty() && host.message != *shown {
        shown.clone_from(&host.message);
        eprintln!("waiting for {}", crate::output::escaped(shown));
    }
}

pub(super) async fn rotate(
    session: &Session,
    credential: Credential,
    what: &str,
) -> Result<v1::RotateCredentialResponse, Failure> {
    let request =
        message!(v1::RotateCredentialRequest { credential: credential.into_str().to_owned() });
    let response = session.client.rotate_credential(request).await?;
    if session.format.is_data() {
        session.format.data(&json(&response))?;
    } else {
        print(&format!("Hosts that use the new {what}: {}.\n", ids(&response.confirmed_hosts)))?;
    }
    if !response.pending_hosts.is_empty() {
        eprintln!(
            "Hosts that are down, and follow when they return: {}.",
            ids(&response.pending_hosts)
        );
    }
    Ok(response)
}
