//! Controller RAID: the volumes that Ironic's `target_raid_config` requests from a BMC, and the
//! volumes that exist.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{RaidEntry, RaidError, RaidKind, RaidLayout, RaidSize};
use crate::model::json::JsonMap;
use crate::node::Node;

const LEVELS: [&str; 7] = ["0", "1", "5", "6", "1+0", "5+0", "6+0"];
const VOLUMES_MAX: usize = 64;

/// The `controller` that stands for any hardware controller.
const ANY_CONTROLLER: &str = "hardware";

/// An invalid entry of `logical_disks`.
#[derive(Debug, thiserror::Error)]
enum VolumeError {
    #[error("software RAID cannot be combined with controller RAID")]
    Software,
    #[error("raid_level `{level}` is not one of {}", LEVELS.join(", "))]
    Level { level: String },
    #[error("disk_type is neither hdd nor ssd")]
    DiskType,
    #[error("size_gb is 0; give a size or MAX")]
    Empty,
    #[error(transparent)]
    Shape(#[from] serde_json::Error),
}

/// An entry of `logical_disks`, as `decide` has always checked those of `raid.apply_configuration`.
/// Its errors are stored. Everything else reads a [`RaidLayout`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeRequest {
    /// The volume's size.
    pub size_gb: RaidSize,
    /// Ironic's name of the level.
    pub raid_level: String,
    /// The volume's name.
    pub volume_name: Option<String>,
    /// Whether it becomes the root device.
    pub is_root_volume: Option<bool>,
    /// Whether it may share drives with other volumes.
    pub share_physical_disks: Option<bool>,
    /// `hdd` or `ssd`.
    pub disk_type: Option<String>,
    /// The drives' protocol, such as `sas`.
    pub interface_type: Option<String>,
    /// The number of drives.
    pub number_of_physical_disks: Option<usize>,
    /// The controller's id; `None` for any.
    pub controller: Option<String>,
    /// The drives' ids.
    pub physical_disks: Option<Vec<String>>,
}

/// A volume that exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RaidVolume {
    /// The volume's name.
    pub name: String,
    /// The id of its controller.
    pub controller: String,
    /// Ironic's name of the level, or else the BMC's.
    pub raid_level: String,
    /// The volume's capacity.
    pub size_bytes: u64,
    /// The ids of its drives.
    pub disks: Vec<String>,
}

/// The result of a step that configures RAID controllers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Volumes {
    /// All volumes.
    pub volumes: Vec<RaidVolume>,
    /// Whether the machine's set of disks may have changed.
    pub has_changed: bool,
    /// The root device hints of the volume with `is_root_volume`; empty if the volume that the
    /// node's hints name was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_device: Option<JsonMap>,
}

/// The arguments of `raid.apply_configuration`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApplyRaid {
    raid_config: JsonMap,
    create_root_volume: Option<bool>,
    create_nonroot_volumes: Option<bool>,
    /// Whether all volumes are deleted first.
    #[serde(default)]
    pub delete_existing: bool,
}

impl ApplyRaid {
    /// The volumes to create.
    ///
    /// # Errors
    /// The first [`RaidError`].
    pub fn entries(&self) -> Result<Vec<RaidEntry>, RaidError> {
        let mut layout = RaidLayout::parse(&self.raid_config)?;
        layout.check(RaidKind::Controller)?;
        layout.entries.retain(|it| self.creates(it.is_root()));
        Ok(layout.entries)
    }

    fn creates(&self, is_root: bool) -> bool {
        (if is_root { self.create_root_volume } else { self.create_nonroot_volumes }) != Some(false)
    }

    /// [`Self::entries`] in their older form.
    ///
    /// # Errors
    /// As [`VolumeRequest::all_in`].
    pub fn volumes(&self) -> Result<Vec<VolumeRequest>, String> {
        let mut volumes = VolumeRequest::all_in(&self.raid_config)?;
        volumes.retain(|volume| self.creates(volume.is_root()));
        Ok(volumes)
    }
}

