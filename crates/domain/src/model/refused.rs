//! The core's error. [`Rejection`] and [`Invalid`] are released and cannot grow, so what a program
//! needs to know beyond them travels in [`Details`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Cause, Invalid, Reason, Rejection, Remedy};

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

/// A refused command. The state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rejection}")]
pub struct Refused {
    /// The released form.
    pub rejection: Rejection,
    /// `None` if the rejection says all.
    pub details: Option<Box<Details>>,
}

impl Refused {
    /// A rejection with its cause.
    pub fn new(rejection: impl Into<Rejection>, details: impl Into<Details>) -> Self {
        Self { rejection: rejection.into(), details: Some(Box::new(details.into())) }
    }

    /// A refusal because of the node with this name or id. `predicate` follows that in a sentence.
    pub fn of_node(node: &str, details: impl Into<Details>, predicate: impl Into<String>) -> Self {
        Self::new(Invalid::new("node", node, predicate), details.into().with("node", node))
    }
}

impl From<Rejection> for Refused {
    fn from(rejection: Rejection) -> Self {
        Self { rejection, details: None }
    }
}

impl From<Invalid> for Refused {
    fn from(invalid: Invalid) -> Self {
        Rejection::from(invalid).into()
    }
}
