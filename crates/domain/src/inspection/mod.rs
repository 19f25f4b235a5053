//! Inspection rules and hooks, which update a node's fields from the results of an inspection.
//!
//! The conductor that inspected the machine calls [`findings`] and includes the result in its
//! report, so members need not agree on the semantics of rules.

mod action;
mod condition;
pub(crate) mod decide;
mod error;
mod hook;
mod inventory;
mod ironic;
mod path;
pub mod queries;

use std::cmp::Ordering;
use std::iter::once;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::model::Invalid;
use crate::model::ids::{InspectionRuleId, NodeId, NodeName};
use crate::model::json::JsonMap;
use crate::network::port::MacAddress;
use crate::node::{FieldChange, Node, NodeSpec, TRAITS_MAX};
use crate::resource::{Resource, Spec};

pub use self::action::{Action, ActionOperation};
pub use self::condition::{Condition, Multiple, Operator};
pub use self::hook::Hook;
pub use self::inventory::{
    Disk, InterfaceDetails, Inventory, InventoryDetails, Module, Neighbour, NetworkInterface,
    NumaNode, PciDevice,
};
pub use self::ironic::{IronicRule, inventory_json};

/// The maximum priority of a rule, as in Ironic.
pub const RULE_PRIORITY_MAX: u32 = 9999;

/// The maximum number of conditions in a rule, and likewise of actions.
const PARTS_MAX: usize = 64;

/// The client-defined fields of an inspection rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InspectionRuleSpec {
    /// Unique among rules.
    pub name: NodeName,
    /// A free-form description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Rules with a higher priority run first. Ties are ordered by name.
    #[serde(default)]
    pub priority: u32,
    /// The conditions, all of which must hold. Without any, the rule applies to every node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The actions, performed in order if the conditions hold.
    pub actions: Vec<Action>,
    /// The rule in Ironic's syntax, instead of `conditions` and `actions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ironic: Option<IronicRule>,
}

impl Spec for InspectionRuleSpec {
    type Id = InspectionRuleId;
    type Key = NodeName;
    const KIND: &'static str = "inspection rule";

    fn keys(&self) -> impl Iterator<Item = NodeName> {
        once(self.name.clone())
    }

    fn told(name: &NodeName) -> (&'static str, String) {
        ("name", name.to_string())
    }

    fn named(reference: &str) -> Option<NodeName> {
        reference.parse().ok()
    }
}

/// An inspection rule.
pub type InspectionRule = Resource<InspectionRuleSpec>;

impl InspectionRuleSpec {
    /// The order in which rules are applied.
    #[must_use]
    pub fn order(&self, other: &Self) -> Ordering {
        other.priority.cmp(&self.priority).then_with(|| self.name.cmp(&other.name))
    }

    /// Validates the fields that do not depend on a node.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `spec`.
    pub fn check(&self) -> Result<(), Invalid> {
        if self.priority > RULE_PRIORITY_MAX {
            let reason = format!("is above {RULE_PRIORITY_MAX}");
            return Err(Invalid::new("spec.priority", &self.priority.to_string(), reason));
        }
        if let Some(rule) = &self.ironic {
            if !self.conditions.is_empty() || !self.actions.is_empty() {
                return Err(Invalid::new(
                    "spec.ironic",
                    "…",
                    "is given together with conditions or actions; use one syntax",
                ));
            }
            return rule.check();
        }
        if self.actions.is_empty() {
            return Err(Invalid::new("spec.actions", "", "is required: at least one action"));
        }
        let counts = [("conditions", self.conditions.len()), ("actions", self.actions.len())];
        if let Some((field, count)) = counts.into_iter().find(|(_, count)| *count > PARTS_MAX) {
            let reason = format!("are more than {PARTS_MAX}");
            return Err(Invalid::new(&format!("spec.{field}"), &count.to_string(), reason));
        }
        for (place, condition) in self.conditions.iter().enumerate() {
            condition.check().map_err(|it| it.under(&format!("spec.conditions[{place}]")))?;
        }
        for (place, action) in self.actions.iter().enumerate() {
            action.check().map_err(|it| it.under(&format!("spec.actions[{place}]")))?;
        }
        Ok(())
    }
}

