//! Paths into the document that rules evaluate, such as `inventory.disks.size_bytes`.

use std::sync::LazyLock;

use serde_json::Value;
use uuid::Uuid;

use super::{
    Disk, InterfaceDetails, Inventory, InventoryDetails, Module, Neighbour, NetworkInterface,
    NumaNode, PciDevice,
};
use crate::inspection::error::RuleError;
use crate::model::Invalid;
use crate::model::ids::NodeId;
use crate::node::NodeSpec;

/// All values at the path. In a list, a numeric key selects one item, and any other key is applied
/// to every item.
pub(super) fn lookup<'a>(document: &'a Value, path: &str) -> Vec<&'a Value> {
    path.split('.').fold(vec![document], |found, key| {
        found.into_iter().flat_map(|value| step(value, key)).collect()
    })
}

fn step<'a>(value: &'a Value, key: &str) -> Vec<&'a Value> {
    match value {
        Value::Object(object) => object.get(key).into_iter().collect(),
        Value::Array(items) => match key.parse::<usize>() {
            Ok(index) => items.get(index).into_iter().collect(),
            Err(_) => items.iter().flat_map(|item| step(item, key)).collect(),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

/// Formats a value for interpolation into a string.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Whether a path is well-formed.
pub(super) fn is_path(path: &str) -> bool {
    let begins = ["inventory.", "node."].iter().any(|root| path.starts_with(root));
    begins && path.split('.').all(|key| !key.is_empty())
}

/// Refuses a path that selects nothing on any machine.
pub(super) fn check_path(field: &str, path: &str) -> Result<(), Invalid> {
    let refuse = |reason: String| Err(Invalid::new(field, path, reason));
    if !is_path(path) {
        return refuse(
            "is not a path such as inventory.memory_bytes or node.properties.rack".to_owned(),
        );
    }
    if ["node.properties.", "node.extra."].iter().any(|free| path.starts_with(free)) {
        return Ok(());
    }
    let mut value = &*EVERY_FIELD;
    for key in path.split('.') {
        if let Value::Array(items) = value {
            value = &items[0];
            if key.parse::<usize>().is_ok() {
                continue;
            }
        }
        let Value::Object(object) = value else {
            return refuse(format!("cannot exist: the value before `{key}` has no fields"));
        };
        match object.get(key) {
            Some(inner) => value = inner,
            None if key.contains('[') => {
                return refuse(format!(
                    "cannot exist: write the index of `{key}` after a dot, as in disks.0"
                ));
            }
            None => {
                let known = Vec::from_iter(object.keys().map(String::as_str)).join(", ");
                return refuse(format!("cannot exist: `{key}` is not one of: {known}"));
            }
        }
    }
    Ok(())
}

/// Refuses a text with a placeholder whose path cannot exist.
pub(super) fn check_placeholders(value: &Value) -> Result<(), Invalid> {
    let parts = value.as_str().into_iter().flat_map(|text| text.split('{').skip(1));
    let paths = parts.filter_map(|part| Some(part.split_once('}')?.0));
    paths.filter(|path| is_path(path)).try_for_each(|path| check_path("value", path))
}

/// A document with every field, and one item in each list.
static EVERY_FIELD: LazyLock<Value> = LazyLock::new(|| {
    let interface = InterfaceDetails {
        driver: "-".to_owned(),
        pci_address: "-".to_owned(),
        neighbour: Some(Neighbour::default()),
        ..InterfaceDetails::default()
    };
    let details = InventoryDetails {
        cpu_flags: vec![String::new()],
        interfaces: vec![interface],
        pci_devices: vec![PciDevice::default()],
        numa_nodes: vec![NumaNode::default()],
        modules: vec![Module::default()],
        is_from_bmc: true,
        ..InventoryDetails::default()
    };
    let inventory = Inventory {
        disks: vec![Disk::default()],
        interfaces: vec![NetworkInterface { addresses: vec![String::new()], ..Default::default() }],
        details: Some(Box::new(details)),
        ..Inventory::default()
    };
    let mut document =
        super::document(NodeId::new(Uuid::nil()), None, &NodeSpec::default(), &inventory);
    document["node"]["traits"] = vec![""].into();
    document
});

/// Substitutes the `{path}` placeholders in a string value. A string that is a single placeholder
/// keeps the type of the referenced value, such as a number.
///
/// # Errors
/// A message naming a path that selects no value.
pub(super) fn filled(document: &Value, value: &Value) -> Result<Value, RuleError> {
    let Value::String(template) = value else { return Ok(value.clone()) };
    let alone = template.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    if let Some(path) = alone.filter(|path| is_path(path)) {
        return found(document, path);
    }
    let mut parts = template.split('{');
    let mut whole = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('}').filter(|(path, _)| is_path(path)) {
            Some((path, rest)) => {
                whole.push_str(&text(&found(document, path)?));
                whole.push_str(rest);
            }
            None => {
                whole.push('{');
                whole.push_str(part);
            }
        }
    }
    Ok(Value::String(whole))
}

fn found(document: &Value, path: &str) -> Result<Value, RuleError> {
    match lookup(document, path).as_slice() {
        [] => Err(RuleError::NoValue { path: path.to_string() }),
        [one] => Ok((*one).clone()),
        several => Ok(several.iter().copied().cloned().collect()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_traverse_lists_and_fill_templates() {
        let document =
            json!({"inventory": {"cpu_count": 8, "disks": [{"name": "a"}, {"name": "b"}]}});
        let names = |path| lookup(&document, path).into_iter().cloned().collect::<Vec<_>>();
        assert_eq!(names("inventory.disks.name"), [json!("a"), json!("b")]);
        assert_eq!(names("inventory.disks.1.name"), [json!("b")]);
        assert!(names("inventory.disks.7.name").is_empty());
        for (value, expected) in [
            (json!("{inventory.cpu_count}"), json!(8)),
            (json!("{inventory.disks.name}"), json!(["a", "b"])),
            (json!("c{inventory.cpu_count}-{inventory.disks.0.name}"), json!("c8-a")),
            (json!("{a} {"), json!("{a} {")),
            (json!(["{inventory.cpu_count}"]), json!(["{inventory.cpu_count}"])),
        ] {
            assert_eq!(filled(&document, &value).unwrap(), expected);
        }
        let missing = filled(&document, &json!("{inventory.rack}"));
        assert_eq!(missing.unwrap_err().to_string(), "there is no inventory.rack");
    }
}
