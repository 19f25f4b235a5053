//! A map of a few entries, of which every node or port has its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::json::JsonMap;

/// An immutable map that is sorted by key. It takes only the space of its entries, whereas a
/// `BTreeMap` allocates room for eleven.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SmallMap<V>(Box<[(String, V)]>);

impl<V> SmallMap<V> {
    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&V> {
        self.0.iter().find(|entry| entry.0 == key).map(|entry| &entry.1)
    }

    /// The entries, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &V)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    /// The values, in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|entry| &entry.1)
    }

    /// Whether it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl SmallMap<Value> {
    /// A copy as a JSON object.
    #[must_use]
    pub fn to_object(&self) -> JsonMap {
        self.0.iter().cloned().collect()
    }
}

impl<V> Default for SmallMap<V> {
    fn default() -> Self {
        Self(Box::default())
    }
}

impl<V> From<BTreeMap<String, V>> for SmallMap<V> {
    fn from(map: BTreeMap<String, V>) -> Self {
        let mut entries = Vec::with_capacity(map.len());
        entries.extend(map);
        Self(entries.into())
    }
}

impl From<JsonMap> for SmallMap<Value> {
    fn from(object: JsonMap) -> Self {
        object.into_iter().collect()
    }
}

impl<V> FromIterator<(String, V)> for SmallMap<V> {
    fn from_iter<I: IntoIterator<Item = (String, V)>>(entries: I) -> Self {
        BTreeMap::from_iter(entries).into()
    }
}

impl<V: Serialize> Serialize for SmallMap<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for SmallMap<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_stored_like_a_json_object() {
        for text in ["{}", r#"{"b":1,"a":[]}"#, r#"{"a":1,"b":2,"a":3}"#] {
            let object: JsonMap = serde_json::from_str(text).unwrap();
            let map: SmallMap<Value> = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_vec(&map).unwrap(), serde_json::to_vec(&object).unwrap());
            assert_eq!((map.get("a"), map.get("c")), (object.get("a"), None));
            assert_eq!(SmallMap::from(map.to_object()), map);
        }
    }
}
