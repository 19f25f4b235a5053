//! `…/inventory`: the hardware inventory, in ironic-python-agent's format.

use axum::extract::Path;
use axum::response::Response;
use bessemer_domain::inspection::{Inventory, inventory_json};
use bessemer_proto::v1;
use prost::Message;
use serde_json::{Map, Value, json};

use super::reference;
use crate::handlers::api::Freshness;
use crate::handlers::project::check_owner;
use crate::rest::asked::RequestContext;
use crate::rest::body::BYTES_MAX;
use crate::rest::fault::Fault;
use crate::rest::value::whole;
use crate::rest::{Shared, answer};

/// The version of the API that has inventories.
const SINCE: u16 = 81;

/// `GET /v1/nodes/{node}/inventory`
pub(in crate::rest) async fn show(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    asked.version.has("inventories", SINCE)?;
    let node = reference(&node)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = node.find(&state)?;
    check_owner(asked.project(), "read the inventory of", node)?;
    let Some(inventory) = &node.inventory else {
        let message = format!("node {} has no inventory yet; `inspect` makes one", node.label());
        return Err(Fault::not_found(message));
    };
    let interfaces: Map<_, _> = inventory.interfaces.iter().map(|interface| {
        let port = state.ports().of(node.id).find(|port| interface.mac_address.parse() == Ok(port.spec.address));
        let pxe_enabled = port.is_some_and(|port| port.spec.pxe_enabled);
        (interface.name.clone(), json!({ "name": interface.name, "mac_address": interface.mac_address, "pxe_enabled": pxe_enabled }))
    }).collect();
    let pxe_interface = interfaces.values().find(|it| it["pxe_enabled"] == true);
    let mut shown = inventory_json(inventory);
    shown["boot"] = json!({
        "current_boot_mode": node.machine.boot_mode.map(|mode| mode.into_str()),
        "pxe_interface": pxe_interface.map(|it| &it["mac_address"]),
    });
    shown["disks"].as_array_mut().into_iter().flatten().for_each(add_wwn_extension);
    let plugin_data = json!({
        "all_interfaces": interfaces,
        "valid_interfaces": interfaces,
        "parsed_lldp": parsed_lldp(inventory),
    });
    Ok(answer::ok(&json!({ "inventory": shown, "plugin_data": plugin_data })))
}

/// Our `wwn` includes the vendor's extension, which is the second half of a 128-bit name.
fn add_wwn_extension(disk: &mut Value) {
    let digits =
        disk["wwn"].as_str().and_then(|it| it.strip_prefix("0x")).filter(|it| it.len() == 32);
    disk["wwn_vendor_extension"] =
        digits.and_then(|it| Some(format!("0x{}", it.get(16..)?))).into();
    disk["wwn_with_extension"] = disk["wwn"].clone();
}

/// The switch port of each interface, with the keys of Ironic's `parse-lldp` hook.
fn parsed_lldp(inventory: &Inventory) -> Map<String, Value> {
    let details = bessemer_wire::inventory::to_proto(inventory).details.unwrap_or_default();
    let link = |interface: v1::InterfaceDetails| {
        let neighbour = interface.neighbour?;
        let mut link = json!({
            "switch_chassis_id": neighbour.chassis_id,
            "switch_port_id": neighbour.port_id,
            "switch_system_name": neighbour.system_name,
            "switch_port_description": neighbour.port_description,
            "switch_port_untagged_vlan_id": neighbour.vlan,
        });
        link.as_object_mut()?.retain(|_, value| *value != "" && *value != 0);
        Some((interface.name, link))
    };
    details.interfaces.into_iter().filter_map(link).collect()
}

/// Whether an interface has one of the drivers for the USB interfaces of BMCs, whose addresses are
/// not unique.
fn is_usb(interface: &Value) -> bool {
    let drivers = ["cdc_eem", "cdc_ether", "cdc_ncm", "cdc_subset", "rndis_host"];
    interface["driver"].as_str().is_some_and(|driver| drivers.contains(&driver))
}

