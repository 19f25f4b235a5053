//! The firmware versions and settings of all machines, as the state keeps them.
//!
//! A machine has hundreds of BIOS settings, and nearly all are the same across its model. Machines
//! with the same setting names therefore share a table, and each keeps only its differences.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::model::Timestamp;
use crate::model::ids::NodeId;
use crate::model::node::{Firmware, FirmwareComponent};

/// A value of a machine's firmware.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FirmwareItem {
    /// The version of the component with this name.
    Component(String),
    /// The BIOS setting with this name.
    Setting(String),
    /// Whether Secure Boot is enabled.
    SecureBoot,
}

impl FirmwareItem {
    /// The name of the component or setting.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Component(name) | Self::Setting(name) => name,
            Self::SecureBoot => "Secure Boot",
        }
    }

    /// The names of components are compared without case.
    pub(crate) fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Component(one), Self::Component(other)) => one.eq_ignore_ascii_case(other),
            _ => self == other,
        }
    }
}

type Map = BTreeMap<String, Value>;

/// The names are stored. Among a machine's differences, `Null` stands for a value that it lacks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Values {
    #[serde(skip_serializing_if = "Map::is_empty")]
    versions: Map,
    #[serde(skip_serializing_if = "Map::is_empty")]
    settings: Map,
    #[serde(skip_serializing_if = "Value::is_null")]
    secure_boot: Value,
}

impl Values {
    fn of(firmware: &Firmware) -> Self {
        // Of two components with one name, the first counts.
        let components = firmware.components.iter().rev().filter(|it| !it.version.is_empty());
        Self {
            versions: components.map(|it| (it.name.clone(), it.version.as_str().into())).collect(),
            settings: firmware.bios.clone().into_iter().collect(),
            secure_boot: firmware.secure_boot.into(),
        }
    }

    fn without(self, shared: &Self) -> Self {
        let difference = |mut own: Map, shared: &Map| {
            for (name, value) in shared {
                if own.entry(name.clone()).or_default() == value {
                    own.remove(name);
                }
            }
            // An emptied map would keep its allocation.
            own.into_iter().collect()
        };
        Self {
            versions: difference(self.versions, &shared.versions),
            settings: difference(self.settings, &shared.settings),
            ..self
        }
    }
}

fn digest(value: &impl Serialize) -> String {
    hex::encode(&Sha256::digest(serde_json::to_vec(value).unwrap_or_default())[..16])
}

impl Firmware {
    /// A digest of the versions and settings. Their order and the BIOS registry do not count.
    #[must_use]
    pub fn digest(&self) -> String {
        digest(&Values::of(self))
    }
}

/// The recorded values of one machine.
#[derive(Debug, Clone, Copy)]
pub struct FirmwareValues<'a> {
    shared: &'a Values,
    own: &'a Values,
    /// The time of the record.
    pub at: Timestamp,
}

fn lookup<'a>(own: &'a Map, shared: &'a Map, name: &str) -> Option<&'a Value> {
    own.get(name).or_else(|| shared.get(name)).filter(|it| !it.is_null())
}

fn merged<'a>(own: &'a Map, shared: &'a Map) -> impl Iterator<Item = (&'a String, &'a Value)> {
    let common = shared.iter().filter(|it| !own.contains_key(it.0));
    common.chain(own.iter().filter(|it| !it.1.is_null()))
}

impl<'a> FirmwareValues<'a> {
    /// `None` if the BMC has not reported the item.
    #[must_use]
    pub fn get(self, item: &FirmwareItem) -> Option<&'a Value> {
        let Self { own, shared, .. } = self;
        match item {
            FirmwareItem::Setting(name) => lookup(&own.settings, &shared.settings, name),
            FirmwareItem::SecureBoot => Some(&own.secure_boot).filter(|it| !it.is_null()),
            FirmwareItem::Component(name) => {
                lookup(&own.versions, &shared.versions, name).or_else(|| {
                    let mut all = merged(&own.versions, &shared.versions);
                    all.find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1)
                })
            }
        }
    }

    /// The name and version of each component.
    pub fn versions(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = merged(&self.own.versions, &self.shared.versions);
        all.filter_map(|(name, version)| Some((name.as_str(), version.as_str()?)))
    }

    /// The report that was recorded, without its BIOS registry and its order.
    #[must_use]
    pub fn to_firmware(self) -> Firmware {
        let component = |(name, version): (&str, &str)| FirmwareComponent {
            name: name.to_owned(),
            version: version.to_owned(),
        };
        let settings = merged(&self.own.settings, &self.shared.settings);
        Firmware {
            bios: settings.map(|(name, value)| (name.clone(), value.clone())).collect(),
            secure_boot: self.own.secure_boot.as_bool(),
            components: self.versions().map(component).collect(),
            ..Firmware::default()
        }
    }
}

/// The values of all machines. The names are stored.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FirmwareStore {
    /// By the digest of their setting names.
    tables: OrdMap<String, Table>,
    nodes: OrdMap<NodeId, Arc<Entry>>,
}

/// The values of the first machine that had these setting names.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Table {
    values: Arc<Values>,
    node_count: usize,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    table: String,
    at: Timestamp,
    differences: Values,
}

impl FirmwareStore {
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<FirmwareValues<'_>> {
        let entry = self.nodes.get(&node)?;
        let shared = &self.tables.get(&entry.table)?.values;
        Some(FirmwareValues { shared, own: &entry.differences, at: entry.at })
    }

    pub(crate) fn insert(&mut self, node: NodeId, firmware: &Firmware, at: Timestamp) {
        self.remove(node);
        let values = Values::of(firmware);
        let key = digest(&Vec::from_iter(values.settings.keys()));
        let new = || Table { values: Arc::new(values.clone()), node_count: 0 };
        let table = self.tables.entry(key.clone()).or_insert_with(new);
        table.node_count += 1;
        let differences = values.without(&table.values);
        self.nodes.insert(node, Arc::new(Entry { table: key, at, differences }));
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        let Some(entry) = self.nodes.remove(&node) else { return };
        let Some(table) = self.tables.get_mut(&entry.table) else { return };
        table.node_count -= 1;
        if table.node_count == 0 {
            self.tables.remove(&entry.table);
        }
    }
}
