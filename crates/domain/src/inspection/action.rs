//! Actions of inspection rules.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{IntoStaticStr, VariantArray};

use super::path::{check_placeholders, filled, text};
use super::{OBJECTS, TEXTS};
use crate::inspection::error::RuleError;
use crate::model::Invalid;
use crate::model::choice;
use crate::node::{FieldChange, Trait};

/// An action of an inspection rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Action {
    /// The operation.
    pub op: ActionOperation,
    /// The node's field: `properties.KEY`, `extra.KEY`, `resource_class`, `description` or `shard`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub field: String,
    /// The value, trait or message. `{inventory.…}` and `{node.…}` are replaced by the values at
    /// those paths.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub value: Value,
}

/// The operation of an action.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum ActionOperation {
    /// Set a field.
    Set,
    /// Clear a field.
    Unset,
    /// Add a trait.
    AddTrait,
    /// Remove a trait.
    RemoveTrait,
    /// Reject the machine: the inspection fails with the message.
    Fail,
}

impl FromStr for ActionOperation {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("op", text)
    }
}

impl Action {
    /// Validates everything that does not depend on inspection data.
    pub(super) fn check(&self) -> Result<(), Invalid> {
        let has_field = matches!(self.op, ActionOperation::Set | ActionOperation::Unset);
        if !has_field && !self.field.is_empty() {
            let reason = format!("is not used by op `{}`", self.op.into_str());
            return Err(Invalid::new("field", &self.field, reason));
        }
        let has_value = self.op != ActionOperation::Unset;
        if has_value == self.value.is_null() {
            let reason = if has_value { "is required" } else { "is given, and unset needs none" };
            return Err(Invalid::new("value", &self.value.to_string(), reason));
        }
        check_placeholders(&self.value)?;
        // The result of a template is validated when it is filled in.
        let is_template = self.value.as_str().is_some_and(|text| text.contains('{'));
        match (self.op, is_template) {
            (ActionOperation::Fail, _) => Ok(()),
            (ActionOperation::AddTrait | ActionOperation::RemoveTrait, true) => Ok(()),
            (_, true) => self.change("".into()).map(|_| ()),
            (_, false) => self.change(self.value.clone()).map(|_| ()),
        }
    }

    /// Computes the action's change to the node.
    ///
    /// # Errors
    /// A user-facing message: why the machine is rejected, or why the action failed.
    pub(super) fn perform(&self, document: &Value) -> Result<FieldChange, RuleError> {
        let value = filled(document, &self.value)?;
        if self.op == ActionOperation::Fail {
            return Err(RuleError::Rejected(text(&value)));
        }
        Ok(self.change(value)?)
    }

    fn change(&self, value: Value) -> Result<FieldChange, Invalid> {
        match self.op {
            ActionOperation::Set => self.field_change(Some(value)),
            ActionOperation::Unset => self.field_change(None),
            ActionOperation::AddTrait | ActionOperation::RemoveTrait => {
                let text = value.as_str().unwrap_or_default();
                let one: Trait = text
                    .parse()
                    .map_err(|invalid| Invalid { field: "value".to_owned(), ..invalid })?;
                Ok(FieldChange::Trait(one, self.op == ActionOperation::AddTrait))
            }
            ActionOperation::Fail => Err(Invalid::new("op", self.op.into_str(), "changes nothing")),
        }
    }

    fn field_change(&self, value: Option<Value>) -> Result<FieldChange, Invalid> {
        if let Some((object, key)) = self.field.split_once('.')
            && let Some((_, change)) = OBJECTS.iter().find(|(name, _)| *name == object)
            && !key.is_empty()
        {
            if let Some(miss) = crate::node::near_miss(object, key).filter(|_| value.is_some()) {
                return Err(Invalid {
                    field: "field".to_owned(),
                    value: self.field.clone(),
                    ..miss
                });
            }
            return Ok(change(key.to_owned(), value));
        }
        let Some((_, change)) = TEXTS.iter().find(|(name, _)| *name == self.field) else {
            let reason =
                "is not one of: properties.KEY, extra.KEY, resource_class, description, shard";
            return Err(Invalid::new("field", &self.field, reason));
        };
        match value {
            None => Ok(change(String::new())),
            Some(Value::String(text)) => Ok(change(text)),
            Some(other) => {
                let reason = format!("is no text, which `{}` is", self.field);
                Err(Invalid::new("value", &other.to_string(), reason))
            }
        }
    }
}
