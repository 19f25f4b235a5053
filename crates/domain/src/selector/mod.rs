//! Node selectors, with the syntax and meaning of Kubernetes' label selectors.
//!
//! Commands store the parsed form, so the parser may change. Events and rejections store the
//! displayed form.

mod key;
pub(crate) mod matching;
mod parse;
pub mod queries;
mod rules;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::key::{Field, NodeKey};

/// Requirements that must all hold. Without any, it matches every node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Selector {
    /// The requirements, in the caller's order.
    pub requirements: Vec<Requirement>,
}

/// A condition on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requirement {
    pub key: NodeKey,
    /// The node must have one of these values. If there are none, it must have any value.
    pub values: Vec<String>,
    /// Inverts the result. A node without the key therefore meets a negated requirement.
    pub is_negated: bool,
}

impl Selector {
    /// Whether a requirement concerns the field.
    #[must_use]
    pub fn mentions(&self, field: Field) -> bool {
        self.requirements.iter().any(|it| it.key == NodeKey::Field(field))
    }

    /// Whether it asks for the nodes that have this flag, as `protected=true` and `protected=any` do.
    #[must_use]
    pub fn asks_for(&self, flag: Field) -> bool {
        let mut own = self.requirements.iter().filter(|it| it.key == NodeKey::Field(flag));
        self.mentions(flag)
            && own.all(|it| it.values.iter().any(|it| it == "true") != it.is_negated)
    }

    /// Whether it asks for allocated nodes, in general or by their allocation or group.
    #[must_use]
    pub fn asks_for_allocated(&self) -> bool {
        let keys = [Field::Allocation, Field::Group].map(NodeKey::Field);
        self.asks_for(Field::Allocated)
            || self.requirements.iter().any(|it| !it.is_negated && keys.contains(&it.key))
    }
}

impl Requirement {
    /// Requires one of the values, or any value if there are none.
    #[must_use]
    pub const fn any_of(key: NodeKey, values: Vec<String>) -> Self {
        Self { key, values, is_negated: false }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, requirement) in self.requirements.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { "," })?;
            // A repeated `KEY=` would be parsed differently.
            let is_repeated = self.requirements[..index].iter().any(|it| it.key == requirement.key);
            requirement.write(f, is_repeated && requirement.key != NodeKey::Field(Field::Trait))?;
        }
        Ok(())
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, false)
    }
}

impl Requirement {
    fn write(&self, f: &mut fmt::Formatter<'_>, as_list: bool) -> fmt::Result {
        let key = &self.key;
        let not = if self.is_negated { "!" } else { "" };
        let values: Vec<_> = self.values.iter().map(|it| quoted(it)).collect();
        match &values[..] {
            [] => write!(f, "{not}{key}"),
            [value] if !as_list => write!(f, "{key}{not}={value}"),
            _ if self.is_negated => write!(f, "{key} notin ({})", values.join(",")),
            _ => write!(f, "{key} in ({})", values.join(",")),
        }
    }
}

fn quoted(value: &str) -> String {
    if value.chars().all(|it| it.is_alphanumeric() || "-_./:".contains(it)) {
        return value.to_owned();
    }
    format!("\"{}\"", value.replace('"', "\"\""))
}
