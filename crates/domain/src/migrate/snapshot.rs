//! The layout of snapshots up to level 8.
//!
//! They keep the private parts of a node in one flat object, and some fields of conductors,
//! allocations and rollouts in maps beside them. [`rearrange`] moves each value to its record. It
//! parses one record at a time, because a snapshot can have hundreds of megabytes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Result, Value};

use crate::machine::{RecordedBinding, RecordedRollout, State};
use crate::model::FeatureLevel;
use crate::model::ids::ConductorId;

/// The old name of each private part of a node, and its place now.
const PARTS: [(&str, &[&str]); 37] = [
    ("agent_identity", &["identity", "of_agent"]),
    ("duplicate", &["identity", "duplicate"]),
    ("moved_to", &["identity", "moved_to"]),
    ("bmc_system", &["identity", "system"]),
    ("revoked_tokens", &["agent", "revoked_tokens"]),
    ("is_idle_agent_outdated", &["agent", "is_outdated"]),
    ("agent_boot", &["agent", "boot"]),
    ("kexec", &["agent", "kexec"]),
    ("protected_disks", &["storage", "disks", "protected"]),
    ("expects_disks", &["storage", "disks", "await_confirmation"]),
    ("survey", &["storage", "disks", "survey"]),
    ("missing_disks", &["storage", "disks", "missing"]),
    ("is_erased", &["storage", "disks", "is_erased"]),
    ("root_volume", &["storage", "disks", "root_volume"]),
    ("previewed_disks", &["storage", "disks", "previewed"]),
    ("system", &["storage", "system"]),
    ("root_disk", &["storage", "deployment", "root_disk"]),
    ("left_disk", &["storage", "deployment", "left_disk"]),
    ("source_checksum", &["storage", "deployment", "source_checksum"]),
    ("url_secrets", &["storage", "deployment", "url_secrets"]),
    ("inheritance", &["inheritance"]),
    ("is_power_from_backup", &["is_power_from_backup"]),
    ("seen_boot", &["seen_boot"]),
    ("may_be_flashing", &["firmware", "may_be_running"]),
    ("flashed", &["firmware", "installed"]),
    ("firmware_digest", &["firmware", "digest"]),
    ("has_restarted", &["firmware", "has_restarted"]),
    ("has_flashed", &["firmware", "has_flashed"]),
    ("network", &["network"]),
    ("tenures", &["tenures"]),
    ("source_rights", &["source_rights"]),
    ("last_erasure", &["erasure", "last"]),
    ("cleaning_ordered_by", &["erasure", "ordered_by"]),
    ("step_notes", &["work", "step_notes"]),
    ("inspected_at", &["work", "inspected_at"]),
    ("hold", &["hold"]),
    ("warnings", &["warnings"]),
];

/// The records, the map that had a field of theirs, and the name of that field.
const FIELDS: [(&str, &str, &str); 5] = [
    ("conductors", "publishers", "publishes_to"),
    ("allocations", "allocation_groups", "membership"),
    ("allocations", "allocation_expiries", "expiry"),
    ("rollouts", "rollout_turns", "turns"),
    ("rollouts", "rollout_terms", "terms"),
];

/// Each of these had its deleted ids in a map of their own.
const RESOURCES: [&str; 7] = [
    "ports",
    "portgroups",
    "volume_targets",
    "volume_connectors",
    "chassis",
    "templates",
    "inspection_rules",
];

/// An object whose values are not parsed.
type Object = BTreeMap<String, Box<RawValue>>;

#[derive(Serialize)]
struct Record {
    node: Box<RawValue>,
    parts: Value,
}

pub(super) type HttpUrls = BTreeMap<ConductorId, String>;

/// The level of a snapshot, its content in today's layout, and the URLs that have no conductor.
pub(super) fn rearrange(json: &[u8]) -> Result<(FeatureLevel, State, HttpUrls)> {
    let mut old: Object = serde_json::from_slice(json)?;
    let level = take(&mut old, "feature_level")?;
    let mut urls: HttpUrls = take(&mut old, "http_urls")?;
    if !old.contains_key("records") {
        join_nodes(&mut old)?;
        join_fields(&mut old)?;
    }
    let mut new: Object = serde_json::from_str(&serde_json::to_string(&State::default())?)?;
    for (name, value) in &mut new {
        if let Some(stored) = old.remove(name) {
            *value = stored;
        }
    }
    let json = serde_json::to_vec(&new)?;
    drop(new);
    let mut state = State::decode(&json)?;
    urls.retain(|id, url| match state.conductors.get_mut(id) {
        Some(conductor) => {
            conductor.http_url = Some(url.clone());
            false
        }
        None => true,
    });
    Ok((level, state, urls))
}

fn take<T: Default + for<'de> Deserialize<'de>>(object: &mut Object, name: &str) -> Result<T> {
    match object.remove(name) {
        Some(value) => serde_json::from_str(value.get()),
        None => Ok(T::default()),
    }
}

fn join_nodes(old: &mut Object) -> Result<()> {
    let nodes = old.remove("nodes").ok_or_else(|| serde::de::Error::missing_field("nodes"))?;
    let nodes: Object = serde_json::from_str(nodes.get())?;
    let mut facts: Object = take(old, "facts")?;
    let mut progress: Map<_, _> = take(old, "step_progress")?;
    let mut records = Object::new();
    for (id, node) in nodes {
        let mut flat: Map<_, _> = take(&mut facts, &id)?;
        let mut parts = Value::Null;
        for (name, path) in PARTS {
            if let Some(value) = flat.remove(name) {
                *path.iter().fold(&mut parts, |parent, key| &mut parent[key]) = value;
            }
        }
        if let Some(progress) = progress.remove(&id) {
            parts["work"]["progress"] = progress;
        }
        records.insert(id, to_raw_value(&Record { node, parts })?);
    }
    old.insert("records".to_owned(), to_raw_value(&records)?);
    Ok(())
}

fn join_fields(old: &mut Object) -> Result<()> {
    for (name, map, field) in FIELDS {
        let mut records: BTreeMap<String, Object> = take(old, name)?;
        for (id, value) in take::<Object>(old, map)? {
            if let Some(record) = records.get_mut(&id) {
                record.insert(field.to_owned(), value);
            }
        }
        old.insert(name.to_owned(), to_raw_value(&records)?);
    }
    let mut rollouts: BTreeMap<String, Object> = take(old, "rollouts")?;
    for rollout in rollouts.values_mut() {
        let Some(recorded) = take::<Option<RecordedRollout>>(rollout, "spec")? else { continue };
        let mut spec = recorded.into_spec();
        take::<RecordedBinding>(rollout, "terms")?.apply_to(&mut spec);
        rollout.insert("spec".to_owned(), to_raw_value(&spec)?);
    }
    old.insert("rollouts".to_owned(), to_raw_value(&rollouts)?);
    for name in RESOURCES {
        let known: Object = take(old, name)?;
        let deleted: Object = take(old, &format!("deleted_{name}"))?;
        let resources = BTreeMap::from([("known", known), ("deleted", deleted)]);
        old.insert(name.to_owned(), to_raw_value(&resources)?);
    }
    Ok(())
}
