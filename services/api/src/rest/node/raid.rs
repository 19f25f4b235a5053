//! `…/states/raid`: the target and the current RAID configuration.

use axum::extract::Path;
use axum::http::StatusCode;
use bessemer_domain::model::node::{JsonMap, Node, RaidArray, RaidConfig, RaidVolume};
use bessemer_domain::{FeatureLevel, State};
use bessemer_proto::v1;
use bessemer_wire::json;
use serde_json::{Value, json};

use super::set_field;
use crate::rest::Shared;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;

const SINCE: u16 = 12;

const LEVELS: [&str; 9] = ["JBOD", "0", "1", "2", "5", "6", "1+0", "5+0", "6+0"];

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
    let mut config = body.object()?;
    if !config.is_empty() {
        check_form(&config)?;
        normalize(&mut config);
    }
    // A layout that cannot be built fails the cleaning, where Metal3 shows the reason; it would
    // retry a 400 for ever.
    let is_canonical = RaidConfig::read(config.clone())
        .is_ok_and(|read| read.map(|it| it.to_json()).unwrap_or_default() == config);
    let config = if is_canonical {
        config
    } else {
        JsonMap::from_iter([("requested".to_owned(), config.into())])
    };
    // Below this level only the arrays can be stored, not the document.
    let config = match RaidConfig::read(config.clone())? {
        Some(read)
            if !read.logical_disks.is_empty()
                && rest.api.ledger.look(State::feature_level) < FeatureLevel::MATCHES_IRONIC =>
        {
            RaidConfig { requested: None, ..read }.to_json()
        }
        Some(_) | None => config,
    };
    let spec = v1::NodeSpec {
        target_raid_config: Some(json::to_proto(&config)),
        ..v1::NodeSpec::default()
    };
    set_field(&rest, &asked, &node, &body, &["spec.target_raid_config"], spec).await
}

/// Metal3's size 0 means all space. The first software array is the root device.
fn normalize(config: &mut JsonMap) {
    let Some(Value::Array(disks)) = config.get_mut("logical_disks") else { return };
    for disk in disks.iter_mut().filter(|disk| disk["size_gb"] == 0) {
        disk["size_gb"] = "MAX".into();
    }
    disks.sort_by_key(|disk| disk["controller"] != "software" || disk["is_root_volume"] != true);
}

/// Checks what Ironic's schema requires.
fn check_form(config: &JsonMap) -> Result<(), Fault> {
    let disks =
        config.get("logical_disks").and_then(Value::as_array).filter(|disks| !disks.is_empty());
    let disks = disks.ok_or_else(|| {
        Fault::bad_request("logical_disks is required: a list with at least one entry")
    })?;
    let is_complete = |disk: &Value| {
        (disk["size_gb"].is_u64() || disk["size_gb"] == "MAX")
            && disk["raid_level"].as_str().is_some_and(|level| LEVELS.contains(&level))
    };
    match disks.iter().position(|disk| !is_complete(disk)) {
        None => Ok(()),
        Some(place) => Err(Fault::bad_request(format!(
            "logical_disks[{place}] needs size_gb, a number or `MAX`, and a raid_level of: {}",
            LEVELS.join(", ")
        ))),
    }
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
            "raid_level": array.raid_level.as_str(),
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
