//! The cause of a refusal, where its kind does not tell.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Cause, Reason, Remedy};

const FAILURE_REASON: &str = "failure_reason";

/// The cause of a refusal, with its values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// The cause.
    pub cause: Cause,
    /// The values that the cause's documentation names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, String>,
}

impl Details {
    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    /// The request that removes the cause, if there is one.
    #[must_use]
    pub fn remedy(&self) -> Option<Remedy> {
        let reason = self.fields.get(FAILURE_REASON).and_then(|it| Reason::named(it));
        reason.and_then(Remedy::of_reason).or_else(|| self.cause.remedy())
    }
}

impl From<Cause> for Details {
    fn from(cause: Cause) -> Self {
        Self { cause, fields: BTreeMap::new() }
    }
}

impl From<Reason> for Details {
    fn from(reason: Reason) -> Self {
        Self::from(Cause::WouldFail).with(FAILURE_REASON, reason.as_str())
    }
}
