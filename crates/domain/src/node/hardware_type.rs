//! The kinds of machines that conductors can drive.

use strum::{EnumString, IntoStaticStr, VariantArray};

use super::NodeSpec;

/// A hardware type. Nodes and conductors store the name, which may belong to a type that only a
/// later version knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumString, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum HardwareType {
    /// A Redfish BMC.
    Redfish,
    /// Dell's Redfish BMC.
    Idrac,
    /// An IPMI BMC.
    Ipmi,
    /// No BMC: a person switches the power.
    ManualManagement,
    /// A simulated machine.
    Fake,
}

impl HardwareType {
    /// The hardware type with this name, if any.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// The name in Ironic's API.
    #[must_use]
    pub const fn ironic_name(self) -> &'static str {
        if matches!(self, Self::Fake) { "fake-hardware" } else { self.into_str() }
    }

    /// The type with this name in Ironic's API or in ours.
    #[must_use]
    pub fn named_in_ironic(name: &str) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|it| it.ironic_name() == name || it.into_str() == name)
    }

    /// The prefix of the BMC's keys in `driver_info`; `None` if there is no BMC.
    #[must_use]
    pub const fn key_prefix(self) -> Option<&'static str> {
        match self {
            Self::Redfish | Self::Idrac => Some("redfish"),
            Self::Ipmi => Some("ipmi"),
            Self::ManualManagement | Self::Fake => None,
        }
    }

    /// Whether the machine has a BMC.
    #[must_use]
    pub const fn has_bmc(self) -> bool {
        self.key_prefix().is_some()
    }

    /// Whether the BMC's protocol is Redfish.
    #[must_use]
    pub const fn is_redfish(self) -> bool {
        match self {
            Self::Redfish | Self::Idrac => true,
            Self::Ipmi | Self::ManualManagement | Self::Fake => false,
        }
    }
}

impl NodeSpec {
    /// The type that `driver` names; `None` if this version does not know it.
    #[must_use]
    pub fn hardware_type(&self) -> Option<HardwareType> {
        HardwareType::named(&self.driver)
    }

    /// Whether the machine is simulated.
    #[must_use]
    pub fn is_fake(&self) -> bool {
        self.hardware_type() == Some(HardwareType::Fake)
    }
}
