//! The disk that holds the system.

use super::Old;
use crate::deployment::Deployment;
use crate::disk::DiskHints;
use crate::disk::survey::identity::{Recognized, recognize};
use crate::inspection::Disk;
use crate::migrate::level_7::LEVEL_7;

/// The disk that holds the node's system, and the deployment that put it there. From level 7, the
/// disk is described as in the last inventory, because new hints are written for that.
pub(super) fn system_disk<'a>(
    Old { level, node, storage, .. }: Old<'a>,
    known: &[Disk],
) -> Option<(Disk, &'a Deployment)> {
    let (disk, old) = storage.system.system_disk(node, level)?;
    if level < LEVEL_7 {
        return Some((disk, old));
    }
    // Version 0.2.0 may have recorded another disk than the one that the hints identify.
    let hints =
        DiskHints::parse("", &old.spec.root_device).ok().filter(DiskHints::identify_one_disk);
    let hinted: Vec<_> = node
        .disks()
        .iter()
        .filter(|it| hints.as_ref().is_some_and(|hints| hints.selects(it)))
        .collect();
    let is_by_id = !old.spec.root_device.contains_key("by_path");
    let is_by_python_agent = old.write.as_ref().is_some_and(|it| it.agent_peak_rss_bytes == 0);
    if let ([hinted], true) = (&hinted[..], is_by_id && is_by_python_agent) {
        return Some((Disk::clone(hinted), old));
    }
    match recognize(&disk, known, node.disks()) {
        Recognized::At(index) => Some((node.disks()[index].clone(), old)),
        Recognized::AnyOf(_) | Recognized::Missing => Some((disk, old)),
    }
}
