//! Describes the disks of a survey, and finds the one that `--overwrite` names. Pure.

use bessemer_proto::v1;
use serde::Serialize;

pub(super) const BLANK: &str = "blank";

#[derive(Debug, Clone, Serialize)]
pub(super) struct DiskSummary {
    pub(super) serial: String,
    pub(super) size_bytes: u64,
    pub(super) model: String,
    pub(super) contents: String,
    /// The reason why `--overwrite` cannot name it. Follows "it".
    pub(super) obstacle: Option<&'static str>,
    /// The serial numbers of the other disks of its software arrays, which are lost with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) array_members: Vec<String>,
}

/// One for each disk of the survey, in its order.
pub(super) fn summaries(survey: &[v1::SurveyedDisk]) -> Vec<DiskSummary> {
    let summary = |surveyed: &v1::SurveyedDisk| {
        let disk = surveyed.disk.clone().unwrap_or_default();
        let details = surveyed.details.clone().unwrap_or_default();
        let contents = details.contents.unwrap_or_default();
        let all = survey.iter().flat_map(|it| &it.disk);
        let obstacles = [
            (disk.serial.trim().is_empty(), "has no serial number"),
            (
                all.filter(|it| is_same_serial(&it.serial, &disk.serial)).count() > 1,
                "shares its serial number with another disk",
            ),
            (details.location != "local", "is a remote volume, or belongs to the BMC"),
            (details.access != "writable", "cannot be written"),
            (!details.members.is_empty(), "is a RAID array; name its disks"),
            (!contents.cluster_file_system.is_empty(), "has a cluster file system"),
        ];
        DiskSummary {
            serial: disk.serial,
            size_bytes: disk.size_bytes,
            model: disk.model,
            contents: describe(contents),
            array_members: Vec::new(),
            obstacle: obstacles.into_iter().find(|it| it.0).map(|it| it.1),
        }
    };
    let own: Vec<_> = survey.iter().map(summary).collect();
    let mut all = own.clone();
    for (index, disk) in all.iter_mut().enumerate() {
        let others =
            || array_of(survey, index).into_iter().filter(|it| *it != index).map(|it| &own[it]);
        disk.array_members = others().map(|it| it.serial.clone()).collect();
        if others().any(|it| it.obstacle.is_some()) {
            disk.obstacle.get_or_insert("is in a RAID array with a disk that is not for this test");
        }
    }
    all
}

/// The index of the first named disk, if all members of its arrays are named too. Any other named
/// disk stays protected, so that the command can be repeated once the array is gone.
pub(super) fn chosen(survey: &[v1::SurveyedDisk], named: &[String]) -> Result<usize, String> {
    let all = summaries(survey);
    let index = all.iter().position(|it| is_same_serial(&it.serial, &named[0]));
    let index = index.ok_or("the agent found no disk with this serial number")?;
    let DiskSummary { obstacle, array_members, .. } = &all[index];
    let is_among = |all: &[String], one: &String| all.iter().any(|it| is_same_serial(it, one));
    if let Some(obstacle) = obstacle {
        return Err(format!("the disk {obstacle}"));
    }
    if let Some(missing) = array_members.iter().find(|it| !is_among(named, it)) {
        return Err(format!(
            "the disk is part of a RAID array; to destroy that, add --overwrite {missing}"
        ));
    }
    Ok(index)
}

pub(super) fn arrays(disk: &v1::SurveyedDisk) -> &[v1::ArrayId] {
    disk.details.as_ref().and_then(|it| it.contents.as_ref()).map_or(&[], |it| &it.arrays)
}

/// The indexes of this disk, and of all that share an array with one of those.
pub(super) fn array_of(survey: &[v1::SurveyedDisk], index: usize) -> Vec<usize> {
    let mut found = vec![index];
    loop {
        let is_found = |id| found.iter().any(|it| arrays(&survey[*it]).contains(id));
        let is_next = |it: &usize| !found.contains(it) && arrays(&survey[*it]).iter().any(is_found);
        match (0..survey.len()).find(is_next) {
            Some(next) => found.push(next),
            None => return found,
        }
    }
}

fn describe(contents: v1::DiskContents) -> String {
    let mut found = [vec![contents.partition_table], contents.signatures].concat();
    found.retain(|it| !it.is_empty());
    found.extend((!contents.arrays.is_empty()).then(|| "part of a RAID array".to_owned()));
    if contents.boots_by_bios || contents.boots_by_uefi {
        found.push("a boot loader".to_owned());
    }
    match found.join(", ") {
        _ if contents.is_blank => BLANK.to_owned(),
        none if none.is_empty() => "unknown data".to_owned(),
        text => text,
    }
}

/// Compares as root device hints do.
pub(super) fn is_same_serial(one: &str, other: &str) -> bool {
    one.trim().to_lowercase() == other.trim().to_lowercase()
}
