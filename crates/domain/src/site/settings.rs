//! The site's settings: their keys and defaults. Values are stored as text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::net::Ipv4Addr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::grants::GrantKind;
use super::network_settings::NetworkKind;
use super::setting_kinds::Kind;
use super::{List, NatsServers, Site};
use crate::deployment::{DeployInterface, ImageDownloadSource};
use crate::disk::erasure::Level;
use crate::model::Invalid;
use crate::network::{Network, Switchport};

/// A recorded setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Setting {
    /// The value, as text.
    pub value: String,
    /// The command or file that set the value.
    pub source: Source,
}

/// The origin of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A command. The value overrides all configuration files.
    Command,
    /// This member's configuration file. The value applies wherever the key is absent.
    File(u64),
    /// A file that no longer has the key. Any other file may replace the value.
    FormerFile,
}

/// The description of a setting.
#[derive(Debug)]
pub struct Definition {
    /// The key, which is the same in a member's file.
    pub key: &'static str,
    /// The value while none is recorded.
    pub default: &'static str,
    /// One sentence for operators.
    pub description: &'static str,
    pub(super) kind: Kind,
}

/// The key of a setting whose values have the type `T`.
#[derive(Debug)]
pub struct Key<T> {
    /// The key in commands, files and the log.
    pub name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Key<T> {}

impl<T> fmt::Display for Key<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

impl<T: FromStr> Key<T> {
    const fn new(name: &'static str) -> Self {
        Self { name, value: PhantomData }
    }

