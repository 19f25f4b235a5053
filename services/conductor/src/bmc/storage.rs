//! Applies the disk policy to RAID controllers, whose BMC has other names for disks than the agent.

use bessemer_domain::model::disks::{Hints, selected};
use bessemer_domain::model::node::{Disk, DiskHints, DiskPolicy};
use bessemer_domain::model::survey::identity::{
    counterparts, has_similar_size, have_same_id, stable_hints,
};
use bessemer_domain::model::survey::{
    Alias, ArrayId, DiskRules, Fate, Selector, Source, Survey, SurveyedDisk, Work, plan,
};
use bessemer_hardware::{self as hardware, Volume};
use serde_json::json;

/// The RAID controllers as the BMC reports them.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(crate) volumes: Vec<Volume>,
    /// Each with its controller's id.
    pub(crate) drives: Vec<(String, hardware::Disk)>,
}

/// The disks that a change of volumes must preserve. Only [`Storage::protected`] constructs this.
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
    #[error(
        "the BMC does not say whether volume `{0}` is on a protected drive; add its volume_name to \
         properties.skip_block_devices, or delete it by hand"
    )]
    Members(String),
}

pub(crate) fn disk_of(disk: &hardware::Disk) -> Disk {
    let hardware::Disk { id, size_bytes, model, vendor, serial, wwn, rotational } = disk.clone();
    Disk { name: id, size_bytes, model, vendor, serial, wwn, rotational, ..Disk::default() }
}

pub(crate) fn names_one_disk(entry: &Hints) -> bool {
    DiskHints::parse("", entry).is_ok_and(|hints| hints.name_one_disk())
}

pub(crate) fn matches_any(entry: &Hints, survey: &Survey) -> bool {
    Selector::new("", entry, survey)
        .is_ok_and(|it| survey.disks.iter().any(|disk| it.selects(disk)))
}

/// The disks of a survey that `policy` protects.
fn protected_in<'a>(
    survey: &'a Survey,
    policy: &DiskPolicy,
) -> impl Iterator<Item = &'a Disk> + use<'a> {
    let mut rules = DiskRules::default();
    rules.policy = policy.clone();
    let fates = plan(survey, &rules, &Work::new(None, Fate::AtRisk)).fates;
    let disks = survey.disks.iter().zip(fates);
    disks.filter(|(_, own)| own.fate == Fate::Protected).map(|(it, _)| &it.disk)
}

/// Ids are unique only within a controller, and within its drives or its volumes.
fn surveyed(controller: &str, kind: &str, disk: &hardware::Disk) -> SurveyedDisk {
    let name = format!("{controller}/{kind}/{}", disk.id);
    let mut surveyed = SurveyedDisk::unexamined(Disk { name, ..disk_of(disk) });
    let mut alias = Alias::default();
    alias.name.clone_from(&disk.id);
    surveyed.aliases.push(alias);
    surveyed
}

fn add_volume_name(surveyed: &mut SurveyedDisk, name: &str) {
    let mut array = ArrayId::default();
    name.clone_into(&mut array.name);
    surveyed.contents.get_or_insert_default().arrays.push(array);
}

impl Storage {
    pub(crate) fn is_in(volume: &Volume, (controller, drive): &(String, hardware::Disk)) -> bool {
        *controller == volume.controller && volume.drives.contains(&drive.id)
    }

