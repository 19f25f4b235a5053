//! What a conductor is told at start.

use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use bessemer_domain::inspection::Hook;
use bessemer_domain::turn::AtOnce;
use bessemer_hardware::ipmi::Ipmi;
use serde::{Deserialize, Serialize};

/// Configuration of a conductor.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Its name, unique among conductors and kept across restarts: its place on the ring follows from it.
    pub id: String,
    /// It drives nodes of this group only.
    #[serde(default)]
    pub conductor_group: String,
    /// gRPC addresses of all members of the API, such as `http://10.0.0.1:6385`.
    pub api_urls: Vec<String>,
    /// gRPC addresses of the image caches.
    pub image_caches: Vec<String>,
    /// Where agents open their sessions.
    #[serde(default = "default_listen")]
    pub listen: SocketAddr,
    /// The same as agents reach it, such as `http://10.0.1.1:6386`; the bound address when unset.
    pub advertised_address: Option<String>,
    /// NATS server whose JetStream gets the events; unset publishes none.
    pub nats: Option<NatsConfig>,
    /// Hardware type `fake`; unset leaves it out.
    pub fake: Option<FakeConfig>,
    /// Hardware type `redfish`, which every conductor has.
    #[serde(default)]
    pub redfish: RedfishConfig,
    /// Hardware type `ipmi`, which every conductor has.
    #[serde(default)]
    pub ipmi: IpmiConfig,
    /// What BMCs, firmware and installers fetch from here; unset, deployments by `ramdisk` can have neither config drives nor
    /// kernels, and there are none by `anaconda`.
    pub http: Option<HttpConfig>,
    /// Deploy interface `ansible`; unset, deployments by it fail here.
    pub ansible: Option<AnsibleConfig>,
    /// Health checks of rollouts by command; unset, nodes that are to pass one fail here.
    pub health_checks: Option<HealthChecksConfig>,
    /// What becomes of what an inspection finds.
    #[serde(default)]
    pub inspection: InspectionConfig,
    /// Deploy interface `anaconda`.
    #[serde(default)]
    pub anaconda: AnacondaConfig,
    /// How URLs of images are signed; unset, they are not.
    pub signed_urls: Option<SignedUrlsConfig>,
    /// How much is done at once.
    #[serde(default)]
    pub concurrency: Concurrency,
    /// Patience with agents.
    #[serde(default)]
    pub agent: AgentLimits,
    /// How the recorded power of nodes is kept true.
    #[serde(default)]
    pub power_sync: PowerSyncConfig,
    /// Reading sensors and event logs.
    #[serde(default)]
    pub sensors: SensorsConfig,
    /// Keys that open the secrets of nodes, as `bessemer secrets key` writes them: those of the members.
    #[serde(default)]
    pub secret_keys_file: Option<PathBuf>,
    /// Certificates, for every listener but that for BMCs, and for what the conductor asks of others.
    #[serde(default)]
    pub tls: bessemer_runtime::tls::Config,
    /// Where metrics and health are served over HTTP; unset serves none.
    #[serde(default)]
    pub metrics_listen: Option<SocketAddr>,
    /// Logs and traces.
    #[serde(default)]
    pub telemetry: bessemer_runtime::telemetry::Config,
}

/// Where events are published.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NatsConfig {
    /// Such as `nats://127.0.0.1:4222`; several servers of one NATS cluster are told apart by commas.
    pub url: String,
    /// Copies that JetStream keeps; needs as many NATS servers.
    #[serde(default = "default_replicas")]
    pub replicas: usize,
    /// The authorities whose certificates NATS servers may have, PEM; set, the connection is TLS whatever the URL says.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The conductor's certificate for NATS, PEM.
    #[serde(default)]
    pub certificate_file: Option<PathBuf>,
    /// The private key of that certificate, PEM.
    #[serde(default)]
    pub key_file: Option<PathBuf>,
    /// A credentials file, as `nsc` and `nats` write them, that says who the conductor is to NATS.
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
    /// One server, or several told apart by commas, in the clear and as nobody.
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
    /// Where machines that name no directory have theirs.
    pub machines_dir: PathBuf,
    /// The agent's program, `bessemer-agent`.
    pub agent_program: PathBuf,
    /// Where the agents find their plug-ins; the agent's own default when unset.
    #[serde(default)]
    pub steps_dir: Option<PathBuf>,
}

/// Machines whose BMCs serve Redfish.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RedfishConfig {
    /// URL of the ISO with the deploy ramdisk, as BMCs reach it; for nodes without `driver_info.deploy_iso`.
    /// Unset, it is the one in [`HttpConfig::ramdisk_dir`], if that has one.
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

/// Leave to read images, for deployments only.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SignedUrlsConfig {
    /// A file with the secret that the image caches check signatures with, one of their `url_key_files`.
    pub key_file: PathBuf,
}

