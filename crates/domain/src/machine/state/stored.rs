//! The state as a snapshot, a backup or a share has it: its fields by name, without the indexes.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::machine::State;
use crate::model::FeatureLevel;

/// Is written as [`FeatureLevel::CURRENT`], and cannot be read from any other level.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CurrentLevel;

impl Serialize for CurrentLevel {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        FeatureLevel::CURRENT.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CurrentLevel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (level, own) = (FeatureLevel::deserialize(deserializer)?, FeatureLevel::CURRENT);
        if level != own {
            return Err(D::Error::custom(format!("it has feature level {level}, and not {own}")));
        }
        Ok(Self)
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut state = Self::deserialize(deserializer)?;
        state.rebuild_indexes();
        Ok(state)
    }
}
