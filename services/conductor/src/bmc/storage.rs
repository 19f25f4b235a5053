//! Applies the disk policy to RAID controllers, whose BMC has other names for disks than the agent.

use bessemer_domain::model::disks::{Hints, selected};
use bessemer_domain::model::node::{Disk, DiskHints, DiskPolicy};
use bessemer_hardware::{self as hardware, Volume};
use serde_json::json;

/// What the BMC shows of the RAID controllers.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(crate) volumes: Vec<Volume>,
    /// Each with its controller's id.
    pub(crate) drives: Vec<(String, hardware::Disk)>,
}

/// What a change of volumes must leave alone. Only [`Storage::protected`] makes one.
#[derive(Debug)]
pub(crate) struct Protected {
    volumes: Vec<String>,
    drives: Vec<(String, hardware::Disk)>,
}

impl Protected {
    pub(crate) fn volumes(&self) -> &[String] {
        &self.volumes
    }

    pub(super) fn drives(&self) -> &[(String, hardware::Disk)] {
        &self.drives
    }
}

/// A protection entry that cannot be tied to a disk.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unresolved {
    #[error(
        "properties.skip_block_devices has {0}, which matches nothing that the BMC or the last \
         inventory shows; inspect the node, or give a serial, wwn or volume_name that they show"
    )]
    Entry(String),
    #[error(
        "cannot tell which disk the protected volume `{0}` is; in properties.skip_block_devices, \
         replace its entry with the wwn or serial that the node's inventory shows"
    )]
    Volume(String),
}

pub(crate) fn disk_of(disk: &hardware::Disk) -> Disk {
    let hardware::Disk { id, size_bytes, model, vendor, serial, wwn, rotational } = disk.clone();
    Disk { name: id, size_bytes, model, vendor, serial, wwn, rotational, ..Disk::default() }
}

pub(crate) fn names_one_disk(entry: &Hints) -> bool {
    DiskHints::parse("", entry).is_ok_and(|hints| hints.name_one_disk())
}

/// BMCs round sizes.
const fn has_same_size(one: &Disk, other: &Disk) -> bool {
    one.size_bytes.abs_diff(other.size_bytes) <= other.size_bytes / 100
}

/// The disks on the other side that `disk` may be: that with its id, or else all of its size.
fn counterparts<'a>(disk: &Disk, others: &'a [Disk]) -> Vec<&'a Disk> {
    let same: Vec<_> = others.iter().filter(|it| it.is_same(disk) == Some(true)).collect();

    if same.is_empty() {
        others.iter().filter(|it| has_same_size(it, disk)).collect()
    } else {
        same
    }
}

impl Storage {
    pub(crate) fn is_in(volume: &Volume, (controller, drive): &(String, hardware::Disk)) -> bool {
        *controller == volume.controller && volume.drives.contains(&drive.id)
    }

    /// A volume and its drives.
    fn parts(&self, volume: &Volume) -> Vec<Disk> {
        let drives = self.drives.iter().filter(|drive| Self::is_in(volume, drive));
        drives.map(|it| &it.1).chain([&volume.disk]).map(disk_of).collect()
    }

    pub(crate) fn single_drives(&self) -> impl Iterator<Item = &(String, hardware::Disk)> {
        self.drives.iter().filter(|drive| !self.volumes.iter().any(|it| Self::is_in(it, drive)))
    }

    /// What an operating system can see: the volumes, and the drives that are in none.
    pub(crate) fn visible(&self) -> Vec<Disk> {
        let volumes = self.volumes.iter().map(|it| &it.disk);
        volumes.chain(self.single_drives().map(|it| &it.1)).map(disk_of).collect()
    }

    /// `seen` are the disks of the agent's last inventory. `planned` volumes need not exist yet.
    pub(crate) fn protected(
        &self,
        policy: &DiskPolicy,
        seen: &[Disk],
        planned: &[String],
    ) -> Result<Protected, Unresolved> {
        let exists = |name: &String| self.volumes.iter().any(|it| it.name == *name);
        if let Some(name) =
            policy.skip_volumes.iter().find(|it| !exists(it) && !planned.contains(it))
        {
            return Err(Unresolved::Entry(json!({ "volume_name": name }).to_string()));
        }
        let visible = self.visible();
        let all: Vec<_> =
            self.drives.iter().map(|it| disk_of(&it.1)).chain(visible.clone()).collect();
        let mut kept = Vec::new();
        for entry in &policy.skip {
            let by_bmc = selected(entry, &all);
            let by_agent = selected(entry, seen);
            let is_resolved = if names_one_disk(entry) {
                by_bmc.len() + by_agent.len() > 0
            } else {
                !seen.is_empty()
            };
            if !is_resolved {
                return Err(Unresolved::Entry(json!(entry).to_string()));
            }
            kept.extend(by_bmc);
            kept.extend(by_agent.into_iter().flat_map(|disk| counterparts(disk, &visible)));
        }
        let volumes =
            self.volumes.iter().filter(|it| self.parts(it).iter().any(|part| kept.contains(&part)));
        Ok(Protected {
            volumes: volumes.map(|it| &it.name).chain(&policy.skip_volumes).cloned().collect(),
            drives: self
                .single_drives()
                .filter(|it| kept.contains(&&disk_of(&it.1)))
                .cloned()
                .collect(),
        })
    }

