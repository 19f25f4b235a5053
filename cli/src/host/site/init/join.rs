//! `init --join`: gets an id and the current keys from a running host.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use bessemer_host::files::record::{Record, from_json};
use bessemer_host::files::secrets::Secrets;
use bessemer_host::files::{self, Access, HostDirs, Membership};
use bessemer_host::{Error, certificates, manager};
use bessemer_proto::{message, v1};
use bessemer_runtime::tls::{self, Transport};
use tonic::Code;

use super::Setup;
use crate::failure::{Exit, Failure};
use crate::files::join_token::{self, JoinToken};

const DEADLINE: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_secs(1);

const NEW_TOKEN: &str = "if the site's hosts or its authority have changed since, get a new token with \
                         `bessemer host join-token`";

/// The proof that a host may join.
pub(super) enum Ticket {
    Token(JoinToken),
    File(Box<Secrets>),
}

impl Ticket {
    pub(super) fn read(argument: &Path) -> Result<Self, Failure> {
        let mut text = argument.to_string_lossy().into_owned();
        if !text.trim().starts_with(join_token::PREFIX) {
            let neither =
                || Failure::refused("--join is neither a join token nor an existing file");
            text = files::read(argument)?.ok_or_else(neither)?;
        }
        if text.trim().starts_with(join_token::PREFIX) {
            return Ok(Self::Token(text.trim().parse()?));
        }
        Ok(Self::File(Box::new(Secrets::parse(&text, argument)?)))
    }

    pub(super) fn hosts(&self) -> &[IpAddr] {
        match self {
            Self::Token(token) => &token.hosts,
            Self::File(secrets) => &secrets.hosts,
        }
    }

    /// For a repeat. The authority may have been rotated since the ticket was made.
    pub(super) fn check_same_site(&self, own: &Secrets) -> Result<(), Failure> {
        let authority = match self {
            Self::Token(token) => token.authority,
            Self::File(secrets) => secrets.authority()?.fingerprint(),
        };
        let hosts = self.hosts();
        let knows_a_host = own.hosts.len() > 1 && hosts.iter().any(|it| own.hosts.contains(it));
        if knows_a_host || authority == own.authority()?.fingerprint() {
            return Ok(());
        }
        Err(Failure::refused("--join is for another site than the one that this host belongs to"))
    }

    pub(super) async fn join(self, address: IpAddr) -> Result<Setup, Failure> {
        match self {
            Self::Token(JoinToken { authority, secret, hosts }) => {
                let transport = tls::Config::default()
                    .client(Some(authority))
                    .map_err(|it| Failure::failed(it.to_string()))?;
                fetch(&transport, &hosts, address, secret).await
            }
            Self::File(secrets) => with_file(*secrets, address).await,
        }
    }
}

/// The file's keys only authenticate the host. They may be stale, so they stay out of its files.
async fn with_file(secrets: Secrets, address: IpAddr) -> Result<Setup, Failure> {
    let scratch = tempfile::tempdir().map_err(Error::file("write to", &std::env::temp_dir()))?;
    let dirs = message!(HostDirs { dir: Some(scratch.path().to_owned()) });
    std::fs::create_dir(dirs.etc()).map_err(Error::file("write to", scratch.path()))?;
    dirs.update("ca.pem", &secrets.ca_certificate, Access::Public)?;
    certificates::issue_for_join(&dirs, &secrets.authority()?)?;
    let client = dirs.client(secrets.hosts.clone(), None)?;
    client
        .get_status(v1::GetStatusRequest {})
        .await
        .map_err(|error| Failure::new(Exit::Unreachable, error.to_string()).hint(NEW_TOKEN))?;
    let members = client.list_members(v1::ListMembersRequest {}).await?.members;
    let id = members.iter().map(|member| member.id + 1).max().unwrap_or(1);
    let own = Membership::alone(id, address).among(&members);
    let hosts: Vec<_> = own.others.into_values().collect();
    fetch(&dirs.transport("admin")?, &hosts, address, String::new()).await
}

async fn fetch(
    transport: &Transport,
    hosts: &[IpAddr],
    address: IpAddr,
    token: String,
) -> Result<Setup, Failure> {
    let request = message!(v1::JoinRequest { address: address.to_string(), token });
    let started = Instant::now();
    loop {
        let mut errors = Vec::new();
        for host in hosts {
            match manager::client(transport, *host)?.join(request.clone()).await {
                Ok(response) => return setup(response.into_inner(), address),
                Err(status) if status.code() == Code::InvalidArgument => {
                    return Err(Failure::refused(status.message()));
                }
                Err(status) => errors.push(format!("{host}: {}", status.message())),
            }
        }
        if started.elapsed() > DEADLINE {
            return Err(Failure::new(
                Exit::Unreachable,
                format!("cannot join: {}", errors.join("; ")),
            )
            .hint("a host must run its manager (unit bessemer-host), with port 6384 open")
            .hint(NEW_TOKEN));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn setup(response: v1::JoinResponse, address: IpAddr) -> Result<Setup, Failure> {
    let site = response.site.unwrap_or_default();
    let own = Membership::alone(site.host_id, address).among(&site.members);
    let mut record = Record::new(from_json(&response.rotations, "the site's response")?);
    record.retirements.restoration = site.restoration;
    Ok(Setup {
        own: own.in_cluster(site.cluster_id.parse().ok()),
        secrets: Secrets::parse(&response.keys, "from the site".as_ref())?,
        record: Some(record),
    })
}