    /// `None` if the setting is off.
    pub(super) fn parse(self, text: &str) -> Option<T> {
        Some(text).filter(|text| *text != OFF)?.parse().ok()
    }
}

/// The value that disables an optional feature.
pub const OFF: &str = "off";

/// The value of a setting whose content only the hosts have, and not the log.
pub const HELD: &str = "set";

macro_rules! settings {
    ($(#[doc = $doc:literal] $name:ident<$type:ty>: $key:literal = $default:expr, $kind:expr;)+) => {
        $(#[doc = $doc] pub const $name: Key<$type> = Key::new($key);)+

        #[test]
        fn defaults_and_limits_have_the_type_of_their_key() {
            $(
                let mut values = vec![$default.to_owned()];
                if let Kind::Number(min, max) = $kind {
                    values.extend([min.to_string(), max.to_string()]);
                }
                for value in values.iter().filter(|value| ![OFF, "", "all"].contains(&value.as_str())) {
                    assert!($name.parse(value).is_some(), "{} = {value}", $key);
                }
            )+
        }

        /// All settings.
        pub const ALL: &[Definition] = &[$(Definition {
            key: $key,
            default: $default,
            description: $doc.trim_ascii(),
            kind: $kind,
        }),+];
    };
}

settings! {
    /// Whether nodes without a setting of their own are cleaned.
    AUTOMATED_CLEAN<bool>: "automated_clean" = "true", Kind::Boolean;
    /// The default for new nodes: whether cleaning erases all data.
    ERASE_DEVICES<bool>: "erase_devices" = "false", Kind::Boolean;
    /// Above 0, every cleaning erases all data; with 0, none does. Unless set, a change of tenant does.
    ERASE_PRIORITY<u32>: "deploy.erase_devices_priority" = "", Kind::Number(0, u32::MAX);
    /// The priority with which cleaning erases metadata; 0 disables that.
    METADATA_PRIORITY<u32>: "deploy.erase_devices_metadata_priority" = "99", Kind::Number(0, u32::MAX);
    /// With `clear` or `purge`, cleaning erases all data, and fails below that level.
    MINIMUM_LEVEL<Level>: "cleaning.minimum_level" = OFF, Kind::EraseLevel;
    /// The runbook that automated cleaning runs in addition to the erase steps.
    RUNBOOK<String>: "cleaning.runbook" = OFF, Kind::Runbook;
    /// The runbooks for some resource classes, as CLASS:RUNBOOK,CLASS:RUNBOOK.
    RUNBOOK_BY_CLASS<String>: "cleaning.runbook_by_resource_class" = OFF, Kind::Runbooks;
    /// Whether a node needs one of the runbook's traits to be cleaned with it.
    RUNBOOK_TRAITS<bool>: "cleaning.runbook_validate_traits" = "true", Kind::Boolean;
    /// The interval at which conductors read each machine's firmware versions and BIOS settings.
    FIRMWARE_INTERVAL<u64>: "firmware.read_interval_minutes" = "1440", Kind::NumberOrOff(1, 525_600);
    /// Runbooks; a node's baseline is the first that suits its traits, or else that of cleaning.
    BASELINES<String>: "firmware.baselines" = OFF, Kind::RunbookList;
    /// The deploy interfaces that nodes may use.
    DEPLOY_INTERFACES<List<DeployInterface>>: "enabled_deploy_interfaces" = "all", Kind::DeployInterfaces;
    /// The deploy interface of new nodes that name none.
    DEFAULT_DEPLOY_INTERFACE<DeployInterface>: "default_deploy_interface" = OFF, Kind::DeployInterface;
    /// The deploy interfaces that are granted to projects, as PROJECT:INTERFACE; `*` matches all.
    PROJECT_INTERFACES<String>: "projects.deploy_interfaces" = OFF, Kind::Grants(GrantKind::Interface);
    /// The steps that are granted to projects, as PROJECT:STEP; `*` matches all.
    PROJECT_STEPS<String>: "projects.steps" = OFF, Kind::Grants(GrantKind::Step);
    /// The URLs that projects may fetch with the site's logins, as PROJECT:PREFIX; `*` matches all.
    PROJECT_SOURCES<String>: "projects.sources" = OFF, Kind::Grants(GrantKind::Source);
    /// The rights of projects' admins, as PROJECT:enroll or PROJECT:port_address; `*` matches all.
    PROJECT_HARDWARE<String>: "projects.hardware" = OFF, Kind::Grants(GrantKind::Hardware);
    /// The deployment slots of each conductor that one project must leave to the others.
    RESERVED_SLOTS<usize>: "projects.reserved_slots" = "0", Kind::Number(0, 100_000);
    /// Whether a deployment makes `instance_info.project_id` the lessee, until it is undeployed.
    AUTOMATIC_LESSEE<bool>: "automatic_lessee" = "false", Kind::Boolean;
    /// The download source of deployments that set none.
    DOWNLOAD_SOURCE<ImageDownloadSource>: "agent.image_download_source" = "local", Kind::DownloadSource;
    /// Kernel parameters for nodes that boot their own `deploy_ramdisk` by iPXE.
    AGENT_PARAMETERS<String>: "agent.kernel_append_params" = "", Kind::KernelArguments;
    /// The time that a boot may take without progress. Unless set, conductors' `agent.boot_seconds`.
    BOOT_SECONDS<u64>: "boot_seconds" = "2700", Kind::Number(1, 86_400);
    /// The time that a deployed system gets to shut down, before its power is cut.
    SHUTDOWN_SECONDS<u64>: "shutdown_seconds" = "180", Kind::Number(1, 7200);
    /// An agent that retries a download without getting a byte gives up after this time.
    TRANSFER_TIMEOUT<u64>: "agent.transfer_timeout_seconds" = "600", Kind::Number(1, 86_400);
    /// Whether serial consoles are recorded while an agent or installer runs.
    RECORD_CONSOLES<bool>: "record_consoles" = "false", Kind::Boolean;
    /// Whether config drives are sealed before they are stored, as BMC passwords are.
    SEAL_CONFIG_DRIVES<bool>: "seal_config_drives" = "true", Kind::Boolean;
    /// Whether nodes without `driver_info.observe_only` are only read, and refuse operations.
    OBSERVE_ONLY<bool>: "observe_only" = "false", Kind::Boolean;
    /// Whether a flapping BMC's reading is recorded only once it is stable.
    DAMP_FLAPPING<bool>: "damp_flapping_bmcs" = "true", Kind::Boolean;
    /// Whether a critical alert keeps a node from allocations and bulk deployments.
    EXCLUDE_CRITICAL<bool>: "allocations.exclude_critical_health" = "true", Kind::Boolean;
    /// The hardware type of nodes that are created for unknown machines.
    DISCOVERY_DRIVER<String>: "discovery_driver" = OFF, Kind::Driver;
    /// Published events are deleted after this many days.
    EVENT_RETENTION<u64>: "event_retention_days" = OFF, Kind::Number(1, 36_500);
    /// A conductor without a heartbeat for this long loses its nodes.
    CONDUCTOR_LEASE<u32>: "conductor_lease_milliseconds" = "3000", Kind::Number(1000, 600_000);
    /// The interval of the leader's heartbeats. Applies when an API service restarts.
    HEARTBEAT<u64>: "raft.heartbeat_milliseconds" = "100", Kind::Number(10, 500);
    /// The least silence before voters elect a new leader. Applies when an API service restarts.
    ELECTION_TIMEOUT<u64>: "raft.election_timeout_milliseconds" = "1000", Kind::Number(200, 60_000);
    /// The gRPC URLs of image caches other than those of the hosts.
    IMAGE_CACHES<List<String>>: "image_caches" = "", Kind::Urls;
    /// The number of caches that hold each image.
    IMAGE_COPIES<u32>: "image_copies" = "2", Kind::Number(1, 100);
    /// Whether machines that are given the same image in one project pass it on to each other.
    IMAGE_RELAY<bool>: "image_relay" = "false", Kind::Boolean;
    /// How long an image server may be silent before a cache retries.
    SOURCE_TIMEOUT<u32>: "image_source_timeout_seconds" = "30", Kind::Number(1, 3600);
    /// The NATS servers that receive events: URLs, `hosts` for the hosts' own servers, or `off`.
    NATS_URL<NatsServers>: "nats.url" = "hosts", Kind::NatsUrls;
    /// The number of replicas with which the stream is created on external servers.
    NATS_REPLICAS<usize>: "nats.replicas" = "1", Kind::Number(1, 5);
    /// The size limit of the stream on the hosts' servers, which then also follows the retention.
    NATS_LIMIT<u64>: "nats.limit_mib" = OFF, Kind::Number(1, 1 << 24);
    /// The OpenTelemetry collector that receives traces.
    OTLP_ENDPOINT<String>: "telemetry.otlp_endpoint" = OFF, Kind::Url;
    /// The DHCP addresses as FIRST,LAST, or `proxy` beside another DHCP server.
    BOOT_RANGE<String>: "network_boot.range" = OFF, Kind::Range;
    /// The router in DHCP leases.
    BOOT_ROUTER<String>: "network_boot.router" = OFF, Kind::Addresses;
    /// The DNS servers in DHCP leases.
    BOOT_DNS<String>: "network_boot.dns" = OFF, Kind::Addresses;
    /// The network interface of new nodes that name none.
    DEFAULT_NETWORK_INTERFACE<String>: "default_network_interface" = "noop", Kind::Network(NetworkKind::Interface);
    /// The URL of the switch service.
    SWITCH_URL<String>: "ironic_networking.url" = OFF, Kind::Network(NetworkKind::Url);
    /// The number of concurrent calls that each conductor makes for one switch.
    CALLS_PER_SWITCH<usize>: "ironic_networking.calls_per_switch" = "2", Kind::Number(1, 64);
    /// The VLANs that several projects may use.
    SHARED_VLANS<String>: "ironic_networking.shared_vlans" = OFF, Kind::Network(NetworkKind::Vlans);
    /// The VLAN of unused ports, as access/native_vlan=N.
    IDLE_VLAN<Switchport>: "ironic_networking.idle_network" = OFF, Kind::Network(NetworkKind::AccessPort);
    /// The VLAN for deployments, and the default for the other service networks.
    PROVISIONING_VLAN<Switchport>: "ironic_networking.provisioning_network" = OFF, Kind::Network(NetworkKind::Switchport);
    /// The VLAN for cleaning and staging.
    CLEANING_VLAN<Switchport>: "ironic_networking.cleaning_network" = OFF, Kind::Network(NetworkKind::Switchport);
    /// The VLAN for inspections.
    INSPECTION_VLAN<Switchport>: "ironic_networking.inspection_network" = OFF, Kind::Network(NetworkKind::Switchport);
    /// The VLAN for the start of a rescue.
    RESCUING_VLAN<Switchport>: "ironic_networking.rescuing_network" = OFF, Kind::Network(NetworkKind::Switchport);
    /// The VLAN for services.
    SERVICING_VLAN<Switchport>: "ironic_networking.servicing_network" = OFF, Kind::Network(NetworkKind::Switchport);
    /// The URL of Neutron.
    NEUTRON_URL<String>: "neutron.url" = OFF, Kind::Network(NetworkKind::Url);
    /// The TFTP server in the DHCP options of Neutron ports. If off, the conductor's host.
    NEUTRON_TFTP<String>: "neutron.tftp_server" = OFF, Kind::Network(NetworkKind::Name);
    /// The Neutron network for deployments, and the default for the other service networks.
    PROVISIONING_NETWORK<String>: "neutron.provisioning_network" = OFF, Kind::Network(NetworkKind::Name);
    /// The Neutron network for cleaning and staging.
    CLEANING_NETWORK<String>: "neutron.cleaning_network" = OFF, Kind::Network(NetworkKind::Name);
    /// The Neutron network for inspections.
    INSPECTION_NETWORK<String>: "neutron.inspection_network" = OFF, Kind::Network(NetworkKind::Name);
    /// The Neutron network for the start of a rescue.
    RESCUING_NETWORK<String>: "neutron.rescuing_network" = OFF, Kind::Network(NetworkKind::Name);
    /// The Neutron network for services.
    SERVICING_NETWORK<String>: "neutron.servicing_network" = OFF, Kind::Network(NetworkKind::Name);
    /// The interval of each host's backups; 0 disables them.
    BACKUP_INTERVAL<u64>: "backup.interval_minutes" = "720", Kind::Number(0, 525_600);
    /// The number of backups that each host keeps.
    BACKUP_KEEP<usize>: "backup.keep" = "5", Kind::Number(1, 10_000);
    /// Whether scheduled backups are compressed.
    BACKUP_COMPRESS<bool>: "backup.compress" = "true", Kind::Boolean;
    /// The S3 location to which each host copies its backups, as https://HOST/BUCKET/PREFIX.
    BACKUP_S3_URL<String>: "backup.s3_url" = OFF, Kind::Bucket;
    /// The region of that bucket.
    BACKUP_S3_REGION<String>: "backup.s3_region" = "us-east-1", Kind::Region;
    /// The login at that bucket, in the form of AWS's `credentials` file.
    BACKUP_S3_CREDENTIALS<String>: "backup.s3_credentials" = OFF, Kind::HeldByHosts;
    /// Whether agents keep running between operations. Unless set, conductors' files decide.
    FAST_TRACK<bool>: "fast_track.enabled" = "", Kind::Boolean;
    /// The HTTP proxy for requests to servers outside the site. It may have a login.
    PROXY<String>: "proxy" = OFF, Kind::Url;
    /// The hosts, domains, addresses and networks that bypass the proxy.
    NO_PROXY<String>: "no_proxy" = OFF, Kind::Text;
    /// The URL of the object store for `s3://` images.
    S3_ENDPOINT<String>: "s3.endpoint" = OFF, Kind::Network(NetworkKind::Url);
    /// The region of that store.
    S3_REGION<String>: "s3.region" = "us-east-1", Kind::Region;
    /// Whether its URLs have the bucket in the host name, as on AWS.
    S3_BUCKET_IN_HOST<bool>: "s3.bucket_in_host" = "false", Kind::Boolean;
    /// The id of its access key. Without one, only public objects can be read.
    S3_KEY_ID<String>: "s3.access_key_id" = OFF, Kind::Text;
    /// The secret of that key.
    S3_SECRET<String>: "s3.secret_access_key" = OFF, Kind::HeldByHosts;
    /// The URL of the OpenID Connect provider, as in the claim `iss`.
    OIDC_ISSUER<String>: "oidc.issuer" = OFF, Kind::Network(NetworkKind::Url);
    /// The required claim `aud`, which is also the client id for the dashboard's sign-in.
    OIDC_AUDIENCE<String>: "oidc.audience" = OFF, Kind::Text;
    /// The roles of the provider's groups, as GROUP:ROLE,GROUP:ROLE.
    OIDC_ROLES<List<String>>: "oidc.roles" = OFF, Kind::Roles;
    /// The scopes for the dashboard's sign-in.
    OIDC_SCOPES<List<String>>: "oidc.scopes" = "openid,profile", Kind::Text;
    /// The claim that holds the groups.
    OIDC_GROUPS_CLAIM<String>: "oidc.groups_claim" = "groups", Kind::Text;
    /// The claim that holds the user's name.
    OIDC_NAME_CLAIM<String>: "oidc.name_claim" = "preferred_username", Kind::Text;
    /// The claim that limits a user to a project.
    OIDC_PROJECT_CLAIM<String>: "oidc.project_claim" = OFF, Kind::Text;
    /// The client secret, for providers that require one.
    OIDC_CLIENT_SECRET<String>: "oidc.client_secret" = OFF, Kind::HeldByHosts;
    /// The provider's CA certificates (PEM), in place of the system's.
    OIDC_CA<String>: "oidc.ca" = OFF, Kind::HeldByHosts;
}

/// The settings that bound a host's storage. A new site gets them, and `doctor` recommends them to
/// an older one.
pub const FOR_NEW_SITES: [(&str, &str); 1] = [(NATS_LIMIT.name, "1024")];

/// The key of a network's VLAN. The tenant's network has none.
pub(crate) const fn vlan_key(network: Network) -> Option<Key<Switchport>> {
    match network {
        Network::Provisioning => Some(PROVISIONING_VLAN),
        Network::Cleaning => Some(CLEANING_VLAN),
        Network::Inspection => Some(INSPECTION_VLAN),
        Network::Rescuing => Some(RESCUING_VLAN),
        Network::Servicing => Some(SERVICING_VLAN),
        Network::Idle => Some(IDLE_VLAN),
        Network::Tenant => None,
    }
}

/// The definition of a setting.
///
/// # Errors
/// If there is no such key.
pub fn definition(key: &str) -> Result<&'static Definition, Invalid> {
    ALL.iter().find(|it| it.key == key).ok_or_else(|| {
        Invalid::new("key", key, "is not a site setting; `bessemer cluster settings` lists them")
    })
}

/// The first and last address of a DHCP range.
#[must_use]
pub fn address_range(text: &str) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (first, last) = text.split_once([',', '-'])?;
    Some((first.parse().ok()?, last.parse().ok()?)).filter(|(first, last)| first <= last)
}

/// A list of URLs without their logins.
#[must_use]
pub fn without_login(urls: &str) -> String {
    let strip = |url: &str| match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
        (None, Some((_, host))) => host.to_owned(),
        (_, None) => url.to_owned(),
    };
    urls.split(',').map(str::trim).map(strip).collect::<Vec<_>>().join(",")
}

