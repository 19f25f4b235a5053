//! Out-of-band inspection.

use serde_json::Value;

use super::collection::Withheld;
use super::resource::{Resource, label};
use super::service::Service;
use super::{health, storage};
use crate::profile::Profile;
use crate::{Disk, HardwareError, Interface, Inventory, Module, Summary};

pub(super) async fn summary(
    service: &Service,
    system: &Resource,
) -> Result<Summary, HardwareError> {
    summarize(service, system, &processors(service, system).await?).await
}

async fn summarize(
    service: &Service,
    system: &Resource,
    processors: &[Resource],
) -> Result<Summary, HardwareError> {
    let root = service.root().await?;
    let either = |own: &str, of_root: &str| {
        Some(system.label(own))
            .filter(|text| !text.is_empty())
            .unwrap_or_else(|| root.label(of_root))
    };
    Ok(Summary {
        vendor: either("/Manufacturer", "/Vendor"),
        product: either("/Model", "/Product"),
        architecture: processors.iter().find_map(architecture).unwrap_or_default().to_owned(),
        health: health::overall(system),
    })
}

async fn processors(service: &Service, system: &Resource) -> Result<Vec<Resource>, HardwareError> {
    let mut processors = service.members(system, "/Processors").await?;
    processors
        .retain(|it| !it.is_absent() && ["", "CPU"].contains(&it.label("/ProcessorType").as_str()));
    Ok(processors)
}

/// A baseboard's memory is part of its GPUs.
pub(super) async fn modules(
    service: &Service,
    system: &Resource,
    baseboards: &[Resource],
) -> Result<Vec<Module>, HardwareError> {
    let module = |kind, part: &Resource, model| Module {
        kind,
        slot: part.id(),
        model,
        serial: part.label("/SerialNumber"),
    };
    let mut modules = Vec::new();
    for holder in [system].into_iter().chain(baseboards) {
        for part in
            service.members(holder, "/Processors").await?.iter().filter(|it| !it.is_absent())
        {
            let kind = match part.label("/ProcessorType").as_str() {
                "" | "CPU" => "cpu",
                "GPU" => "gpu",
                _ => "other",
            };
            modules.push(module(kind, part, model(part)));
        }
    }
    for part in service.members(system, "/Memory").await?.iter().filter(|it| !it.is_absent()) {
        modules.push(module("memory", part, part.label("/PartNumber")));
    }
    Ok(modules)
}

fn architecture(processor: &Resource) -> Option<&'static str> {
    match (
        processor.label("/InstructionSet").as_str(),
        processor.label("/ProcessorArchitecture").as_str(),
    ) {
        ("x86-64", _) | (_, "x86") => Some("x86_64"),
        ("ARM-A64", _) | (_, "ARM") => Some("aarch64"),
        // NVIDIA's BMCs report neither property.
        _ => model(processor).starts_with("Grace").then_some("aarch64"),
    }
}

fn model(processor: &Resource) -> String {
    Some(processor.label("/Model"))
        .filter(|model| !model.is_empty())
        .unwrap_or_else(|| processor.label("/Version"))
}

pub(super) async fn read(
    service: &Service,
    system: &Resource,
    profile: &Profile,
) -> Result<Inventory, HardwareError> {
    let processors = processors(service, system).await?;
    let threads: u64 =
        processors.iter().map(|it| it.amount("/TotalThreads").max(it.amount("/TotalCores"))).sum();
    let threads = threads.max(system.amount("/ProcessorSummary/LogicalProcessorCount"));
    let memory_gib = system
        .body
        .pointer("/MemorySummary/TotalSystemMemoryGiB")
        .and_then(Value::as_f64)
        .unwrap_or_default();
    let mut disks: Vec<_> = storage::read(service, system, profile, Withheld::Skipped)
        .await?
        .iter()
        .flat_map(storage::Storage::disks)
        .collect();
    if disks.is_empty() {
        disks = simple_disks(service, system).await?;
    }
    if disks.is_empty() {
        disks = smart_storage_disks(service, system).await?;
    }
    Ok(Inventory {
        summary: summarize(service, system, &processors).await?,
        serial: system.label("/SerialNumber"),
        bios_version: system.label("/BiosVersion"),
        cpu_model: processors.first().map(model).unwrap_or_default(),
        cpu_count: u32::try_from(threads).unwrap_or_default(),
        memory_bytes: ((memory_gib * 1024.0) as u64).saturating_mul(1 << 20),
        disks,
        interfaces: interfaces(service, system).await?,
    })
}

