//! Reads Ironic's RAID schema, for software arrays and for the volumes of controllers.
//!
//! [`RaidLayout::parse`] checks the schema, and [`RaidLayout::check`] whether one kind of RAID can
//! build it. Only a survey can tell which disks the hints mean, so that is left to the agent.

use serde_json::Value;

use super::{DiskHints, RaidLevel};
use crate::disk::selection::Hints;
use crate::model::json::{JsonMap, text_of};

/// The levels of the schema.
const LEVELS: [&str; 9] = ["JBOD", "0", "1", "2", "5", "6", "1+0", "5+0", "6+0"];
const CONTROLLER_LEVELS: [&str; 7] = ["0", "1", "5", "6", "1+0", "5+0", "6+0"];
const SOFTWARE_LEVELS: [&str; 5] = ["0", "1", "5", "6", "1+0"];

const ARRAYS_MAX: usize = 16;
const VOLUMES_MAX: usize = 64;

/// A superblock has 32 bytes for the name and the home host of an array.
const ARRAY_NAME_BYTES_MAX: usize = 22;

const SOFTWARE: &str = "software";

/// The `controller` that stands for any hardware controller.
const ANY_CONTROLLER: &str = "hardware";

const KEYS: [&str; 10] = [
    "size_gb",
    "raid_level",
    "controller",
    "physical_disks",
    "volume_name",
    "is_root_volume",
    "share_physical_disks",
    "disk_type",
    "interface_type",
    "number_of_physical_disks",
];

/// A document that is invalid, or cannot be built. The text follows the name of its field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RaidError {
    /// There is no list, or it is empty.
    #[error("needs logical_disks: a list with at least one entry")]
    NoEntries,
    /// An entry lacks a valid `size_gb` or `raid_level`.
    #[error("needs logical_disks[{place}].{key}: {expected}")]
    Incomplete { place: usize, key: &'static str, expected: String },
    /// The list is too long.
    #[error("has more than {limit} logical_disks")]
    TooMany { limit: usize },
    /// A key is not in the schema.
    #[error("has the unknown field `{path}`; the fields are: {known}")]
    UnknownKey { path: String, known: String },
    /// A value is invalid, or cannot be built.
    #[error("has a wrong logical_disks[{place}].{key}: {reason}")]
    Value { place: usize, key: &'static str, reason: String },
}

/// The builder of a layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaidKind {
    /// The agent, with the kernel's arrays.
    Software,
    /// A RAID controller, through the BMC.
    Controller,
}

/// The arrays or volumes that a document asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaidLayout {
    /// `logical_disks`, in their order.
    pub entries: Vec<RaidEntry>,
    /// A key beside that list. Controller RAID has always allowed those.
    other_key: Option<String>,
}

/// An entry of `logical_disks`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaidEntry {
    /// `None` for all the space.
    pub size_gib: Option<u32>,
    /// Ironic's name of the level.
    pub level: &'static str,
    /// The kind that its `controller` implies, if it has one.
    pub kind: Option<RaidKind>,
    /// The id of one hardware controller.
    pub controller: Option<String>,
    /// `physical_disks` as the ids of a controller's drives.
    pub drive_ids: Vec<String>,
    /// `physical_disks` as root device hints, one for each disk.
    pub disk_hints: Vec<Hints>,
    /// The name of the array or volume.
    pub volume_name: Option<String>,
    /// Whether it is to hold the system.
    pub is_root_volume: Option<bool>,
    /// Whether it may share drives with other volumes.
    pub share_physical_disks: Option<bool>,
    /// `hdd` or `ssd`.
    pub disk_type: Option<String>,
    /// The drives' protocol, such as `sas`.
    pub interface_type: Option<String>,
    /// The number of drives.
    pub number_of_physical_disks: Option<usize>,
}