/// Files for BMCs and firmware.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HttpConfig {
    /// Where they are served.
    pub listen: SocketAddr,
    /// The same as BMCs reach it, such as `http://10.0.1.1:6387`; the bound address when unset.
    pub advertised_url: Option<String>,
    /// Serves it in the clear though the conductor has certificates, or on an address that others reach though it has none:
    /// few BMCs believe an authority of one's own. URLs of config drives cannot be guessed, but they can be overheard.
    #[serde(default)]
    pub insecure: bool,
    /// The directory that `deploy/ramdisk/build` has made: kernel and ramdisk for machines that boot over the network, and the
    /// ISO.
    #[serde(default)]
    pub ramdisk_dir: Option<PathBuf>,
    /// The members' URLs as machines reach them, for a ramdisk that was built without any. Default: `api_urls`.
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
    /// The certificate chain as PEM. Without it, a self-signed certificate is generated at each start.
    pub certificate_file: Option<PathBuf>,
    /// The certificate's private key as PEM.
    pub key_file: Option<PathBuf>,
}

/// Inspections.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct InspectionConfig {
    /// What is taken from every inventory, before inspection rules are applied.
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
    /// The file with the template of the kickstart, for deployments that bring none; one of ours when unset.
    pub ks_template: Option<PathBuf>,
    /// pykickstart's program `ksvalidator`, which reads every kickstart before a machine does; unset, none does.
    pub ksvalidator: Option<PathBuf>,
}

/// Playbooks that deploy machines.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AnsibleConfig {
    /// Where the playbooks are.
    pub playbooks_dir: PathBuf,
    /// The playbook of nodes that name none in `driver_info.ansible_deploy_playbook`.
    #[serde(default = "default_playbook")]
    pub deploy_playbook: String,
    /// Who to log in as on the ramdisk, for nodes without `driver_info.ansible_deploy_username`.
    #[serde(default = "default_ansible_user")]
    pub user: String,
    /// The private key to log in with; what SSH itself finds when unset.
    pub key_file: Option<PathBuf>,
    /// Where the ramdisk's SSH server listens.
    #[serde(default = "default_ssh_port")]
    pub port: u16,
    /// The program: a name to be found in `PATH`, or a path.
    #[serde(default = "default_ansible_playbook")]
    pub ansible_playbook: PathBuf,
    /// Ansible's own configuration; what it finds itself when unset.
    pub config_file: Option<PathBuf>,
}

/// Programs that find out whether deployed machines are well.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HealthChecksConfig {
    /// Where they are. Whoever begins a rollout may have any of them run, by its name.
    pub commands_dir: PathBuf,
}

/// How much a conductor does at once. What is asked for beyond that waits in line.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Concurrency {
    /// Deployments.
    pub deploys: NonZeroUsize,
    /// Cleanings.
    pub cleans: NonZeroUsize,
}

impl Default for Concurrency {
    /// Ironic's `max_concurrent_deploy` and `max_concurrent_clean`, which count for all of its conductors together.
    fn default() -> Self {
        Self { deploys: nonzero(250), cleans: nonzero(50) }
    }
}

impl From<Concurrency> for AtOnce {
    fn from(concurrency: Concurrency) -> Self {
        Self { deploys: concurrency.deploys.get(), cleans: concurrency.cleans.get() }
    }
}

/// Patience with agents, in seconds.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct AgentLimits {
    /// A machine whose agent has not called back this long after power on is power-cycled.
    pub boot_seconds: u64,
    /// A machine whose agent went silent in the middle of a task for so long is booted into a new one.
    pub silence_seconds: u64,
}

impl Default for AgentLimits {
    /// Servers take up to ten minutes through firmware and network boot. An agent that lost its conductor is back
    /// within seconds, so two minutes of silence mean that it is gone.
    fn default() -> Self {
        Self { boot_seconds: 600, silence_seconds: 120 }
    }
}

impl AgentLimits {
    pub(crate) const fn boot(&self) -> Duration {
        Duration::from_secs(self.boot_seconds)
    }

    pub(crate) const fn silence(&self) -> Duration {
        Duration::from_secs(self.silence_seconds)
    }
}

/// Looks at the power of nodes at rest. Ironic's names are those of its options in `[conductor]`.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct PowerSyncConfig {
    /// Each node is looked at once in so many seconds, evenly spread; 0 looks at none (`sync_power_state_interval`).
    pub interval_seconds: u32,
    /// BMCs that are asked at once (`sync_power_state_workers`).
    pub at_once: NonZeroUsize,
    /// A BMC that did not answer so many times in a row puts its node into maintenance
    /// (`power_state_sync_max_retries`).
    pub tries: NonZeroU32,
    /// Longest pause between two looks at a node whose BMC is silent, if it is longer than the interval
    /// (`power_failure_recovery_interval`).
    pub recovery_seconds: u32,
    /// Whether a machine that was switched outside is switched back (`force_power_state_during_sync`).
    pub force: bool,
}

impl Default for PowerSyncConfig {
    /// Ironic's, but that it asks 8 at once, which takes longer than the interval for a thousand slow BMCs, and that it switches
    /// back.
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