impl VolumeRequest {
    /// Whether it becomes the root device.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.is_root_volume == Some(true)
    }

    /// Parses and validates the volumes in a document.
    ///
    /// # Errors
    /// The reason, worded to follow the field's name in a message.
    pub fn all_in(document: &JsonMap) -> Result<Vec<Self>, String> {
        let entries = document
            .get("logical_disks")
            .and_then(Value::as_array)
            .filter(|it| (1..=VOLUMES_MAX).contains(&it.len()));
        let entries = entries.ok_or_else(|| format!("needs 1 to {VOLUMES_MAX} logical_disks"))?;
        let read = |(index, entry)| {
            Self::read(entry)
                .map_err(|reason| format!("has a wrong logical_disks[{index}]: {reason}"))
        };
        let volumes = entries.iter().enumerate().map(read).collect::<Result<Vec<_>, _>>()?;
        if volumes.iter().filter(|volume| volume.is_root()).count() > 1 {
            return Err("has is_root_volume in several logical_disks".to_owned());
        }
        Ok(volumes)
    }

    fn read(entry: &Value) -> Result<Self, VolumeError> {
        if entry["controller"] == "software" {
            return Err(VolumeError::Software);
        }
        let mut volume = Self::deserialize(entry)?;
        volume.controller.take_if(|controller| controller == ANY_CONTROLLER);
        if !LEVELS.contains(&volume.raid_level.as_str()) {
            return Err(VolumeError::Level { level: volume.raid_level });
        }
        if volume.disk_type.as_deref().is_some_and(|kind| !["hdd", "ssd"].contains(&kind)) {
            return Err(VolumeError::DiskType);
        }
        if volume.size_gb == RaidSize::Gib(0) {
            return Err(VolumeError::Empty);
        }
        Ok(volume)
    }
}

/// The `controller` of each of a document's `logical_disks`.
fn controllers(document: &JsonMap) -> impl Iterator<Item = Option<&str>> {
    document
        .get("logical_disks")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .map(|disk| disk["controller"].as_str())
}

/// Whether a document names a hardware controller.
fn names_controller(document: &JsonMap) -> bool {
    controllers(document).flatten().any(|controller| controller != "software")
}

impl Node {
    /// Whether RAID steps use the machine's controllers instead of software RAID.
    #[must_use]
    pub fn uses_raid_controller(&self) -> bool {
        let is_redfish = self.spec.interface("raid").ends_with("redfish");
        match self.spec.target_raid_config.as_ref().map(|config| &config.requested) {
            None => {
                is_redfish
                    || (!self.machine.volumes.is_empty()
                        && !self.spec.interfaces.contains_key("raid"))
            }
            Some(None) => false,
            Some(Some(document)) => {
                names_controller(document)
                    || (is_redfish && controllers(document).any(|it| it.is_none()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(entries: &Value) -> Result<Vec<VolumeRequest>, String> {
        VolumeRequest::all_in(json!({"logical_disks": entries}).as_object().unwrap())
    }

    #[test]
    fn all_in_accepts_metal3_request() {
        let entry = json!({"size_gb": "MAX", "raid_level": "5+0", "volume_name": "data", "disk_type": "hdd", "controller": "hardware",
                           "number_of_physical_disks": 6, "is_root_volume": null});
        let [volume] = &read(&json!([entry])).unwrap()[..] else { panic!() };
        assert_eq!(
            (volume.controller.as_ref(), volume.number_of_physical_disks, volume.is_root()),
            (None, Some(6), false)
        );
    }

    #[test]
    fn all_in_names_invalid_entry() {
        let root = json!({"size_gb": 1, "raid_level": "1", "is_root_volume": true});
        for (entries, reason) in [
            (json!([]), "needs 1 to 64"),
            (json!([{"size_gb": 1, "raid_level": "2"}]), "logical_disks[0]: raid_level `2`"),
            (
                json!([root, {"size_gb": 1, "raid_level": "1", "controller": "software"}]),
                "logical_disks[1]: software RAID",
            ),
            (
                json!([{"size_gb": 1, "raid_level": "1", "disk_typ": "ssd"}]),
                "unknown field `disk_typ`",
            ),
            (json!([root, root]), "several"),
        ] {
            assert!(read(&entries).is_err_and(|error| error.contains(reason)), "{entries}");
        }
    }
}
