//! What a member is told when it starts.

mod site;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_access::{RateLimits, oidc};
use bessemer_domain::node::DeployInterface;
use bessemer_ledger::MemberId;
use bessemer_runtime::{telemetry, tls};
use serde::{Deserialize, Serialize};

use crate::{AuthStrategy, KeystoneConfig};
pub use site::{AgentConfig, DeployConfig};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How a member of the API runs.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// This member; one of `members`.
    pub member_id: u64,
    /// Where its ledger is kept.
    pub data_dir: PathBuf,
    /// Where it listens, for clients, conductors, agents and the other members alike.
    #[serde(default = "default_listen")]
    pub listen: SocketAddr,
    /// The members of the cluster, this one among them. A member whose directory is empty asks them whether there is a
    /// cluster; when all of them are new, they form one.
    pub members: Vec<Member>,
    /// gRPC URLs of the image caches, tried in turn; without one, calls about images are refused.
    #[serde(default)]
    pub image_caches: Vec<String>,
    /// Where the dashboard is served; unset serves none. Without TLS nobody has to sign in to it: whoever reaches it may do
    /// everything.
    #[serde(default)]
    pub dashboard_listen: Option<SocketAddr>,
    /// Names by which browsers reach the dashboard, beside `localhost` and addresses: other names are refused, so that
    /// no foreign page can pose as it by DNS.
    #[serde(default)]
    pub dashboard_hosts: Vec<String>,
    /// Where Ironic's REST API is served; unset serves none.
    #[serde(default)]
    pub rest_listen: Option<SocketAddr>,
    /// How its callers prove who they are; unset takes what a file or table is given for, else `token` with certificates, else asks
    /// for nothing on a loopback address.
    #[serde(default)]
    pub rest_auth_strategy: Option<AuthStrategy>,
    /// Users and their passwords, as bcrypt hashes, in Apache's htpasswd format.
    #[serde(default)]
    pub rest_htpasswd_file: Option<PathBuf>,
    /// Keystone, whose tokens its callers show.
    #[serde(default)]
    pub rest_keystone: Option<KeystoneConfig>,
    /// What links begin with that it gives out, such as `https://metal.example.org:6385`; unset takes the host that the
    /// request names, by `https` where the member has certificates, else by `http`.
    #[serde(default)]
    pub rest_public_endpoint: Option<String>,
    /// Directories, as URLs that end in `/`, below which a provision request may name a config drive for the member to fetch.
    #[serde(default)]
    pub rest_configdrive_urls: Vec<String>,
    /// People and programs that come with a token, by the tokens' hashes, as `bessemer token issue` writes them; needs
    /// `tls`.
    #[serde(default)]
    pub token_file: Option<PathBuf>,
    /// People who come with a token of an OpenID Connect provider; needs `tls`.
    #[serde(default)]
    pub oidc: Option<oidc::Config>,
    /// How much each caller may ask.
    #[serde(default)]
    pub rate_limits: RateLimits,
    /// This member drops events that are older than so many days, once they are published; unset keeps all for ever.
    #[serde(default)]
    pub event_retention_days: Option<NonZeroU32>,
    /// Reads with `stale_ok` see everything that was acknowledged longer ago than this, or are refused. Unset, they are
    /// answered however far behind this member is, and so also while the cluster has no leader.
    #[serde(default)]
    pub staleness_max_milliseconds: Option<u32>,
    /// Keys that seal the secrets of nodes before they enter the log, as `bessemer secrets key` writes them, the newest first;
    /// the same for all members and conductors. Unset, secrets are stored in the clear.
    #[serde(default)]
    pub secret_keys_file: Option<PathBuf>,
    /// Hardware type of nodes that are made of machines whose agents call and that no node is known for; unset makes none. Whoever
    /// reaches a member can have nodes made then, in state `enroll`.
    #[serde(default)]
    pub discovery_driver: Option<String>,
    /// What new nodes get whose makers do not say whether automated cleaning erases the content of all disks, too; the same for
    /// all members. For existing nodes too, see `deploy.erase_devices_priority`.
    #[serde(default)]
    pub erase_devices: bool,
    /// The deploy interfaces that nodes and deployments may use; all by default.
    #[serde(default = "site::all_interfaces", deserialize_with = "site::interfaces")]
    pub enabled_deploy_interfaces: Vec<DeployInterface>,
    /// Has no effect: the image cache always converts to raw, and an agent that downloads an image converts it while writing.
    #[serde(default = "enabled")]
    pub force_raw_images: bool,
    /// Defaults for the agent's downloads.
    #[serde(default)]
    pub agent: AgentConfig,
    /// Priorities of automated cleaning.
    #[serde(default)]
    pub deploy: DeployConfig,
    /// Certificates, for every listener and for what the member asks of others. Callers must then be somebody.
    #[serde(default)]
    pub tls: tls::Config,
    /// Where metrics and health are served over HTTP; unset serves none.
    #[serde(default)]
    pub metrics_listen: Option<SocketAddr>,
    /// A conductor that is not heard of for so long loses its nodes to others.
    #[serde(default = "default_lease")]
    pub conductor_lease_milliseconds: u32,
    /// What it tells of itself.
    #[serde(default)]
    pub telemetry: telemetry::Config,
}

