//! The disks that an agent may touch, and how many it must find, from a node's `properties`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::DiskHints;
use crate::inspection::Disk;
use crate::model::Invalid;
use crate::model::json::{parse_bool, text_of};
use crate::node::{Node, NodeSpec};

const SKIP: &str = "properties.skip_block_devices";
const INCLUDE: &str = "properties.erase_block_devices";

/// Half of the timeout of the steps that boot the agent and wait for disks.
const DISK_WAIT_SECONDS_MAX: u64 = 900;

impl NodeSpec {
    /// The timeout for missing disks to appear, if `properties.disk_wait_seconds` sets it.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a number within the limit.
    pub fn disk_wait(&self) -> Result<Option<Duration>, Invalid> {
        let parse = |text: String| match text.parse() {
            Ok(seconds @ 1..=DISK_WAIT_SECONDS_MAX) => Ok(Duration::from_secs(seconds)),
            Ok(_) | Err(_) => {
                let reason = format!("must be a whole number from 1 to {DISK_WAIT_SECONDS_MAX}");
                Err(Invalid::new("properties.disk_wait_seconds", &text, reason))
            }
        };
        self.properties.get("disk_wait_seconds").and_then(text_of).map(parse).transpose()
    }

    /// Whether `properties.erase_shared_file_systems` lets steps destroy cluster file systems.
    ///
    /// # Errors
    /// [`Invalid`] if it is not a boolean.
    pub fn erases_shared_file_systems(&self) -> Result<bool, Invalid> {
        let Some(text) = self.properties.get("erase_shared_file_systems").and_then(text_of) else {
            return Ok(false);
        };
        let field = "properties.erase_shared_file_systems";
        parse_bool(&text).ok_or_else(|| Invalid::new(field, &text, "is neither true nor false"))
    }

    /// The hints of `properties.erase_block_devices`: remote disks, and disks of the BMC, that are
    /// treated as local ones.
    ///
    /// # Errors
    /// [`Invalid`] if it is not a list of root device hints.
    pub fn included_disks(&self) -> Result<Vec<BTreeMap<String, String>>, Invalid> {
        let entries = entries(INCLUDE, self.properties.get("erase_block_devices"))?;
        entries.iter().try_for_each(|hints| DiskHints::parse(INCLUDE, hints).map(drop))?;
        Ok(entries)
    }
}

/// The disks that an agent may touch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskPolicy {
    /// Sets of root device hints. A disk that matches any set is skipped.
    pub skip: Vec<BTreeMap<String, String>>,
    /// Names of software RAID arrays whose disks are skipped.
    pub skip_volumes: Vec<String>,
    /// Whether Fibre Channel, iSCSI and NVMe-oF volumes and the BMC's virtual USB disks are treated
    /// as local disks.
    pub erase_remote_devices: bool,
    /// The number of disks that cleaning must find, if the operator has set it.
    pub expected_disks: Option<u32>,
}

impl DiskPolicy {
    /// Reads the policy from a node's `properties`.
    ///
    /// # Errors
    /// [`Invalid`] naming the property. The caller must then touch no disk, because any of them
    /// could be protected.
    pub fn of(spec: &NodeSpec) -> Result<Self, Invalid> {
        let mut policy = Self::default();
        let text = |key: &str| spec.properties.get(key).and_then(text_of);
        if let Some(text) = text("erase_remote_devices") {
            policy.erase_remote_devices = parse_bool(&text).ok_or_else(|| {
                Invalid::new("properties.erase_remote_devices", &text, "is neither true nor false")
            })?;
        }
        if let Some(text) = text("expected_disks") {
            let wrong =
                |_| Invalid::new("properties.expected_disks", &text, "is not a whole number");
            policy.expected_disks = Some(text.parse().map_err(wrong)?);
        }
        for mut hints in entries(SKIP, spec.properties.get("skip_block_devices"))? {
            policy.skip_volumes.extend(hints.remove("volume_name"));
            if !hints.is_empty() {
                DiskHints::parse(SKIP, &hints)?;
                policy.skip.push(hints);
            }
        }
        Ok(policy)
    }

    /// Whether any disk is protected.
    #[must_use]
    pub fn protects_disks(&self) -> bool {
        !self.skip.is_empty() || !self.skip_volumes.is_empty()
    }

    /// The number of physical disks that cleaning must find: the operator's value, or else the
    /// number in the last inventory but at least one.
    #[must_use]
    pub fn disks_to_find(&self, node: &Node) -> u32 {
        let disks = node.inventory.iter().flat_map(|inventory| inventory.seen_disks());
        // An inventory lists an array in place of its disks.
        let physical = disks.map(|disk| {
            let array = node.raid.iter().find(|array| array.device == disk.name);
            array.map_or(1, |array| array.disks.len())
        });
        let known = u32::try_from(physical.sum::<usize>()).unwrap_or(u32::MAX);
        self.expected_disks.unwrap_or_else(|| known.max(1))
    }

    /// Whether one of the hints protects the disk.
    #[must_use]
    pub fn skips(&self, disk: &Disk) -> bool {
        self.skip.iter().any(|hints| DiskHints::parse(SKIP, hints).is_ok_and(|it| it.selects(disk)))
    }
}

/// The entries of a property that is a list of hints.
fn entries(field: &str, list: Option<&Value>) -> Result<Vec<BTreeMap<String, String>>, Invalid> {
    let malformed = |value: &Value| {
        let reason = r#"is not a list of root device hints, such as [{"serial": "S3Z1"}]"#;
        Invalid::new(field, &value.to_string(), reason)
    };
    let parse = |entry: &Value| {
        let object = entry.as_object().filter(|object| !object.is_empty());
        let text = |(name, value): (&String, &Value)| {
            let text = text_of(value).filter(|_| !value.is_array() && !value.is_object());
            Ok((name.clone(), text.ok_or_else(|| malformed(entry))?))
        };
        object.ok_or_else(|| malformed(entry))?.iter().map(text).collect()
    };
    match list {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(entries)) => entries.iter().map(parse).collect(),
        Some(other) => Err(malformed(other)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn policy(skip: &Value) -> Result<DiskPolicy, Invalid> {
        let properties = [("skip_block_devices".to_owned(), skip.clone())].into_iter().collect();
        DiskPolicy::of(&NodeSpec { properties, ..NodeSpec::default() })
    }

    #[test]
    fn policy_reads_hints_and_volume_names() {
        let read =
            policy(&json!([{"size": 960, "rotational": false}, {"volume_name": "data"}])).unwrap();
        assert_eq!(read.skip.len(), 1);
        assert_eq!(
            (read.skip[0]["size"].as_str(), read.skip_volumes),
            ("960", vec!["data".to_owned()])
        );
    }

    #[test]
    fn policy_rejects_malformed_skip_list() {
        for skip in [
            json!("/dev/sdb"),
            json!({"name": "/dev/sdb"}),
            json!(["/dev/sdb"]),
            json!([{}]),
            json!([{"serail": "x"}]),
            json!([{"serial": ["a", "b"]}]),
        ] {
            assert_eq!(policy(&skip).unwrap_err().field, SKIP, "{skip}");
        }
    }
}
