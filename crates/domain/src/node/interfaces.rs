//! Ironic's hardware interfaces other than `deploy`, and the implementations that each hardware
//! type accepts.

use strum::VariantArray;

use super::{HardwareType, NodeSpec};
use crate::boot::BootInterface;
use crate::deployment::DeployInterface;
use crate::model::Invalid;

const FAKE: &[HardwareType] = &[HardwareType::Fake];
const IPMI: &[HardwareType] = &[HardwareType::Ipmi];
const REDFISH: &[HardwareType] = &[HardwareType::Redfish, HardwareType::Idrac];
const IDRAC: &[HardwareType] = &[HardwareType::Idrac];
const MANUAL: &[HardwareType] = &[HardwareType::ManualManagement];
const BMCS: &[HardwareType] = &[HardwareType::Ipmi, HardwareType::Redfish, HardwareType::Idrac];
/// Every hardware type.
const ALL: &[HardwareType] = &[];

/// Kind, implementation and hardware types. The first matching row is the default.
const IMPLEMENTATIONS: &[(&str, &str, &[HardwareType])] = &[
    ("bios", "fake", FAKE),
    ("bios", "idrac-redfish", IDRAC),
    ("bios", "redfish", REDFISH),
    ("bios", "no-bios", ALL),
    ("console", "fake", FAKE),
    ("console", "no-console", ALL),
    ("console", "ipmitool-socat", BMCS),
    ("firmware", "fake", FAKE),
    ("firmware", "redfish", REDFISH),
    ("firmware", "no-firmware", ALL),
    ("inspect", "fake", FAKE),
    ("inspect", "agent", ALL),
    ("inspect", "idrac-redfish", IDRAC),
    ("inspect", "redfish", REDFISH),
    ("inspect", "no-inspect", ALL),
    ("management", "fake", FAKE),
    ("management", "ipmitool", IPMI),
    ("management", "idrac-redfish", IDRAC),
    ("management", "redfish", REDFISH),
    ("management", "noop", ALL),
    ("management", "fake", MANUAL),
    ("network", "noop", ALL),
    ("network", "ironic-networking", ALL),
    ("network", "neutron", ALL),
    ("network", "flat", ALL),
    ("power", "fake", FAKE),
    ("power", "fake", MANUAL),
    ("power", "ipmitool", IPMI),
    ("power", "idrac-redfish", IDRAC),
    ("power", "redfish", REDFISH),
    ("raid", "fake", FAKE),
    ("raid", "agent", ALL),
    ("raid", "idrac-redfish", IDRAC),
    ("raid", "redfish", ALL),
    ("raid", "no-raid", ALL),
    ("rescue", "fake", FAKE),
    ("rescue", "agent", ALL),
    ("rescue", "no-rescue", ALL),
    ("storage", "noop", ALL),
    ("storage", "fake", FAKE),
    ("vendor", "fake", FAKE),
    ("vendor", "idrac-redfish", IDRAC),
    ("vendor", "redfish", REDFISH),
    ("vendor", "no-vendor", ALL),
    ("vendor", "ipmitool", IPMI),
];

/// Ironic's aliases for boot interfaces. A node stores the alias under the kind `boot`.
pub const BOOT_ALIASES: &[(&str, BootInterface)] = &[
    ("idrac-redfish-virtual-media", BootInterface::RedfishVirtualMedia),
    // The same ISOs, which the firmware loads by UEFI HTTP boot.
    ("redfish-https", BootInterface::RedfishVirtualMedia),
    ("pxe", BootInterface::Ipxe),
    ("http-ipxe", BootInterface::Http),
];

/// The implementations of one kind of interface that a hardware type accepts, the default first.
pub fn implementations<'a>(
    driver: &'a str,
    kind: &'a str,
) -> impl Iterator<Item = &'static str> + 'a {
    IMPLEMENTATIONS
        .iter()
        .filter(move |(its_kind, _, drivers)| {
            *its_kind == kind
                && (drivers.is_empty() || drivers.iter().any(|it| it.into_str() == driver))
        })
        .map(|(_, name, _)| *name)
}

impl NodeSpec {
    /// The implementation of an interface, such as `inspect`: the chosen one, or the hardware
    /// type's default.
    #[must_use]
    pub fn interface(&self, kind: &str) -> &str {
        let default = || implementations(&self.driver, kind).next().unwrap_or("noop");
        self.interfaces.get(kind).map_or_else(|| default(), String::as_str)
    }

    /// The name of the boot interface, or the alias by which it was set.
    #[must_use]
    pub fn boot_interface_name(&self) -> &str {
        let boot = self.boot_interface();
        let alias = self
            .interfaces
            .get("boot")
            .filter(|name| BOOT_ALIASES.contains(&(name.as_str(), boot)));
        alias.map_or_else(|| boot.into_str(), String::as_str)
    }

    /// Refuses the use of an interface that was set to `no-KIND`.
    pub(crate) fn check_enabled(&self, kind: &str) -> Result<(), Invalid> {
        match self.interfaces.get(kind).filter(|name| name.starts_with("no-")) {
            Some(name) => Err(Invalid::new(
                &format!("spec.{kind}_interface"),
                name,
                "does not support this; choose another implementation",
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn check_interfaces(&self) -> Result<(), Invalid> {
        let refuse = |kind: &str, name: &str, known: &[&str]| {
            let reason = format!(
                "is not available with hardware type `{}`; available: {}",
                self.driver,
                known.join(", ")
            );
            Err(Invalid::new(&format!("spec.{kind}_interface"), name, reason))
        };
        if self.deploy_interface == Some(DeployInterface::Fake) && !self.is_fake() {
            let others =
                DeployInterface::VARIANTS.iter().map(|it| it.into_str()).filter(|it| *it != "fake");
            return refuse("deploy", "fake", &others.collect::<Vec<_>>());
        }
        for (kind, name) in &*self.interfaces {
            let known: Vec<_> = match kind.as_str() {
                "boot" => BOOT_ALIASES.iter().map(|(alias, _)| *alias).collect(),
                _ => implementations(&self.driver, kind).collect(),
            };
            if !known.contains(&name.as_str()) {
                return refuse(kind, name, &known);
            }
        }
        Ok(())
    }
}
