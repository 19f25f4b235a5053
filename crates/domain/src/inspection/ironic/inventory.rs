//! The inventory in Ironic's form.

use serde_json::{Value, json};

use crate::inspection::Inventory;

/// An inventory as ironic-python-agent reports it.
#[must_use]
pub fn inventory_json(inventory: &Inventory) -> Value {
    let details = inventory.details.as_deref().cloned().unwrap_or_default();
    let interfaces: Vec<_> = inventory
        .interfaces
        .iter()
        .map(|interface| {
            let address = |is_wanted: fn(&str) -> bool| {
                interface.addresses.iter().find(|address| is_wanted(address))
            };
            let model = details.interfaces.iter().find(|it| it.name == interface.name);
            json!({
                "name": interface.name,
                "vendor": model.map(|it| &it.vendor),
                "product": model.map(|it| &it.product),
                "speed_mbps": model.map(|it| it.speed_mbps),
                "driver": model.map(|it| &it.driver),
                "pci_address": model.map(|it| &it.pci_address),
                "neighbour": model.map(|it| &it.neighbour),
                "mac_address": interface.mac_address,
                "ipv4_address": address(|address| address.contains('.')),
                "ipv6_address": address(|address| address.contains(':')),
                "has_carrier": interface.has_carrier,
            })
        })
        .collect();
    let disks: Vec<_> = inventory
        .disks
        .iter()
        .map(|disk| {
            json!({
                "name": disk.name,
                "size": disk.size_bytes,
                "logical_sectors": disk.logical_sector_bytes,
                "model": disk.model,
                "vendor": disk.vendor,
                "serial": disk.serial,
                "wwn": disk.wwn,
                "rotational": disk.rotational,
                "by_path": disk.by_path,
                "hctl": disk.hctl,
            })
        })
        .collect();
    json!({
        "cpu": {
            "architecture": inventory.cpu_architecture,
            "model_name": inventory.cpu_model,
            "count": inventory.cpu_count,
            "flags": details.cpu_flags,
            "frequency": details.cpu_mhz.to_string(),
        },
        "memory": {
            "total": inventory.memory_bytes,
            "physical_mb": inventory.memory_bytes / (1024 * 1024),
        },
        "hostname": details.hostname,
        "bmc_address": null,
        "pci_devices": details.pci_devices,
        "numa_nodes": details.numa_nodes,
        "disks": disks,
        "interfaces": interfaces,
        "system_vendor": {
            "manufacturer": inventory.system_vendor,
            "product_name": inventory.system_product,
            "serial_number": inventory.system_serial,
            "firmware": { "vendor": details.bios_vendor, "version": details.bios_version, "build_date": details.bios_date },
        },
    })
}
