//! Hardware types and their interfaces, by Ironic's names.

use bessemer_domain::node::HardwareType;

/// The field and first microversion of each interface except `deploy` and `boot`.
pub(in crate::rest) const KINDS: &[(&str, u16)] = &[
    ("bios_interface", 40),
    ("console_interface", 31),
    ("firmware_interface", 86),
    ("inspect_interface", 31),
    ("management_interface", 31),
    ("network_interface", 20),
    ("power_interface", 31),
    ("raid_interface", 31),
    ("rescue_interface", 38),
    ("storage_interface", 33),
    ("vendor_interface", 31),
];

/// A hardware type as Ironic calls it.
pub(in crate::rest) fn hardware_type(driver: &str) -> &str {
    HardwareType::named(driver).map_or(driver, |it| it.ironic_name())
}

/// A hardware type as the core calls it.
pub(in crate::rest) fn driver(hardware_type: &str) -> &str {
    HardwareType::named_in_ironic(hardware_type).map_or(hardware_type, |it| it.into_str())
}

/// The kind of interface that a field such as `inspect_interface` selects.
pub(in crate::rest) fn kind(field: &str) -> &str {
    field.trim_end_matches("_interface")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_type_names_round_trip() {
        for name in ["fake", "redfish", "ipmi", "idrac"] {
            assert_eq!(driver(hardware_type(name)), name);
        }
        assert_eq!(driver("fake-hardware"), "fake");
    }
}
