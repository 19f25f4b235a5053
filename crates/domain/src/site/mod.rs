//! The data that must be the same on all hosts: settings, hosts, tokens, image names and pins.
//!
//! A [`SiteCommand`] is decided into changes, each of which sets or removes one entry. A process reads
//! settings through its [`Configuration`], in which a command precedes the process's own file, that
//! precedes other members' files, and the default comes last.

mod change;
mod command;
mod configuration;
pub(crate) mod decide;
pub(crate) mod grants;
mod hosts;
mod images;
mod network_settings;
mod outside;
mod setting_kinds;
mod setting_values;
pub mod settings;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::change::SiteChange;
pub use self::command::SiteCommand;

pub use self::configuration::{Configuration, Origin};
pub use self::hosts::{
    Credential, Host, HostState, Issuer, JoinToken, Phase, Reboot, Rotation, SLOTS, Service, ports,
};
pub use self::images::ImageName;
pub use self::outside::OF_SETTINGS;
pub use self::setting_values::{List, NatsServers};
pub use self::settings::{Setting, Source};
pub use self::tokens::{Grant, Token};

/// The site's data in the ledger. It holds no key or password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    /// The settings that are not at their default, by key.
    pub settings: BTreeMap<String, Setting>,
    /// The hosts that `bessemer init` has set up, by member id. Retired ones stay.
    pub hosts: BTreeMap<u64, Host>,
    /// The hosts that run each service. A replacement takes the position of a retired host.
    pub slots: BTreeMap<Service, Vec<u64>>,
    /// Access tokens, by SHA-256.
    pub tokens: BTreeMap<String, Token>,
    /// Join tokens, by SHA-256.
    pub join_tokens: BTreeMap<String, JoinToken>,
    /// The latest rotation of each credential.
    pub rotations: BTreeMap<Credential, Rotation>,
    /// The id of the authority's last complete rotation before a restore,
    /// which clears `rotations`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_authority_rotation: Option<String>,
    /// The image that each name refers to.
    pub image_names: BTreeMap<String, ImageName>,
    /// Pins by image id. `false` stays until every cache has dropped its pin.
    pub image_pins: BTreeMap<String, bool>,
    /// The URLs of the caches that missed an eviction, by image id.
    pub pending_evictions: BTreeMap<String, BTreeSet<String>>,
}
