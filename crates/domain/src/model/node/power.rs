//! Power: as seen and as asked for.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::choice;
use crate::model::{Invalid, Timestamp};

/// How long a power change may take before it is given up; the slowest servers take minutes to shut down.
pub(crate) const POWER_CHANGE_LIMIT: Duration = Duration::from_secs(600);

/// What the hardware says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerState {
    /// Running.
    On,
    /// Not running.
    Off,
}

impl PowerState {
    /// What is asked for to have a machine in it.
    pub(crate) const fn target(self) -> PowerTarget {
        match self {
            Self::On => PowerTarget::On,
            Self::Off => PowerTarget::Off,
        }
    }
}

/// Why a power state is another one than before. Names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerCause {
    /// It was asked for.
    #[default]
    Request,
    /// Somebody pressed the button, the power failed, or what runs on the machine shut it down.
    Outside,
}

impl PowerCause {
    /// Whether it was asked for. Events of that kind were there first, and say nothing of it.
    pub(crate) const fn is_request(&self) -> bool {
        matches!(self, Self::Request)
    }
}

/// What can be asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerTarget {
    /// Start it.
    On,
    /// Stop it, at once.
    Off,
    /// Stop it and start it.
    Reboot,
    /// Ask what runs on it to shut down.
    SoftOff,
    /// Ask what runs on it to shut down, then start it.
    SoftReboot,
    /// Send it a non-maskable interrupt: what runs on it writes a dump, if it is set up to.
    Nmi,
}

impl PowerTarget {
    /// The state it is in when that is done.
    #[must_use]
    pub const fn state(self) -> PowerState {
        match self {
            Self::On | Self::Reboot | Self::SoftReboot | Self::Nmi => PowerState::On,
            Self::Off | Self::SoftOff => PowerState::Off,
        }
    }
}

impl fmt::Display for PowerTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::On => "on",
            Self::Off => "off",
            Self::Reboot => "reboot",
            Self::SoftOff => "soft off",
            Self::SoftReboot => "soft reboot",
            Self::Nmi => "nmi",
        })
    }
}

/// What a machine boots when it is switched on, this once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BootOnce {
    /// What the network has for it.
    Network,
    /// Its disk.
    Disk,
    /// The menus of its firmware.
    Setup,
}

impl BootOnce {
    /// All there are.
    pub const ALL: &'static [Self] = &[Self::Network, Self::Disk, Self::Setup];

    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Disk => "disk",
            Self::Setup => "setup",
        }
    }
}

impl FromStr for BootOnce {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("boot_device", text, Self::ALL, Self::as_str)
    }
}

/// A power change in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerRequest {
    /// To what.
    pub target: PowerTarget,
    /// What it boots then; what it would anyway, when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_device: Option<BootOnce>,
    /// Since when.
    pub since: Timestamp,
    /// When it is given up.
    pub until: Timestamp,
    /// Whether it must not be carried out again: a conductor was about to do so, which nobody could see of the machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_begun: bool,
}

/// A node's power.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Power {
    /// As last seen; none before the first look.
    pub state: Option<PowerState>,
    /// The change in progress, if any.
    pub request: Option<PowerRequest>,
}
