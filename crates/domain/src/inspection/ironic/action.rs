//! Ironic's actions.

use serde_json::{Value, json};

use super::clause::Signatures;
use super::format::text;
use crate::inspection::error::RuleError;
use crate::inspection::{KeyChange, OBJECTS, TEXTS, TextChange};
use crate::model::secret::is_secret_key;
use crate::node::FieldChange;

pub(super) const SIGNATURES: Signatures = &[
    (&["fail"], &["msg"], 1),
    (&["log"], &["msg", "level"], 1),
    (&["set-attribute", "set-plugin-data"], &["path", "value"], 2),
    (&["extend-attribute", "extend-plugin-data"], &["path", "value", "unique"], 2),
    (&["del-attribute", "unset-plugin-data"], &["path"], 1),
    (&["set-capability"], &["name", "value"], 2),
    (&["unset-capability", "add-trait", "remove-trait"], &["name"], 1),
];

pub(super) enum Effect {
    Change(FieldChange),
    PluginData(Value),
    Log(String),
}

/// Refuses a secret, which would stay in the event history in clear text.
pub(super) fn check(args: &Value) -> Result<(), RuleError> {
    let path = args["path"].as_str().unwrap_or_default();
    let holds_secrets = ["driver_info", "instance_info"]
        .iter()
        .any(|field| path.trim_start_matches('/').starts_with(field));
    if holds_secrets
        && args
            .get("value")
            .is_some_and(|value| is_secret_key(path) || without_secrets(value) != *value)
    {
        return Err(RuleError::SetsSecret);
    }
    let miss = match keys_of(path)[..] {
        [section @ ("driver_info" | "instance_info" | "properties" | "extra"), key, ..] => {
            crate::node::near_miss(section, key)
        }
        _ => None,
    };
    miss.filter(|_| args.get("value").is_some()).map_or(Ok(()), |it| Err(it.into()))
}

fn keys_of(path: &str) -> Vec<&str> {
    path.trim_matches('/').split(if path.contains('/') { '/' } else { '.' }).collect()
}

pub(super) fn without_secrets(value: &Value) -> Value {
    match value {
        Value::Object(object) => {
            let public = object.iter().filter(|(key, _)| !is_secret_key(key));
            Value::Object(
                public.map(|(key, value)| (key.clone(), without_secrets(value))).collect(),
            )
        }
        Value::Array(items) => items.iter().map(without_secrets).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

pub(super) fn perform(name: &str, args: &Value, scope: &Value) -> Result<Effect, RuleError> {
    check(args)?;
    match name {
        "fail" => Err(RuleError::Rejected(text(&args["msg"]))),
        "log" => Ok(Effect::Log(text(&args["msg"]))),
        "add-trait" | "remove-trait" => {
            let one = text(&args["name"]).parse()?;
            Ok(Effect::Change(FieldChange::Trait(one, name == "add-trait")))
        }
        "set-capability" | "unset-capability" => {
            Ok(Effect::Change(capabilities(&scope["node"], args)))
        }
        _ => {
            let path = text(&args["path"]);
            let keys = keys_of(&path);
            let is_plugin_data = name.ends_with("plugin-data");
            let mut document = scope[if is_plugin_data { "plugin_data" } else { "node" }].clone();
            let changed = edit(&mut document, &keys, name, args).and_then(|()| {
                if is_plugin_data {
                    Ok(Effect::PluginData(document))
                } else {
                    change(&document, &keys).map(Effect::Change)
                }
            });
            changed.map_err(|reason| RuleError::Action {
                name: name.to_string(),
                path: path.to_string(),
                reason: Box::new(reason),
            })
        }
    }
}

fn capabilities(node: &Value, args: &Value) -> FieldChange {
    let name = text(&args["name"]);
    let current = node["properties"]["capabilities"].as_str().unwrap_or_default();
    let others = current
        .split(',')
        .filter(|pair| !pair.is_empty() && pair.split(':').next().map(str::trim) != Some(&name));
    let added = args.get("value").map(|value| format!("{name}:{}", text(value)));
    let all: Vec<_> = added.into_iter().chain(others.map(str::to_owned)).collect();
    FieldChange::PropertiesKey("capabilities".to_owned(), Some(all.join(",").into()))
}

fn edit(document: &mut Value, keys: &[&str], name: &str, args: &Value) -> Result<(), RuleError> {
    let object = document.as_object_mut().ok_or(RuleError::NotAnObject)?;
    let Some((key, rest)) = keys.split_first() else { return Ok(()) };
    if !rest.is_empty() {
        return edit(object.entry(*key).or_insert_with(|| json!({})), rest, name, args);
    }
    match args.get("value") {
        None => drop(object.remove(*key)),
        Some(value) if name.starts_with("extend") => {
            let list = object
                .entry(*key)
                .or_insert_with(|| json!([]))
                .as_array_mut()
                .ok_or(RuleError::NotAList)?;
            if args["unique"] != true || !list.contains(value) {
                list.push(value.clone());
            }
        }
        Some(value) => drop(object.insert((*key).to_owned(), value.clone())),
    }
    Ok(())
}

/// The change that copies the field at `keys` from the JSON document `node` to the node.
fn change(node: &Value, keys: &[&str]) -> Result<FieldChange, RuleError> {
    let objects = [
        ("driver_info", FieldChange::DriverInfoKey as KeyChange),
        ("instance_info", FieldChange::InstanceInfoKey),
    ];
    let texts = [("owner", FieldChange::Owner as TextChange), ("lessee", FieldChange::Lessee)];
    let change = match keys {
        [field] => TEXTS
            .iter()
            .chain(&texts)
            .find(|(name, _)| name == field)
            .map(|(_, change)| change(node.get(field).map(text).unwrap_or_default())),
        [field, key, ..] => OBJECTS
            .iter()
            .chain(&objects)
            .find(|(name, _)| name == field)
            .map(|(_, change)| change((*key).to_owned(), node[field].get(key).cloned())),
        [] => None,
    };
    change.ok_or(RuleError::ReadOnly)
}
