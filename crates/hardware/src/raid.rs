//! RAID volumes of storage controllers, and the choice of drives for them.

use crate::Disk;

const MIB: u64 = 1 << 20;

/// Space that a controller keeps on each drive for its metadata.
const RESERVED_BYTES: u64 = 512 * MIB;

/// A volume that the controllers cannot hold.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error("logical_disks[{index}] has the unknown raid_level `{level}`")]
    Level { index: usize, level: String },
    #[error("logical_disks[{index}] fits on no controller; available: {available}")]
    NoRoom { index: usize, available: String },
}

/// A RAID level.
#[derive(Debug)]
pub(crate) struct Level {
    /// Ironic's name.
    pub(crate) name: &'static str,
    /// Redfish's `RAIDType`.
    pub(crate) raid_type: &'static str,
    /// Redfish's older `VolumeType`.
    pub(crate) volume_type: &'static str,
    drives_min: usize,
    /// The number of drives is a multiple of this.
    step: usize,
    /// The number of data drives, given the total.
    data_drives: fn(u64) -> u64,
}

const fn level(
    [name, raid_type, volume_type]: [&'static str; 3],
    drives_min: usize,
    step: usize,
    data_drives: fn(u64) -> u64,
) -> Level {
    Level { name, raid_type, volume_type, drives_min, step, data_drives }
}

pub(crate) const LEVELS: [Level; 7] = [
    level(["0", "RAID0", "NonRedundant"], 1, 1, |drives| drives),
    level(["1", "RAID1", "Mirrored"], 2, 2, |_| 1),
    level(["5", "RAID5", "StripedWithParity"], 3, 1, |drives| drives - 1),
    level(["6", "RAID6", "StripedWithParity"], 4, 1, |drives| drives - 2),
    level(["1+0", "RAID10", "SpannedMirrors"], 4, 2, |drives| drives / 2),
    level(["5+0", "RAID50", "SpannedStripesWithParity"], 6, 2, |drives| drives - 2),
    level(["6+0", "RAID60", "SpannedStripesWithParity"], 8, 2, |drives| drives - 4),
];

/// A volume to create: an entry of Ironic's `logical_disks`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WantedVolume {
    /// Ironic's name of the level, such as `1+0`.
    pub level: String,
    /// `None` for all the space that its drives have.
    pub size_bytes: Option<u64>,
    pub name: Option<String>,
    /// The id of the controller; `None` for the first one that fits.
    pub controller: Option<String>,
    /// The ids of its drives; empty to have them chosen.
    pub drives: Vec<String>,
    /// The number of drives to choose; `None` for the fewest that hold it.
    pub drive_count: Option<usize>,
    /// Only hard disk drives, or only others.
    pub rotational: Option<bool>,
    /// Only drives with this protocol, such as `sas`.
    pub protocol: Option<String>,
    /// Whether it may have the same drives as other volumes that allow it.
    pub shares_drives: bool,
}

/// A volume that exists.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Volume {
    /// Its id, size and world wide name.
    pub disk: Disk,
    pub name: String,
    /// The id of its controller.
    pub controller: String,
    /// Ironic's name of the level, or else the BMC's.
    pub level: String,
    /// The ids of its drives.
    pub drives: Vec<String>,
}

/// The storage that a BMC knows of.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StorageListing {
    /// The RAID volumes.
    pub volumes: Vec<Volume>,
    /// The drives, each with its controller's id.
    pub drives: Vec<(String, Disk)>,
    /// The condition of some drives and volumes, by their controller's id and their own.
    pub conditions: Vec<(String, String, Condition)>,
}

/// A state that decides whether an operating system can see a drive or a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// A healthy drive that has no RAID controller, or that its controller passes through.
    DirectDrive,
    /// A hot spare.
    SpareDrive,
    /// A volume that has failed or is offline.
    FailedVolume,
    /// A drive that has failed, is about to, or is disabled.
    FailedDrive,
}

