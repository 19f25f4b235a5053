//! Software RAID: a machine's requested and existing arrays. These are Ironic's
//! `target_raid_config` and `raid_config` with controller `software`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::VolumeRequest;
use super::controller_raid::{controllers, names_controller};
use crate::model::Invalid;
use crate::model::json::JsonMap;

/// Maximum number of arrays on one machine.
const ARRAYS_MAX: usize = 16;

/// A software RAID configuration that cannot be built. The text follows its field.
#[derive(Debug, thiserror::Error)]
enum RaidError {
    #[error("has is_root_volume in logical_disks[{place}]; the root device must come first")]
    RootNotFirst { place: usize },
    #[error("is not a valid software RAID configuration: {error}")]
    Shape { error: serde_json::Error },
    #[error("needs 1 to {ARRAYS_MAX} logical_disks")]
    Count,
    #[error(
        "has {given} physical_disks in logical_disks[{place}]; raid_level {level} needs {least}"
    )]
    TooFewDisks { given: usize, place: usize, level: &'static str, least: usize },
    #[error("has a size_gb of 0 in logical_disks[{place}]")]
    Empty { place: usize },
    #[error(
        "has several logical_disks of size_gb MAX on the same disks; give sizes, or \
         physical_disks"
    )]
    SeveralMax,
    #[error(
        "has a size_gb in logical_disks[{place}]; raid_level 0 uses its disks entirely, so set \
         it to MAX"
    )]
    SizedStripes { place: usize },
    #[error(
        "names a physical disk of logical_disks[{place}] twice; arrays may share disks only if \
         they share all of them"
    )]
    Overlap { place: usize },
}

/// The requested arrays. The first is the root device of deployments that name none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RaidConfig {
    /// The arrays, in creation order.
    pub logical_disks: Vec<LogicalDisk>,
    /// The document that a client of the Ironic API sent. If it is not supported, there are no
    /// `logical_disks`.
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
pub enum RaidLevel {
    /// Striping without redundancy.
    #[serde(rename = "0")]
    Stripes,
    /// Mirroring: every disk has the same data.
    #[serde(rename = "1")]
    Mirror,
    /// Striping with parity; tolerates the loss of any one disk.
    #[serde(rename = "5")]
    OneParity,
    /// Striping with double parity; tolerates the loss of any two disks.
    #[serde(rename = "6")]
    TwoParities,
    /// Striping across mirrors.
    #[serde(rename = "1+0")]
    StripedMirrors,
}

impl RaidLevel {
    /// Each level with its name in Ironic and its minimum number of disks.
    const ALL: [(&'static str, Self, usize); 5] = [
        ("0", Self::Stripes, 2),
        ("1", Self::Mirror, 2),
        ("5", Self::OneParity, 3),
        ("6", Self::TwoParities, 4),
        ("1+0", Self::StripedMirrors, 4),
    ];

    /// Ironic's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::ALL.iter().find(|(_, level, _)| *level == self).map_or("", |(name, ..)| name)
    }

