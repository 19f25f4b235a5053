//! The RAID of a BareMetalHost: whether it is built, and the requests that build and record it.
//!
//! A node's arrays do not show which hints chose their disks, so `apply` records in `extra` which
//! request it has built.

use bessemer_proto::v1::{CleanNodeRequest, DeployNodeRequest, Node, NodeSpec, UpdateNodeRequest};
use prost_types::{FieldMask, Struct};

use crate::files::manifests::{Machine, RaidWork, Usage};

const BUILT_KEY: &str = "manifest_raid";

/// The work, unless the node has that RAID.
pub(super) fn pending<'a>(machine: &'a Machine, node: &Node) -> Option<&'a RaidWork> {
    let work = machine.raid.as_ref().filter(|_| machine.usage == Usage::Free)?;
    let built = node.spec.as_ref().and_then(|it| it.extra.as_ref()?.fields.get(BUILT_KEY));
    let mut arrays = node.status.iter().flat_map(|it| &it.raid);
    let has_any = arrays.any(|it| it.controller.is_empty() == work.is_software);
    let is_built = match work.creates {
        true => has_any && built == Some(&work.digest.as_str().into()),
        // Controllers may have volumes that no step has recorded, or that cannot be deleted.
        false if !work.is_software => built == Some(&work.digest.as_str().into()),
        false => !has_any,
    };
    (!is_built).then_some(work)
}

/// The steps are Metal3's. `request` has the node's id and version.
pub(super) fn cleaning(work: &RaidWork, request: DeployNodeRequest) -> CleanNodeRequest {
    let steps = [
        ("delete_configuration", true),
        ("erase_devices_metadata", work.is_software),
        ("create_configuration", work.creates),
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
    let extra = Struct { fields: [(BUILT_KEY.to_owned(), work.digest.as_str().into())].into() };
    UpdateNodeRequest {
        node: node.metadata.as_ref().map(|it| it.id.clone()).unwrap_or_default(),
        spec: Some(NodeSpec { extra: Some(extra), ..NodeSpec::default() }),
        update_mask: Some(FieldMask { paths: vec![format!("spec.extra.{BUILT_KEY}")] }),
        ..UpdateNodeRequest::default()
    }
}