pub(super) async fn interfaces(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Interface>, HardwareError> {
    let mut interfaces = ethernet_interfaces(service, system).await?;
    if interfaces.is_empty() {
        interfaces = boot_interfaces(service, system).await?;
    }
    if interfaces.is_empty() {
        interfaces = adapter_interfaces(service, system).await?;
    }
    let mut seen = std::collections::BTreeSet::new();
    interfaces.retain(|interface| seen.insert(interface.mac_address.clone()));
    Ok(interfaces)
}

async fn simple_disks(service: &Service, system: &Resource) -> Result<Vec<Disk>, HardwareError> {
    let controllers = service.members(system, "/SimpleStorage").await?;
    let devices =
        controllers.iter().filter_map(|controller| controller.body["Devices"].as_array()).flatten();
    let disk = |device: &Value| {
        let size_bytes = device["CapacityBytes"].as_u64().filter(|bytes| *bytes > 0)?;
        let (id, model, vendor) =
            (label(device, "/Name"), label(device, "/Model"), label(device, "/Manufacturer"));
        Some(Disk { id, size_bytes, model, vendor, ..Disk::default() })
    };
    Ok(devices.filter_map(disk).collect())
}

async fn ethernet_interfaces(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Interface>, HardwareError> {
    let interface = |resource: &Resource| {
        let id = resource.id();
        let is_of_bmc = resource.body["Links"].get("HostInterface").is_some()
            || ["tomanager", "virtual", "usb"]
                .iter()
                .any(|word| id.to_ascii_lowercase().contains(word));
        if is_of_bmc || resource.label("/EthernetInterfaceType") == "Virtual" {
            return None;
        }
        Some(Interface {
            id,
            mac_address: mac_address(&resource.label("/MACAddress"))
                .or_else(|| mac_address(&resource.label("/PermanentMACAddress")))?,
            has_carrier: resource.label("/LinkStatus") == "LinkUp",
            speed_mbps: u32::try_from(resource.amount("/SpeedMbps")).unwrap_or_default(),
        })
    };
    Ok(service.members(system, "/EthernetInterfaces").await?.iter().filter_map(interface).collect())
}

/// The interfaces in the firmware's network boot options, for BMCs that list none otherwise.
async fn boot_interfaces(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Interface>, HardwareError> {
    let interface = |option: &Resource| {
        let (device, address) = option.body["UefiDevicePath"].as_str()?.split_once("/MAC(")?;
        let mac_address = mac_address(address.get(..12)?).filter(|_| !device.contains("USB("))?;
        Some(Interface { id: option.id(), mac_address, ..Interface::default() })
    };
    Ok(service.members(system, "/Boot/BootOptions").await?.iter().filter_map(interface).collect())
}

/// The address in lower case with colons; `None` if it is invalid or a placeholder.
fn mac_address(text: &str) -> Option<String> {
    let digits = text.replace([':', '-'], "").to_ascii_lowercase();
    let is_real = digits.len() == 12
        && u64::from_str_radix(&digits, 16)
            .is_ok_and(|number| number != 0 && number != (1 << 48) - 1);
    is_real
        .then(|| (0..6).map(|pair| &digits[2 * pair..2 * pair + 2]).collect::<Vec<_>>().join(":"))
}

/// The volumes and free drives of an older iLO, which has no standard resources for them.
async fn smart_storage_disks(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Disk>, HardwareError> {
    let mut found = Vec::new();
    for link in ["/Oem/Hpe/Links/SmartStorage", "/Oem/Hp/Links/SmartStorage"] {
        let Some(storage) = service.linked(system, link).await? else { continue };
        for controller in service.members(&storage, "/Links/ArrayControllers").await? {
            let volumes = service.members(&controller, "/Links/LogicalDrives").await?;
            let drives = if volumes.is_empty() {
                "/Links/PhysicalDrives"
            } else {
                "/Links/UnconfiguredDrives"
            };
            found.extend(volumes);
            found.extend(service.members(&controller, drives).await?);
        }
    }
    let disks = found.iter().map(|it| Disk {
        size_bytes: it.amount("/CapacityMiB").saturating_mul(1 << 20),
        ..storage::disk(it)
    });
    Ok(disks.filter(|disk| disk.size_bytes > 0).collect())
}

/// The functions of the chassis's network adapters, or else their ports.
async fn adapter_interfaces(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Interface>, HardwareError> {
    let places = [
        ("/NetworkDeviceFunctions", "/Ethernet/MACAddress"),
        ("/NetworkPorts", "/AssociatedNetworkAddresses/0"),
        ("/Ports", "/Ethernet/AssociatedMACAddresses/0"),
    ];
    let mut found = Vec::new();
    for adapter in adapters(service, system).await? {
        let known = found.len();
        for (collection, address) in places {
            if found.len() > known {
                break;
            }
            let interface = |it: &Resource| {
                Some(Interface {
                    id: format!("{}/{}", adapter.id(), it.id()),
                    mac_address: mac_address(&it.label(address))?,
                    ..Interface::default()
                })
            };
            found.extend(service.members(&adapter, collection).await?.iter().filter_map(interface));
        }
    }
    Ok(found)
}

/// The machine's network adapters.
pub(super) async fn adapters(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Resource>, HardwareError> {
    let mut found = Vec::new();
    for chassis in service.each(&system.links("/Links/Chassis")?).await? {
        // The adapters of a shared chassis may belong to another machine.
        if chassis.links("/Links/ComputerSystems")?.len() <= 1 {
            found.extend(service.members(&chassis, "/NetworkAdapters").await?);
        }
    }
    Ok(found)
}