    /// The level with this name, if any.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, ..)| *known == name).map(|(_, level, _)| *level)
    }

    /// The minimum number of disks.
    #[must_use]
    pub fn disks_min(self) -> usize {
        Self::ALL.iter().find(|(_, level, _)| *level == self).map_or(0, |(.., disks)| *disks)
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

/// Whether a document without any `controller` has fields that only a controller's volumes have.
/// The node's RAID interface then decides.
fn fits_only_controller(document: &JsonMap) -> bool {
    controllers(document).all(|it| it.is_none())
        && serde_json::from_value::<RaidConfig>(document.clone().into()).is_err()
        && VolumeRequest::all_in(document).is_ok()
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
        if let Some(serde_json::Value::Object(requested)) = object.get("requested") {
            let logical_disks =
                Self::supported(requested).map(|config| config.logical_disks).unwrap_or_default();
            return Ok(Some(Self { logical_disks, requested: Some(requested.clone()) }));
        }
        if fits_only_controller(&object) {
            return Self::read(JsonMap::from_iter([("requested".to_owned(), object.into())]));
        }
        if names_controller(&object) {
            let shown = serde_json::Value::Object(object.clone()).to_string();
            VolumeRequest::all_in(&object)
                .map_err(|reason| Invalid::new("target_raid_config", &shown, reason))?;
            return Ok(Some(Self { logical_disks: Vec::new(), requested: Some(object) }));
        }
        let given = serde_json::Value::Object(object);
        let text = given.to_string();
        let wrong = |reason: String| Invalid::new("target_raid_config", &text, reason);
        let config: Self = serde_json::from_value(given)
            .map_err(|error| wrong(format!("is not a valid RAID configuration: {error}")))?;
        config.check().map_err(|it| wrong(it.to_string()))?;
        Ok(Some(config))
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

    /// Parses and validates a document as a software RAID configuration.
    fn supported(requested: &JsonMap) -> Result<Self, RaidError> {
        let mut document = requested.clone();
        let disks = document.get_mut("logical_disks").and_then(serde_json::Value::as_array_mut);
        for (place, disk) in
            disks.into_iter().flatten().filter_map(serde_json::Value::as_object_mut).enumerate()
        {
            disk.retain(|_, value| !value.is_null());
            if disk.remove("is_root_volume").is_some_and(|is_root| place > 0 && is_root == true) {
                return Err(RaidError::RootNotFirst { place });
            }
        }
        let config: Self =
            serde_json::from_value(document.into()).map_err(|error| RaidError::Shape { error })?;
        config.check().map(|()| config)
    }

    /// Checks that it is a software RAID configuration that can be built.
    ///
    /// # Errors
    /// The reason, worded to follow the field's name in a message.
    pub fn check_software(&self) -> Result<(), String> {
        self.requested.as_ref().map_or(Ok(()), |requested| {
            Self::supported(requested).map(drop).map_err(|it| it.to_string())
        })
    }

    fn check(&self) -> Result<(), RaidError> {
        if !(1..=ARRAYS_MAX).contains(&self.logical_disks.len()) {
            return Err(RaidError::Count);
        }
        let mut named = BTreeMap::new();
        for (place, disk) in self.logical_disks.iter().enumerate() {
            let (level, least) = (disk.raid_level.as_str(), disk.raid_level.disks_min());
            let given = disk.physical_disks.len();
            if (1..least).contains(&given) {
                return Err(RaidError::TooFewDisks { given, place, level, least });
            }
            if disk.size_gb == RaidSize::Gib(0) {
                return Err(RaidError::Empty { place });
            }
            let own: BTreeSet<_> = disk.physical_disks.iter().collect();
            let sharing = || {
                self.logical_disks
                    .iter()
                    .filter(|other| other.physical_disks.iter().collect::<BTreeSet<_>>() == own)
            };
            if sharing().filter(|other| other.size_gb == RaidSize::Max(Max::Max)).count() > 1 {
                return Err(RaidError::SeveralMax);
            }
            if disk.raid_level == RaidLevel::Stripes
                && disk.size_gb != RaidSize::Max(Max::Max)
                && sharing().count() == 1
            {
                return Err(RaidError::SizedStripes { place });
            }
            let overlaps =
                own.iter().any(|hints| *named.entry(*hints).or_insert_with(|| own.clone()) != own);
            if overlaps || own.len() < given {
                return Err(RaidError::Overlap { place });
            }
        }
        Ok(())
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
    fn read_rejects_invalid_config_with_reason() {
        let disk = |more: serde_json::Value| {
            let mut disk = json!({"size_gb": "MAX", "raid_level": "1"});
            disk.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            disk
        };
        let cases = [
            (json!({"logical_disks": []}), "needs 1 to 16"),
            (json!({"disks": []}), "unknown field `disks`"),
            (json!({"logical_disks": [disk(json!({"raid_level": "7"}))]}), "unknown variant `7`"),
            (
                json!({"logical_disks": [disk(json!({"controller": "megaraid", "disk_type": "tape"}))]}),
                "disk_type",
            ),
            (json!({"logical_disks": [disk(json!({"size_gb": 0}))]}), "size_gb of 0"),
            (
                json!({"logical_disks": [disk(json!({"size_gb": 9, "raid_level": "0"}))]}),
                "set it to MAX",
            ),
            (json!({"logical_disks": [disk(json!({})), disk(json!({}))]}), "MAX on the same disks"),
            (
                json!({"logical_disks": [disk(json!({"physical_disks": [{"name": "a"}]}))]}),
                "raid_level 1 needs 2",
            ),
            (
                json!({"logical_disks": [
                    disk(json!({"physical_disks": [{"name": "a"}, {"name": "a"}]}))
                ]}),
                "twice",
            ),
        ];
        for (given, reason) in cases {
            let refused = read(given.clone()).unwrap_err();
            assert_eq!(refused.field, "target_raid_config");
            assert!(refused.to_string().contains(reason), "{given}: {refused}");
        }
    }

    #[test]
    fn read_accepts_drive_ids_without_a_controller() {
        let disk = json!({"size_gb": "MAX", "raid_level": "1", "physical_disks": ["0", "1"]});
        let config = read(json!({"logical_disks": [disk]})).unwrap().unwrap();
        assert_eq!(config.to_json()["logical_disks"][0], disk);
        assert!(config.check_software().is_err());
    }
}
