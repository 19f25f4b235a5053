//! Vendor quirks that BMCs do not advertise. This is the only table of vendor behaviour.

use serde_json::{Map, Value};

use crate::driver_info::{text, wrong};
use crate::{HardwareError, UpdateRules};

/// The behaviour of a family of BMCs.
#[derive(Debug)]
pub(crate) struct Profile {
    /// The value of `driver_info.bmc_profile` that selects it.
    pub(crate) name: &'static str,
    /// Lower-case words in the system's `Manufacturer` or the service root's `Vendor`.
    vendors: &'static [&'static str],
    /// The manager's `Model`, in lower case.
    manager_model: Option<&'static str>,
    /// Major versions of the BMC's firmware. Empty for all.
    firmware_majors: &'static [&'static str],
    /// IANA enterprise numbers, which IPMI reports as the manufacturer.
    enterprise_numbers: &'static [u32],
    /// Boot sources that mean the virtual CD, in order of preference, unless the BMC lists `UsbCd`.
    pub(crate) cd_sources: &'static [&'static str],
    /// A change of `Boot` must state target, duration and mode. Other BMCs refuse values that are
    /// unchanged.
    pub(crate) needs_full_boot_request: bool,
    /// The virtual CD can only be chosen as boot device by importing a Dell configuration profile.
    pub(crate) boots_cd_by_dell_import: bool,
    /// Pending settings are applied by jobs in Dell's queue.
    pub(crate) has_dell_jobs: bool,
    /// In UEFI mode, a disk override after an installation makes the firmware restore its old boot
    /// entries.
    pub(crate) keeps_uefi_boot_order: bool,
    /// The beginning of the ids of the virtual drives that accept a URL.
    pub(crate) drive_prefix: &'static str,
    /// Virtual media cannot be fetched by plain HTTP.
    pub(crate) needs_https_media: bool,
    /// The IPMI boot device selector of the disk in UEFI mode.
    pub(crate) ipmi_uefi_disk: u8,
    /// A new volume must have a name.
    pub(crate) needs_volume_name: bool,
    /// Some models give `CapacityBytes` in MiB.
    pub(crate) may_count_mib: bool,
    /// The order of firmware images, and their activation.
    pub(crate) updates: UpdateRules,
    /// The parameters with which firmware is sent.
    pub(crate) update_dialect: UpdateDialect,
    /// The command that attaches an SSH session to the serial console. Empty if none is needed.
    pub(crate) ssh_console: Option<&'static str>,
    /// The port for that, if it is not the BMC's usual SSH port.
    pub(crate) ssh_console_port: Option<u64>,
}

/// The parameters that a vendor's own clients send with a firmware image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpdateDialect {
    Standard,
    /// No target, and the apply time `OnReset`. With `Immediate`, an iDRAC restarts the server.
    Dell,
    /// Only cards and drives are targets.
    Hpe,
    /// An upload has a target, an apply time, and flags that keep the configuration.
    Supermicro,
}

/// Source: dell/iDRAC-Redfish-Scripting, `FirmwareUpdateLocalRepoREDFISH.py`.
const DELL_UPDATES: UpdateRules =
    UpdateRules { bmc_restarts_itself: true, logic_goes_alone: true, ..UpdateRules::STANDARD };

const STANDARD: Profile = Profile {
    name: "standard",
    vendors: &[],
    manager_model: None,
    firmware_majors: &[],
    enterprise_numbers: &[],
    cd_sources: &["Cd", "UsbCd"],
    needs_full_boot_request: false,
    boots_cd_by_dell_import: false,
    has_dell_jobs: false,
    keeps_uefi_boot_order: false,
    drive_prefix: "",
    needs_https_media: false,
    ipmi_uefi_disk: 0x08,
    needs_volume_name: false,
    may_count_mib: false,
    updates: UpdateRules::STANDARD,
    update_dialect: UpdateDialect::Standard,
    ssh_console: None,
    ssh_console_port: None,
};

/// The first entry that matches applies.
const PROFILES: &[Profile] = &[
    // Source: bmcweb, `virtual_media.hpp`; phosphor-bmc-code-mgmt, `bios_device.cpp`. It comes
    // first because Supermicro and NVIDIA ship it under their own names.
    Profile {
        name: "openbmc",
        manager_model: Some("openbmc"),
        needs_https_media: true,
        updates: UpdateRules { bios_needs_power_off: true, ..UpdateRules::STANDARD },
        ssh_console: Some(""),
        ssh_console_port: Some(2200),
        ..STANDARD
    },
    // Source: Ironic, `redfish/boot.py`. `Cd` is the virtual drive only in iDRAC 9 with firmware 6
    // or 7.
    Profile {
        name: "dell",
        vendors: &["dell"],
        firmware_majors: &["6", "7"],
        updates: DELL_UPDATES,
        update_dialect: UpdateDialect::Dell,
        has_dell_jobs: true,
        ssh_console: Some("console com2"),
        ..STANDARD
    },
    // Source: Ironic, `drac/boot.py`. iDRAC 8, older iDRAC 9, and iDRAC 10, whose versions start
    // again at 1.
    Profile {
        name: "dell-oem",
        vendors: &["dell"],
        boots_cd_by_dell_import: true,
        updates: DELL_UPDATES,
        update_dialect: UpdateDialect::Dell,
        has_dell_jobs: true,
        ssh_console: Some("console com2"),
        ..STANDARD
    },
    // Sources: Ironic bug 2053064; Lenovo's XClarity Controller REST API guide.
    Profile {
        name: "lenovo",
        vendors: &["lenovo"],
        enterprise_numbers: &[19046],
        keeps_uefi_boot_order: true,
        drive_prefix: "EXT",
        needs_volume_name: true,
        ssh_console: Some("console 1"),
        ..STANDARD
    },
    // Source: a recording of a UCS S3260.
    Profile {
        name: "cisco",
        vendors: &["cisco"],
        may_count_mib: true,
        ssh_console: Some("connect host"),
        ..STANDARD
    },
    // Sources: HPE's iLO scripting and command line guide; HPEDevCom/redfishdocs,
    // `updateService.md`.
    Profile {
        name: "hpe",
        vendors: &["hpe", "hp"],
        updates: UpdateRules {
            bmc_restarts_itself: true,
            bmc_goes_last: true,
            ..UpdateRules::STANDARD
        },
        update_dialect: UpdateDialect::Hpe,
        ssh_console: Some("vsp"),
        ..STANDARD
    },
    // Sources: sushy, `system.py`; Supermicro FAQ 25559; NVIDIA/libredfish, `supermicro.rs`. None
    // says that a system keeps running while its BIOS is written.
    Profile {
        name: "supermicro",
        vendors: &["supermicro"],
        enterprise_numbers: &[10876, 47488],
        cd_sources: &["UsbCd", "Cd"],
        needs_full_boot_request: true,
        ipmi_uefi_disk: 0x24,
        updates: UpdateRules {
            bmc_restarts_itself: true,
            bios_needs_power_off: true,
            ..UpdateRules::STANDARD
        },
        update_dialect: UpdateDialect::Supermicro,
        ssh_console: Some("start /system1/sol1"),
        ..STANDARD
    },
    // Source: Ironic, `redfish/management.py`.
    Profile {
        name: "ami",
        vendors: &["ami", "megatrends", "asrockrack"],
        needs_full_boot_request: true,
        ..STANDARD
    },
    STANDARD,
];

