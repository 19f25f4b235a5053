//! The BMC's drives and volumes, as the core's rules take them.

use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::disk::survey::{ListedMedium, MediumKind, Survey, protection};
use bessemer_domain::inspection::Disk;
use bessemer_domain::model::Problem;
use bessemer_hardware as hardware;
use bessemer_hardware::{Condition, StorageListing, Volume};

/// The disks that a change of volumes must preserve.
#[derive(Debug)]
pub(crate) struct Protected {
    volumes: Vec<String>,
    drives: Vec<(String, hardware::Disk)>,
}

impl Protected {
    /// See [`protection::on_controllers`].
    pub(crate) fn new(
        survey: &Survey,
        policy: &DiskPolicy,
        planned: &[String],
    ) -> Result<Self, Problem> {
        let mut volumes = policy.skip_volumes.clone();
        let mut drives = Vec::new();
        for medium in protection::on_controllers(survey, policy, planned)? {
            if medium.is_volume() {
                volumes.push(medium.volume_name.clone());
            } else {
                let drive = hardware::Disk { id: medium.disk.name.clone(), ..Default::default() };
                drives.push((medium.controller.clone(), drive));
            }
        }
        volumes.sort();
        volumes.dedup();
        Ok(Self { volumes, drives })
    }

    pub(crate) fn volumes(&self) -> &[String] {
        &self.volumes
    }

    pub(super) fn drives(&self) -> &[(String, hardware::Disk)] {
        &self.drives
    }
}

pub(crate) fn disk_of(disk: &hardware::Disk) -> Disk {
    let hardware::Disk { id, size_bytes, model, vendor, serial, wwn, rotational } = disk.clone();
    Disk { name: id, size_bytes, model, vendor, serial, wwn, rotational, ..Disk::default() }
}

pub(crate) fn medium_of(volume: &Volume) -> ListedMedium {
    let mut medium =
        ListedMedium::new(&volume.controller, disk_of(&volume.disk), MediumKind::Volume);
    medium.volume_name.clone_from(&volume.name);
    medium.drives.clone_from(&volume.drives);
    medium
}

/// The volumes, and then the drives.
pub(crate) fn media_of(listing: &StorageListing) -> Vec<ListedMedium> {
    let drives = listing.drives.iter();
    let drives = drives.map(|it| ListedMedium::new(&it.0, disk_of(&it.1), MediumKind::Drive));
    let mut media: Vec<_> = listing.volumes.iter().map(medium_of).chain(drives).collect();
    for (controller, id, condition) in &listing.conditions {
        for it in media.iter_mut().filter(|it| it.controller == *controller && it.disk.name == *id)
        {
            it.kind = match (condition, it.is_volume()) {
                (Condition::FailedVolume, true) => MediumKind::FailedVolume,
                (Condition::DirectDrive, false) => MediumKind::DirectDrive,
                (Condition::SpareDrive, false) => MediumKind::Spare,
                (Condition::FailedDrive, false) => MediumKind::FailedDrive,
                _ => it.kind,
            };
        }
    }
    media
}
