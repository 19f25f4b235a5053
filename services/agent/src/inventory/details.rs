//! Informational details: host name, BIOS, processor features, and models of network interfaces.

use std::path::Path;

use bessemer_proto::v1::{InterfaceDetails, InventoryDetails, NetworkInterface};

use super::system::dmi;
use super::{Neighbours, attribute, by_path, link_name, topology};

pub(super) fn of_interface(
    interface: &NetworkInterface,
    neighbours: &Neighbours,
) -> InterfaceDetails {
    let sysfs = Path::new("/sys/class/net").join(&interface.name);
    let read = |name| attribute(&sysfs.join(name));
    // The speed of a link that is down is -1.
    InterfaceDetails {
        name: interface.name.clone(),
        vendor: read("device/vendor"),
        product: read("device/device"),
        speed_mbps: read("speed").parse().unwrap_or_default(),
        driver: link_name(&sysfs.join("device/driver")),
        pci_address: by_path::pci_addresses(&std::fs::canonicalize(&sysfs).unwrap_or_default())
            .pop()
            .unwrap_or_default(),
        neighbour: neighbours.of(&interface.name),
    }
}

pub(super) fn read(cpu_info: &str) -> InventoryDetails {
    let max_khz = attribute(Path::new("/sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq"))
        .parse::<u32>();
    InventoryDetails {
        hostname: attribute(Path::new("/proc/sys/kernel/hostname")).replace("(none)", ""),
        bios_vendor: dmi("bios_vendor"),
        bios_version: dmi("bios_version"),
        bios_date: dmi("bios_date"),
        cpu_flags: flags(cpu_info),
        cpu_mhz: max_khz.map_or_else(|_| current_mhz(cpu_info), |khz| khz / 1000),
        interfaces: Vec::new(),
        pci_devices: topology::pci_devices(Path::new("/sys/bus/pci/devices")),
        numa_nodes: topology::numa_nodes(Path::new("/sys/devices/system/node")),
        is_from_bmc: false,
        modules: Vec::new(),
    }
}

fn field<'a>(cpu_info: &'a str, names: &[&str]) -> &'a str {
    let mut fields = cpu_info.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(name, _)| names.contains(&name.trim())).map_or("", |(_, value)| value.trim())
}

fn flags(cpu_info: &str) -> Vec<String> {
    field(cpu_info, &["flags", "Features"]).split_whitespace().map(str::to_owned).collect()
}

/// Rounded to 100 MHz, so that the inventory does not change with every boot.
fn current_mhz(cpu_info: &str) -> u32 {
    let mhz =
        field(cpu_info, &["cpu MHz"]).split('.').next().and_then(|mhz| mhz.parse::<u32>().ok());
    mhz.map_or(0, |mhz| mhz.saturating_add(50) / 100 * 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_x86_and_arm_processors() {
        let x86 = "cpu MHz\t\t: 2593.906\nflags\t\t: fpu vmx\nvmx flags\t: ept\n";
        assert_eq!(
            (flags(x86), current_mhz(x86)),
            (vec!["fpu".to_owned(), "vmx".to_owned()], 2600)
        );
        assert_eq!(flags("Features\t: fp asimd\n"), ["fp", "asimd"]);
    }
}
