//! Drives and RAID volumes (DSP0268, `Storage`, `Volume`).

use serde_json::{Value, json};

use super::resource::{Resource, label, same_path};
use super::service::Service;
use super::task;
use crate::raid::{self, Controller, Drive, LEVELS, Placement};
use crate::{Disk, Entitled, HardwareError, StagedTask, Volume, WantedVolume};

/// A storage subsystem.
pub(super) struct Storage {
    pub(super) controller: Controller,
    /// The collection of volumes, if the controller can create them.
    collection: Option<Resource>,
    /// The paths of the controller's volumes.
    volume_paths: Vec<String>,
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
) -> Result<Vec<Storage>, HardwareError> {
    let mut all = Vec::new();
    for storage in service.members(system, "/Storage").await? {
        all.push(read_one(service, &storage).await?);
    }
    Ok(all)
}

async fn read_one(service: &Service, storage: &Resource) -> Result<Storage, HardwareError> {
    let drives = service.each(&storage.links("/Drives")?).await?;
    let drives =
        drives.iter().filter(|drive| !drive.is_absent() && drive.amount("/CapacityBytes") > 0);
    let drives = drives.map(|drive| Drive {
        disk: disk(drive),
        path: drive.path.clone(),
        protocol: drive.label("/Protocol"),
    });
    let mut controller =
        Controller { id: storage.id(), drives: drives.collect(), ..Controller::default() };
    let Some(collection) = service.linked(storage, "/Volumes").await? else {
        return Ok(Storage { controller, collection: None, volume_paths: Vec::new() });
    };
    let raid_types = raid_types(service, storage).await?;
    // Older BMCs list no types for any controller.
    let has_raid = raid_types.as_ref().is_none_or(|types| !types.is_empty());
    controller.raid_types = raid_types.unwrap_or_default();
    let mut volume_paths = Vec::new();
    for resource in service.members(storage, "/Volumes").await? {
        if let Some(volume) = volume(&resource, &controller)? {
            controller.volumes.push(volume);
            volume_paths.push(resource.path);
        }
    }
    let collection = Some(collection).filter(|_| has_raid && !controller.drives.is_empty());
    Ok(Storage { controller, collection, volume_paths })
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

fn disk(resource: &Resource) -> Disk {
    Disk {
        id: resource.id(),
        size_bytes: resource.amount("/CapacityBytes"),
        model: resource.label("/Model"),
        vendor: resource.label("/Manufacturer"),
        serial: resource.label("/SerialNumber"),
        wwn: wwn(resource).unwrap_or_default(),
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

/// The controllers that can create volumes, and their collections.
pub(super) async fn raid_controllers(
    service: &Service,
    system: &Resource,
) -> Result<(Vec<Controller>, Vec<Resource>), HardwareError> {
    let all = read(service, system).await?.into_iter();
    let found: (Vec<_>, Vec<_>) =
        all.filter_map(|storage| Some((storage.controller, storage.collection?))).unzip();
    if found.0.is_empty() {
        return Err(system
            .request
            .failed("the BMC shows no RAID controller with drives; use software RAID", false));
    }
    Ok(found)
}

/// See [`crate::Bmc::match_volumes`].
pub(super) async fn matching(
    service: &Service,
    system: &Resource,
    wanted: &[WantedVolume],
) -> Result<Vec<Option<Volume>>, HardwareError> {
    let (controllers, _) = raid_controllers(service, system).await?;
    let plan =
        raid::plan(&controllers, wanted).map_err(|reason| system.request.failed(reason, false))?;
    Ok(plan.iter().map(|placement| placement.existing.cloned()).collect())
}

pub(super) async fn create(
    service: &Service,
    system: &Resource,
    wanted: &[WantedVolume],
    kept: &[(String, Disk)],
    entitled: Entitled<'_>,
) -> Result<Vec<StagedTask>, HardwareError> {
    let (mut controllers, collections) = raid_controllers(service, system).await?;
    for Controller { id, drives, .. } in &mut controllers {
        drives.retain(|drive| !kept.iter().any(|it| it.0 == *id && it.1.id == drive.disk.id));
    }
    let mut plan =
        raid::plan(&controllers, wanted).map_err(|reason| system.request.failed(reason, false))?;
    plan.retain(|placement| placement.existing.is_none());
    // A volume without a size takes all that is left on its drives.
    plan.sort_by_key(|placement| {
        placement.wanted.shares_drives && placement.wanted.size_bytes.is_none()
    });
    let mut staged = Vec::new();
    for placement in &plan {
        let collection = &collections[placement.controller];
        let times = collection
            .texts("/@Redfish.OperationApplyTimeSupport/SupportedValues")?
            .unwrap_or_default();
        let time = ["Immediate", "OnReset"].into_iter().find(|time| times.contains(time));
        let [current, older] = requests(placement, time);
        let mut answer = service.post(&collection.path, &current, entitled).await?;
        // The older form cannot tell double parity from single.
        if answer.is_bad_request()
            && !placement.level.name.starts_with('6')
            && answer.mentions(&["VolumeType", "RAIDType", "Drives", "Links"])
        {
            let second = service.post(&collection.path, &older, entitled).await?;
            if second.status.is_success() {
                answer = second;
            }
        }
        staged.extend(task::finish_or_stage(service, answer).await?);
    }
    Ok(staged)
}

/// The request for a volume in its current form, and in the form of BMCs from before 2019.
fn requests(
    Placement { wanted, level, drives, .. }: &Placement<'_>,
    apply_time: Option<&str>,
) -> [Value; 2] {
    let drives: Vec<_> = drives.iter().map(|drive| json!({"@odata.id": drive.path})).collect();
    let forms = [
        json!({"RAIDType": level.raid_type, "Links": {"Drives": drives}}),
        json!({"VolumeType": level.volume_type, "Drives": drives}),
    ];
    forms.map(|mut body| {
        let optional = [
            ("CapacityBytes", wanted.size_bytes.map(Value::from)),
            ("Name", wanted.name.as_deref().map(Value::from)),
            ("@Redfish.OperationApplyTime", apply_time.map(Value::from)),
        ];
        for (key, value) in optional {
            if let Some(value) = value {
                body[key] = value;
            }
        }
        body
    })
}

pub(super) async fn delete(
    service: &Service,
    system: &Resource,
    keep: &[String],
    entitled: Entitled<'_>,
) -> Result<Vec<StagedTask>, HardwareError> {
    let mut staged = Vec::new();
    for storage in read(service, system).await?.into_iter().filter(Storage::has_raid) {
        // Some controllers delete only the last volume of a set of drives.
        for (volume, path) in storage.controller.volumes.iter().zip(&storage.volume_paths).rev() {
            if !keep.contains(&volume.name) {
                staged.extend(
                    task::finish_or_stage(service, service.delete(path, entitled).await?).await?,
                );
            }
        }
    }
    Ok(staged)
}

/// The WWN as Linux shows it. Cisco gives an NAA number, without hyphens, in the format `UUID`.
fn wwn(resource: &Resource) -> Option<String> {
    let identifiers = resource.body["Identifiers"].as_array()?;
    [("NAA", "0x"), ("NGUID", "eui."), ("EUI", "eui."), ("UUID", "0x")].into_iter().find_map(
        |(format, prefix)| {
            let identifier = identifiers.iter().find(|it| it["DurableNameFormat"] == format)?;
            let digits =
                label(identifier, "/DurableName").trim().replace(':', "").to_ascii_lowercase();
            let is_valid = [16, 32].contains(&digits.len())
                && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
                && digits.bytes().any(|digit| digit != b'0');
            is_valid.then(|| format!("{prefix}{digits}"))
        },
    )
}