/// A member as the others reach it.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// Its number, chosen once and kept for ever.
    pub id: u64,
    /// `host:port` of its listener.
    pub address: String,
}

const fn enabled() -> bool {
    true
}

fn default_listen() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 6385))
}

/// Three heartbeats of a second: one may be lost and one late.
const fn default_lease() -> u32 {
    3_000
}

impl Config {
    /// A member of a cluster that these members form, with the defaults for everything else.
    #[must_use]
    pub fn new(member_id: u64, data_dir: impl Into<PathBuf>, members: Vec<Member>) -> Self {
        Self {
            member_id,
            data_dir: data_dir.into(),
            listen: default_listen(),
            members,
            image_caches: Vec::new(),
            dashboard_listen: None,
            dashboard_hosts: Vec::new(),
            rest_listen: None,
            rest_auth_strategy: None,
            rest_htpasswd_file: None,
            rest_keystone: None,
            rest_public_endpoint: None,
            rest_configdrive_urls: Vec::new(),
            token_file: None,
            oidc: None,
            rate_limits: RateLimits::default(),
            event_retention_days: None,
            staleness_max_milliseconds: None,
            secret_keys_file: None,
            discovery_driver: None,
            erase_devices: false,
            enabled_deploy_interfaces: site::all_interfaces(),
            force_raw_images: true,
            agent: AgentConfig::default(),
            deploy: DeployConfig::default(),
            tls: tls::Config::default(),
            metrics_listen: None,
            conductor_lease_milliseconds: default_lease(),
            telemetry: telemetry::Config::default(),
        }
    }

    pub(crate) fn event_retention(&self) -> Option<Duration> {
        self.event_retention_days.map(|days| DAY * days.get())
    }

    pub(crate) fn staleness_max(&self) -> Option<Duration> {
        self.staleness_max_milliseconds.map(|bound| Duration::from_millis(bound.into()))
    }

    pub(crate) fn conductor_lease(&self) -> Duration {
        Duration::from_millis(self.conductor_lease_milliseconds.into())
    }

    pub(crate) fn ledger(&self, transport: tls::Transport) -> bessemer_ledger::Config {
        let members: BTreeMap<_, _> = self
            .members
            .iter()
            .map(|member| (MemberId(member.id), member.address.clone()))
            .collect();
        let config =
            bessemer_ledger::Config::new(MemberId(self.member_id), &self.data_dir, members);
        bessemer_ledger::Config { transport, ..config }
    }
}

#[cfg(test)]
mod tests {
    use bessemer_runtime::config::{ConfigError, Settings};

    use super::*;

    fn load(text: &str) -> Result<Config, ConfigError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        Settings::read(Some(file.path()))?.config()
    }

    const SMALLEST: &str = "member_id = 1\ndata_dir = \"/var/lib/bessemer\"\n\
        [[members]]\nid = 1\naddress = \"10.0.0.1:6385\"\n";

    #[test]
    fn what_must_be_given_is_little() {
        let config = load(SMALLEST).unwrap();
        assert_eq!(config.members[0].address, "10.0.0.1:6385");
        assert_eq!(config.conductor_lease(), Duration::from_secs(3));
        assert_eq!(config.listen, default_listen());
    }

    #[test]
    fn a_field_that_is_not_known_is_named() {
        let error = load(&format!("image_cache = []\n{SMALLEST}")).unwrap_err();
        assert!(error.to_string().contains("image_cache"), "{error}");
    }
}
