//! The version of the core.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The version of the rules and of their stored forms. It is compared only where data is opened and
/// where processes meet.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of this program. A release raises it if a result of `decide` or `evolve`, or one
    /// of their stored forms, has changed.
    pub const CURRENT: Self = Self(9);

    /// Whether this is the level of clusters that predate feature levels.
    pub(crate) const fn is_first(&self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
