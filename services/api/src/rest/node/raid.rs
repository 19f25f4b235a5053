//! `…/states/raid`: the target and the current RAID configuration.

use axum::extract::Path;
use axum::http::StatusCode;
use bessemer_domain::disk::{RaidArray, RaidConfig, RaidError, RaidLayout, RaidVolume};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_proto::v1;
use bessemer_wire::json;
use serde_json::{Value, json};

use super::set_field;
use crate::rest::Shared;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;

const SINCE: u16 = 12;

/// `PUT /v1/nodes/{node}/states/raid`
pub(in crate::rest) async fn replace(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    if asked.version.0 < SINCE {
        return Err(Fault::since("target_raid_config", SINCE));
    }
    let document = body.object()?;
    // Any other fault fails the cleaning, where Metal3 shows the reason; it would retry a 400 for
    // ever.
    let config = match RaidLayout::parse(&document) {
        _ if document.is_empty() => document,
        Err(error @ (RaidError::NoEntries | RaidError::Incomplete { .. })) => {
            return Err(Fault::bad_request(format!("target_raid_config {error}")));
        }
        Ok(_) | Err(_) => JsonMap::from_iter([("requested".to_owned(), document.into())]),
    };
    let spec = v1::NodeSpec {
        target_raid_config: Some(json::to_proto(&config)),
        ..v1::NodeSpec::default()
    };
    set_field(&rest, &asked, &node, &body, &["spec.target_raid_config"], spec).await
}

/// `target_raid_config`, as it was given.
pub(super) fn target(node: &Node) -> Value {
    node.spec.target_raid_config.as_ref().map(RaidConfig::to_json).unwrap_or_default().into()
}

/// The node's current arrays, in the format of `target_raid_config`.
pub(super) fn formed(node: &Node) -> Value {
    if node.raid.is_empty() && node.machine.volumes.is_empty() {
        return json!({});
    }
    let disk = |array: &RaidArray| {
        json!({
            "size_gb": array.size_bytes >> 30,
            "raid_level": array.raid_level.into_str(),
            "controller": "software",
            "name": array.device,
            "physical_disks": array.disks,
        })
    };
    let volume = |volume: &RaidVolume| {
        json!({
            "size_gb": volume.size_bytes >> 30,
            "raid_level": volume.raid_level,
            "controller": volume.controller,
            "volume_name": volume.name,
            "physical_disks": volume.disks,
        })
    };
    json!({ "logical_disks": node.raid.iter().map(disk).chain(node.machine.volumes.iter().map(volume)).collect::<Vec<_>>() })
}
