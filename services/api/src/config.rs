//! A member's configuration.

mod settings;
mod site;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_access::{RateLimits, oidc};
use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::model::ids::ClusterId;
use bessemer_ledger::MemberId;
use bessemer_runtime::{telemetry, tls};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{AuthStrategy, KeystoneConfig};

pub(crate) use settings::Timing;
pub use settings::{CleaningConfig, RaftConfig};
pub use site::{AgentConfig, DeployConfig};

/// The configuration of an API member.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// This API service's id; must be listed in `members`.
    pub member_id: u64,
    /// Directory of the site's state and event history.
    pub data_dir: PathBuf,
    /// gRPC listen address for clients, conductors, agents and other API services.
    #[serde(default = "default_listen")]
    pub listen: SocketAddr,
    /// All API services, including this one. One with an empty `data_dir` asks the others whether a
    /// site exists; if all are new, they form one.
    pub members: Vec<Member>,
    /// gRPC URLs of the image caches. Their order has no effect: a hash of an image's source
    /// decides which is asked first. Without one, image requests are refused.
    #[serde(default)]
    pub image_caches: Vec<String>,
    /// Listen address of the dashboard; off if unset. Without TLS there is no sign-in, and every
    /// visitor has full access.
    #[serde(default)]
    pub dashboard_listen: Option<SocketAddr>,
    /// Host names of the dashboard, in addition to `localhost` and IP addresses. Other names are
    /// refused, to prevent DNS rebinding.
    #[serde(default)]
    pub dashboard_hosts: Vec<String>,
    /// Listen address of Ironic's REST API; off if unset.
    #[serde(default)]
    pub rest_listen: Option<SocketAddr>,
    /// Authentication of REST callers. If unset: the strategy whose file or table is configured,
    /// else `token` with TLS, else `noauth` on a loopback address.
    #[serde(default)]
    pub rest_auth_strategy: Option<AuthStrategy>,
    /// Apache htpasswd file with bcrypt hashes, for `http_basic`.
    #[serde(default)]
    pub rest_htpasswd_file: Option<PathBuf>,
    /// Keystone authentication of REST callers.
    #[serde(default)]
    pub rest_keystone: Option<KeystoneConfig>,
    /// Base URL of links in REST responses, such as `https://metal.example.org:6385`. If unset: the
    /// request's host, with `https` if the service has certificates.
    #[serde(default)]
    pub rest_public_endpoint: Option<String>,
    /// URL prefixes, ending in `/`, from which the service may fetch a config drive named in a
    /// provision request.
    #[serde(default)]
    pub rest_configdrive_urls: Vec<String>,
    /// File of token hashes, as printed by `bessemer token issue`. Requires `tls`.
    #[serde(default)]
    pub token_file: Option<PathBuf>,
    /// Authentication by an OpenID Connect provider. Requires `tls`.
    #[serde(default)]
    pub oidc: Option<oidc::Config>,
    /// Rate limits per caller.
    #[serde(default)]
    pub rate_limits: RateLimits,
    /// Delete published events after this many days. If unset, events are kept forever.
    #[serde(default)]
    pub event_retention_days: Option<NonZeroU32>,
    /// Maximum lag of reads with `stale_ok`; a host that is further behind refuses them. If unset,
    /// they are always answered, even without a leader.
    #[serde(default)]
    pub staleness_max_milliseconds: Option<u32>,
    /// File of keys from `bessemer secrets key`, newest first, that seal node secrets before they
    /// enter the log. Use the same file for all API services and conductors. It is required with
    /// TLS. Without it, secrets are stored unencrypted.
    #[serde(default)]
    pub secret_keys_file: Option<PathBuf>,
    /// Hardware type of nodes created for unknown machines whose agent calls in; off if unset.
    /// Anyone who can reach the API can then create nodes in state `enroll`.
    #[serde(default)]
    pub discovery_driver: Option<String>,
    /// Default for new nodes: whether every automated cleaning erases all data on all disks, and not
    /// only one between tenants. A site setting.
    /// To affect existing nodes too, see `deploy.erase_devices_priority`.
    #[serde(default)]
    pub erase_devices: bool,
    /// The deploy interfaces that nodes and deployments may use; all by default.
    #[serde(default = "site::all_interfaces", deserialize_with = "site::interfaces")]
    pub enabled_deploy_interfaces: Vec<DeployInterface>,
    /// Has no effect: the image cache always converts to raw, and an agent that downloads an image
    /// converts it while writing.
    #[serde(default = "enabled")]
    pub force_raw_images: bool,
    /// Defaults for the agent's downloads.
    #[serde(default)]
    pub agent: AgentConfig,
    /// Priorities of automated cleaning.
    #[serde(default)]
    pub deploy: DeployConfig,
    /// Certificates for all listeners and outgoing connections. With them, callers must
    /// authenticate.
    #[serde(default)]
    pub tls: tls::Config,
    /// Listen address of metrics and health checks; off if unset.
    #[serde(default)]
    pub metrics_listen: Option<SocketAddr>,
    /// Lease duration: a conductor without a heartbeat for this long loses its nodes.
    #[serde(default = "default_lease")]
    pub conductor_lease_milliseconds: u32,
    /// Logs and traces.
    #[serde(default)]
    pub telemetry: telemetry::Config,
    /// The id from `bessemer cluster status`. With it, the service never founds a site, and refuses
    /// the data of any other.
    pub cluster_id: Option<Uuid>,
    /// The URL of an HTTP proxy for config drives that REST requests give as URLs.
    pub proxy: Option<String>,
    /// Hosts, domains (with subdomains), addresses and networks that bypass `proxy`.
    #[serde(default)]
    pub no_proxy: Vec<String>,
    /// Raft's timing. Both keys are also site settings.
    #[serde(default)]
    pub raft: RaftConfig,
    /// The site setting of this name: the time that a boot may take without progress.
    pub boot_seconds: Option<u32>,
    /// The site setting of this name: whether an instance's project becomes its node's lessee.
    pub automatic_lessee: Option<bool>,
    /// The site setting of this name: whether nodes without a setting of their own are cleaned.
    pub automated_clean: Option<bool>,
    /// The runbooks of automated cleaning. All keys are also site settings.
    #[serde(default)]
    pub cleaning: CleaningConfig,
    /// The addresses in `members` are new, and replace those in the log. Remove the key once
    /// `bessemer cluster status` shows them. On hosts that `init` set up, `init --move` and the
    /// host manager do both.
    #[serde(default)]
    pub members_moved: bool,
    /// The site settings that the file states, even with their default value.
    #[serde(skip)]
    pub stated: Vec<&'static str>,
}

