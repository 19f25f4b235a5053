//! The firmware versions and settings of all machines, as the state keeps them.
//!
//! A machine has hundreds of BIOS settings, and nearly all are the same across its model. Machines
//! with the same setting names therefore share a table, and each keeps only its differences.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::firmware::{Firmware, FirmwareComponent};
use crate::model::Timestamp;
use crate::model::ids::NodeId;

/// However often the timer reads a machine, it records an unchanged reading only this often.
pub const CONFIRMATION_PERIOD: Duration = Duration::from_hours(1);

/// A value of a machine's firmware.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FirmwareItem {
    /// The version of the component with this name.
    Component(String),
    /// The BIOS setting with this name.
    Setting(String),
    /// Whether Secure Boot is enabled.
    SecureBoot,
    /// The setting of the BMC itself with this name.
    BmcSetting(String),
}

impl FirmwareItem {
    /// The name of the component or setting.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Component(name) | Self::Setting(name) | Self::BmcSetting(name) => name,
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
/// A component whose instances differ has a list of versions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Values {
    #[serde(skip_serializing_if = "Map::is_empty")]
    versions: Map,
    /// The versions by slot and by former name.
    #[serde(skip_serializing_if = "Map::is_empty")]
    aliases: Map,
    /// `true` for each name and alias of the BMC's own firmware.
    #[serde(skip_serializing_if = "Map::is_empty")]
    of_bmc: Map,
    #[serde(skip_serializing_if = "Map::is_empty")]
    settings: Map,
    #[serde(skip_serializing_if = "Value::is_null")]
    secure_boot: Value,
    #[serde(skip_serializing_if = "Map::is_empty")]
    bmc_settings: Map,
}

impl Values {
    fn of(firmware: &Firmware) -> Self {
        fn aliases(it: &FirmwareComponent) -> impl Iterator<Item = &String> {
            it.slots.iter().chain(&it.former_names)
        }
        let components = || firmware.components.iter().filter(|it| !it.version.is_empty());
        let own = components().filter(|it| it.is_bmc).flat_map(|it| aliases(it).chain([&it.name]));
        Self {
            versions: by_name(components().map(|it| (&it.name, &it.version))),
            aliases: by_name(
                components().flat_map(|it| aliases(it).map(|name| (name, &it.version))),
            ),
            of_bmc: own.map(|name| (name.clone(), true.into())).collect(),
            settings: firmware.bios.clone().into_iter().collect(),
            secure_boot: firmware.secure_boot.into(),
            bmc_settings: firmware.bmc_settings.values().collect(),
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
            aliases: difference(self.aliases, &shared.aliases),
            of_bmc: difference(self.of_bmc, &shared.of_bmc),
            settings: difference(self.settings, &shared.settings),
            bmc_settings: difference(self.bmc_settings, &shared.bmc_settings),
            ..self
        }
    }
}

/// The distinct versions for each name.
fn by_name<'a>(pairs: impl Iterator<Item = (&'a String, &'a String)>) -> Map {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, version) in pairs {
        all.entry(name).or_default().insert(version.as_str());
    }
    let value = |versions: BTreeSet<&str>| match versions.first() {
        Some(only) if versions.len() == 1 => Value::from(*only),
        Some(_) | None => versions.into_iter().collect(),
    };
    all.into_iter().map(|(name, versions)| (name.clone(), value(versions))).collect()
}

/// The versions in a component's value.
pub(crate) fn versions_in(value: &Value) -> impl Iterator<Item = &str> {
    let all = value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
    all.iter().filter_map(Value::as_str)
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
    /// The time of the last reading, which may have found no change.
    pub read_at: Timestamp,
    /// Whether the machine is likely to have other values by now.
    pub is_stale: bool,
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
            FirmwareItem::BmcSetting(name) => lookup(&own.bmc_settings, &shared.bmc_settings, name),
            FirmwareItem::SecureBoot => Some(&own.secure_boot).filter(|it| !it.is_null()),
            FirmwareItem::Component(name) => {
                let exact = lookup(&own.versions, &shared.versions, name);
                exact.or_else(|| lookup(&own.aliases, &shared.aliases, name)).or_else(|| {
                    let mut all = merged(&own.versions, &shared.versions);
                    all.find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1)
                })
            }
        }
    }

    /// Whether the name selects the BMC's own firmware.
    pub(crate) fn is_of_bmc(self, name: &str) -> bool {
        let mut names = merged(&self.own.of_bmc, &self.shared.of_bmc);
        names.any(|it| it.0.eq_ignore_ascii_case(name))
    }

    /// The name of each component, with each version that its instances have.
    pub fn versions(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = merged(&self.own.versions, &self.shared.versions);
        all.flat_map(|(name, found)| versions_in(found).map(move |it| (name.as_str(), it)))
    }

    /// The report that was recorded, without its BIOS registry, its slots and its order.
    #[must_use]
    pub fn to_firmware(self) -> Firmware {
        let component = |(name, version): (&str, &str)| FirmwareComponent {
            name: name.to_owned(),
            version: version.to_owned(),
            is_bmc: self.is_of_bmc(name),
            ..FirmwareComponent::default()
        };
        let settings = merged(&self.own.settings, &self.shared.settings);
        let of_bmc = merged(&self.own.bmc_settings, &self.shared.bmc_settings);
        let of_bmc = of_bmc.map(|(name, value)| (name.clone(), value.clone())).collect();
        Firmware {
            bmc_settings: serde_json::from_value(of_bmc).unwrap_or_default(),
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

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    table: String,
    at: Timestamp,
    /// The time of a later reading with the same values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    confirmed_at: Option<Timestamp>,
    /// Whether a system has been removed from the machine since the last reading.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_outdated: bool,
    differences: Values,
}

impl FirmwareStore {
    pub(crate) fn get(&self, node: NodeId) -> Option<FirmwareValues<'_>> {
        let entry = self.nodes.get(&node)?;
        let shared = &self.tables.get(&entry.table)?.values;
        let Entry { at, confirmed_at, is_outdated, .. } = **entry;
        let read_at = confirmed_at.unwrap_or(at);
        Some(FirmwareValues { shared, own: &entry.differences, at, read_at, is_stale: is_outdated })
    }

    pub(crate) fn confirm(&mut self, node: NodeId, at: Timestamp) {
        if let Some(entry) = self.nodes.get_mut(&node).map(Arc::make_mut) {
            (entry.confirmed_at, entry.is_outdated) = (Some(at), false);
        }
    }

    pub(crate) fn outdate(&mut self, node: NodeId) {
        if let Some(entry) = self.nodes.get_mut(&node).map(Arc::make_mut) {
            entry.is_outdated = true;
        }
    }

    pub(crate) fn insert(&mut self, node: NodeId, firmware: &Firmware, at: Timestamp) {
        self.remove(node);
        let values = Values::of(firmware);
        let key = digest(&Vec::from_iter(values.settings.keys()));
        let new = || Table { values: Arc::new(values.clone()), node_count: 0 };
        let table = self.tables.entry(key.clone()).or_insert_with(new);
        table.node_count += 1;
        let differences = values.without(&table.values);
        let entry = Entry { table: key, at, confirmed_at: None, is_outdated: false, differences };
        self.nodes.insert(node, Arc::new(entry));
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
