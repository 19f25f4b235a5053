//! The conductor's configuration.

mod logs;
mod networks;

pub use self::logs::LogsConfig;
pub use self::networks::{NeutronConfig, SwitchServiceConfig};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use bessemer_domain::inspection::Hook;
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::site::settings;
use bessemer_hardware::ipmi::Ipmi;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Configuration of a conductor.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The conductor's name, unique and stable across restarts. It determines the position on the
    /// hash ring.
    pub id: String,
    /// The conductor manages only nodes of this group.
    #[serde(default)]
    pub conductor_group: String,
    /// gRPC addresses of all API services, such as `http://10.0.0.1:6385`.
    pub api_urls: Vec<String>,
    /// gRPC addresses of the image caches.
    pub image_caches: Vec<String>,
    /// Listen address for agent sessions.
    #[serde(default = "default_listen")]
    pub listen: SocketAddr,
    /// URL at which agents and API services reach `listen`, such as `http://10.0.1.1:6386`. If
    /// unset, the bound address.
    pub advertised_address: Option<String>,
    /// Event publishing to NATS JetStream; off if unset.
    pub nats: Option<NatsConfig>,
    /// Hardware type `fake`; off if unset.
    pub fake: Option<FakeConfig>,
    /// Hardware type `redfish`, which every conductor has.
    #[serde(default)]
    pub redfish: RedfishConfig,
    /// Hardware type `ipmi`, which every conductor has.
    #[serde(default)]
    pub ipmi: IpmiConfig,
    /// HTTP server for BMCs, firmware and installers. Required for `anaconda`, and for `ramdisk`
    /// deployments with a kernel or config drive.
    pub http: Option<HttpConfig>,
    /// Deploy interface `ansible`; its deployments fail if unset.
    pub ansible: Option<AnsibleConfig>,
    /// Health check commands of rollouts; such checks fail if unset.
    pub health_checks: Option<HealthChecksConfig>,
    /// Processing of inspection results.
    #[serde(default)]
    pub inspection: InspectionConfig,
    /// Deploy interface `anaconda`.
    #[serde(default)]
    pub anaconda: AnacondaConfig,
    /// Signing of image URLs; off if unset.
    pub signed_urls: Option<SignedUrlsConfig>,
    /// Concurrency limits. Further work is queued.
    #[serde(default)]
    pub concurrency: Concurrency,
    /// Agent timeouts.
    #[serde(default)]
    pub agent: AgentLimits,
    /// Keeping the agent running between operations.
    #[serde(default)]
    pub fast_track: FastTrackConfig,
    /// Periodic reading of power states.
    #[serde(default)]
    pub power_sync: PowerSyncConfig,
    /// Reading sensors and event logs.
    #[serde(default)]
    pub sensors: SensorsConfig,
    /// File of keys that unseal node secrets; the same as the API services'.
    #[serde(default)]
    pub secret_keys_file: Option<PathBuf>,
    /// Certificates for outgoing connections and all listeners except `http`.
    #[serde(default)]
    pub tls: bessemer_runtime::tls::Config,
    /// Listen address of metrics and health checks; off if unset.
    #[serde(default)]
    pub metrics_listen: Option<SocketAddr>,
    /// Logs and traces.
    #[serde(default)]
    pub telemetry: bessemer_runtime::telemetry::Config,
    /// The id from `bessemer cluster status`. Processes of any other site are refused. If unset,
    /// the conductor keeps to the first site that it meets.
    pub cluster_id: Option<Uuid>,
    /// This host's address on the BMCs' network, if they cannot reach `http.listen`. The files of
    /// `[http]` and `[http.https]` are also served there, and BMCs get URLs with this address.
    pub bmc_address: Option<IpAddr>,
    /// The URL of an HTTP proxy for the health URLs of rollouts and for kickstart templates.
    pub proxy: Option<String>,
    /// Hosts, domains (with subdomains), addresses and networks that bypass `proxy`.
    #[serde(default)]
    pub no_proxy: Vec<String>,
    /// The login at the switch service. Its URL is the site setting `ironic_networking.url`.
    #[serde(default)]
    pub ironic_networking: SwitchServiceConfig,
    /// The login at Neutron. Its URL is the site setting `neutron.url`.
    #[serde(default)]
    pub neutron: NeutronConfig,
    /// The logs of operations.
    #[serde(default)]
    pub logs: LogsConfig,
}

