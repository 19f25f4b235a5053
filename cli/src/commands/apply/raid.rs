//! The RAID of a BareMetalHost: whether it is built, and the requests that build and record it.
//!
//! A node's arrays do not show which hints chose their disks, so `apply` records in `extra` which
//! request it has built.

use bessemer_proto::v1::{CleanNodeRequest, DeployNodeRequest, Node, NodeSpec, UpdateNodeRequest};
use prost_types::{FieldMask, Struct};

use crate::files::manifests::{Machine, RaidWork, Usage};

/// The work, unless the node has that RAID.
pub(super) fn pending<'a>(machine: &'a Machine, node: &Node) -> Option<&'a RaidWork> {
    let work = machine.raid.as_ref().filter(|_| machine.usage == Usage::Free)?;
    let built = node.spec.as_ref().and_then(|it| it.extra.as_ref()?.fields.get(RaidWork::KEY));
    let arrays = node.status.iter().flat_map(|it| &it.raid);
    let own = arrays.filter(|it| it.controller.is_empty() == work.is_software);
    let levels: Vec<_> = own.map(|it| it.raid_level.clone()).collect();
    let count = |all: &[String], level: &String| all.iter().filter(|it| *it == level).count();
    // Protected volumes, and those that cannot be deleted, come on top.
    let has_all = work.levels.iter().all(|it| count(&levels, it) >= count(&work.levels, it));
    let is_built = if work.is_software && work.levels.is_empty() {
        levels.is_empty()
    } else if built == Some(&work.adopted().into()) {
        has_all || levels.is_empty()
    } else {
        has_all && built == Some(&work.digest.as_str().into())
    };
    (!is_built).then_some(work)
}

/// The steps are Metal3's. `request` has the node's id and version.
pub(super) fn cleaning(work: &RaidWork, request: DeployNodeRequest) -> CleanNodeRequest {
    let steps = [
        ("delete_configuration", true),
        ("erase_devices_metadata", work.is_software),
        ("create_configuration", !work.levels.is_empty()),
    ];
    CleanNodeRequest {
        command_id: request.command_id,
        node: request.node,
        version: request.version,
        clean_steps: steps.iter().filter(|it| it.1).map(|it| it.0.to_owned()).collect(),
        ..CleanNodeRequest::default()
    }
}

pub(super) fn record(work: &RaidWork, node: &Node) -> UpdateNodeRequest {
    let extra = Struct { fields: [(RaidWork::KEY.to_owned(), work.digest.as_str().into())].into() };
    UpdateNodeRequest {
        node: node.metadata.as_ref().map(|it| it.id.clone()).unwrap_or_default(),
        spec: Some(NodeSpec { extra: Some(extra), ..NodeSpec::default() }),
        update_mask: Some(FieldMask { paths: vec![format!("spec.extra.{}", RaidWork::KEY)] }),
        ..UpdateNodeRequest::default()
    }
}