    /// A volume of the controller for which the BMC names no drives.
    pub(super) fn volume_without_drives(&self, controller: &str) -> Option<&Volume> {
        self.volumes.iter().find(|it| it.controller == controller && it.drives.is_empty())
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

    /// The volumes, as arrays of their drives, and then the drives.
    fn survey(&self) -> Survey {
        let drive =
            |(controller, disk): &(String, hardware::Disk)| surveyed(controller, "drives", disk);
        let volume = |volume: &Volume| {
            let mut array = surveyed(&volume.controller, "volumes", &volume.disk);
            let members = self.drives.iter().filter(|it| Self::is_in(volume, it));
            array.members = members.map(|it| drive(it).disk.name).collect();
            add_volume_name(&mut array, &volume.name);
            array
        };
        let mut survey = Survey::default();
        survey.source = Source::Bmc;
        survey.disks =
            self.volumes.iter().map(volume).chain(self.drives.iter().map(drive)).collect();
        survey
    }

    /// `seen` is the agent's last survey. `planned` volumes need not exist yet.
    pub(crate) fn protected(
        &self,
        policy: &DiskPolicy,
        seen: &Survey,
        planned: &[String],
    ) -> Result<Protected, Unresolved> {
        let exists = |name: &String| self.volumes.iter().any(|it| it.name == *name);
        if let Some(name) =
            policy.skip_volumes.iter().find(|it| !exists(it) && !planned.contains(it))
        {
            return Err(Unresolved::Entry(json!({ "volume_name": name }).to_string()));
        }
        let survey = self.survey();
        let is_resolved = |entry: &&Hints| match names_one_disk(entry) {
            true => matches_any(entry, &survey) || matches_any(entry, seen),
            false => !seen.disks.is_empty(),
        };
        if let Some(entry) = policy.skip.iter().find(|it| !is_resolved(it)) {
            return Err(Unresolved::Entry(json!(entry).to_string()));
        }
        let mut visible = survey.plain_disks();
        visible.retain(|disk| !survey.is_member(disk));
        let of_agent = self.for_agent(policy, seen).unwrap_or_else(|_| policy.clone());
        let by_agent = protected_in(seen, &of_agent).flat_map(|disk| counterparts(disk, &visible));
        let mut policy = policy.clone();
        policy
            .skip
            .extend(by_agent.map(|it| [("name".to_owned(), visible[it].name.clone())].into()));

        let kept: Vec<_> = protected_in(&survey, &policy).map(|disk| &disk.name).collect();
        let is_kept =
            |controller, kind, disk| kept.contains(&&surveyed(controller, kind, disk).disk.name);
        let volumes = self.volumes.iter().filter(|it| is_kept(&it.controller, "volumes", &it.disk));
        let mut volumes: Vec<_> =
            volumes.map(|it| &it.name).chain(&policy.skip_volumes).cloned().collect();
        volumes.sort();
        volumes.dedup();
        let drives = self.single_drives().filter(|it| is_kept(&it.0, "drives", &it.1));
        let drives: Vec<_> = drives.cloned().collect();
        let is_in_doubt = |it: &&Volume| {
            it.drives.is_empty()
                && !volumes.contains(&it.name)
                && drives.iter().any(|drive| drive.0 == it.controller)
        };
        if let Some(volume) = self.volumes.iter().find(is_in_doubt) {
            return Err(Unresolved::Members(volume.name.clone()));
        }
        Ok(Protected { volumes, drives })
    }

    /// The disk of `seen` that is this volume, if that is certain.
    fn disk_of_volume(&self, volume: &Volume, seen: &Survey) -> Option<Disk> {
        let own = disk_of(&volume.disk);
        let is_size_unique =
            self.visible().iter().filter(|it| has_similar_size(it, &own)).count() == 1;
        let disks: Vec<_> = seen.physical().map(|it| it.disk.clone()).collect();
        match counterparts(&own, &disks)[..] {
            [index] if have_same_id(&disks[index], &own).unwrap_or(is_size_unique) => {
                Some(disks[index].clone())
            }
            _ => None,
        }
    }

    /// Adds the name of each volume to its disk, so that a preview can tell which is protected.
    pub(crate) fn name_volumes(&self, seen: &mut Survey) {
        for volume in &self.volumes {
            let disk = self.disk_of_volume(volume, seen);
            if let Some(surveyed) = seen.disks.iter_mut().find(|it| Some(&it.disk) == disk.as_ref())
            {
                add_volume_name(surveyed, &volume.name);
            }
        }
    }

    /// Replaces the entries that name a volume, or one of its drives, by that disk of `seen`.
    pub(crate) fn for_agent(
        &self,
        policy: &DiskPolicy,
        seen: &Survey,
    ) -> Result<DiskPolicy, Unresolved> {
        let mut translated = policy.clone();
        for volume in &self.volumes {
            let names_it = |entry: &Hints| {
                names_one_disk(entry) && !selected(entry, &self.parts(volume)).is_empty()
            };
            if !policy.skip_volumes.contains(&volume.name) && !policy.skip.iter().any(names_it) {
                continue;
            }
            let disk = self.disk_of_volume(volume, seen);
            let disk = disk.ok_or_else(|| Unresolved::Volume(volume.name.clone()))?;
            translated.skip_volumes.retain(|name| *name != volume.name);
            translated.skip.retain(|entry| !names_it(entry) || matches_any(entry, seen));
            translated.skip.push(stable_hints(&disk, &seen.plain_disks()));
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

    fn seen(disks: &[(&str, u64)]) -> Survey {
        let mut survey = Survey::default();
        survey.disks.extend(
            disks.iter().map(|(id, gib)| SurveyedDisk::unexamined(disk_of(&disk(id, *gib)))),
        );
        survey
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
        let seen = seen(&[("sda", 8), ("sdb", 20)]);
        for policy in [by_name("data"), by_serial("d1"), by_serial("sdb")] {
            assert_eq!(storage(20).protected(&policy, &seen, &[]).unwrap().volumes(), ["data"]);
            assert_eq!(storage(20).for_agent(&policy, &seen).unwrap(), by_serial("sdb"));
        }
    }

    #[test]
    fn a_single_drive_is_kept_out_of_new_volumes() {
        assert_eq!(
            storage(20).protected(&by_serial("d2"), &seen(&[]), &[]).unwrap().drives()[0].1.id,
            "d2"
        );
    }

    #[test]
    fn volume_that_may_be_on_a_protected_drive_is_not_deleted() {
        let mut storage = storage(20);
        storage.volumes[1].drives.clear();
        let refusal = storage.protected(&by_serial("d1"), &seen(&[]), &[]).unwrap_err();
        assert!(refusal.to_string().contains("volume `data`"), "{refusal}");
    }

    #[test]
    fn an_entry_that_cannot_be_tied_to_one_disk_is_refused() {
        assert!(storage(20).protected(&by_serial("typo"), &seen(&[]), &[]).is_err());
        assert!(storage(20).protected(&by_name("typo"), &seen(&[]), &[]).is_err());
        // The one disk that the agent sees so far could be either volume.
        assert!(storage(8).for_agent(&by_name("data"), &seen(&[("sda", 8)])).is_err());
    }

    #[test]
    fn volume_in_a_software_array_with_a_protected_one_is_kept() {
        let mut seen = seen(&[("sda", 8), ("sdb", 20)]);
        let mut array = ArrayId::default();
        array.uuid = "1".to_owned();
        for disk in &mut seen.disks {
            disk.contents.get_or_insert_default().arrays.push(array.clone());
        }
        storage(20).name_volumes(&mut seen);
        let kept = storage(20).protected(&by_name("data"), &seen, &[]).unwrap();
        assert_eq!(kept.volumes(), ["data", "os"]);
    }
}
