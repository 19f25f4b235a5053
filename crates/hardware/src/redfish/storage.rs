//! Drives and RAID volumes (DSP0268, `Storage`, `Volume`).

use serde_json::Value;

use super::collection::Withheld;
use super::resource::{Resource, label, same_path};
use super::service::Service;
use crate::profile::Profile;
use crate::raid::{Condition, Controller, DEDICATED_SPARE, Drive, LEVELS};
use crate::{Disk, HardwareError, Volume};

/// No disk is this small in bytes, or this large in MiB.
const MIB_COUNT_MAX: u64 = 1 << 30;

const SPARE: &str = "hot spare";

/// A storage subsystem.
pub(super) struct Storage {
    pub(super) controller: Controller,
    /// The collection of volumes, if the controller can create them.
    pub(super) collection: Option<Resource>,
    /// The paths of the controller's volumes.
    pub(super) volume_paths: Vec<String>,
    /// The drives that are present but report no capacity, as locked and failed ones may.
    pub(super) without_capacity: Vec<Disk>,
    /// By the id of a drive or a volume.
    pub(super) conditions: Vec<(String, Condition)>,
}

impl Storage {
    pub(super) const fn has_raid(&self) -> bool {
        self.collection.is_some()
    }

    /// What an operating system could see: the volumes, and the drives that are in none.
    pub(super) fn disks(&self) -> impl Iterator<Item = Disk> {
        let Controller { drives, volumes, .. } = &self.controller;
        let single = drives
            .iter()
            .filter(|drive| !volumes.iter().any(|volume| volume.drives.contains(&drive.disk.id)));
        volumes.iter().map(|volume| &volume.disk).chain(single.map(|drive| &drive.disk)).cloned()
    }
}

pub(super) async fn read(
    service: &Service,
    system: &Resource,
    profile: &Profile,
    withheld: Withheld,
) -> Result<Vec<Storage>, HardwareError> {
    let mut all = Vec::new();
    let Some(path) = system.link("/Storage")? else { return Ok(all) };
    let Some(collection) = service.one_of(path, withheld).await? else { return Ok(all) };
    for storage in service.each_of(&service.member_paths(collection).await?, withheld).await? {
        all.push(read_one(service, &storage, withheld).await?);
    }
    for Storage { controller, .. } in all.iter_mut().filter(|_| profile.may_count_mib) {
        let drives = controller.drives.iter_mut().map(|it| &mut it.disk);
        let disks = drives.chain(controller.volumes.iter_mut().map(|it| &mut it.disk));
        disks.filter(|it| it.size_bytes < MIB_COUNT_MAX).for_each(|it| it.size_bytes <<= 20);
    }
    Ok(all)
}

/// A drive in no volume often has the state `StandbyOffline`, which is not a fault.
fn unusable(drive: &Resource) -> Option<&'static str> {
    let state = drive.label("/Status/State");
    if drive.label("/Status/Health") == "Critical" || state == "UnavailableOffline" {
        Some("failed")
    } else if drive.body["FailurePredicted"] == true {
        Some("failure predicted")
    } else if state == "Disabled" {
        Some("disabled")
    } else if !["", "None"].contains(&drive.label("/HotspareType").as_str()) {
        Some(if drive.label("/HotspareType") == "Dedicated" { DEDICATED_SPARE } else { SPARE })
    } else {
        None
    }
}

/// `lacks_raid` is whether the BMC says that the drive's controller has no RAID.
fn condition(drive: &Resource, lacks_raid: bool) -> Option<(String, Condition)> {
    let is_direct = lacks_raid || is_passed_through(drive);
    let condition = match unusable(drive) {
        Some(SPARE | DEDICATED_SPARE) => Condition::SpareDrive,
        Some(_) => Condition::FailedDrive,
        None if is_direct => Condition::DirectDrive,
        None => return None,
    };
    Some((drive.id(), condition))
}

fn is_passed_through(drive: &Resource) -> bool {
    drive.label("/Oem/Dell/DellPhysicalDisk/RaidStatus") == "NonRAID"
}

async fn read_one(
    service: &Service,
    storage: &Resource,
    withheld: Withheld,
) -> Result<Storage, HardwareError> {
    let drives = service.each_of(&storage.links("/Drives")?, withheld).await?;
    let present = drives.iter().filter(|drive| !drive.is_absent());
    let (drives, others): (Vec<_>, Vec<_>) =
        present.partition(|it| it.amount("/CapacityBytes") > 0);
    // Some BMCs list empty bays, without a serial number or with one such as `N/A`.
    let without_capacity = others.into_iter().map(disk).filter(|it| it.serial.len() > 4).collect();
    let conditions = |is_direct| drives.iter().filter_map(move |it| condition(it, is_direct));
    let described = drives.iter().map(|drive| Drive {
        disk: disk(drive),
        path: drive.path.clone(),
        protocol: drive.label("/Protocol"),
        unusable: unusable(drive),
        needs_conversion: is_passed_through(drive),
    });
    let mut controller =
        Controller { id: storage.id(), drives: described.collect(), ..Controller::default() };
    let collection = match storage.link("/Volumes")? {
        Some(path) => service.one_of(path, withheld).await?,
        None => None,
    };
    let Some(collection) = collection else {
        let lacks_raid = !drives.is_empty()
            && raid_types(service, storage).await.is_ok_and(|it| it == Some(Vec::new()));
        return Ok(Storage {
            controller,
            collection: None,
            volume_paths: Vec::new(),
            conditions: conditions(lacks_raid).collect(),
            without_capacity,
        });
    };
    let raid_types = raid_types(service, storage).await?;
    // Older BMCs list no types for any controller.
    let has_raid = raid_types.as_ref().is_none_or(|types| !types.is_empty());
    controller.raid_types = raid_types.unwrap_or_default();
    let mut conditions: Vec<_> = conditions(!has_raid).collect();
    let mut volume_paths = Vec::new();
    for resource in service.members(storage, "/Volumes").await? {
        if let Some(volume) = volume(&resource, &controller)? {
            conditions
                .extend(unusable(&resource).map(|_| (resource.id(), Condition::FailedVolume)));
            controller.volumes.push(volume);
            volume_paths.push(resource.path);
        }
    }
    // A recording has no `Allow` header.
    controller.is_read_only =
        collection.allow.as_ref().is_some_and(|methods| !methods.contains("POST"));
    // Boot devices such as HPE's NS204i.
    controller.is_fixed = controller.raid_types == ["RAID1"]
        && !controller.volumes.is_empty()
        && (controller.is_read_only || storage.label("/Name").contains("NS204i"));
    let collection = (has_raid && !controller.drives.is_empty()).then_some(collection);
    Ok(Storage { controller, collection, volume_paths, without_capacity, conditions })
}

