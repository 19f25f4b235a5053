//! The events of the site: each sets or removes one entry.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Credential, Host, ImageName, JoinToken, Rotation, Service, Setting, Site, Token};

macro_rules! changes {
    ($(#[$doc:meta] $variant:ident: $map:ident[$key:ty] = $value:ty;)+) => {
        /// A changed entry of the site.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(tag = "kind", rename_all = "snake_case")]
        pub enum SiteChange {
            $(#[$doc] $variant {
                /// The entry's key.
                key: $key,
                /// Its new value; null if it was removed.
                value: Option<$value>,
            },)+
        }

        impl Site {
            pub(crate) fn fold(&mut self, change: &SiteChange) {
                match change.clone() {
                    $(SiteChange::$variant { key, value } => match value {
                        Some(value) => drop(self.$map.insert(key, value)),
                        None => drop(self.$map.remove(&key)),
                    },)+
                }
            }

            /// The changes that lead from this site to `after`.
            pub(crate) fn changes_to(&self, after: &Self) -> Vec<SiteChange> {
                let mut changes = Vec::new();
                $(for (key, value) in difference(&self.$map, &after.$map) {
                    changes.push(SiteChange::$variant { key, value });
                })+
                changes
            }
        }
    };
}

changes! {
    /// A setting, by key.
    Setting: settings[String] = Setting;
    /// A host, by member id.
    Host: hosts[u64] = Host;
    /// The hosts that run a service, by service.
    Slots: slots[Service] = Vec<u64>;
    /// An access token, by SHA-256.
    Token: tokens[String] = Token;
    /// A join token, by SHA-256.
    JoinToken: join_tokens[String] = JoinToken;
    /// The rotation of a credential, by credential.
    Rotation: rotations[Credential] = Rotation;
    /// An image name, by name.
    ImageName: image_names[String] = ImageName;
    /// A pin, by image id.
    ImagePin: image_pins[String] = bool;
    /// The caches that missed an eviction, by image id.
    PendingEviction: pending_evictions[String] = BTreeSet<String>;
}

fn difference<K: Ord + Clone, V: PartialEq + Clone>(
    before: &BTreeMap<K, V>,
    after: &BTreeMap<K, V>,
) -> Vec<(K, Option<V>)> {
    let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    keys.into_iter()
        .filter(|key| before.get(key) != after.get(key))
        .map(|key| (key.clone(), after.get(key).cloned()))
        .collect()
}