/// Where events are published.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NatsConfig {
    /// Server URL, such as `nats://127.0.0.1:4222`. Separate the servers of one NATS cluster with
    /// commas.
    pub url: String,
    /// Number of JetStream replicas; requires as many NATS servers.
    #[serde(default = "default_replicas")]
    pub replicas: usize,
    /// CA certificates (PEM) for NATS. If set, TLS is used regardless of the URL.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The conductor's certificate for NATS, PEM.
    #[serde(default)]
    pub certificate_file: Option<PathBuf>,
    /// The private key of that certificate, PEM.
    #[serde(default)]
    pub key_file: Option<PathBuf>,
    /// Credentials file, as written by `nsc` and `nats`.
    #[serde(default)]
    pub credentials_file: Option<PathBuf>,
    /// The user name, with `password_file`.
    #[serde(default)]
    pub username: Option<String>,
    /// A file with that user's password.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// A file with a token.
    #[serde(default)]
    pub token_file: Option<PathBuf>,
    /// A file with the seed of an nkey.
    #[serde(default)]
    pub nkey_seed_file: Option<PathBuf>,
}

impl NatsConfig {
    /// A configuration without TLS or authentication, for one URL or several separated by commas.
    #[must_use]
    pub fn new(url: String) -> Self {
        Self {
            url,
            replicas: default_replicas(),
            ca_file: None,
            certificate_file: None,
            key_file: None,
            credentials_file: None,
            username: None,
            password_file: None,
            token_file: None,
            nkey_seed_file: None,
        }
    }
}

/// Simulated machines.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct FakeConfig {
    /// Parent directory of simulated machines that do not set their own.
    pub machines_dir: PathBuf,
    /// The agent's program, `bessemer-agent`.
    pub agent_program: PathBuf,
    /// Plug-in directory of the agents. If unset, the agent's default.
    #[serde(default)]
    pub steps_dir: Option<PathBuf>,
}

/// Machines whose BMCs serve Redfish.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RedfishConfig {
    /// URL at which BMCs reach the deploy ISO, for nodes without `driver_info.deploy_iso`. If
    /// unset, the ISO in `http.ramdisk_dir`.
    pub deploy_iso: Option<String>,
    /// The timeout for a connection and its TLS handshake.
    pub connect_timeout_seconds: NonZeroU32,
    /// The timeout for a request.
    pub request_timeout_seconds: NonZeroU32,
}

impl Default for RedfishConfig {
    /// The timeouts are Ironic's.
    fn default() -> Self {
        Self {
            deploy_iso: None,
            connect_timeout_seconds: NonZeroU32::MIN.saturating_add(29),
            request_timeout_seconds: NonZeroU32::MIN.saturating_add(59),
        }
    }
}

/// Reading sensors and event logs from BMCs.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct SensorsConfig {
    /// Each BMC is read once in this time. With 0, only on request.
    pub interval_seconds: u32,
    /// Whether each sensor becomes a metric. A server has 20 to 400.
    pub export_readings: bool,
}

impl Default for SensorsConfig {
    fn default() -> Self {
        Self { interval_seconds: 600, export_readings: true }
    }
}

/// Machines whose BMCs speak IPMI.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct IpmiConfig {
    /// The program `ipmitool`: a name to be found in `PATH`, or a path.
    pub ipmitool: PathBuf,
}

