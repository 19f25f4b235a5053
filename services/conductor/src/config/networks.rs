//! The logins at the services that control the switches.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The `[ironic_networking]` table.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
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