    /// Replaces the entries that name a volume, or one of its drives, by that disk of `seen`.
    pub(crate) fn for_agent(
        &self,
        policy: &DiskPolicy,
        seen: &[Disk],
    ) -> Result<DiskPolicy, Unresolved> {
        let mut translated = policy.clone();
        for volume in &self.volumes {
            let names_it = |entry: &Hints| {
                names_one_disk(entry) && !selected(entry, &self.parts(volume)).is_empty()
            };
            if !policy.skip_volumes.contains(&volume.name) && !policy.skip.iter().any(names_it) {
                continue;
            }
            let own = disk_of(&volume.disk);
            let is_size_unique =
                self.visible().iter().filter(|it| has_same_size(it, &own)).count() == 1;
            let disk = match counterparts(&own, seen)[..] {
                [disk] if disk.is_same(&own).unwrap_or(is_size_unique) => disk,
                _ => return Err(Unresolved::Volume(volume.name.clone())),
            };
            translated.skip_volumes.retain(|name| *name != volume.name);
            translated.skip.retain(|entry| !names_it(entry) || !selected(entry, seen).is_empty());
            translated.skip.push(
                [disk.id_hint().unwrap_or_else(|| ("name".to_owned(), disk.name.clone()))].into(),
            );
        }
        Ok(translated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(id: &str, gib: u64) -> hardware::Disk {
        hardware::Disk {
            id: id.to_owned(),
            serial: id.to_owned(),
            size_bytes: gib << 30,
            ..Default::default()
        }
    }

    /// The volumes `os` and `data` on the drives `d0` and `d1`, and the single drive `d2`.
    fn storage(data_gib: u64) -> Storage {
        let volume = |name: &str, drive: &str, gib| Volume {
            disk: hardware::Disk { serial: String::new(), ..disk(name, gib) },
            name: name.to_owned(),
            drives: vec![drive.to_owned()],
            ..Volume::default()
        };
        Storage {
            volumes: vec![volume("os", "d0", 8), volume("data", "d1", data_gib)],
            drives: ["d0", "d1", "d2"].map(|id| (String::new(), disk(id, 99))).into(),
        }
    }

    fn by_serial(serial: &str) -> DiskPolicy {
        DiskPolicy {
            skip: vec![[("serial".to_owned(), serial.to_owned())].into()],
            ..DiskPolicy::default()
        }
    }

    fn by_name(name: &str) -> DiskPolicy {
        DiskPolicy { skip_volumes: vec![name.to_owned()], ..DiskPolicy::default() }
    }

    #[test]
    fn each_name_of_a_volume_protects_it_on_both_sides() {
        let seen = [disk_of(&disk("sda", 8)), disk_of(&disk("sdb", 20))];
        for policy in [by_name("data"), by_serial("d1"), by_serial("sdb")] {
            assert_eq!(storage(20).protected(&policy, &seen, &[]).unwrap().volumes(), ["data"]);
            assert_eq!(storage(20).for_agent(&policy, &seen).unwrap(), by_serial("sdb"));
        }
    }

    #[test]
    fn a_single_drive_is_kept_out_of_new_volumes() {
        assert_eq!(
            storage(20).protected(&by_serial("d2"), &[], &[]).unwrap().drives()[0].1.id,
            "d2"
        );
    }

    #[test]
    fn an_entry_that_cannot_be_tied_to_one_disk_is_refused() {
        assert!(storage(20).protected(&by_serial("typo"), &[], &[]).is_err());
        assert!(storage(20).protected(&by_name("typo"), &[], &[]).is_err());
        // The one disk that the agent sees so far could be either volume.
        assert!(storage(8).for_agent(&by_name("data"), &[disk_of(&disk("sda", 8))]).is_err());
    }
}
