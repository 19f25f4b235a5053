//! The firmware that manifests ask of a machine.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The firmware of a machine, and when a deployed machine may be restarted for it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct HostFirmware {
    pub(crate) work: FirmwareWork,
    pub(crate) for_settings: Servicing,
    pub(crate) for_updates: Servicing,
}

/// When a deployed machine is serviced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Servicing {
    #[default]
    Never,
    /// When it is off, and is to be switched on.
    AtPowerOn,
    Now,
}

/// BIOS settings and images for one cleaning or service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct FirmwareWork {
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) updates: Vec<FirmwareUpdate>,
}

/// An image, in the form that both Metal3 and the step `firmware.update` take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FirmwareUpdate {
    pub(crate) component: String,
    pub(crate) url: String,
}

impl FirmwareWork {
    pub(crate) fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.updates.is_empty()
    }
}

impl fmt::Display for FirmwareWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = Vec::from_iter(self.settings.keys().map(String::as_str)).join(", ");
        let components = Vec::from_iter(self.updates.iter().map(|it| &*it.component)).join(", ");
        match (self.settings.is_empty(), self.updates.is_empty()) {
            (false, false) => write!(f, "set {settings} in its BIOS, and flash {components}"),
            (false, true) => write!(f, "set {settings} in its BIOS"),
            (true, _) => write!(f, "flash {components}"),
        }
    }
}