impl Site {
    /// Whether events go to other NATS servers than the hosts' own.
    #[must_use]
    pub fn has_external_nats(&self) -> bool {
        matches!(self.setting(NATS_URL), Some(NatsServers::External(_)))
    }

    /// Whether they go to the hosts' own.
    #[must_use]
    pub fn has_own_nats(&self) -> bool {
        self.setting(NATS_URL) == Some(NatsServers::Hosts)
    }

    /// Those of [`FOR_NEW_SITES`] that would apply, and on which no operator has decided.
    pub fn recommended_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_external = self.has_external_nats();
        FOR_NEW_SITES.into_iter().filter(move |(key, _)| {
            self.stated(key).is_none() && !(is_external && *key == NATS_LIMIT.name)
        })
    }

    /// Sets settings as a command does, or with `None` resets them.
    pub fn set(&mut self, values: BTreeMap<String, Option<String>>) {
        for (key, value) in values {
            self.settings.remove(&key);
            self.settings
                .extend(value.map(|value| (key, Setting { value, source: Source::Command })));
        }
    }

    /// Checks that the network boot settings fit together.
    ///
    /// # Errors
    /// If one would have no effect, or a host's address would be leased.
    pub fn check_network_boot(&self) -> Result<(), Invalid> {
        let text = self.value(BOOT_RANGE.name);
        let Some((first, last)) = address_range(text) else {
            let unused =
                [BOOT_ROUTER.name, BOOT_DNS.name].into_iter().find(|key| self.value(key) != OFF);
            let reason = format!(
                "needs addresses in {BOOT_RANGE}, which is `{text}`; set those, or set this to `off`"
            );
            return unused.map_or(Ok(()), |key| Err(Invalid::new(key, self.value(key), reason)));
        };
        match self.running_hosts().find(|(_, host)| first <= host.address && host.address <= last) {
            Some((id, _)) => Err(Invalid::new(
                BOOT_RANGE.name,
                text,
                format!("includes the address of host {id}"),
            )),
            None => Ok(()),
        }
    }

    /// The first file to state a key keeps deciding it, so restarts and elections change nothing.
    pub(super) fn adopt_settings(
        &mut self,
        member: u64,
        values: BTreeMap<String, String>,
        members: &BTreeSet<u64>,
    ) {
        for setting in self.settings.values_mut().filter(|it| it.source == Source::File(member)) {
            setting.source = Source::FormerFile;
        }
        for (key, value) in values {
            let is_open = self.settings.get(&key).is_none_or(|setting| match setting.source {
                Source::Command => false,
                Source::File(other) => !members.contains(&other),
                Source::FormerFile => true,
            });
            if is_open {
                self.settings.insert(key, Setting { value, source: Source::File(member) });
            }
        }
    }
}