impl Default for IpmiConfig {
    fn default() -> Self {
        Self { ipmitool: Ipmi::default().program }
    }
}

/// Signed image URLs, which grant read access for a deployment.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SignedUrlsConfig {
    /// File with the signing key; must be among the image caches' `url_key_files`.
    pub key_file: PathBuf,
}

/// Files for BMCs and firmware.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HttpConfig {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// URL at which BMCs reach `listen`, such as `http://10.0.1.1:6387`. If unset, the bound
    /// address.
    pub advertised_url: Option<String>,
    /// Serve plain HTTP although the conductor has certificates, or on a non-loopback address
    /// without them; few BMCs trust a private CA. Config drive URLs cannot be guessed, but they can
    /// be intercepted.
    #[serde(default)]
    pub insecure: bool,
    /// Output directory of `deploy/ramdisk/build`, with the kernel and ramdisk for network boot,
    /// and the ISO.
    #[serde(default)]
    pub ramdisk_dir: Option<PathBuf>,
    /// The API's URLs as machines reach them, for a ramdisk that was built without any. Default:
    /// `api_urls`.
    #[serde(default)]
    pub ramdisk_api_urls: Option<Vec<String>>,
    /// Serves the same files by HTTPS too, for BMCs that require it.
    #[serde(default)]
    pub https: Option<HttpsConfig>,
}

/// HTTPS for BMCs, with TLS 1.2 and 1.3.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HttpsConfig {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The URL at which BMCs reach it; the bound address when unset.
    pub advertised_url: Option<String>,
    /// The certificate chain as PEM. Without it, a self-signed certificate is generated at each
    /// start.
    pub certificate_file: Option<PathBuf>,
    /// The certificate's private key as PEM.
    pub key_file: Option<PathBuf>,
}

/// Processing of inspection results.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct InspectionConfig {
    /// Hooks that process every inventory before inspection rules are applied.
    pub hooks: Vec<Hook>,
}

impl Default for InspectionConfig {
    fn default() -> Self {
        Self { hooks: Hook::DEFAULT.to_vec() }
    }
}

/// Installers that deploy machines.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct AnacondaConfig {
    /// Default kickstart template. If unset, the built-in one.
    pub ks_template: Option<PathBuf>,
    /// Path of pykickstart's `ksvalidator`, to validate each kickstart before use; off if unset.
    pub ksvalidator: Option<PathBuf>,
}

/// Playbooks that deploy machines.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AnsibleConfig {
    /// Directory of the playbooks.
    pub playbooks_dir: PathBuf,
    /// The playbook of nodes that name none in `driver_info.ansible_deploy_playbook`.
    #[serde(default = "default_playbook")]
    pub deploy_playbook: String,
    /// SSH user on the ramdisk, for nodes without `driver_info.ansible_deploy_username`.
    #[serde(default = "default_ansible_user")]
    pub user: String,
    /// SSH private key. If unset, SSH's default.
    pub key_file: Option<PathBuf>,
    /// SSH port on the ramdisk.
    #[serde(default = "default_ssh_port")]
    pub port: u16,
    /// The program: a name to be found in `PATH`, or a path.
    #[serde(default = "default_ansible_playbook")]
    pub ansible_playbook: PathBuf,
    /// Ansible's configuration file. If unset, Ansible's default.
    pub config_file: Option<PathBuf>,
}

/// Commands that check the health of deployed machines.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HealthChecksConfig {
    /// Directory of the commands. Anyone who may start a rollout can run any of them by name.
    pub commands_dir: PathBuf,
}

/// Concurrency limits. Further work is queued.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Concurrency {
    /// Maximum concurrent deployments.
    pub deploys: NonZeroUsize,
    /// Maximum concurrent cleanings. A node does not count while it runs `erase_devices`.
    pub cleans: NonZeroUsize,
}

