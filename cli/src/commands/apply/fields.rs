//! Compares the fields of a manifest with those of a node, without I/O.

use bessemer_domain::disk::{RaidConfig, RaidLayout};
use bessemer_proto::v1::NodeSpec;
use prost_types::Struct;
use prost_types::value::Kind;
use serde_json::{Map, Value};

use crate::output::json;

/// The objects of a spec that are updated key by key. A key that the manifest lacks is kept.
const OBJECTS: [&str; 4] = ["driver_info", "instance_info", "properties", "extra"];

/// The fields that determine where the secrets of `driver_info` are sent.
const DESTINATION: [&str; 4] = [
    "spec.driver",
    "spec.driver_info.redfish_address",
    "spec.driver_info.redfish_verify_ca",
    "spec.driver_info.ipmi_address",
];

/// The API's placeholder for a secret.
pub(super) const MASK: &str = "******";

/// The field mask of the manifest's values that differ from the node's.
pub(super) fn changed(wanted: &NodeSpec, named: &[String], current: &NodeSpec) -> Vec<String> {
    let object = |spec: &NodeSpec| {
        let mut spec = spec.clone();
        // Traits are a set, which the API returns in its own order.
        spec.traits.sort_unstable();
        spec.traits.dedup();
        // The API returns UUIDs in lower case.
        spec.parent_node.make_ascii_lowercase();
        spec.chassis_id.make_ascii_lowercase();
        match json(&spec) {
            Value::Object(object) => object,
            _ => Map::new(),
        }
    };
    let (mut fields, known) = (object(wanted), object(current));
    // The JSON form omits false and empty fields.
    for field in named {
        fields.entry(field).or_insert(Value::Null);
    }
    let mut paths = Vec::new();
    for (field, value) in fields {
        let now = known.get(&field).unwrap_or(&Value::Null);
        match &value {
            Value::Object(wanted) if field == "target_raid_config" && is_same_raid(wanted, now) => {
            }
            Value::Object(keys) if OBJECTS.contains(&field.as_str()) => {
                let keys = keys.iter().filter(|(key, value)| !matches_manifest(value, &now[*key]));
                paths.extend(keys.map(|(key, _)| format!("spec.{field}.{key}")));
            }
            value if !matches_manifest(value, now) => paths.push(format!("spec.{field}")),
            _ => {}
        }
    }
    // The departure of a project clears `instance_info`, except for what the same update sets.
    let departs =
        |path: &str, project: &str| !project.is_empty() && paths.iter().any(|it| it == path);
    if departs("spec.owner", &current.owner) || departs("spec.lessee", &current.lessee) {
        let given = wanted.instance_info.iter().flat_map(|info| info.fields.keys());
        paths.extend(given.map(|key| format!("spec.instance_info.{key}")));
        paths.sort_unstable();
        paths.dedup();
    }
    // A new BMC gets the manifest's secrets, not the previous BMC's.
    if paths.iter().any(|path| DESTINATION.contains(&path.as_str())) {
        let secrets = masked(current.driver_info.as_ref()).fields;
        let given = wanted.driver_info.iter().flat_map(|info| info.fields.keys());
        let given = given.filter(|key| secrets.contains_key(*key));
        paths.extend(given.map(|key| format!("spec.driver_info.{key}")));
        paths.sort_unstable();
        paths.dedup();
    }
    paths
}

/// Whether two RAID documents ask for the same. The API adds `controller` to plain arrays.
fn is_same_raid(wanted: &Map<String, Value>, now: &Value) -> bool {
    let layout =
        |it: &Map<_, _>| RaidLayout::parse(&RaidConfig::as_given(it.clone()).to_json()).ok();
    let Some(now) = now.as_object().and_then(layout) else { return false };
    let stored = RaidConfig::read(wanted.clone()).ok().flatten().map(|it| it.to_json());
    stored.iter().chain([wanted]).any(|it| layout(it).as_ref() == Some(&now))
}

/// Whether a value matches the manifest. The API may omit an empty object or list.
fn matches_manifest(wanted: &Value, now: &Value) -> bool {
    match (wanted, now) {
        _ if now == MASK => true,
        (Value::Object(wanted), Value::Object(_) | Value::Null) => {
            wanted.len() == now.as_object().map_or(0, Map::len)
                && wanted.iter().all(|(key, value)| matches_manifest(value, &now[key]))
        }
        (Value::Array(wanted), Value::Null) => wanted.is_empty(),
        (Value::Array(wanted), Value::Array(now)) => {
            wanted.len() == now.len()
                && wanted.iter().zip(now).all(|(one, now)| matches_manifest(one, now))
        }
        _ => now == wanted,
    }
}

/// Whether the manifest gives a secret that the node has too.
pub(super) fn shares_secrets(wanted: &NodeSpec, current: &NodeSpec) -> bool {
    [(&wanted.driver_info, &current.driver_info), (&wanted.instance_info, &current.instance_info)]
        .into_iter()
        .any(|(wanted, current)| {
            let secrets = masked(current.as_ref()).fields;
            wanted.iter().flat_map(|it| it.fields.keys()).any(|key| secrets.contains_key(key))
        })
}

/// The entries of an object that contain a masked secret at any depth.
fn masked(object: Option<&Struct>) -> Struct {
    let fields = object.into_iter().flat_map(|object| &object.fields);
    let fields = fields.filter(|(_, value)| holds_mask(value));
    Struct { fields: fields.map(|(key, value)| (key.clone(), value.clone())).collect() }
}

fn holds_mask(value: &prost_types::Value) -> bool {
    match &value.kind {
        Some(Kind::StringValue(text)) => text == MASK,
        Some(Kind::StructValue(object)) => object.fields.values().any(holds_mask),
        Some(Kind::ListValue(list)) => list.values.iter().any(holds_mask),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_repeats_instance_info_for_a_new_owner() {
        let image = prost_types::Value { kind: Some(Kind::StringValue("debian".to_owned())) };
        let info = Struct { fields: [("image_source".to_owned(), image)].into() };
        let of = |owner: &str| NodeSpec {
            owner: owner.to_owned(),
            instance_info: Some(info.clone()),
            ..NodeSpec::default()
        };
        assert_eq!(changed(&of("blue"), &[], &of("")), ["spec.owner"]);
        assert_eq!(
            changed(&of("blue"), &[], &of("red")),
            ["spec.instance_info.image_source", "spec.owner"]
        );
    }
}
