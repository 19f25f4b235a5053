//! Evaluates root device hints on a survey, with every name that a disk has.

use super::{Survey, SurveyedDisk};
use crate::disk::DiskHints;
use crate::disk::selection::Hints;
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

/// Hints whose links are resolved for one survey.
#[derive(Debug, Clone)]
pub struct Selector(pub(super) DiskHints);

impl Selector {
    /// Parses the hints of `field`.
    ///
    /// # Errors
    /// If they are invalid, or name a link or a path that cannot be derived without udev.
    pub fn new(field: &str, hints: &Hints, survey: &Survey) -> Result<Self, Problem> {
        let invalid = |hint: &str, reason: &str| {
            Problem::new(Reason::InvalidTask, format!("{field} has `{hint}`, which {reason}"))
        };
        let needs_udev = |name: &str, value: &str| {
            let reason = "matches no disk, as far as links can be derived without udev; if the disk \
                          is present, use wwn, serial or hctl";
            invalid(&format!("{name}: {value}"), reason)
        };
        if let Some(path) = hints.get("by_path")
            && !survey.disks.is_empty()
            && survey.disks.iter().all(|it| it.disk.by_path.is_empty())
        {
            return Err(needs_udev("by_path", path));
        }
        let mut hints = hints.clone();
        if let Some(name) = hints.get_mut("name")
            && let Some(start) = name.find("/dev/disk/")
        {
            let linked = survey.disks.iter().find(|it| has_link(it, &name[start..]));
            let device = &linked.ok_or_else(|| needs_udev("name", name))?.disk.name;
            name.replace_range(start.., device);
        }
        DiskHints::parse(field, &hints).map(Self).map_err(|it| invalid(&it.value, &it.reason))
    }

    /// Whether the hints select the disk by any of its paths.
    #[must_use]
    pub fn selects(&self, surveyed: &SurveyedDisk) -> bool {
        self.0.selects(&surveyed.disk)
            || surveyed.aliases.iter().any(|alias| {
                self.0.selects(&Disk {
                    name: alias.name.clone(),
                    by_path: alias.by_path.clone(),
                    hctl: alias.hctl.clone(),
                    ..surveyed.disk.clone()
                })
            })
    }
}

/// Whether udev gives the disk this link. Those by model and serial number are known by the latter.
fn has_link(surveyed: &SurveyedDisk, link: &str) -> bool {
    let Disk { wwn, serial, by_path, .. } = &surveyed.disk;
    if by_path == link || surveyed.aliases.iter().any(|it| it.name == link || it.by_path == link) {
        return true;
    }
    let Some(id) = link.strip_prefix("/dev/disk/by-id/") else { return false };
    let by_wwn = [
        format!("wwn-{wwn}"),
        format!("nvme-{wwn}"),
        format!("scsi-3{}", wwn.trim_start_matches("0x")),
    ];
    let serial = serial.replace(' ', "_");
    let namespace = surveyed.disk.name.rsplit('n').next().unwrap_or_default();
    let by_serial = id.trim_end_matches("-0:0").ends_with(&format!("_{serial}"))
        || (id.starts_with("nvme-") && id.ends_with(&format!("_{serial}_{namespace}")))
        || id == format!("virtio-{serial}");
    (!wwn.is_empty() && by_wwn.iter().any(|name| name == id)) || (!serial.is_empty() && by_serial)
}
