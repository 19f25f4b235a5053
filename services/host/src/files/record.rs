//! `host.json`, in which the manager records what it has applied, and `pending-settings.json`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bessemer_domain::site::{Credential, Rotation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Access, HostDirs};
use crate::Error;

pub const FILE: &str = "host.json";
const VERSION: u32 = 1;

/// The site settings that `init` was given while the site was not running, by key.
pub const PENDING_FILE: &str = "pending-settings.json";

/// Exists on a host that has learned of its retirement, and holds the reason.
pub const RETIRED_FILE: &str = "retired";

#[derive(Clone, Deserialize, Serialize)]
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Record {
    version: u32,
    /// Whether version 0.1.0 set the host up.
    pub is_upgraded: bool,
    pub rotations: BTreeMap<Credential, Applied>,
    /// The id and value of rotations that this host has generated, until they are applied.
    #[serde(default)]
    pub drafts: BTreeMap<Credential, (String, String)>,
    #[serde(default)]
    pub retirements: Retirements,
    /// Whether this host has founded its site, and has yet to give it the settings of a new one.
    #[serde(default)]
    pub is_founding: bool,
}

/// The part of the site that a host needs before it has a quorum, to stop retired hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Retirements {
    /// The id of the site's latest restore or recovery; empty if there was none.
    pub restoration: String,
    /// The earlier restorations that this host has itself replaced, by a restore or recovery.
    #[serde(default)]
    pub replaced: Vec<String>,
    /// The retired hosts, without those whose address a later host has taken.
    pub hosts: BTreeMap<u64, IpAddr>,
}

/// A rotation as far as this host has applied it, with the value that other hosts may fetch.
#[derive(Clone, Deserialize, Serialize)]
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Applied {
    pub rotation: Rotation,
    pub value: String,
}

impl Record {
    pub fn new(rotations: BTreeMap<Credential, Applied>) -> Self {
        Self {
            version: VERSION,
            is_upgraded: false,
            rotations,
            drafts: BTreeMap::new(),
            retirements: Retirements::default(),
            is_founding: false,
        }
    }

    pub fn read(dirs: &HostDirs) -> Result<Self, Error> {
        let advise = |error| Error::invalid(format!("{error};"), "copy it from another host");
        let record = read_json(dirs, FILE)
            .map_err(advise)?
            .unwrap_or_else(|| Self { is_upgraded: true, ..Self::new(BTreeMap::new()) });
        if record.version != VERSION {
            return Err(Error::invalid(
                FILE,
                format!("has version {}; upgrade this host", record.version),
            ));
        }
        Ok(record)
    }

    pub fn write(&self, dirs: &HostDirs) -> Result<(), Error> {
        dirs.update(FILE, &to_json(self), Access::Secret).map(drop)
    }

    pub fn has_applied(&self, credential: Credential, rotation: &Rotation) -> bool {
        self.rotations.get(&credential).is_some_and(|applied| applied.rotation == *rotation)
    }
}

pub fn read_json<T: DeserializeOwned>(dirs: &HostDirs, name: &str) -> Result<Option<T>, Error> {
    dirs.read(name)?.map(|text| from_json(&text, &dirs.file(name).to_string_lossy())).transpose()
}

pub fn from_json<T: DeserializeOwned>(text: &str, what: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| {
        Error::invalid(what, format!("is malformed: {}", bessemer_runtime::without_value(&error)))
    })
}

pub fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("all maps have text keys")
}
