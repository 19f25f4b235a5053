//! A site that `bessemer init` sets up: a member, a conductor and an image cache on each host.

mod configs;
mod init;
mod secrets;
mod serve;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use bessemer_proto::v1::{AddMemberRequest, ListConductorsRequest, ListMembersRequest};

pub(crate) use self::init::Init;
pub(crate) use self::serve::Serve;
use crate::failure::{Exit, Failure};
use crate::files::context::Context;
use crate::output::Format;
use crate::session::{Credentials, Session};

const API_PORT: u16 = 6385;

const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// Where a site's files are.
#[derive(Debug, Clone, clap::Args)]
struct Place {
    /// Keep everything below this directory, in place of /etc/bessemer and /var/lib/bessemer
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Place {
    fn below(&self, name: &str, default: &str) -> PathBuf {
        let own = self
            .dir
            .as_ref()
            .map(|dir| std::path::absolute(dir).unwrap_or_else(|_| dir.clone()).join(name));
        own.unwrap_or_else(|| default.into())
    }

    fn etc(&self) -> PathBuf {
        self.below("etc", "/etc/bessemer")
    }

    fn var(&self) -> PathBuf {
        self.below("var", "/var/lib/bessemer")
    }

    /// The administrator's context for the members at `addresses`.
    fn context(&self, addresses: impl Iterator<Item = String>) -> Context {
        let file = |name: &str| Some(self.etc().join(name));
        let api = addresses.map(|address| format!("https://{address}")).collect();
        Context {
            api,
            ca_file: file("ca.pem"),
            certificate_file: file("admin.pem"),
            key_file: file("admin-key.pem"),
            ..Context::default()
        }
    }

    fn session(&self, addresses: impl Iterator<Item = String>) -> Result<Session, Failure> {
        let context = self.context(addresses);
        Session::new(
            &context.api.clone(),
            "init",
            Format::Table,
            &Credentials::default().or(context),
        )
    }
}

fn api_address(host: IpAddr) -> String {
    SocketAddr::new(host, API_PORT).to_string()
}

/// Makes this host's member a voter, and waits until the conductor, if one is named, has registered.
async fn until_ready(
    place: &Place,
    api: &bessemer_api::Config,
    conductor: Option<&str>,
) -> Result<(), Failure> {
    let (own, mut others): (Vec<_>, Vec<_>) =
        api.members.iter().partition(|member| member.id == api.member_id);
    // A new member cannot answer for the cluster.
    others.extend(&own);
    let session = place.session(others.iter().map(|member| member.address.clone()))?;
    let wait = async {
        let members = loop {
            match session.client.list_members(ListMembersRequest {}).await {
                Err(bessemer_client::Error::Unreachable { .. }) => {}
                answer => break answer?.members,
            }
        };
        if let Some(other) = members
            .iter()
            .find(|it| own.iter().any(|own| own.id == it.id && own.address != it.address))
        {
            let message = format!(
                "member id {} has been taken by {} since this host was set up",
                other.id, other.address
            );
            return Err(Failure::refused(message)
                .hint("delete this host's configuration and data, and join again"));
        }
        if let Some(own) =
            own.first().filter(|own| !members.iter().any(|it| it.id == own.id && it.voter))
        {
            session
                .client
                .add_member(AddMemberRequest { id: own.id, address: own.address.clone() })
                .await?;
            crate::commands::cluster::promote(&session, own.id, true, None).await?;
        }
        let is_own =
            |it: &bessemer_proto::v1::Conductor| Some(it.id.as_str()) == conductor && it.online;
        while conductor.is_some()
            && !session
                .client
                .list_conductors(ListConductorsRequest {})
                .await?
                .conductors
                .iter()
                .any(is_own)
        {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    };
    let late = || {
        Failure::new(Exit::TimedOut, "the services are not ready after two minutes")
            .hint("read their logs; with systemd: journalctl -u 'bessemer-*'")
    };
    tokio::time::timeout(READY_TIMEOUT, wait).await.map_err(|_| late())?
}

fn read_config<T: serde::de::DeserializeOwned + serde::Serialize>(
    place: &Place,
    name: &str,
) -> Result<T, Failure> {
    let settings = bessemer_runtime::config::Settings::read(Some(&place.etc().join(name)));
    let unusable = |error: &(dyn std::error::Error + 'static)| {
        Failure::refused(bessemer_runtime::chain(error))
    };
    settings
        .map_err(|error| unusable(&error).hint("`bessemer init` writes it"))?
        .config()
        .map_err(|error| unusable(&error))
}
