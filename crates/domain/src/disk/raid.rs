//! The stored forms of Ironic's `target_raid_config`, and of the software arrays that exist.
//! [`RaidLayout`] reads their meaning.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{EnumString, IntoStaticStr};

use super::{RaidEntry, RaidError, RaidKind, RaidLayout};
use crate::model::Invalid;
use crate::model::json::JsonMap;

/// The key under which any document is accepted.
const REQUESTED: &str = "requested";

/// The requested arrays. The first is the root device of deployments that name none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RaidConfig {
    /// The arrays, in creation order.
    pub logical_disks: Vec<LogicalDisk>,
    /// The document, if it says more than `logical_disks`. Those are then only for earlier
    /// versions, and may be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested: Option<JsonMap>,
}

/// An array to create. Arrays with the same `physical_disks` share them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogicalDisk {
    /// The array's size.
    pub size_gb: RaidSize,
    /// The RAID level.
    pub raid_level: RaidLevel,
    /// The RAID implementation.
    #[serde(default)]
    pub controller: RaidController,
    /// Root device hints for each member disk. If empty, the array uses all disks that no other
    /// array names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub physical_disks: Vec<BTreeMap<String, String>>,
}

/// Size of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum RaidSize {
    /// In GiB.
    Gib(u32),
    /// All available space on the member disks.
    Max(Max),
}

/// `MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum Max {
    /// The only value.
    #[serde(rename = "MAX")]
    Max,
}

/// The RAID implementation of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RaidController {
    /// The Linux kernel.
    #[default]
    Software,
}

/// A RAID level: how an array distributes data over its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[derive(EnumString, IntoStaticStr)]
#[strum(const_into_str)]
pub enum RaidLevel {
    /// Striping without redundancy.
    #[serde(rename = "0")]
    #[strum(serialize = "0")]
    Stripes,
    /// Mirroring: every disk has the same data.
    #[serde(rename = "1")]
    #[strum(serialize = "1")]
    Mirror,
    /// Striping with parity; tolerates the loss of any one disk.
    #[serde(rename = "5")]
    #[strum(serialize = "5")]
    OneParity,
    /// Striping with double parity; tolerates the loss of any two disks.
    #[serde(rename = "6")]
    #[strum(serialize = "6")]
    TwoParities,
    /// Striping across mirrors.
    #[serde(rename = "1+0")]
    #[strum(serialize = "1+0")]
    StripedMirrors,
}

impl RaidLevel {
    /// The level with this name, if any.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// The minimum number of disks.
    #[must_use]
    pub const fn disks_min(self) -> usize {
        match self {
            Self::Stripes | Self::Mirror => 2,
            Self::OneParity => 3,
            Self::TwoParities | Self::StripedMirrors => 4,
        }
    }
}

/// An existing software RAID array.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RaidArray {
    /// The device name that the agent reports, such as `/dev/md0`.
    pub device: String,
    /// The RAID level.
    pub raid_level: RaidLevel,
    /// The array's capacity.
    pub size_bytes: u64,
    /// Names of the member disks.
    pub disks: Vec<String>,
}

/// A document with Metal3's size 0 as `MAX`, and with the root array first.
fn normalized(mut document: JsonMap) -> JsonMap {
    if let Some(Value::Array(disks)) = document.get_mut("logical_disks") {
        for disk in disks.iter_mut().filter(|disk| disk["size_gb"] == 0) {
            disk["size_gb"] = "MAX".into();
        }
        disks.sort_by_key(|it| it["controller"] != "software" || it["is_root_volume"] != true);
    }
    document
}

impl LogicalDisk {
    /// `None` if the entry needs more than earlier versions can build.
    fn of(entry: &RaidEntry) -> Option<Self> {
        entry.volume_name.is_none().then_some(Self {
            size_gb: entry.size_gib.map_or(RaidSize::Max(Max::Max), RaidSize::Gib),
            raid_level: RaidLevel::named(entry.level)?,
            controller: RaidController::Software,
            physical_disks: entry.disk_hints.clone(),
        })
    }
}

