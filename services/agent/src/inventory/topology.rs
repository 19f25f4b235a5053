//! PCI devices and NUMA nodes.

use std::path::Path;

use bessemer_proto::v1::{NumaNode, PciDevice};

use super::{attribute, entries};

/// Base classes of which a server has hundreds in its chipset: memory controllers, bridges, system peripherals, signal
/// processing, instrumentation and unassigned.
const CHIPSET_CLASSES: [&str; 6] = ["05", "06", "08", "11", "13", "ff"];

/// ASPEED, Matrox and Huawei make the display controllers of BMCs; the others are those of virtual machines.
const BMC_DISPLAY_VENDORS: [&str; 6] = ["0x1a03", "0x102b", "0x19e5", "0x1234", "0x1013", "0x15ad"];

/// The devices, without those of the chipset and without virtual functions.
pub(super) fn pci_devices(directory: &Path) -> Vec<PciDevice> {
    let device = |sysfs: &std::path::PathBuf| {
        let read = |name| attribute(&sysfs.join(name));
        let (class, vendor) = (read("class"), read("vendor"));
        let kind = match class.get(2..4)? {
            base if CHIPSET_CLASSES.contains(&base) || sysfs.join("physfn").exists() => {
                return None;
            }
            "01" => "storage",
            "02" => "network",
            "03" if !BMC_DISPLAY_VENDORS.contains(&vendor.as_str()) => "gpu",
            "12" => "accelerator",
            _ => "other",
        };
        let address = sysfs.file_name()?.to_string_lossy().into_owned();
        Some(PciDevice {
            address,
            vendor,
            product: read("device"),
            class,
            kind: kind.to_owned(),
            numa_node: read("numa_node").parse().ok(),
        })
    };
    entries(directory).iter().filter_map(device).collect()
}

pub(super) fn numa_nodes(directory: &Path) -> Vec<NumaNode> {
    let node = |sysfs: &std::path::PathBuf| {
        let id = sysfs.file_name()?.to_str()?.strip_prefix("node")?.parse().ok()?;
        let info = attribute(&sysfs.join("meminfo"));
        let kib: Option<u64> = info
            .split_whitespace()
            .skip_while(|word| *word != "MemTotal:")
            .nth(1)
            .and_then(|kib| kib.parse().ok());
        // Rounded, so that the inventory does not change with every boot.
        Some(NumaNode {
            id,
            cpus: attribute(&sysfs.join("cpulist")),
            memory_bytes: (kib.unwrap_or_default() << 10).next_multiple_of(128 << 20),
        })
    };
    let mut nodes: Vec<_> = entries(directory).iter().filter_map(node).collect();
    nodes.sort_by_key(|node| node.id);
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_gpu_from_bmc_display_and_skips_bridges() {
        let sysfs = tempfile::tempdir().unwrap();
        for (address, class, vendor, numa_node) in [
            ("0000:00:01.0", "0x060400", "0x8086", "0"),
            ("0000:03:00.0", "0x030000", "0x1a03", "-1"),
            ("0000:3b:00.0", "0x030200", "0x10de", "1"),
        ] {
            std::fs::create_dir(sysfs.path().join(address)).unwrap();
            for (name, value) in [("class", class), ("vendor", vendor), ("numa_node", numa_node)] {
                std::fs::write(sysfs.path().join(address).join(name), format!("{value}\n"))
                    .unwrap();
            }
        }
        let found: Vec<_> = pci_devices(sysfs.path())
            .into_iter()
            .map(|device| (device.kind, device.numa_node))
            .collect();
        assert_eq!(found, [("other".to_owned(), None), ("gpu".to_owned(), Some(1))]);
    }
}