/// The changes that result from an inspection.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Findings {
    /// The changes to the node's fields, in order.
    pub changes: Vec<FieldChange>,
    /// The addresses of the interfaces that should have ports, whether or not they already do.
    pub ports: Vec<MacAddress>,
    /// The messages of `log` actions.
    pub messages: Vec<String>,
}

/// Applies the hooks and then the rules to an inventory. Each rule sees the changes of the earlier
/// ones.
///
/// # Errors
/// A message with the reason and the name of the rule that rejected the machine or failed, for
/// example on a missing value. Also fails if the node would have too many traits.
pub fn findings<'a>(
    hooks: &[Hook],
    rules: impl IntoIterator<Item = &'a InspectionRuleSpec>,
    node: &Node,
    inventory: &Inventory,
) -> Result<Findings, String> {
    findings_with(hooks, rules, node, inventory, JsonMap::new())
}

/// [`findings`], with the `plugin_data` that rules in Ironic's syntax start from.
///
/// # Errors
/// As for [`findings`].
pub fn findings_with<'a>(
    hooks: &[Hook],
    rules: impl IntoIterator<Item = &'a InspectionRuleSpec>,
    node: &Node,
    inventory: &Inventory,
    mut plugin_data: JsonMap,
) -> Result<Findings, String> {
    let before = Arc::clone(&node.spec);
    let mut node = node.clone();
    let mut findings = Findings::default();
    let change = |node: &mut Node, findings: &mut Findings, change: FieldChange| {
        change.apply(&mut node.name, Arc::make_mut(&mut node.spec));
        findings.changes.push(change);
    };
    for hook in hooks {
        hook.changes(inventory).into_iter().for_each(|it| change(&mut node, &mut findings, it));
    }
    let mut rules: Vec<_> = rules.into_iter().collect();
    rules.sort_by(|one, other| one.order(other));
    for rule in rules {
        if let Some(ironic) = &rule.ironic {
            ironic
                .apply(&mut node, inventory, &mut plugin_data, &mut findings)
                .map_err(|reason| format!("inspection rule {}: {reason}", rule.name))?;
            continue;
        }
        let mut document = document(node.id, node.name.as_ref(), &node.spec, inventory);
        if !rule.conditions.iter().all(|condition| condition.holds(&document)) {
            continue;
        }
        for action in &rule.actions {
            let changed = action
                .perform(&document)
                .map_err(|reason| format!("inspection rule {}: {reason}", rule.name))?;
            change(&mut node, &mut findings, changed);
            // Check after every action, because each can double a value's size.
            let checked = node.spec.check_limits(&before);
            checked.map_err(|invalid| format!("inspection rule {}: {invalid}", rule.name))?;
            document = self::document(node.id, node.name.as_ref(), &node.spec, inventory);
        }
    }
    if node.spec.traits.len() > TRAITS_MAX {
        return Err(format!("inspection rules give the node more than {TRAITS_MAX} traits"));
    }
    findings.ports = if hooks.contains(&Hook::Ports) { hook::ports(inventory) } else { Vec::new() };
    Ok(findings)
}

/// The document that paths refer to, with the keys `inventory` and `node`.
fn document(
    id: NodeId,
    name: Option<&NodeName>,
    spec: &NodeSpec,
    inventory: &Inventory,
) -> serde_json::Value {
    json!({
        "inventory": inventory,
        "node": {
            "uuid": id,
            "name": name,
            "driver": spec.driver,
            "resource_class": spec.resource_class,
            "conductor_group": spec.conductor_group,
            "description": spec.description,
            "owner": spec.owner,
            "shard": spec.shard,
            "properties": spec.properties,
            "extra": spec.extra,
            "traits": spec.traits,
        },
    })
}

/// Builds the change of one key of an object field.
type KeyChange = fn(String, Option<serde_json::Value>) -> FieldChange;

const OBJECTS: [(&str, KeyChange); 2] =
    [("properties", FieldChange::PropertiesKey), ("extra", FieldChange::ExtraKey)];

/// Builds the change of a string field.
type TextChange = fn(String) -> FieldChange;

const TEXTS: [(&str, TextChange); 3] = [
    ("resource_class", FieldChange::ResourceClass),
    ("description", FieldChange::Description),
    ("shard", FieldChange::Shard),
];