/// Parses an agent's inventory. Missing values are left empty.
pub(in crate::rest) fn read(sent: &Value) -> Result<v1::Inventory, Fault> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let items =
        |key: &str| sent[key].as_array().into_iter().flatten().filter(|it| it["name"].is_string());
    let disk = |disk: &Value| v1::Disk {
        name: text(&disk["name"]),
        size_bytes: disk["size"].as_u64().unwrap_or_default(),
        logical_sector_bytes: whole(&disk["logical_sectors"]).unwrap_or_default(),
        model: text(&disk["model"]),
        vendor: text(&disk["vendor"]),
        serial: text(&disk["serial"]),
        // The volumes of one RAID controller differ only in the extension.
        wwn: text(
            &disk
                [if disk["wwn_with_extension"].is_string() { "wwn_with_extension" } else { "wwn" }],
        ),
        rotational: disk["rotational"] == true,
        by_path: text(&disk["by_path"]),
        hctl: text(&disk["hctl"]),
    };
    let interface = |interface: &Value| {
        let addresses = ["ipv4_address", "ipv6_address"].map(|key| interface[key].as_str());
        v1::NetworkInterface {
            name: text(&interface["name"]),
            mac_address: text(&interface["mac_address"]),
            addresses: addresses.into_iter().flatten().map(str::to_owned).collect(),
            has_carrier: interface["has_carrier"] == true,
        }
    };
    let (cpu, memory, system) = (&sent["cpu"], &sent["memory"], &sent["system_vendor"]);
    // The installed memory; `total` excludes what the kernel reserves.
    let installed =
        whole(&memory["physical_mb"]).filter(|it| *it > 0).map(|it| u64::from(it) << 20);
    let inventory = v1::Inventory {
        cpu_architecture: text(&cpu["architecture"]),
        cpu_model: text(&cpu["model_name"]),
        cpu_count: whole(&cpu["count"]).unwrap_or_default(),
        memory_bytes: installed.or_else(|| memory["total"].as_u64()).unwrap_or_default(),
        disks: items("disks").map(disk).collect(),
        interfaces: items("interfaces").filter(|it| !is_usb(it)).map(interface).collect(),
        system_vendor: text(&system["manufacturer"]),
        system_product: text(&system["product_name"]),
        system_serial: text(&system["serial_number"]),
        details: Some(v1::InventoryDetails {
            hostname: text(&sent["hostname"]),
            bios_vendor: text(&system["firmware"]["vendor"]),
            bios_version: text(&system["firmware"]["version"]),
            bios_date: text(&system["firmware"]["build_date"]),
            cpu_flags: cpu["flags"].as_array().into_iter().flatten().map(text).collect(),
            cpu_mhz: text(&cpu["frequency"])
                .split('.')
                .next()
                .and_then(|mhz| mhz.parse().ok())
                .unwrap_or_default(),
            interfaces: items("interfaces")
                .map(|it| v1::InterfaceDetails {
                    name: text(&it["name"]),
                    vendor: text(&it["vendor"]),
                    product: text(&it["product"]),
                    speed_mbps: whole(&it["speed_mbps"]).unwrap_or_default(),
                    driver: text(&it["driver"]),
                    pci_address: text(&it["pci_address"]),
                    neighbour: None,
                })
                .collect(),
            ..v1::InventoryDetails::default()
        })
        .filter(|details| *details != v1::InventoryDetails::default()),
    };
    // The inventory is stored in the ledger.
    if inventory.encoded_len() > BYTES_MAX {
        return Err(Fault::too_large(BYTES_MAX));
    }
    Ok(inventory)
}

#[cfg(test)]
mod tests {
    use bessemer_wire::inventory::from_proto;

    use super::*;

    #[test]
    fn inventory_round_trips() {
        let sent = json!({
            "cpu": {"flags": ["vmx"], "frequency": "2600", "architecture": "x86_64", "model_name": "EPYC", "count": 64},
            "memory": {"total": 8_u64 << 30, "physical_mb": 8192},
            "disks": [{
                "name": "/dev/sda", "size": 1_u64 << 40, "logical_sectors": 4096, "model": "m", "vendor": "v",
                "serial": "s", "wwn": "0x5", "rotational": true, "by_path": "/dev/disk/by-path/p", "hctl": "0:0:0:0",
            }],
            "interfaces": [{
                "name": "eno1", "mac_address": "52:54:00:00:00:01", "ipv4_address": "10.0.0.7",
                "ipv6_address": null, "has_carrier": true, "vendor": "0x8086", "product": "0x1572", "speed_mbps": 10_000,
                "driver": "i40e", "pci_address": "0000:3b:00.0", "neighbour": null,
            }],
            "system_vendor": {"manufacturer": "a", "product_name": "b", "serial_number": "c", "firmware": {"vendor": "d", "version": "1.2", "build_date": "e"}},
            "hostname": "h", "bmc_address": null, "numa_nodes": [], "pci_devices": [],
        });
        assert_eq!(inventory_json(&from_proto(read(&sent).unwrap())), sent);
        let odd = json!({"cpu": 7, "disks": [{}, 1], "interfaces": "none"});
        assert_eq!(read(&odd).unwrap(), v1::Inventory::default());
    }
}
