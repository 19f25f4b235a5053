//! Stops software arrays so that their whole disks can be erased, and creates them again.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_proto::v1::RaidArray;
use serde::{Deserialize, Serialize};

use super::{Identity, LEVELS, make, mdadm, own_arrays, shared};
use crate::inventory::{self, attribute};
use crate::machine::Machine;
use crate::task::TaskError;

#[derive(Serialize, Deserialize)]
struct Layout {
    identity: Identity,
    level: String,
    /// More than the members if the array is degraded.
    slots: usize,
    member_kib: u64,
    members: Vec<PathBuf>,
    /// The disks, if the members are partitions.
    shared_disks: Vec<PathBuf>,
    member_bytes: u64,
}

impl Layout {
    fn of(array: RaidArray) -> Self {
        let sysfs = PathBuf::from(array.device.replace("/dev/", "/sys/block/")).join("md");
        let members: Vec<_> = array.disks.iter().map(PathBuf::from).collect();
        let number = array.device.trim_start_matches("/dev/md").parse().unwrap_or_default();
        Self {
            identity: Identity::of(&array)
                .unwrap_or_else(|| Identity::new(number, &Default::default())),
            slots: attribute(&sysfs.join("raid_disks")).parse().unwrap_or(members.len()),
            member_kib: attribute(&sysfs.join("component_size")).parse().unwrap_or_default(),
            shared_disks: shared::disks_of(Path::new(&array.device)),
            member_bytes: members.first().map_or(0, |it| inventory::disk_at(it).disk.size_bytes),
            members,
            level: array.raid_level,
        }
    }

    fn create(&self, mut members: Vec<PathBuf>) -> Result<(), TaskError> {
        // An array of another level was not made by a RAID step.
        let Some(level) = LEVELS.iter().find(|it| it.name == self.level) else { return Ok(()) };
        members.resize(self.slots, "missing".into());
        make(&self.identity, Some(self.member_kib), level, &members, !self.shared_disks.is_empty())
    }
}

/// The stopped arrays. A file keeps them for an agent that is restarted meanwhile.
pub(crate) struct Stopped {
    file: PathBuf,
    layouts: Vec<Layout>,
}

impl Stopped {
    /// Stops the arrays that the task may touch.
    pub(crate) fn all(machine: &Machine) -> Result<Self, TaskError> {
        let file = machine.state_dir().join("stopped-arrays.json");
        let mut running = if machine.is_simulated() { Vec::new() } else { own_arrays(machine)? };
        // Disks that also hold a protected array cannot be erased whole.
        let disks = |array: &RaidArray| shared::disks_of(Path::new(&array.device));
        let protected = super::arrays()
            .into_iter()
            .filter(|array| running.iter().all(|it| it.device != array.device));
        let kept: Vec<_> = protected.flat_map(|it| disks(&it)).collect();
        running.retain(|array| disks(array).iter().all(|it| !kept.contains(it)));
        let saved = std::fs::read(&file).ok().and_then(|it| serde_json::from_slice(&it).ok());
        let mut layouts: Vec<_> =
            saved.unwrap_or_else(|| running.iter().cloned().map(Layout::of).collect());
        layouts.sort_by(|one, other| one.members.cmp(&other.members));
        if !running.is_empty() {
            let written = serde_json::to_vec(&layouts)
                .map_err(io::Error::from)
                .and_then(|it| std::fs::write(&file, it));
            written.map_err(|error| TaskError::Internal {
                message: format!("cannot write {}: {error}", file.display()),
            })?;
        }
        for RaidArray { device, .. } in &running {
            mdadm("stop", device, Command::new("mdadm").args(["--stop", device]))?;
        }
        Ok(Self { file, layouts })
    }

    /// Creates the arrays again, with the same disks, levels, sizes, names and labels.
    pub(crate) fn restore(self) -> Result<(), TaskError> {
        let mut groups = self.layouts.chunk_by(|one, other| one.shared_disks == other.shared_disks);
        let restored = groups.try_for_each(|group| {
            if group[0].shared_disks.is_empty() {
                return group.iter().try_for_each(|it| it.create(it.members.clone()));
            }
            let disks: Vec<_> =
                group[0].shared_disks.iter().map(|it| inventory::disk_at(it)).collect();
            let sizes: Vec<_> = group
                .iter()
                .map(|it| Some(it.member_bytes.saturating_sub(shared::METADATA_BYTES)))
                .collect();
            group
                .iter()
                .zip(shared::divide(&disks, &sizes)?)
                .try_for_each(|(it, members)| it.create(members))
        });
        std::fs::remove_file(self.file).ok();
        restored
    }
}
