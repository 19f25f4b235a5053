//! The disk on which a rebuild must stay.

use super::system::System;
use crate::machine::State;
use crate::model::node::{Deployment, Disk, DiskHints, Node};
use crate::model::order::{Part, Terms};
use crate::model::survey::identity::{Recognized, recognize};
use crate::model::{FeatureLevel, Invalid};

pub(super) fn kept(
    system: &System,
    state: &State,
    node: &Node,
    terms: &Terms,
    deployment: &Deployment,
) -> Result<Option<Disk>, Invalid> {
    // Inherited hints are no request for another disk.
    let basis = state.rebuild_basis(node, true).filter(|it| {
        state.feature_level >= FeatureLevel::RECORDS_SYSTEMS
            && it.spec.root_device == deployment.spec.root_device
    });
    let Some((disk, old)) = system_disk(system, state, node) else { return Ok(None) };
    kept_disk(terms, disk, basis.unwrap_or(old), deployment)
}

/// The disk that holds the node's system, and the deployment that put it there. From level 7, the
/// disk is described as in the last inventory, because new hints are written for that.
pub(super) fn system_disk<'a>(
    system: &'a System,
    state: &State,
    node: &'a Node,
) -> Option<(Disk, &'a Deployment)> {
    let (disk, old) = system.system_disk(node, state.feature_level)?;
    if state.feature_level < FeatureLevel::SURVEYS_DISKS {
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
    match recognize(&disk, &state.known_disks(node), node.disks()) {
        Recognized::At(index) => Some((node.disks()[index].clone(), old)),
        Recognized::AnyOf(_) | Recognized::Missing => Some((disk, old)),
    }
}

/// The disk that holds the system of `old`, unless `new` asks for another.
fn kept_disk(
    terms: &Terms,
    disk: Disk,
    old: &Deployment,
    new: &Deployment,
) -> Result<Option<Disk>, Invalid> {
    if !terms.keeps(Part::RootDisk) {
        return Ok(None);
    }
    let hints = &new.spec.root_device;
    if hints.is_empty() || *hints == old.spec.root_device {
        return Ok(Some(disk));
    }
    let hints = DiskHints::parse("root_device", hints)?;
    if !new.hinted_by_node {
        return Ok((hints.selects(&disk) && !hints.name_one_disk()).then_some(disk));
    }
    if hints.selects(&disk) {
        return Ok(Some(disk));
    }
    let reason = format!(
        "has changed, and does not match the disk that holds the system, {disk}; give root device \
         hints with the request, or move the system with --reset root-disk"
    );
    Err(Invalid::new("properties.root_device", "", reason))
}
