//! Descriptions of each driver's keys. Clients look for `Required.` at the end, as Ironic writes
//! it.

use std::collections::BTreeMap;

use bessemer_domain::node::HardwareType;

/// A key and its description.
type Property = (&'static str, &'static str);

const FAKE: &[Property] = &[
    ("directory", "Absolute path of the simulated machine's files. Optional."),
    ("disk_bytes", "Size of its disk; a multiple of 512. Optional."),
];

const IPMI: &[Property] = &[
    ("ipmi_address", "Host name or address of the BMC. Required."),
    ("ipmi_port", "Its UDP port; 623 by default. Optional."),
    ("ipmi_username", "BMC user name. Optional."),
    ("ipmi_password", "BMC password. Optional."),
    ("ipmi_cipher_suite", "By default 17, or 3 if the BMC lacks that. Optional."),
    ("ipmi_protocol_version", "2.0 (the default) or 1.5. Optional."),
    ("ipmi_hex_kg_key", "The BMC key for two-key authentication, in hexadecimal. Optional."),
    ("ipmi_priv_level", "ADMINISTRATOR (the default), OPERATOR, USER or CALLBACK. Optional."),
    ("ipmi_bridging", "no (the default), single or dual. Optional."),
    ("ipmi_target_channel", "Channel of the bridged controller; needed with bridging. Optional."),
    ("ipmi_target_address", "Address of the bridged controller; needed with bridging. Optional."),
    ("ipmi_transit_channel", "Channel of the first hop; needed with dual bridging. Optional."),
    ("ipmi_transit_address", "Address of the first hop; needed with dual bridging. Optional."),
    ("ipmi_local_address", "Local address for bridged requests. Optional."),
];

const REDFISH: &[Property] = &[
    ("redfish_address", "The BMC, such as https://10.0.7.1. Required."),
    ("redfish_system_id", "Path of the machine, where the BMC has several. Optional."),
    ("redfish_username", "BMC user name. Optional."),
    ("redfish_password", "BMC password. Optional."),
    ("redfish_auth_type", "auto (the default), session or basic. Optional."),
    (
        "redfish_verify_ca",
        "true (the default), false, sha256:FINGERPRINT, or a PEM file on the conductor. Optional.",
    ),
    ("redfish_connect_timeout", "Timeout for a connection, in seconds. Optional."),
    ("redfish_request_timeout", "Timeout for a request, in seconds. Optional."),
    ("bmc_profile", "A vendor profile in place of the detected one. Optional."),
    ("console_ssh_hostkey", "The BMC's public SSH host key, for consoles by SSH. Optional."),
    ("console_ssh_port", "The port for consoles by SSH. Optional."),
    ("console_ssh_command", "The BMC's command that attaches to the console. Optional."),
    (
        "deploy_iso",
        "URL of the ISO with the deploy ramdisk, in place of the conductor's. Optional.",
    ),
];

const NETWORK_BOOT: &[Property] = &[
    ("deploy_kernel", "URL of the deploy ramdisk's kernel, in place of the conductor's. Optional."),
    ("deploy_ramdisk", "URL of the deploy ramdisk, with deploy_kernel. Optional."),
    ("kernel_append_params", "Additional kernel command line parameters. Optional."),
];

const DEPLOY: &[Property] = &[
    ("image_download_source", "local (the image cache), http or swift. Optional."),
    ("image_pull_secret", "Login of registries, where instance_info has none. Optional."),
    ("ansible_deploy_playbook", "Name of a playbook on the conductor. Optional."),
    ("ansible_deploy_username", "The user that Ansible logs in as. Optional."),
    ("ansible_python_interpreter", "Ansible's variable of that name. Optional."),
];

/// Keys of an array in `target_raid_config`.
pub(super) const LOGICAL_DISK: [Property; 6] = [
    ("raid_level", "0, 1, 5, 6 or 1+0. Required."),
    ("size_gb", "Size in GiB, or MAX for all available space. Required."),
    ("controller", "software, or the name of a RAID controller. Optional."),
    (
        "physical_disks",
        "Root device hints for each of its disks; else all that are free. Optional.",
    ),
    ("is_root_volume", "True for the root disk; false keeps a system off it. Optional."),
    ("volume_name", "The name by which skip_block_devices can protect it. Optional."),
];

/// The keys of `driver_info`.
pub(super) fn of_driver(driver: &str) -> BTreeMap<&'static str, &'static str> {
    let own: &[&[Property]] = match HardwareType::named(driver) {
        Some(HardwareType::Fake) => &[FAKE],
        Some(HardwareType::Ipmi) => &[IPMI, NETWORK_BOOT],
        Some(HardwareType::ManualManagement) => &[NETWORK_BOOT],
        Some(HardwareType::Redfish | HardwareType::Idrac) => &[REDFISH, NETWORK_BOOT],
        _ => &[],
    };
    own.iter().copied().flatten().chain(DEPLOY).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys are read by conductors, which a member does not depend on; `docs/guides/bmcs.md`
    /// keeps both in step.
    #[test]
    fn bmc_keys_match_the_documentation() {
        let guide = include_str!("../../../../../docs/guides/bmcs.md");
        for (driver, keys) in [("ipmi", IPMI), ("redfish", REDFISH)] {
            let (_, table) = guide.split_once(&format!("| key of `{driver}` |")).unwrap();
            let rows = table.lines().skip(2).take_while(|row| row.starts_with('|'));
            let cells = rows.filter_map(|row| row.split('|').nth(1));
            let told: Vec<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
            assert_eq!(keys.iter().map(|(key, _)| *key).collect::<Vec<_>>(), told);
        }
    }
}
