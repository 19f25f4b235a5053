//! Boot interfaces: how a machine loads the deploy ramdisk.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use crate::model::json::{parse_bool, text_of};
use crate::model::{Invalid, choice};
use crate::node::{HardwareType, NodeSpec};

/// How a machine boots from something other than its disk. The names are Ironic's, and are stored.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum BootInterface {
    /// For simulated machines: the simulation determines how they boot.
    Fake,
    /// The BMC presents an ISO as a virtual CD.
    RedfishVirtualMedia,
    /// DHCP and PXE load iPXE, which requests a script from a conductor.
    Ipxe,
    /// DHCP supplies the URL of an EFI program, which the firmware downloads (UEFI 2.10, 24.7).
    Http,
}

impl NodeSpec {
    /// Whether the site's own boot server, and not a conductor, supplies the agent.
    ///
    /// # Errors
    /// [`Invalid`] if the value is neither true nor false.
    pub fn has_external_boot_server(&self) -> Result<bool, Invalid> {
        let Some(text) = self.driver_info.get("external_boot_server").and_then(text_of) else {
            return Ok(false);
        };
        let invalid = |reason| Invalid::new("driver_info.external_boot_server", &text, reason);
        match parse_bool(&text) {
            None => Err(invalid("must be true or false")),
            Some(true) if self.boot_interface().is_virtual_media() => Err(invalid(
                "needs the boot interface `ipxe` or `http`; for virtual media, remove it and set \
                 driver_info.deploy_iso",
            )),
            Some(is_external) => Ok(is_external),
        }
    }
}

impl BootInterface {
    /// Whether it boots from a virtual CD drive.
    #[must_use]
    pub const fn is_virtual_media(self) -> bool {
        matches!(self, Self::Fake | Self::RedfishVirtualMedia)
    }

    /// The interfaces that a hardware type supports, the default first. IPMI has no virtual media
    /// and no boot device for HTTP.
    #[must_use]
    pub fn supported_by(driver: &str) -> &'static [Self] {
        match HardwareType::named(driver) {
            Some(HardwareType::Fake) => &[Self::Fake],
            Some(HardwareType::Ipmi) => &[Self::Ipxe],
            Some(HardwareType::ManualManagement) => &[Self::Ipxe, Self::Http],
            Some(HardwareType::Redfish | HardwareType::Idrac) | None => {
                &[Self::RedfishVirtualMedia, Self::Ipxe, Self::Http]
            }
        }
    }

    /// The default interface of a hardware type.
    #[must_use]
    pub fn default_of(driver: &str) -> Self {
        Self::supported_by(driver).first().copied().unwrap_or(Self::Fake)
    }

    /// Checks that a hardware type supports this interface.
    ///
    /// # Errors
    /// [`Invalid`] listing the supported interfaces.
    pub fn check_supported_by(self, driver: &str) -> Result<(), Invalid> {
        let supported = Self::supported_by(driver);
        if supported.contains(&self) {
            return Ok(());
        }
        let reason = format!(
            "is not supported by hardware type `{driver}`; available: {}",
            choice::names(supported)
        );
        Err(Invalid::new("boot_interface", self.into_str(), reason))
    }

    /// Whether the machine can boot a user's ISO. With `http`, the DHCP server names one program
    /// for all machines.
    #[must_use]
    pub const fn boots_iso(self) -> bool {
        !matches!(self, Self::Http)
    }

    /// Whether the machine can boot a user's kernel and ramdisk.
    #[must_use]
    pub const fn boots_kernel(self) -> bool {
        !matches!(self, Self::Http)
    }
}

impl FromStr for BootInterface {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("boot_interface", text)
    }
}