impl Default for Concurrency {
    /// Ironic's `max_concurrent_deploy` and `max_concurrent_clean`, which count for all of its
    /// conductors together.
    fn default() -> Self {
        Self { deploys: nonzero(250), cleans: nonzero(50) }
    }
}

impl From<Concurrency> for ConcurrencyLimits {
    fn from(concurrency: Concurrency) -> Self {
        Self { deploys: concurrency.deploys.get(), cleans: concurrency.cleans.get() }
    }
}

/// Timeouts for agents, in seconds.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct AgentLimits {
    /// The time that a boot may take without progress, unless the site or the node sets
    /// `boot_seconds`. Unset, the default of that site setting applies.
    pub boot_seconds: Option<u64>,
    /// A machine whose agent is silent for this long during a task is rebooted.
    pub silence_seconds: u64,
}

impl Default for AgentLimits {
    /// An agent that lost its conductor is back within seconds, so two minutes of silence mean that
    /// it is gone.
    fn default() -> Self {
        Self { boot_seconds: None, silence_seconds: 120 }
    }
}

impl AgentLimits {
    pub(crate) const fn silence(&self) -> Duration {
        Duration::from_secs(self.silence_seconds)
    }
}

/// Keeping the agent running after inspection, cleaning and staging, so that the next operation
/// needs no boot.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct FastTrackConfig {
    /// The default for nodes without `driver_info.fast_track`.
    pub enabled: bool,
    /// A machine whose agent has been idle for this long is powered off.
    pub idle_seconds: u32,
}

impl Default for FastTrackConfig {
    fn default() -> Self {
        Self { enabled: false, idle_seconds: 3600 }
    }
}

/// Power state polling of idle nodes. The names in parentheses are Ironic's `[conductor]` options.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct PowerSyncConfig {
    /// Interval between reads of each node's power state, evenly spread; 0 disables them (Ironic's
    /// `sync_power_state_interval`).
    pub interval_seconds: u32,
    /// Maximum concurrent BMC requests (`sync_power_state_workers`).
    pub at_once: NonZeroUsize,
    /// Consecutive failures after which a node is put into maintenance
    /// (`power_state_sync_max_retries`).
    pub tries: NonZeroU32,
    /// Maximum interval for a node whose BMC does not answer, if longer than `interval_seconds`
    /// (`power_failure_recovery_interval`).
    pub recovery_seconds: u32,
    /// Whether a power change made outside Bessemer is reverted (`force_power_state_during_sync`).
    pub force: bool,
}

impl Default for PowerSyncConfig {
    /// Ironic's defaults, with two exceptions. Its 8 workers cannot poll a thousand slow BMCs
    /// within the interval, and it reverts external power changes.
    fn default() -> Self {
        Self {
            interval_seconds: 120,
            at_once: nonzero(200),
            tries: NonZeroU32::MIN.saturating_add(2),
            recovery_seconds: 300,
            force: false,
        }
    }
}

const fn nonzero(count: usize) -> NonZeroUsize {
    match NonZeroUsize::new(count) {
        Some(count) => count,
        None => NonZeroUsize::MIN,
    }
}

fn default_listen() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 6386))
}

/// Ironic's default.
fn default_playbook() -> String {
    "deploy.yaml".to_owned()
}

/// Ironic's default.
fn default_ansible_user() -> String {
    "ansible".to_owned()
}

const fn default_ssh_port() -> u16 {
    22
}

fn default_ansible_playbook() -> PathBuf {
    PathBuf::from("ansible-playbook")
}

const fn default_replicas() -> usize {
    1
}

impl Config {
    /// The site settings that this file has a value for.
    pub(crate) fn site_settings(&self) -> BTreeMap<String, String> {
        let values = [
            (
                settings::BOOT_SECONDS.name,
                self.agent.boot_seconds.map(|seconds| seconds.to_string()),
            ),
            (settings::FAST_TRACK.name, self.fast_track.enabled.then(|| true.to_string())),
        ];
        values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
    }
}
