//! Small collections that many records have in common, such as the traits of a model's servers.
//!
//! A map with one entry takes over 600 bytes, which would be a third of a large fleet's memory.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The values that each thread remembers, and the longest JSON text of one.
const SLOTS: usize = 256;
const TEXT_BYTES_MAX: usize = 512;

/// A value and its JSON text.
type Remembered = (Vec<u8>, Arc<dyn Any + Send + Sync>);

thread_local! {
    static RECENT: RefCell<[Option<Remembered>; SLOTS]> = const { RefCell::new([const { None }; SLOTS]) };
}

/// A value that shares its memory with an identical one that was made shortly before it. It behaves
/// as `T` in every other way, and a change copies it first.
#[derive(Clone, PartialEq, Eq)]
pub struct Shared<T>(Arc<T>);

impl<T: Serialize + Send + Sync + 'static> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        // Texts are compared, because `0.0` equals `-0.0`, and an event must have the same bytes
        // on every member.
        let text = serde_json::to_vec(&value).ok().filter(|text| text.len() <= TEXT_BYTES_MAX);
        let Some(text) = text else { return Self(Arc::new(value)) };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((TypeId::of::<T>(), &text));
        RECENT.with_borrow_mut(|recent| {
            let slot = &mut recent[hash as usize % SLOTS];
            let known = slot.as_ref().filter(|it| it.0 == text);
            Self(known.and_then(|it| Arc::clone(&it.1).downcast().ok()).unwrap_or_else(|| {
                let value = Arc::new(value);
                *slot = Some((text, Arc::<T>::clone(&value)));
                value
            }))
        })
    }
}

impl<T: Default + Serialize + Send + Sync + 'static> Default for Shared<T> {
    fn default() -> Self {
        T::default().into()
    }
}

impl<I, T: FromIterator<I> + Serialize + Send + Sync + 'static> FromIterator<I> for Shared<T> {
    fn from_iter<All: IntoIterator<Item = I>>(items: All) -> Self {
        T::from_iter(items).into()
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T: Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::serialize(self, serializer)
    }
}

impl<'de, T: Deserialize<'de> + Serialize + Send + Sync + 'static> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::JsonMap;

    fn read(text: &str) -> Shared<JsonMap> {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn identical_values_share_memory_until_one_changes() {
        let (one, mut other) = (read(r#"{"rack": 1}"#), read(r#"{"rack":1}"#));
        assert!(Arc::ptr_eq(&one.0, &other.0));
        other.insert("rack".to_owned(), 2.into());
        assert_eq!([&one["rack"], &other["rack"], &read(r#"{"rack":1}"#)["rack"]], [1, 2, 1]);
    }

    #[test]
    fn equal_values_keep_their_own_text() {
        for text in [r#"{"a":0.0}"#, r#"{"a":-0.0}"#] {
            assert_eq!(serde_json::to_string(&read(text)).unwrap(), text);
        }
    }
}