/// A controller that can create volumes.
#[derive(Debug, Default)]
pub(crate) struct Controller {
    pub(crate) id: String,
    /// Empty if the BMC does not list them.
    pub(crate) raid_types: Vec<String>,
    pub(crate) drives: Vec<Drive>,
    pub(crate) volumes: Vec<Volume>,
    /// Its volume can be neither deleted nor created.
    pub(crate) is_fixed: bool,
    /// Whether the BMC says that it accepts no new volume.
    pub(crate) is_read_only: bool,
}

impl Controller {
    pub(crate) fn exclude_drives(&mut self, kept: &[(String, Disk)]) {
        self.drives
            .retain(|drive| !kept.iter().any(|it| it.0 == self.id && it.1.id == drive.disk.id));
    }

    /// Changes this description to the best that a deletion of the other volumes can lead to.
    pub(crate) fn assume_deletion(&mut self, keep: &[String]) {
        if self.is_fixed || self.volumes.iter().all(|it| keep.contains(&it.name)) {
            return;
        }
        self.volumes.retain(|it| keep.contains(&it.name));
        // A full controller may take volumes again, and a volume's own spares are released.
        self.is_read_only = false;
        for drive in &mut self.drives {
            drive.unusable.take_if(|it| *it == DEDICATED_SPARE);
        }
    }
}

/// One of the reasons in [`Drive::unusable`].
pub(crate) const DEDICATED_SPARE: &str = "dedicated hot spare";

#[derive(Debug, Clone, Default)]
pub(crate) struct Drive {
    pub(crate) disk: Disk,
    pub(crate) path: String,
    pub(crate) protocol: String,
    /// The reason why it cannot be part of a new volume.
    pub(crate) unusable: Option<&'static str>,
    /// Dell's state Non-RAID.
    pub(crate) needs_conversion: bool,
}

/// The place of a wanted volume.
#[derive(Debug)]
pub(crate) struct Placement<'a> {
    pub(crate) wanted: &'a WantedVolume,
    pub(crate) level: &'static Level,
    /// The index among the controllers.
    pub(crate) controller: usize,
    pub(crate) drives: Vec<&'a Drive>,
    /// The volume, if it exists already.
    pub(crate) existing: Option<&'a Volume>,
}

impl Placement<'_> {
    /// The volume that exists, or else an estimate of it, without an id.
    pub(crate) fn volume(&self, controllers: &[Controller]) -> Volume {
        let smallest = self.drives.iter().map(|it| it.disk.size_bytes).min().unwrap_or_default();
        let all_space = || smallest * (self.level.data_drives)(self.drives.len() as u64);
        self.existing.cloned().unwrap_or_else(|| Volume {
            disk: Disk {
                size_bytes: self.wanted.size_bytes.unwrap_or_else(all_space),
                ..Disk::default()
            },
            name: self.wanted.name.clone().unwrap_or_default(),
            controller: controllers[self.controller].id.clone(),
            level: self.wanted.level.clone(),
            drives: self.drives.iter().map(|it| it.disk.id.clone()).collect(),
        })
    }

    fn bytes_per_drive(&self) -> Option<u64> {
        let size_bytes =
            self.existing.map(|volume| volume.disk.size_bytes).or(self.wanted.size_bytes)?;
        Some(size_bytes.div_ceil((self.level.data_drives)(self.drives.len() as u64).max(1)))
    }
}

/// Places every volume, in the order of `wanted`. A volume that exists as wanted is kept, so the
/// plan can be made again after an interruption.
///
/// # Errors
/// The first volume that does not fit, and the drives that there are.
pub(crate) fn plan<'a>(
    controllers: &'a [Controller],
    wanted: &'a [WantedVolume],
) -> Result<Vec<Placement<'a>>, PlacementError> {
    // A volume uses only as much of each drive as its smallest one has.
    place_all(controllers, wanted, Sizes::Equal)
        .or_else(|_| place_all(controllers, wanted, Sizes::Any))
}

/// The sizes that the drives of one volume may have, unless the request names the drives.
#[derive(Clone, Copy, PartialEq)]
enum Sizes {
    /// Within 1 %, by which the drives of two vendors can differ.
    Equal,
    Any,
}

