//! The agent's command-line and environment settings.

use std::path::PathBuf;

use bessemer_runtime::tls::{self, Fingerprint, InvalidTls, Transport};
use clap::Parser;

/// Settings of an agent that has a machine to itself, unlike the simulated ones that share a process.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(about = None, long_about = None)]
pub struct HostConfig {
    /// Listens for LLDP. An inspection waits for the switches until this long after the agent's
    /// start; 0 disables both.
    #[arg(
        long,
        env = "BESSEMER_AGENT_LLDP_WAIT_SECONDS",
        default_value_t = 0,
        value_name = "SECONDS"
    )]
    pub lldp_wait_seconds: u64,
    /// HTTP proxy for images and files that the agent downloads from outside the site.
    #[arg(long, env = "BESSEMER_AGENT_PROXY", value_name = "URL", hide_env_values = true)]
    pub proxy: Option<String>,
    /// Hosts, domains (with subdomains), addresses and networks that bypass --proxy.
    #[arg(long, env = "BESSEMER_AGENT_NO_PROXY", value_delimiter = ',', value_name = "HOST")]
    pub no_proxy: Vec<String>,
}

/// The agent that runs on a machine and writes its disk.
#[derive(Debug, Clone, Parser)]
#[command(name = "bessemer-agent", version)]
pub struct Config {
    /// gRPC address of an API service, such as `http://10.0.0.1:6385`; repeat it for each.
    #[arg(
        long = "api-url",
        env = "BESSEMER_API_URLS",
        value_delimiter = ',',
        required = true,
        value_name = "URL"
    )]
    pub api_urls: Vec<String>,
    /// The servers' CA certificate (PEM). URLs must then use https://, and all traffic is encrypted.
    #[arg(long, env = "BESSEMER_CA_FILE", value_name = "PATH")]
    pub ca_file: Option<PathBuf>,
    /// SHA-256 of the CA certificate, if the file is not available; the servers then supply the certificate.
    #[arg(
        long,
        env = "BESSEMER_CA_SHA256",
        value_name = "HEX",
        conflicts_with = "ca_file",
        value_parser = str::parse::<Fingerprint>
    )]
    pub ca_sha256: Option<Fingerprint>,
    /// MAC address of a network interface. Default: all that the kernel reports.
    #[arg(long = "mac", value_name = "MAC")]
    pub mac_addresses: Vec<String>,
    /// UUID of the machine. Default: the firmware's.
    #[arg(long, value_name = "UUID")]
    pub system_uuid: Option<String>,
    /// A block device, or a regular file to use as a disk. Default: all disks that the kernel reports.
    #[arg(long = "disk", value_name = "PATH")]
    pub disks: Vec<PathBuf>,
    /// Directory for state that must survive an agent restart, but not a reboot.
    #[arg(long, env = "BESSEMER_AGENT_STATE_DIR", default_value = "/run/bessemer-agent")]
    pub state_dir: PathBuf,
    /// Directory of step plug-ins.
    #[arg(
        long,
        env = "BESSEMER_AGENT_STEPS_DIR",
        default_value = "/etc/bessemer/steps.d",
        value_name = "DIR"
    )]
    pub steps_dir: PathBuf,
    /// Program that enables the rescue login; called with the file that holds the password hash.
    #[arg(
        long,
        env = "BESSEMER_AGENT_RESCUE_PROGRAM",
        default_value = "/etc/bessemer/rescue",
        value_name = "PATH"
    )]
    pub rescue_program: PathBuf,
    /// Container runtime for the `bootc` deploy interface: a name in `PATH`, or a path.
    #[arg(long, env = "BESSEMER_AGENT_PODMAN", default_value = "podman", value_name = "PATH")]
    pub podman: PathBuf,
    /// File to append text logs to. Default: standard error, as JSON unless it is a terminal.
    #[arg(long, env = "BESSEMER_AGENT_LOG_FILE", value_name = "PATH")]
    pub log_file: Option<PathBuf>,
    /// gRPC endpoint of an OpenTelemetry collector that traces are sent to, such as `http://10.0.0.1:4317`.
    #[arg(long, env = "BESSEMER_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
}

impl Config {
    /// The transport for connections to the cluster.
    pub(crate) fn transport(&self) -> Result<Transport, InvalidTls> {
        tls::Config { ca_file: self.ca_file.clone(), ..tls::Config::default() }
            .client(self.ca_sha256)
    }
}