/// How a Redfish service names itself.
#[derive(Debug, Default)]
pub(crate) struct Names<'a> {
    pub(crate) manufacturer: &'a str,
    pub(crate) vendor: &'a str,
    pub(crate) manager_model: &'a str,
    pub(crate) firmware_version: &'a str,
    /// Whether the manager has the action that imports a Dell configuration.
    pub(crate) offers_dell_import: bool,
}

impl Profile {
    /// The profile that `driver_info` names, if it names one.
    pub(crate) fn configured(
        info: &Map<String, Value>,
    ) -> Result<Option<&'static Self>, HardwareError> {
        let Some(name) = text(info, "bmc_profile")?.filter(|name| !["", "auto"].contains(name))
        else {
            return Ok(None);
        };
        let reason = "is not one of auto, ami, cisco, dell, dell-oem, hpe, lenovo, openbmc, standard and supermicro";
        let profile = PROFILES.iter().find(|profile| profile.name == name);
        profile.map(Some).ok_or_else(|| wrong("bmc_profile", &name.into(), reason))
    }

    pub(crate) fn of_redfish(names: &Names<'_>) -> &'static Self {
        let vendor = format!("{} {}", names.manufacturer, names.vendor).to_ascii_lowercase();
        let words: Vec<_> = vendor.split(|letter: char| !letter.is_ascii_alphabetic()).collect();
        let major = names.firmware_version.split('.').next().unwrap_or_default();
        // Dell also sells servers with the BMC of another vendor.
        let may_be_idrac =
            names.vendor.is_empty() || names.vendor.to_ascii_lowercase().contains("dell");
        let is_offered = |profile: &&Self| {
            (may_be_idrac || !profile.has_dell_jobs)
                && (names.offers_dell_import || !profile.boots_cd_by_dell_import)
        };
        let matches = |profile: &&Self| {
            let is_model = profile
                .manager_model
                .is_some_and(|model| names.manager_model.eq_ignore_ascii_case(model));
            let is_vendor = profile.vendors.iter().any(|word| words.contains(word));
            let is_version =
                profile.firmware_majors.is_empty() || profile.firmware_majors.contains(&major);
            (is_model || is_vendor) && is_version
        };
        PROFILES.iter().filter(is_offered).find(matches).unwrap_or(&STANDARD)
    }

    pub(crate) fn of_ipmi(enterprise_number: u32) -> &'static Self {
        PROFILES
            .iter()
            .find(|profile| profile.enterprise_numbers.contains(&enterprise_number))
            .unwrap_or(&STANDARD)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_profile_is_chosen_by_vendor_model_and_version() {
        for (manufacturer, vendor, manager_model, firmware_version, expected) in [
            ("Dell Inc.", "Dell", "15G Monolithic", "7.10.30.00", "dell"),
            ("Dell Inc.", "", "13G Monolithic", "2.86.86.86", "dell-oem"),
            ("Dell Inc.", "Dell", "17G Monolithic", "1.20.25.00", "dell-oem"),
            ("Supermicro", "Supermicro", "OpenBmc", "70.01", "openbmc"),
            ("Supermicro", "", "ASPEED", "01.01", "supermicro"),
            ("GIGABYTE", "AMI", "410810600", "12.84", "ami"),
            ("Dell Inc.", "AMI", "", "7.01", "ami"),
            ("Dell Inc.", "", "", "13.06", "standard"),
            ("Dynamics Ltd", "", "", "", "standard"),
        ] {
            let offers_dell_import = manager_model.ends_with("Monolithic");
            let names =
                Names { manufacturer, vendor, manager_model, firmware_version, offers_dell_import };
            assert_eq!(Profile::of_redfish(&names).name, expected, "{names:?}");
        }
    }

    #[test]
    fn the_error_for_an_unknown_profile_lists_all() {
        let error = Profile::configured(json!({"bmc_profile": "acme"}).as_object().unwrap())
            .unwrap_err()
            .to_string();
        for profile in PROFILES {
            assert!(error.contains(profile.name), "{error}");
        }
    }
}