impl RaidConfig {
    /// Parses Ironic's format; an empty object requests no arrays. Any document is accepted under
    /// the key `requested`, and is validated when the arrays are created.
    ///
    /// # Errors
    /// [`Invalid`] for `target_raid_config`, describing the problem.
    pub fn read(object: JsonMap) -> Result<Option<Self>, Invalid> {
        if object.is_empty() {
            return Ok(None);
        }
        if let Some(Value::Object(requested)) = object.get(REQUESTED) {
            return Ok(Some(Self::as_given(requested.clone())));
        }
        RaidLayout::parse(&object).and_then(|it| it.check_any()).map_err(|error| {
            Invalid::new(
                "target_raid_config",
                &Value::from(object.clone()).to_string(),
                error.to_string(),
            )
        })?;
        let mut config = Self::as_given(object);
        // Plain arrays are stored without their document, and so as software RAID.
        let is_plain = !config.logical_disks.is_empty();
        config
            .requested
            .take_if(|it| is_plain && Self::deserialize(Value::from(it.clone())).is_ok());
        Ok(Some(config))
    }

    /// Keeps any document, unless its arrays say exactly the same.
    #[must_use]
    pub fn as_given(document: JsonMap) -> Self {
        let document = normalized(document);
        let layout = RaidLayout::parse(&document).ok().filter(|it| {
            it.named_kind() != Some(RaidKind::Controller) && it.check(RaidKind::Software).is_ok()
        });
        let arrays = layout.and_then(|it| it.entries.iter().map(LogicalDisk::of).collect());
        let mut config = Self { logical_disks: arrays.unwrap_or_default(), requested: None };
        if config.logical_disks.is_empty() || config.to_json() != document {
            config.requested = Some(document);
        }
        config
    }

    /// The layout, if this kind of RAID can build it.
    ///
    /// # Errors
    /// The first [`RaidError`].
    pub fn layout(&self, kind: RaidKind) -> Result<RaidLayout, RaidError> {
        let layout = RaidLayout::parse(&self.to_json())?;
        layout.check(kind).map(|()| layout)
    }

    /// The configuration in Ironic's format.
    #[must_use]
    pub fn to_json(&self) -> JsonMap {
        if let Some(requested) = &self.requested {
            return requested.clone();
        }
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(object)) => object,
            Ok(_) | Err(_) => JsonMap::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(value: serde_json::Value) -> Result<Option<RaidConfig>, Invalid> {
        RaidConfig::read(value.as_object().unwrap().clone())
    }

    #[test]
    fn read_round_trips_ironic_documented_config() {
        let given = json!({"logical_disks": [
            {"size_gb": "MAX", "raid_level": "1", "controller": "software",
             "physical_disks": [{"serial": "A"}, {"serial": "B"}]},
            {"size_gb": 100, "raid_level": "1+0", "controller": "software"},
        ]});
        let config = read(given.clone()).unwrap().unwrap();
        assert_eq!(config.logical_disks[1].raid_level, RaidLevel::StripedMirrors);
        assert_eq!(serde_json::Value::Object(config.to_json()), given);
        assert_eq!(read(json!({})).unwrap(), None);
    }

    #[test]
    fn read_rejects_what_no_kind_of_raid_can_build() {
        let mirror = json!({"size_gb": "MAX", "raid_level": "1", "controller": "software"});
        let refused = read(json!({"logical_disks": [mirror, mirror]})).unwrap_err();
        assert_eq!(refused.field, "target_raid_config");
        assert!(refused.to_string().contains("MAX on the same disks"), "{refused}");
    }

    #[test]
    fn document_means_the_same_with_and_without_validation() {
        let data = json!({"size_gb": 0, "raid_level": "0", "controller": "software"});
        let root = json!({"size_gb": 9, "raid_level": "1", "controller": "software",
                          "is_root_volume": true, "volume_name": "system"});
        let given = json!({"logical_disks": [data, root]});
        let config = read(given.clone()).unwrap().unwrap();
        assert_eq!(read(json!({"requested": given})).unwrap().as_ref(), Some(&config));
        let entries = config.layout(RaidKind::Software).unwrap().entries;
        assert!(entries[0].is_root() && entries[1].size_gib.is_none(), "{entries:?}");
    }

    #[test]
    fn read_accepts_drive_ids_without_a_controller() {
        let disk = json!({"size_gb": "MAX", "raid_level": "1", "physical_disks": ["0", "1"]});
        let config = read(json!({"logical_disks": [disk]})).unwrap().unwrap();
        assert_eq!(config.to_json()["logical_disks"][0], disk);
        assert!(config.layout(RaidKind::Software).is_err());
    }
}