fn place_all<'a>(
    controllers: &'a [Controller],
    wanted: &'a [WantedVolume],
    sizes: Sizes,
) -> Result<Vec<Placement<'a>>, PlacementError> {
    // Named drives are reserved first, and `MAX` takes what is left.
    let mut order: Vec<_> = wanted.iter().enumerate().collect();
    order.sort_by_key(|(_, volume)| (volume.size_bytes.is_none(), volume.drives.is_empty()));
    let (mut indexes, mut placed) = (Vec::new(), Vec::new());
    for (index, volume) in order {
        let level = LEVELS.iter().find(|level| level.name == volume.level);
        let level = level
            .ok_or_else(|| PlacementError::Level { index, level: volume.level.to_string() })?;
        let allowed = || {
            controllers.iter().enumerate().filter(|(_, controller)| {
                volume.controller.as_ref().is_none_or(|id| *id == controller.id)
                    && (!controller.is_fixed
                        || volume.controller.is_some()
                        || volume.name.is_some()
                        || controllers.len() == 1)
                    && (controller.raid_types.is_empty()
                        || controller.raid_types.iter().any(|it| it == level.raid_type))
            })
        };
        let place = |controller, drives, existing| Placement {
            wanted: volume,
            level,
            controller,
            drives,
            existing,
        };
        let kept = allowed().find_map(|(number, controller)| {
            let existing = find_existing(controller, volume, &placed)?;
            let drives =
                controller.drives.iter().filter(|drive| existing.drives.contains(&drive.disk.id));
            Some(place(number, drives.collect(), Some(existing)))
        });
        let placement = kept.or_else(|| {
            allowed().filter(|(_, controller)| !controller.is_read_only).find_map(
                |(number, controller)| {
                    Some(place(
                        number,
                        choose_drives(controller, volume, level, wanted, &placed, sizes)?,
                        None,
                    ))
                },
            )
        });
        let unplaced = || PlacementError::NoRoom { index, available: describe(controllers) };
        placed.push(placement.ok_or_else(unplaced)?);
        indexes.push(index);
    }
    let mut placed: Vec<_> = indexes.into_iter().zip(placed).collect();
    placed.sort_by_key(|(index, _)| *index);
    Ok(placed.into_iter().map(|(_, placement)| placement).collect())
}

fn suits(drive: &Drive, wanted: &WantedVolume) -> bool {
    (wanted.drives.is_empty() || wanted.drives.contains(&drive.disk.id))
        && wanted.rotational.is_none_or(|rotational| rotational == drive.disk.rotational)
        && wanted
            .protocol
            .as_ref()
            .is_none_or(|protocol| protocol.eq_ignore_ascii_case(&drive.protocol))
}

fn drive_count(wanted: &WantedVolume) -> Option<usize> {
    if wanted.drives.is_empty() { wanted.drive_count } else { Some(wanted.drives.len()) }
}

fn find_existing<'a>(
    controller: &'a Controller,
    wanted: &WantedVolume,
    placed: &[Placement<'_>],
) -> Option<&'a Volume> {
    controller.volumes.iter().find(|volume| {
        let mut drives = controller.drives.iter().filter(|drive| volume.drives.contains(&drive.disk.id));
        volume.level == wanted.level
            && !placed.iter().any(|other| other.existing.is_some_and(|taken| std::ptr::eq(taken, *volume)))
            && wanted.name.as_ref().is_none_or(|name| *name == volume.name)
            // Controllers round the size.
            && wanted.size_bytes.is_none_or(|bytes| bytes.abs_diff(volume.disk.size_bytes) < 1024 * MIB)
            && drive_count(wanted).is_none_or(|count| count == volume.drives.len())
            && drives.all(|drive| suits(drive, wanted))
    })
}

