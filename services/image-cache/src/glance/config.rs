//! The `[glance]` table of the configuration.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The service account with which the cache reads Glance. The keys are those of keystoneauth.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct GlanceConfig {
    /// Keystone's URL, with or without `/v3`.
    pub auth_url: String,
    /// The user.
    pub username: String,
    /// A file with the user's password.
    pub password_file: PathBuf,
    /// The project to which tokens are scoped.
    pub project_name: String,
    /// The user's domain.
    #[serde(default = "default_domain")]
    pub user_domain_name: String,
    /// The project's domain.
    #[serde(default = "default_domain")]
    pub project_domain_name: String,
    /// Glance's URL. Unset, it is taken from Keystone's catalog.
    pub endpoint_override: Option<String>,
    /// The catalog interface to use. Unset: `internal`, or else `public`.
    pub interface: Option<String>,
    /// The catalog region to use. Unset: any.
    pub region_name: Option<String>,
    /// Temporary URLs for `image_download_source = swift`; unset, that source is refused.
    pub swift: Option<SwiftConfig>,
}

/// The Swift account in which Glance stores its images. The keys are Ironic's `[glance] swift_*` options.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SwiftConfig {
    /// Swift's URL as machines reach it, without version and account. For RadosGW it ends with `/swift`.
    pub endpoint_url: String,
    /// The account. Unset: `AUTH_` and the id of the cache's project. Empty: the URL has no account, as with RadosGW.
    pub account: Option<String>,
    /// Glance's `swift_store_container`.
    #[serde(default = "default_container")]
    pub container: String,
    /// Glance's `swift_store_multiple_containers_seed`.
    #[serde(default)]
    pub multiple_containers_seed: usize,
    /// A file with the account's temporary URL key.
    pub temp_url_key_file: PathBuf,
    /// How long a download may start after its URL was signed.
    #[serde(default = "default_duration")]
    pub duration_seconds: u64,
}

fn default_domain() -> String {
    "Default".to_owned()
}

fn default_container() -> String {
    "glance".to_owned()
}

const fn default_duration() -> u64 {
    1200
}