/// `None` if the BMC does not say.
async fn raid_types(
    service: &Service,
    storage: &Resource,
) -> Result<Option<Vec<String>>, HardwareError> {
    let mut controllers =
        storage.body["StorageControllers"].as_array().cloned().unwrap_or_default();
    if controllers.is_empty() {
        controllers = service
            .members(storage, "/Controllers")
            .await?
            .into_iter()
            .map(|controller| controller.body)
            .collect();
    }
    if controllers.is_empty() {
        // Drives that are attached directly.
        return Ok(Some(Vec::new()));
    }
    let types =
        controllers.iter().find_map(|controller| controller["SupportedRAIDTypes"].as_array());
    Ok(types.map(|types| {
        types
            .iter()
            .filter_map(Value::as_str)
            .filter(|it| *it != "None")
            .map(str::to_owned)
            .collect()
    }))
}

pub(super) fn disk(resource: &Resource) -> Disk {
    Disk {
        id: resource.id(),
        size_bytes: resource.amount("/CapacityBytes"),
        model: resource.label("/Model"),
        vendor: resource.label("/Manufacturer"),
        serial: resource.label("/SerialNumber"),
        wwn: wwn(&resource.body).unwrap_or_default(),
        rotational: resource.label("/MediaType") == "HDD",
    }
}

/// `None` for a drive that is passed through, which some BMCs list as a volume.
fn volume(resource: &Resource, controller: &Controller) -> Result<Option<Volume>, HardwareError> {
    let (raid_type, volume_type) = (resource.label("/RAIDType"), resource.label("/VolumeType"));
    let known = LEVELS.iter().find(|level| {
        level.raid_type == raid_type || (raid_type.is_empty() && level.volume_type == volume_type)
    });
    let level = match known {
        Some(level) => level.name.to_owned(),
        None if raid_type.starts_with("RAID") => raid_type,
        None => return Ok(None),
    };
    let paths = resource.links("/Links/Drives")?;
    let drives: Vec<_> = controller
        .drives
        .iter()
        .filter(|drive| paths.iter().any(|path| same_path(path, &drive.path)))
        .collect();
    let names = [resource.label("/DisplayName"), resource.label("/Name")];
    Ok(Some(Volume {
        disk: Disk {
            rotational: drives.iter().any(|drive| drive.disk.rotational),
            ..disk(resource)
        },
        name: names.into_iter().find(|name| !name.is_empty()).unwrap_or_default(),
        controller: controller.id.clone(),
        level,
        drives: drives.iter().map(|drive| drive.disk.id.clone()).collect(),
    }))
}

/// The WWN as Linux shows it. Cisco gives an NAA number, without hyphens, in the format `UUID`.
/// iLO 5 adds the hyphens, and only HPE's prefix tells that from a real UUID.
fn wwn(body: &Value) -> Option<String> {
    let identifiers = body["Identifiers"].as_array()?;
    [("NAA", "0x"), ("NGUID", "eui."), ("EUI", "eui."), ("UUID", "0x")].into_iter().find_map(
        |(format, prefix)| {
            let identifier = identifiers.iter().find(|it| it["DurableNameFormat"] == format)?;
            let mut digits =
                label(identifier, "/DurableName").trim().replace(':', "").to_ascii_lowercase();
            if digits.starts_with("600508b1-") {
                digits.retain(|it| it != '-');
            }
            let is_valid = [16, 32].contains(&digits.len())
                && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
                && digits.bytes().any(|digit| digit != b'0');
            is_valid.then(|| format!("{prefix}{digits}"))
        },
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn wwn_with_hyphens_is_told_from_a_uuid() {
        for (name, expected) in [
            ("600508B1-001C-1234-5678-9ABCDEF01234", Some("0x600508b1001c123456789abcdef01234")),
            ("6ba7b810-9dad-11d1-80b4-00c04fd430c8", None),
        ] {
            let body = json!({"Identifiers": [{"DurableNameFormat": "UUID", "DurableName": name}]});
            assert_eq!(super::wwn(&body).as_deref(), expected);
        }
    }
}
