//! Firmware versions and settings, and changes to the settings.

use serde_json::{Map, Value};

use crate::BmcSettings;
use crate::component::{Component, select};

/// A machine's firmware, as its BMC reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Firmware {
    /// BIOS settings by name: strings, numbers and booleans.
    pub bios: Map<String, Value>,
    /// Whether Secure Boot is enabled; `None` if it is not reported.
    pub secure_boot: Option<bool>,
    /// Each instance that has a version.
    pub components: Vec<Component>,
    /// The BMC's own settings.
    pub bmc_settings: BmcSettings,
}

impl Firmware {
    /// The instances that a name, a slot or an id selects.
    #[must_use]
    pub fn select(&self, name: &str) -> Vec<&Component> {
        select(&self.components, name)
    }
}

/// The changes that wait for the next boot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PendingSettings {
    /// Some BMCs list every setting, and others only those that were changed.
    pub bios: Map<String, Value>,
    /// Whether the running system was booted with another state of Secure Boot than is set.
    pub has_secure_boot: bool,
}

/// A change of settings, which takes effect at the next boot.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FirmwareChange<'a> {
    /// Changes these BIOS settings, and replaces their pending values.
    Bios(&'a Map<String, Value>),
    /// Resets the BIOS to its factory defaults.
    ResetBios,
    /// Enables or disables Secure Boot.
    SecureBoot(bool),
}

/// A task of the BMC that ends only after the machine has restarted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedTask(pub(crate) String);

/// A URL fragment, which is stored with the path and never sent.
const PREPARATION: &str = "#preparation";

impl StagedTask {
    /// The task at a path that [`Self::into_path`] returned.
    #[must_use]
    pub const fn at(path: String) -> Self {
        Self(path)
    }

    pub(crate) fn preparation(path: &str) -> Self {
        Self(format!("{path}{PREPARATION}"))
    }

    /// Whether the task only prepares the requested change, so that the request must be repeated.
    #[must_use]
    pub fn is_preparation(&self) -> bool {
        self.0.ends_with(PREPARATION)
    }

    /// The task's path at the BMC.
    #[must_use]
    pub fn into_path(self) -> String {
        self.0
    }
}

/// An operation on the BMC itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upkeep {
    /// Deletes all jobs from a Dell BMC's queue.
    ClearJobs,
    /// Restarts the BMC, and waits until it is back.
    Restart,
    /// Removes all power from a machine that is off, also the BMC's, and waits until that is back.
    CyclePower,
}

/// An operation on the subscriptions by which a BMC sends its events to a URL.
#[derive(Debug, Clone, Copy)]
pub enum Subscriptions<'a> {
    /// Lists them.
    List,
    /// Reads the one with this id.
    Get(&'a str),
    /// Creates one with these properties of Redfish's `EventDestination`.
    Create(&'a Map<String, Value>),
    /// Deletes the one with this id.
    Delete(&'a str),
}
