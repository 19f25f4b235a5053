//! Observed and requested power state.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::model::{Invalid, Timestamp, choice};

/// Timeout of a power change. The slowest servers take minutes to shut down.
pub(crate) const POWER_CHANGE_LIMIT: Duration = Duration::from_secs(600);

/// The power state that the hardware reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerState {
    /// Powered on.
    On,
    /// Powered off.
    Off,
}

impl PowerState {
    /// The target that puts a machine into this state.
    pub(crate) const fn target(self) -> PowerTarget {
        match self {
            Self::On => PowerTarget::On,
            Self::Off => PowerTarget::Off,
        }
    }
}

/// The cause of a change of power state. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerCause {
    /// The change was requested.
    #[default]
    Request,
    /// An external cause: the power button, a power failure, or a shutdown by the operating system.
    Outside,
}

impl PowerCause {
    /// Whether the change was requested. Events omit this cause, because they predate the field.
    pub(crate) const fn is_request(&self) -> bool {
        matches!(self, Self::Request)
    }
}

/// A power action that can be requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PowerTarget {
    /// Power on.
    On,
    /// Power off immediately.
    Off,
    /// Power off, then on.
    Reboot,
    /// Request a graceful shutdown.
    SoftOff,
    /// Request a graceful shutdown, then power on.
    SoftReboot,
    /// Send a non-maskable interrupt. The operating system writes a dump, if configured to.
    Nmi,
    /// Request a graceful shutdown, and power off if that takes too long.
    ShutDown,
}

impl PowerTarget {
    /// The power state after the action.
    #[must_use]
    pub const fn state(self) -> PowerState {
        match self {
            Self::On | Self::Reboot | Self::SoftReboot | Self::Nmi => PowerState::On,
            Self::Off | Self::SoftOff | Self::ShutDown => PowerState::Off,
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
            Self::ShutDown => "shut down",
        })
    }
}

/// The boot device for the next power-on only.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum BootOnce {
    /// The network.
    Network,
    /// The local disk.
    Disk,
    /// The firmware's setup menu.
    Setup,
}

impl FromStr for BootOnce {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("boot_device", text)
    }
}

/// A power change in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerRequest {
    /// The requested action.
    pub target: PowerTarget,
    /// The one-time boot device; if unset, the machine boots as usual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_device: Option<BootOnce>,
    /// When it was requested.
    pub since: Timestamp,
    /// When it times out.
    pub until: Timestamp,
    /// Whether the action must not be repeated: a conductor was about to send it, and the machine
    /// does not show whether it arrived.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_begun: bool,
}

/// A node's power state and pending change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Power {
    /// The last observed state; `None` before the first observation.
    pub state: Option<PowerState>,
    /// The change in progress, if any.
    pub request: Option<PowerRequest>,
}