/// A key of an entry, and what is wrong with its value.
type Wrong = (&'static str, String);

impl RaidLayout {
    /// Reads a document. A null value counts as absent, and a size of 0 is Metal3's `MAX`.
    ///
    /// # Errors
    /// [`RaidError::NoEntries`] or [`RaidError::Incomplete`] if one applies, or else another.
    pub fn parse(document: &JsonMap) -> Result<Self, RaidError> {
        let list = document.get("logical_disks").and_then(Value::as_array);
        let list = list.filter(|it| !it.is_empty()).ok_or(RaidError::NoEntries)?;
        let required = list.iter().enumerate().map(|(place, it)| RaidEntry::required(place, it));
        let mut entries = required.collect::<Result<Vec<_>, _>>()?;
        for (place, (entry, given)) in entries.iter_mut().zip(list).enumerate() {
            let keys = given.as_object().into_iter().flatten().filter(|it| !it.1.is_null());
            if let Some(key) = keys.map(|it| it.0).find(|key| !KEYS.contains(&key.as_str())) {
                let path = format!("logical_disks[{place}].{key}");
                return Err(RaidError::UnknownKey { path, known: KEYS.join(", ") });
            }
            entry.read_optional(given).map_err(at(place))?;
        }
        let other_key = document.keys().find(|key| *key != "logical_disks").cloned();
        Ok(Self { entries, other_key })
    }

    /// The kind that the document names. A node's RAID interface decides for one that names none.
    #[must_use]
    pub fn named_kind(&self) -> Option<RaidKind> {
        let is_named = |kind: &RaidKind| self.entries.iter().any(|it| it.kind == Some(*kind));
        [RaidKind::Controller, RaidKind::Software].into_iter().find(is_named)
    }

    /// Checks that this kind of RAID can build it.
    ///
    /// # Errors
    /// The first [`RaidError`].
    pub fn check(&self, kind: RaidKind) -> Result<(), RaidError> {
        let limit = if kind == RaidKind::Software { ARRAYS_MAX } else { VOLUMES_MAX };
        if self.entries.len() > limit {
            return Err(RaidError::TooMany { limit });
        }
        if let Some(path) = self.other_key.clone().filter(|_| kind == RaidKind::Software) {
            return Err(RaidError::UnknownKey { path, known: "logical_disks".to_owned() });
        }
        for (place, entry) in self.entries.iter().enumerate() {
            let earlier = &self.entries[..place];
            let checked = match kind {
                _ if entry.is_root() && earlier.iter().any(RaidEntry::is_root) => {
                    Err(("is_root_volume", "several entries have it".to_owned()))
                }
                RaidKind::Software => entry.check_array(earlier),
                RaidKind::Controller => entry.check_volume(),
            };
            checked.map_err(at(place))?;
        }
        Ok(())
    }

    /// [`Self::check`] for the kind that it names, or else for either.
    ///
    /// # Errors
    /// The first [`RaidError`].
    pub fn check_any(&self) -> Result<(), RaidError> {
        match self.named_kind() {
            Some(kind) => self.check(kind),
            None if self.check(RaidKind::Controller).is_ok() => Ok(()),
            None => self.check(RaidKind::Software),
        }
    }
}

fn at(place: usize) -> impl Fn(Wrong) -> RaidError {
    move |(key, reason)| RaidError::Value { place, key, reason }
}

impl RaidEntry {
    /// Whether it is marked as the root volume.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.is_root_volume == Some(true)
    }

    fn required(place: usize, given: &Value) -> Result<Self, RaidError> {
        let lacks = |key, expected| RaidError::Incomplete { place, key, expected };
        let size = given["size_gb"].as_u64().and_then(|it| u32::try_from(it).ok());
        let size = size.or_else(|| (given["size_gb"] == "MAX").then_some(0)).ok_or_else(|| {
            lacks("size_gb", "a whole number of GiB without quotes, or MAX".to_owned())
        })?;
        let level = LEVELS.into_iter().find(|it| given["raid_level"] == *it).ok_or_else(|| {
            lacks("raid_level", format!("one of {}, in quotes", LEVELS.join(", ")))
        })?;
        Ok(Self { size_gib: Some(size).filter(|it| *it > 0), level, ..Self::default() })
    }

    fn read_optional(&mut self, given: &Value) -> Result<(), Wrong> {
        let text = |key| optional(given, key, "text", |it| it.as_str().map(str::to_owned));
        let flag = |key| optional(given, key, "true or false", Value::as_bool);
        let controller = text("controller")?;
        self.kind = controller.as_deref().map(|name| match name {
            SOFTWARE => RaidKind::Software,
            _ => RaidKind::Controller,
        });
        self.controller = controller.filter(|it| ![SOFTWARE, ANY_CONTROLLER].contains(&&**it));
        self.volume_name = text("volume_name")?;
        self.is_root_volume = flag("is_root_volume")?;
        self.share_physical_disks = flag("share_physical_disks")?;
        self.interface_type = text("interface_type")?;
        self.disk_type = optional(given, "disk_type", "hdd or ssd", |it| {
            it.as_str().filter(|it| ["hdd", "ssd"].contains(it)).map(str::to_owned)
        })?;
        self.number_of_physical_disks =
            optional(given, "number_of_physical_disks", "a whole number", |it| {
                it.as_u64()?.try_into().ok()
            })?;
        let disks = optional(given, "physical_disks", "a list", Value::as_array)?;
        for disk in disks.into_iter().flatten() {
            match disk.as_str() {
                Some(id) => self.drive_ids.push(id.to_owned()),
                None => self.disk_hints.push(read_hints(disk)?),
            }
        }
        Ok(())
    }

    fn check_level(&self, levels: &[&str], kind: &str) -> Result<(), Wrong> {
        let reason = || format!("{kind} RAID has only the levels {}", levels.join(", "));
        if levels.contains(&self.level) { Ok(()) } else { Err(("raid_level", reason())) }
    }

    fn check_volume(&self) -> Result<(), Wrong> {
        if self.kind == Some(RaidKind::Software) {
            let reason = "software RAID cannot be combined with controller RAID";
            return Err(("controller", reason.to_owned()));
        }
        if !self.disk_hints.is_empty() {
            let reason = "a controller takes the ids of its drives; for hints, set `controller` to \
                          `software`";
            return Err(("physical_disks", reason.to_owned()));
        }
        self.check_level(&CONTROLLER_LEVELS, "controller")
    }

    fn check_array(&self, earlier: &[Self]) -> Result<(), Wrong> {
        self.check_level(&SOFTWARE_LEVELS, SOFTWARE)?;
        let given = self.disk_hints.len();
        let only_for_controllers = [
            ("physical_disks", !self.drive_ids.is_empty()),
            ("disk_type", self.disk_type.is_some()),
            ("interface_type", self.interface_type.is_some()),
            (
                "number_of_physical_disks",
                self.number_of_physical_disks.is_some_and(|it| it != given),
            ),
        ];
        if let Some((key, _)) = only_for_controllers.into_iter().find(|it| it.1) {
            let reason = "software RAID chooses disks only by root device hints in physical_disks, \
                          such as {\"serial\": \"A1\"}; for controller RAID, set `controller` to \
                          `hardware`";
            return Err((key, reason.to_owned()));
        }
        let least = RaidLevel::named(self.level).map_or(0, RaidLevel::disks_min);
        if (1..least).contains(&given) {
            let reason = format!("raid_level {} needs {least}; a hint may be repeated", self.level);
            return Err(("physical_disks", reason));
        }
        let mut sharing = earlier.iter().filter(|it| it.sorted_hints() == self.sorted_hints());
        if self.size_gib.is_none() && sharing.any(|it| it.size_gib.is_none()) {
            let reason = "several arrays have MAX on the same disks; give sizes, or other \
                          physical_disks";
            return Err(("size_gb", reason.to_owned()));
        }
        let Some(name) = &self.volume_name else { return Ok(()) };
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if !(1..=ARRAY_NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
            let reason = format!(
                "an array's name has 1 to {ARRAY_NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`"
            );
            return Err(("volume_name", reason));
        }
        if earlier.iter().any(|it| it.volume_name == self.volume_name) {
            return Err(("volume_name", "several entries have it".to_owned()));
        }
        Ok(())
    }

    fn sorted_hints(&self) -> Vec<&Hints> {
        let mut hints: Vec<_> = self.disk_hints.iter().collect();
        hints.sort();
        hints
    }
}

