//! Counts a machine's parts, and tells which of them are lost.
//!
//! More parts are never a fault. PCI addresses are not compared, because BIOS settings move them.
//! Storage is left to the [survey](crate::disk::survey), which tells a replaced disk from a lost one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::inspection::{Inventory, PciDevice};

/// The memory that firmware and the kernel reserve differs between boots by less than this share,
/// or on small machines by less than this amount.
const MEMORY_TOLERANCE_PERCENT: u64 = 2;
const MEMORY_TOLERANCE_BYTES: u64 = 256 << 20;

/// The parts that an agent has found. A count of 0 is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PartCounts {
    /// Logical processors.
    pub processors: u32,
    pub memory_bytes: u64,
    /// GPUs and other accelerators, by PCI vendor and product, such as `10de:2330`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub gpus: BTreeMap<String, u32>,
    /// The functions of network cards, likewise.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub network_devices: BTreeMap<String, u32>,
    /// Whether ironic-python-agent has counted. It reports the installed memory, which is more than
    /// the kernel has, and no PCI devices.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_from_python_agent: bool,
}

impl PartCounts {
    /// `None` if no agent has made the inventory.
    #[must_use]
    pub fn of(inventory: &Inventory, is_from_python_agent: bool) -> Option<Self> {
        if inventory.is_from_bmc() || (inventory.cpu_count, inventory.memory_bytes) == (0, 0) {
            return None;
        }
        Some(Self {
            processors: inventory.cpu_count,
            memory_bytes: inventory.memory_bytes,
            gpus: by_model(inventory.pci_devices(), &["gpu", "accelerator"]),
            network_devices: by_model(inventory.pci_devices(), &["network"]),
            is_from_python_agent,
        })
    }

    /// Only the parts that no BIOS setting changes.
    pub(super) fn fixed(&self) -> Self {
        Self {
            gpus: self.gpus.clone(),
            is_from_python_agent: self.is_from_python_agent,
            ..Self::default()
        }
    }

    /// Whether nothing but [`Self::fixed`] is known.
    pub(super) const fn is_partial(&self) -> bool {
        self.processors == 0 && self.memory_bytes == 0
    }

    /// What `found` lacks of these parts, in words.
    pub(super) fn lacking(&self, found: &Self) -> Option<String> {
        let mut losses = Vec::new();
        let kinds = [
            ("GPUs", &self.gpus, &found.gpus),
            ("network devices", &self.network_devices, &found.network_devices),
        ];
        for (noun, expected, present) in kinds {
            for (model, &count) in expected {
                let left = present.get(model).copied().unwrap_or_default();
                if left < count {
                    losses.push(format!("{left} of its {count} {noun} ({})", named(model)));
                }
            }
        }
        if (1..self.processors).contains(&found.processors) {
            losses.push(format!(
                "{} of its {} logical processors",
                found.processors, self.processors
            ));
        }
        let tolerance =
            (self.memory_bytes / 100 * MEMORY_TOLERANCE_PERCENT).max(MEMORY_TOLERANCE_BYTES);
        if (1..self.memory_bytes.saturating_sub(tolerance)).contains(&found.memory_bytes) {
            let (shift, unit) =
                if self.memory_bytes < 64 << 30 { (20, "MiB") } else { (30, "GiB") };
            let [left, all] = [found, self].map(|parts| parts.memory_bytes >> shift);
            losses.push(format!("{left} {unit} of its {all} {unit} of memory"));
        }
        if losses.is_empty() {
            return None;
        }
        Some(format!(
            "the machine has only {}. After a repair, clean it; if that is intended, inspect it",
            losses.join(" and ")
        ))
    }
}

impl Inventory {
    pub(crate) fn pci_devices(&self) -> &[PciDevice] {
        self.details.as_ref().map_or(&[], |details| &details.pci_devices)
    }

    /// The number of its GPUs.
    #[must_use]
    pub fn gpu_count(&self) -> usize {
        self.pci_devices().iter().filter(|device| device.kind == "gpu").count()
    }
}

/// The GPUs and other accelerators by model, such as `8 × NVIDIA 10de:2330`.
#[must_use]
pub fn describe_gpus(inventory: &Inventory) -> String {
    let models = by_model(inventory.pci_devices(), &["gpu", "accelerator"]);
    let lines = models.iter().map(|(model, count)| format!("{count} × {}", named(model)));
    Vec::from_iter(lines).join(", ")
}

fn by_model(devices: &[PciDevice], kinds: &[&str]) -> BTreeMap<String, u32> {
    let mut counts = BTreeMap::new();
    for device in devices.iter().filter(|device| kinds.contains(&device.kind.as_str())) {
        let [vendor, product] =
            [&device.vendor, &device.product].map(|id| id.trim_start_matches("0x"));
        *counts.entry(format!("{vendor}:{product}")).or_default() += 1;
    }
    counts
}

fn named(model: &str) -> String {
    let vendor = match model.split(':').next() {
        Some("10de" | "15b3") => "NVIDIA ",
        Some("1002") => "AMD ",
        Some("8086" | "1da3") => "Intel ",
        Some("14e4") => "Broadcom ",
        Some(_) | None => "",
    };
    format!("{vendor}{model}")
}
