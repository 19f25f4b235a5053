//! The site settings that a member's file states.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_domain::Invalid;
use bessemer_domain::site::{Site, settings};
use bessemer_runtime::config::{ConfigError, Settings};
use serde::{Deserialize, Serialize};

use super::Config;

/// A follower waits for the leader's lease to end, and then for a random time up to the same
/// length. This is the lease's share of the shortest total wait.
const LEASE_PERCENT: u32 = 65;

/// Keeps that random wait longer than two heartbeats.
const HEARTBEATS_PER_ELECTION_MIN: u64 = 6;

/// The `[raft]` table.
#[derive(Debug, Clone, Copy, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftConfig {
    /// The interval of the leader's heartbeats. If unset: the site's, at first 100.
    pub heartbeat_milliseconds: Option<u32>,
    /// The least silence after which voters elect a new leader. If unset: the site's, at first
    /// 1000.
    pub election_timeout_milliseconds: Option<u32>,
}

/// The `[cleaning]` table.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct CleaningConfig {
    /// The runbook that automated cleaning runs in addition to the erase steps.
    pub runbook: Option<String>,
    /// The runbooks for some resource classes, as CLASS:RUNBOOK,CLASS:RUNBOOK.
    pub runbook_by_resource_class: Option<String>,
    /// Whether a node needs one of the runbook's traits to be cleaned with it.
    pub runbook_validate_traits: Option<bool>,
}

impl Config {
    /// Reads a member's file.
    ///
    /// # Errors
    /// As [`Settings::config`].
    pub fn read(file: &Settings) -> Result<Self, ConfigError> {
        let stated =
            settings::ALL.iter().map(|it| it.key).filter(|key| file.contains(key)).collect();
        Ok(Self { stated, ..file.config()? })
    }

    /// The site settings that the file states.
    pub(crate) fn file_settings(&self) -> Result<BTreeMap<String, String>, Invalid> {
        let defaults = Self::new(0, "", Vec::new()).site_settings();
        let mut values = self.site_settings();
        values.retain(|key, value| self.stated.contains(key) || defaults.get(key) != Some(value));
        let number = |value: Option<u32>| value.map(|it| it.to_string());
        let flag = |value: Option<bool>| value.map(|it| it.to_string());
        for (key, value) in [
            (settings::BOOT_SECONDS.name, number(self.boot_seconds)),
            (settings::HEARTBEAT.name, number(self.raft.heartbeat_milliseconds)),
            (settings::ELECTION_TIMEOUT.name, number(self.raft.election_timeout_milliseconds)),
            (settings::AUTOMATIC_LESSEE.name, flag(self.automatic_lessee)),
            (settings::AUTOMATED_CLEAN.name, flag(self.automated_clean)),
            (settings::RUNBOOK.name, self.cleaning.runbook.clone()),
            (settings::RUNBOOK_BY_CLASS.name, self.cleaning.runbook_by_resource_class.clone()),
            (settings::RUNBOOK_TRAITS.name, flag(self.cleaning.runbook_validate_traits)),
        ] {
            if let Some(value) = value {
                values.insert(key, settings::definition(key)?.parse(&value)?);
            }
        }
        let values = values.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Timing::of(&Site::default(), &values).check()?;
        Ok(values)
    }

    fn site_settings(&self) -> BTreeMap<&'static str, String> {
        let number = |value: Option<u32>| value.map(|it| it.to_string());
        let interfaces: Vec<_> =
            self.enabled_deploy_interfaces.iter().map(|it| it.into_str()).collect();
        let values = [
            (settings::ERASE_DEVICES.name, Some(self.erase_devices.to_string())),
            (settings::ERASE_PRIORITY.name, number(self.deploy.erase_devices_priority)),
            (settings::METADATA_PRIORITY.name, number(self.deploy.erase_devices_metadata_priority)),
            (settings::DEPLOY_INTERFACES.name, Some(interfaces.join(","))),
            (
                settings::DOWNLOAD_SOURCE.name,
                Some(self.agent.image_download_source.into_str().to_owned()),
            ),
            (settings::DISCOVERY_DRIVER.name, self.discovery_driver.clone()),
            (settings::EVENT_RETENTION.name, number(self.event_retention_days.map(u32::from))),
            (settings::CONDUCTOR_LEASE.name, number(Some(self.conductor_lease_milliseconds))),
            (
                settings::OTLP_ENDPOINT.name,
                self.telemetry.otlp_endpoint.as_deref().map(settings::without_login),
            ),
        ];
        values.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// The keys that stay in files, and that `doctor` compares between members.
    pub(crate) fn access_settings(&self) -> impl Iterator<Item = (String, String)> {
        let keys = [
            ("oidc", self.oidc.is_some()),
            ("rest_keystone", self.rest_keystone.is_some()),
            ("rest_htpasswd_file", self.rest_htpasswd_file.is_some()),
            ("secret_keys_file", self.secret_keys_file.is_some()),
        ];
        keys.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| (key.into(), "set".into()))
    }
}

/// Raft's timing, in milliseconds.
pub(crate) struct Timing {
    heartbeat: u64,
    election: u64,
}

impl Timing {
    pub(crate) fn of(site: &Site, file: &BTreeMap<String, String>) -> Self {
        let value = |key| site.configuration(file).get(key).unwrap_or(0);
        Self { heartbeat: value(settings::HEARTBEAT), election: value(settings::ELECTION_TIMEOUT) }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.election >= self.heartbeat * HEARTBEATS_PER_ELECTION_MIN {
            return Ok(());
        }
        let reason = format!(
            "must be at least {HEARTBEATS_PER_ELECTION_MIN} times {}, which is {}",
            settings::HEARTBEAT.name,
            self.heartbeat
        );
        Err(Invalid::new(settings::ELECTION_TIMEOUT.name, &self.election.to_string(), reason))
    }

    pub(crate) fn apply(&self, config: &mut bessemer_ledger::Config) {
        // One value may come from a command and the other from a file. The member must start.
        if let Err(error) = self.check() {
            tracing::warn!(%error, "using a longer election timeout");
        }
        let election =
            Duration::from_millis(self.election.max(self.heartbeat * HEARTBEATS_PER_ELECTION_MIN));
        let lease = election * LEASE_PERCENT / 100;
        config.heartbeat_interval = Duration::from_millis(self.heartbeat);
        config.election_timeout = election - lease..lease;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_settings_are_those_of_the_file_and_the_ledger() {
        let defaults = bessemer_ledger::Config::new(1.into(), "", BTreeMap::new());
        let mut config = defaults.clone();
        Timing::of(&Site::default(), &BTreeMap::new()).apply(&mut config);
        assert_eq!(config.heartbeat_interval, defaults.heartbeat_interval);
        assert_eq!(config.election_timeout, defaults.election_timeout);

        let mut of_file = Config::new(1, "", Vec::new()).site_settings();
        of_file.remove(settings::DEPLOY_INTERFACES.name);
        for (key, value) in of_file {
            assert_eq!(Site::default().value(key), value, "{key}");
        }
    }
}