/// The smallest drives of one kind that hold the volume.
fn choose_drives<'a>(
    controller: &'a Controller,
    wanted: &WantedVolume,
    level: &Level,
    all: &[WantedVolume],
    placed: &[Placement<'_>],
    sizes: Sizes,
) -> Option<Vec<&'a Drive>> {
    let free_bytes = |drive: &Drive| {
        let users: Vec<_> = placed
            .iter()
            .filter(|other| other.drives.iter().any(|it| std::ptr::eq(*it, drive)))
            .collect();
        let is_foreign = |volume: &Volume| {
            volume.drives.contains(&drive.disk.id)
                && !users.iter().any(|user| user.existing == Some(volume))
        };
        let is_reserved = wanted.drives.is_empty()
            && all.iter().any(|other| {
                other.drives.contains(&drive.disk.id)
                    && !(other.shares_drives && wanted.shares_drives)
            });
        if is_reserved
            || controller.is_fixed
            || drive.unusable.is_some()
            || controller.volumes.iter().any(is_foreign)
        {
            return None;
        }
        users.iter().try_fold(drive.disk.size_bytes.checked_sub(RESERVED_BYTES)?, |free, user| {
            free.checked_sub(
                user.bytes_per_drive()
                    .filter(|_| user.wanted.shares_drives && wanted.shares_drives)?,
            )
        })
    };
    let suitable = controller.drives.iter().filter(|drive| suits(drive, wanted));
    let mut free: Vec<_> = suitable.filter_map(|drive| Some((drive, free_bytes(drive)?))).collect();
    free.sort_by_key(|(drive, bytes)| (drive.disk.rotational, drive.protocol.clone(), *bytes));
    let most = if level.name == "1" { 2 } else { free.len() };
    let mut counts = (level.drives_min..=most)
        .step_by(level.step)
        .filter(|count| drive_count(wanted).is_none_or(|it| it == *count));
    counts.find_map(|count| {
        let needed = wanted
            .size_bytes
            .map_or(MIB, |bytes| bytes.div_ceil((level.data_drives)(count as u64)));
        let fits = |group: &&[(&Drive, u64)]| {
            let kind = |drive: &Drive| (drive.disk.rotational, drive.protocol.clone());
            let first = group[0].0;
            let has_size = |drive: &Drive| {
                sizes == Sizes::Any
                    || !wanted.drives.is_empty()
                    || drive.disk.size_bytes.abs_diff(first.disk.size_bytes)
                        <= first.disk.size_bytes / 100
            };
            group.iter().all(|(drive, bytes)| {
                *bytes >= needed && kind(drive) == kind(first) && has_size(drive)
            })
        };
        Some(free.windows(count).find(fits)?.iter().map(|(drive, _)| *drive).collect())
    })
}

