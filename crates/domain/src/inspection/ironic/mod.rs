//! Inspection rules in Ironic's own syntax. They are stored as they were sent.

mod action;
mod clause;
mod condition;
mod format;
mod inventory;
mod pattern;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::action::Effect;
use self::clause::{Clause, Signatures};
use super::{Findings, Operator, PARTS_MAX};
use crate::inspection::Inventory;
use crate::inspection::error::RuleError;
use crate::model::Invalid;
use crate::model::json::JsonMap;
use crate::model::json_limits::check_change;
use crate::node::Node;

pub use self::inventory::inventory_json;

/// The conditions and actions of a rule, in Ironic's syntax.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct IronicRule {
    /// The conditions, all of which must hold.
    pub conditions: Vec<Value>,
    /// The actions, performed in order.
    pub actions: Vec<Value>,
    /// Whether the APIs hide the conditions and actions.
    pub sensitive: bool,
}

fn parse<'a>(
    field: &str,
    list: &'a [Value],
    signatures: Signatures,
) -> Result<Vec<Clause<'a>>, Invalid> {
    if list.len() > PARTS_MAX {
        return Err(Invalid::new(
            &format!("spec.{field}"),
            &list.len().to_string(),
            format!("are more than {PARTS_MAX}"),
        ));
    }
    let parse = |(place, given): (usize, &'a Value)| {
        Clause::parse(given, signatures).map_err(|reason| {
            Invalid::new(
                &format!("spec.{field}[{place}]"),
                &format::text(&given["op"]),
                reason.to_string(),
            )
        })
    };
    list.iter().enumerate().map(parse).collect()
}

impl IronicRule {
    pub(super) fn check(&self) -> Result<(), Invalid> {
        parse("conditions", &self.conditions, condition::SIGNATURES)?;
        if self.actions.is_empty() {
            return Err(Invalid::new("spec.actions", "", "is required: at least one action"));
        }
        for (place, action) in
            parse("actions", &self.actions, action::SIGNATURES)?.iter().enumerate()
        {
            let refuse = |reason: String| {
                Invalid::new(&format!("spec.actions[{place}]"), action.name, reason)
            };
            if action.is_negated {
                return Err(refuse("cannot be negated".to_owned()));
            }
            action
                .runs()
                .into_iter()
                .try_for_each(|item| action::check(&action.arguments(&json!({}), item)))
                .map_err(|it| refuse(it.to_string()))?;
        }
        Ok(())
    }

    /// Refuses a pattern that would fail every inspection. Members check this before they propose a
    /// rule; `decide` must not, because logs hold such rules.
    ///
    /// # Errors
    /// [`Invalid`] with the condition's path.
    pub fn check_patterns(&self) -> Result<(), Invalid> {
        let conditions = parse("conditions", &self.conditions, condition::SIGNATURES)?;
        for (place, condition) in conditions.iter().enumerate() {
            for item in condition.runs() {
                let Some(regex) = condition.arguments(&json!({}), item).get("regex").cloned()
                else {
                    continue;
                };
                let field = format!("spec.conditions[{place}].regex");
                pattern::compile(Operator::Contains, &regex).map_err(|reason| {
                    Invalid::new(&field, &format::text(&regex), reason.to_string())
                })?;
            }
        }
        Ok(())
    }

    /// Applies the rule to `node` and `plugin_data`, and adds its changes to `findings`.
    pub(super) fn apply(
        &self,
        node: &mut Node,
        inventory: &Inventory,
        plugin_data: &mut JsonMap,
        findings: &mut Findings,
    ) -> Result<(), RuleError> {
        let inventory = inventory_json(inventory);
        let scope = |node: &Node, plugin_data: &JsonMap| json!({ "node": node_json(node), "inventory": inventory, "plugin_data": plugin_data });
        for condition in parse("conditions", &self.conditions, condition::SIGNATURES)? {
            if !condition::holds(&condition, &scope(node, plugin_data))? {
                return Ok(());
            }
        }
        for action in parse("actions", &self.actions, action::SIGNATURES)? {
            for item in action.runs() {
                let (scope, before) = (scope(node, plugin_data), Arc::clone(&node.spec));
                // Limits are checked after each run, which can double a value.
                let checked =
                    match action::perform(action.name, &action.arguments(&scope, item), &scope)? {
                        Effect::Change(change) => {
                            change.apply(&mut node.name, Arc::make_mut(&mut node.spec));
                            findings.changes.push(change);
                            node.spec.check_limits(&before)
                        }
                        Effect::PluginData(data) => {
                            let before = std::mem::replace(
                                plugin_data,
                                serde_json::from_value(data).unwrap_or_default(),
                            );
                            check_change("plugin_data", &before, plugin_data)
                        }
                        Effect::Log(message) => {
                            findings.messages.push(message);
                            Ok(())
                        }
                    };
                checked?;
            }
        }
        Ok(())
    }
}

fn node_json(node: &Node) -> Value {
    let spec = &node.spec;
    // A rule must not copy a secret to a field that is not masked.
    let public = |object: &JsonMap| action::without_secrets(&object.clone().into());
    json!({
        "uuid": node.id,
        "name": node.name,
        "driver": spec.hardware_type().map_or(spec.driver.as_str(), |it| it.ironic_name()),
        "driver_info": public(&spec.driver_info),
        "instance_info": public(&spec.instance_info),
        "properties": spec.properties,
        "extra": spec.extra,
        "resource_class": spec.resource_class,
        "conductor_group": spec.conductor_group,
        "description": spec.description,
        "owner": spec.owner,
        "lessee": spec.lessee,
        "shard": spec.shard,
        "traits": spec.traits,
        "provision_state": node.provision.state,
    })
}