/// A member's id and advertised address.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The service's `member_id`, which never changes.
    pub id: u64,
    /// `host:port` of its gRPC listener.
    pub address: String,
}

const fn enabled() -> bool {
    true
}

fn default_listen() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 6385))
}

/// Three heartbeat intervals of one second, so that one heartbeat may be lost and one late.
const fn default_lease() -> u32 {
    3_000
}

impl Config {
    /// The default configuration for one of `members`.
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
            cluster_id: None,
            proxy: None,
            no_proxy: Vec::new(),
            raft: RaftConfig::default(),
            boot_seconds: None,
            automatic_lessee: None,
            automated_clean: None,
            cleaning: CleaningConfig::default(),
            members_moved: false,
            stated: Vec::new(),
        }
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
        bessemer_ledger::Config {
            transport,
            cluster_id: self.cluster_id.map(ClusterId::new),
            members_moved: self.members_moved,
            ..config
        }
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
    fn parses_minimal_config() {
        let config = load(SMALLEST).unwrap();
        assert_eq!(config.members[0].address, "10.0.0.1:6385");
        assert_eq!(config.conductor_lease(), Duration::from_secs(3));
        assert_eq!(config.listen, default_listen());
    }

    #[test]
    fn rejects_unknown_field_by_name() {
        let error = load(&format!("image_cache = []\n{SMALLEST}")).unwrap_err();
        assert!(error.to_string().contains("image_cache"), "{error}");
    }
}
