//! The keys of a conductor's file that are newer than its `Config`.

use std::net::IpAddr;
use std::path::PathBuf;

use bessemer_runtime::config::{ConfigError, Settings, secret};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::config::Config;
use crate::logs::LogsConfig;

/// An unusable `[ironic_networking]` or `[neutron]`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OptionsError {
    #[error("[ironic_networking] needs username and password_file, or neither")]
    SwitchLogin,
    #[error("[neutron] needs auth_url, username and password_file, or none")]
    NeutronLogin,
    #[error("neutron.auth_url must be a URL such as https://HOST:5000")]
    AuthUrl,
    #[error("{table}.password_file: {cause}")]
    Password { table: &'static str, cause: String },
    #[error("{table}.{error}")]
    Authority { table: &'static str, error: String },
}

/// Further keys of a conductor's file.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Options {
    /// The id from `bessemer cluster status`. Processes of any other site are refused. If unset,
    /// the conductor keeps to the first site that it meets.
    pub cluster_id: Option<Uuid>,
    /// This host's address on the BMCs' network, if they cannot reach `http.listen`. The files of
    /// `[http]` and `[http.https]` are also served there, and BMCs get URLs with this address.
    pub bmc_address: Option<IpAddr>,
    /// The URL of an HTTP proxy for the health URLs of rollouts and for kickstart templates.
    pub proxy: Option<String>,
    /// Hosts, domains (with subdomains), addresses and networks that bypass `proxy`.
    pub no_proxy: Vec<String>,
    /// The login at the switch service. Its URL is the site setting `ironic_networking.url`.
    pub ironic_networking: SwitchServiceConfig,
    /// The login at Neutron. Its URL is the site setting `neutron.url`.
    pub neutron: NeutronConfig,
    /// The logs of operations.
    pub logs: LogsConfig,
}

/// The `[ironic_networking]` table.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct SwitchServiceConfig {
    /// The user for basic authentication, with `password_file`. If unset, no login is sent.
    pub username: Option<String>,
    /// A file with the user's password. It is read for each call.
    pub password_file: Option<PathBuf>,
    /// CA certificates (PEM) for the service. If unset, the system's.
    pub ca_file: Option<PathBuf>,
}

/// The `[neutron]` table.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct NeutronConfig {
    /// Keystone's URL, with `username` and `password_file`. If unset, no token is sent.
    pub auth_url: Option<String>,
    /// A user with the role `service`.
    pub username: Option<String>,
    /// A file with the user's password. It is read for each login.
    pub password_file: Option<PathBuf>,
    /// The user's domain.
    pub user_domain_name: String,
    /// The project in which the user has the role.
    pub project_name: String,
    /// The project's domain.
    pub project_domain_name: String,
    /// CA certificates (PEM) for Keystone and Neutron. If unset, the system's.
    pub ca_file: Option<PathBuf>,
}

impl Default for NeutronConfig {
    fn default() -> Self {
        Self {
            auth_url: None,
            username: None,
            password_file: None,
            user_domain_name: "Default".to_owned(),
            project_name: "service".to_owned(),
            project_domain_name: "Default".to_owned(),
            ca_file: None,
        }
    }
}

impl Options {
    /// Reads all keys of a conductor's file.
    ///
    /// # Errors
    /// As [`Settings::config`].
    pub fn read(file: &Settings) -> Result<(Config, Self), ConfigError> {
        file.split(&[
            "cluster_id",
            "bmc_address",
            "proxy",
            "no_proxy",
            "ironic_networking",
            "neutron",
            "logs",
        ])
    }

    /// Checks that each login is complete, and that its files can be used.
    pub(crate) fn check(&self) -> Result<(), OptionsError> {
        let Self { ironic_networking: switches, neutron, .. } = self;
        if switches.username.is_some() != switches.password_file.is_some() {
            return Err(OptionsError::SwitchLogin);
        }
        let has_url = neutron.auth_url.is_some();
        if [neutron.username.is_some(), neutron.password_file.is_some()] != [has_url; 2] {
            return Err(OptionsError::NeutronLogin);
        }
        if let Some(url) = &neutron.auth_url
            && !reqwest::Url::parse(url).is_ok_and(|it| ["http", "https"].contains(&it.scheme()))
        {
            return Err(OptionsError::AuthUrl);
        }
        for (table, password_file, ca_file) in [
            ("ironic_networking", &switches.password_file, &switches.ca_file),
            ("neutron", &neutron.password_file, &neutron.ca_file),
        ] {
            let password = password_file.as_deref().map(secret).transpose();
            password.map_err(|it| OptionsError::Password {
                table,
                cause: bessemer_runtime::chain(&it),
            })?;
            let roots = ca_file.as_deref().map(super::endpoint::trusting).transpose();
            roots.map_err(|error| OptionsError::Authority { table, error: error.to_string() })?;
        }
        Ok(())
    }
}
