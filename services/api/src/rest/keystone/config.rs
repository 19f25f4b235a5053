//! The `[rest_keystone]` table: Keystone's URL, the service account, and the mapping of roles and
//! projects.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The `[rest_keystone]` table. Keys shared with OpenStack's `[keystone_authtoken]` have the same
/// names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KeystoneConfig {
    /// Keystone's URL, such as `https://keystone.example.org:5000`, with or without `/v3`.
    pub auth_url: String,
    /// Keystone's URL for callers without a token, if it differs from `auth_url`.
    #[serde(default)]
    pub www_authenticate_uri: Option<String>,
    /// CA certificates (PEM) for Keystone. If unset, the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The service user, which needs the role `service` or `admin` to validate tokens.
    #[serde(default)]
    pub username: Option<String>,
    /// The service user's domain.
    #[serde(default = "default_domain")]
    pub user_domain_name: String,
    /// File with the service user's password, read at each sign-in.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// The service user's project.
    #[serde(default = "service_project")]
    pub project_name: String,
    /// That project's domain, and that of `system_projects`.
    #[serde(default = "default_domain")]
    pub project_domain_name: String,
    /// Id of an application credential, instead of a user and password.
    #[serde(default)]
    pub application_credential_id: Option<String>,
    /// File with the application credential's secret.
    #[serde(default)]
    pub application_credential_secret_file: Option<PathBuf>,
    /// Roles of services that act for a user. With such a token in `X-Service-Token`, the user's
    /// token may be expired.
    #[serde(default = "default_service_token_roles")]
    pub service_token_roles: Vec<String>,
    /// How long a validated token is cached. A revoked token can stay valid for this long.
    #[serde(default = "default_cache_seconds")]
    pub token_cache_seconds: u32,
    /// Projects, by name or id, whose users see all nodes, like system-scoped users. Others see the
    /// nodes that their project owns or leases.
    #[serde(default = "default_system_projects")]
    pub system_projects: Vec<String>,
    /// Maps Keystone roles to `admin`, `operator` or `reader`. The highest applies.
    #[serde(default = "default_roles")]
    pub roles: BTreeMap<String, String>,
}

fn default_domain() -> String {
    "Default".to_owned()
}

fn service_project() -> String {
    "service".to_owned()
}

/// The default of other OpenStack services.
const fn default_cache_seconds() -> u32 {
    300
}

fn default_service_token_roles() -> Vec<String> {
    vec!["service".to_owned()]
}

fn default_system_projects() -> Vec<String> {
    vec![service_project()]
}

fn default_roles() -> BTreeMap<String, String> {
    [
        ("admin", "admin"),
        ("manager", "operator"),
        ("member", "operator"),
        ("service", "operator"),
        ("reader", "reader"),
    ]
    .map(|(theirs, ours)| (theirs.to_owned(), ours.to_owned()))
    .into()
}