fn describe(controllers: &[Controller]) -> String {
    let controller = |controller: &Controller| {
        let drive = |Drive { disk, protocol, unusable, .. }: &Drive| {
            let fault = unusable.map(|it| format!(", {it}")).unwrap_or_default();
            let is_used = controller.volumes.iter().any(|volume| volume.drives.contains(&disk.id));
            let (kind, used) = (
                if disk.rotational { "hdd" } else { "ssd" },
                if is_used { ", in use" } else { "" },
            );
            format!("`{}` ({} GiB {protocol} {kind}{used}{fault})", disk.id, disk.size_bytes >> 30)
        };
        let drives: Vec<_> = controller.drives.iter().map(drive).collect();
        let refusal = if controller.is_read_only { ", which takes no new volumes," } else { "" };
        format!(
            "`{}` [{}]{refusal} with {}",
            controller.id,
            controller.raid_types.join(" "),
            drives.join(", ")
        )
    };
    controllers.iter().map(controller).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// Two SSDs of 400 GiB, and four hard disks of 1000 GiB.
    fn controller() -> Controller {
        let drive = |number: u64| Drive {
            disk: Disk {
                id: number.to_string(),
                size_bytes: if number < 2 { 400 * GIB } else { 1000 * GIB },
                rotational: number >= 2,
                ..Disk::default()
            },
            protocol: "SAS".to_owned(),
            ..Drive::default()
        };
        Controller {
            id: "c".to_owned(),
            drives: (0..6).map(drive).collect(),
            ..Controller::default()
        }
    }

    fn wanted(level: &str, gib: Option<u64>) -> WantedVolume {
        WantedVolume {
            level: level.to_owned(),
            size_bytes: gib.map(|gib| gib * GIB),
            ..WantedVolume::default()
        }
    }

    fn drives(
        controller: Controller,
        wanted: &[WantedVolume],
    ) -> Result<Vec<String>, PlacementError> {
        let ids = |placement: &Placement<'_>| {
            let ids: String = placement.drives.iter().map(|drive| drive.disk.id.as_str()).collect();
            if placement.existing.is_some() { format!("{ids} exists") } else { ids }
        };
        Ok(plan(&[controller], wanted)?.iter().map(ids).collect())
    }

    #[test]
    fn volumes_get_the_fewest_and_smallest_drives_of_one_kind() {
        assert_eq!(
            drives(controller(), &[wanted("1", Some(100)), wanted("5", None)]).unwrap(),
            ["01", "234"]
        );
        assert_eq!(drives(controller(), &[wanted("1", Some(500))]).unwrap(), ["23"]);
        assert_eq!(drives(controller(), &[wanted("5", Some(2500))]).unwrap(), ["2345"]);
    }

    #[test]
    fn sizes_are_mixed_only_if_the_volumes_do_not_fit_otherwise() {
        let of_one_kind = |count| {
            let mut controller = controller();
            controller.drives.truncate(count);
            controller.drives.iter_mut().for_each(|it| it.disk.rotational = false);
            controller
        };
        let both = [wanted("5", None), wanted("1", None)];
        assert_eq!(drives(of_one_kind(5), &both).unwrap(), ["234", "01"]);
        assert_eq!(drives(of_one_kind(3), &both[..1]).unwrap(), ["012"]);
    }

    #[test]
    fn named_drives_are_not_given_to_other_volumes() {
        let named = WantedVolume { drives: vec!["0".into(), "1".into()], ..wanted("1", None) };
        assert_eq!(drives(controller(), &[wanted("1", Some(100)), named]).unwrap(), ["23", "01"]);
    }

    #[test]
    fn drives_are_shared_only_if_both_volumes_allow_it() {
        let ssd = |shares_drives, gib| WantedVolume {
            rotational: Some(false),
            shares_drives,
            ..wanted("1", gib)
        };
        assert_eq!(
            drives(controller(), &[ssd(true, None), ssd(true, Some(100))]).unwrap(),
            ["01", "01"]
        );
        let error = drives(controller(), &[ssd(true, Some(100)), ssd(false, None)]).unwrap_err();
        assert!(error.to_string().starts_with("logical_disks[1] fits on no controller"), "{error}");
        assert!(drives(controller(), &[ssd(true, Some(300)), ssd(true, Some(300))]).is_err());
    }

    #[test]
    fn an_existing_volume_is_kept_if_it_matches_and_never_overwritten() {
        let with_mirror = || {
            let disk = Disk { size_bytes: 100 * GIB, ..Disk::default() };
            let mirror = Volume {
                disk,
                level: "1".into(),
                drives: vec!["0".into(), "1".into()],
                ..Volume::default()
            };
            Controller { volumes: vec![mirror], ..controller() }
        };
        let two = [wanted("1", Some(100)), wanted("1", Some(100))];
        assert_eq!(drives(with_mirror(), &two).unwrap(), ["01 exists", "23"]);
        let ssd = WantedVolume { rotational: Some(false), ..wanted("0", None) };
        assert!(
            drives(with_mirror(), &[ssd])
                .unwrap_err()
                .to_string()
                .contains("`0` (400 GiB SAS ssd, in use)")
        );
    }

    #[test]
    fn a_level_that_the_controller_lacks_is_refused() {
        let mirrors_only = Controller { raid_types: vec!["RAID1".to_owned()], ..controller() };
        assert!(
            drives(mirrors_only, &[wanted("5", None)]).unwrap_err().to_string().contains("[RAID1]")
        );
    }
}
