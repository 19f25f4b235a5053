//! `host.json`, in which the manager records what it has applied, and `pending-settings.json`.

use std::collections::BTreeMap;

use bessemer_domain::model::site::{Credential, Rotation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::place::Place;
use crate::failure::Failure;
use crate::files::input;
use crate::host::pki::Kind;

const FILE: &str = "host.json";
const VERSION: u32 = 1;

/// The site settings that `init` was given while the site was not running, by key.
pub(super) const PENDING_FILE: &str = "pending-settings.json";

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Record {
    version: u32,
    /// Whether version 0.1.0 set the host up.
    pub(super) is_upgraded: bool,
    pub(super) rotations: BTreeMap<Credential, Applied>,
    /// The id and value of rotations that this host has generated, until they are applied.
    #[serde(default)]
    pub(super) drafts: BTreeMap<Credential, (String, String)>,
}

/// A rotation as far as this host has applied it, with the value that other hosts may fetch.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Applied {
    pub(super) rotation: Rotation,
    pub(super) value: String,
}

impl Record {
    pub(super) const fn new(rotations: BTreeMap<Credential, Applied>) -> Self {
        Self { version: VERSION, is_upgraded: false, rotations, drafts: BTreeMap::new() }
    }

    pub(super) fn read(place: &Place) -> Result<Self, Failure> {
        let record = read_json(place, FILE)?
            .unwrap_or_else(|| Self { is_upgraded: true, ..Self::new(BTreeMap::new()) });
        if record.version != VERSION {
            return Err(Failure::refused(format!(
                "{FILE} has version {}; upgrade this host",
                record.version
            )));
        }
        Ok(record)
    }

    pub(super) fn write(&self, place: &Place) -> Result<(), Failure> {
        place.update(FILE, &to_json(self), Kind::Secret).map(drop)
    }

    pub(super) fn has_applied(&self, credential: Credential, rotation: &Rotation) -> bool {
        self.rotations.get(&credential).is_some_and(|applied| applied.rotation == *rotation)
    }
}

pub(super) fn read_json<T: DeserializeOwned>(
    place: &Place,
    name: &str,
) -> Result<Option<T>, Failure> {
    place.read(name)?.map(|text| from_json(&text, &place.file(name).to_string_lossy())).transpose()
}

pub(super) fn from_json<T: DeserializeOwned>(text: &str, what: &str) -> Result<T, Failure> {
    serde_json::from_str(text).map_err(|error| {
        Failure::refused(format!("{what} is malformed: {}", input::without_value(&error)))
    })
}

pub(super) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("all maps have text keys")
}