fn optional<'a, T>(
    given: &'a Value,
    key: &'static str,
    expected: &str,
    read: impl Fn(&'a Value) -> Option<T>,
) -> Result<Option<T>, Wrong> {
    let value = Some(&given[key]).filter(|it| !it.is_null());
    value.map(|it| read(it).ok_or_else(|| (key, format!("{it} is not {expected}")))).transpose()
}

fn read_hints(given: &Value) -> Result<Hints, Wrong> {
    let wrong = |reason| ("physical_disks", reason);
    let texts = given.as_object().and_then(|fields| {
        fields.iter().map(|(name, value)| Some((name.clone(), text_of(value)?))).collect()
    });
    let hints: Hints =
        texts.ok_or_else(|| wrong(format!("{given} is neither a drive's id nor hints")))?;
    DiskHints::parse("the hint", &hints).map_err(|invalid| wrong(invalid.to_string()))?;
    Ok(hints)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::RaidKind::{Controller, Software};
    use super::*;

    /// Checks a list of mirrors of all the space, each with these further keys.
    fn check(kind: RaidKind, entries: &Value) -> Result<RaidLayout, RaidError> {
        let complete = |more: &Value| {
            let mut entry = json!({"size_gb": "MAX", "raid_level": "1"});
            entry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            entry
        };
        let list: Vec<_> = entries.as_array().unwrap().iter().map(complete).collect();
        let layout = RaidLayout::parse(json!({"logical_disks": list}).as_object().unwrap())?;
        layout.check(kind).map(|()| layout)
    }

    #[test]
    fn accepts_the_forms_of_ironic_and_metal3() {
        let large = json!({"size": "> 100"});
        for (kind, entries) in [
            (Controller, json!([{"raid_level": "5", "is_root_volume": true}])),
            (Controller, json!([{"size_gb": 100, "disk_type": "ssd"}, {"disk_type": "hdd"}])),
            (Controller, json!([{"controller": "Slot 3", "physical_disks": ["1:5", "1:6"]}])),
            (Controller, json!([{"raid_level": "5+0", "volume_name": "a b", "disk_type": null}])),
            (Software, json!([{"size_gb": 100, "is_root_volume": true}, {"raid_level": "0"}])),
            (Software, json!([{"raid_level": "0"}, {"size_gb": 9, "is_root_volume": true}])),
            (Software, json!([{"raid_level": "0", "physical_disks": [large, large]}])),
            (Software, json!([{"is_root_volume": false, "physical_disks": [large, large]}])),
            (Software, json!([{"size_gb": 9, "raid_level": "0", "share_physical_disks": true}])),
            (Software, json!([{"size_gb": 0, "volume_name": "data_1"}])),
        ] {
            check(kind, &entries).unwrap_or_else(|error| panic!("{entries} {error}"));
        }
        let typed = json!([{"physical_disks": [{"size": 447}, {"rotational": false}]}]);
        let hints = &check(Software, &typed).unwrap().entries[0].disk_hints;
        assert_eq!(json!(hints), json!([{"size": "447"}, {"rotational": "false"}]));
    }

    #[test]
    fn every_error_names_its_field() {
        let root = json!({"size_gb": 1, "is_root_volume": true});
        let named = json!({"size_gb": 1, "volume_name": "a"});
        for (kind, entries, expected) in [
            (Software, json!([]), "needs logical_disks"),
            (Controller, json!([{"size_gb": "100"}]), "[0].size_gb: a whole number"),
            (Software, json!([{"raid_level": 1}]), "[0].raid_level: one of"),
            (Software, json!([{"raid_level": "5+0"}]), "[0].raid_level: software RAID has only"),
            (Controller, json!([{"raid_level": "2"}]), "[0].raid_level: controller RAID has only"),
            (Controller, json!([{"disk_typ": "ssd"}]), "`logical_disks[0].disk_typ`"),
            (Controller, json!([{"disk_type": "tape"}]), "[0].disk_type: \"tape\" is not hdd"),
            (Software, json!([{"disk_type": "ssd"}]), "[0].disk_type: software RAID chooses"),
            (Software, json!([{"is_root_volume": "yes"}]), "[0].is_root_volume"),
            (Controller, json!([root, root]), "[1].is_root_volume: several"),
            (Software, json!([named, named]), "[1].volume_name: several"),
            (Software, json!([{"volume_name": "a:b"}]), "[0].volume_name"),
            (Software, json!([{}, {}]), "[1].size_gb: several arrays have MAX"),
            (Software, json!([{"physical_disks": [{"name": "a"}]}]), "raid_level 1 needs 2"),
            (Software, json!([{"physical_disks": [{"serail": "a"}]}]), "serail"),
            (Software, json!([{"physical_disks": ["0", "1"]}]), "[0].physical_disks"),
            (Controller, json!([{"physical_disks": [{"name": "a"}]}]), "[0].physical_disks"),
            (Controller, json!([{}, {"controller": "software"}]), "[1].controller"),
        ] {
            let error = check(kind, &entries).unwrap_err().to_string();
            assert!(error.contains(expected), "{entries}: {error}");
        }
    }
}
