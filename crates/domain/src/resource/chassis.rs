//! Chassis: enclosures that hold several machines.

use std::convert::Infallible;
use std::iter::empty;

use serde::{Deserialize, Serialize};

use crate::model::ids::ChassisId;
use crate::model::json::JsonMap;
use crate::resource::{Resource, Spec};

/// The client-defined fields of a chassis.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChassisSpec {
    /// A free-form description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Arbitrary client metadata.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

impl Spec for ChassisSpec {
    type Id = ChassisId;
    /// A chassis has no unique key besides its id.
    type Key = Infallible;
    const KIND: &'static str = "chassis";

    fn keys(&self) -> impl Iterator<Item = Infallible> {
        empty()
    }

    fn told(key: &Infallible) -> (&'static str, String) {
        match *key {}
    }
}

/// A chassis.
pub type Chassis = Resource<ChassisSpec>;
