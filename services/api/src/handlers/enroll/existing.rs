//! A repeated enrollment updates the node's login and certificate.

use bessemer_domain::model::JsonMap;
use bessemer_domain::node::{FieldChange, Node, NodeSpec};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::mask;
use serde_json::{Value, json};

/// The changes for a node. Lists them, and all other differences, in `machine`. `info` is the
/// node's `driver_info`, unsealed.
pub(super) fn changes(
    given: &NodeSpec,
    current: &NodeSpec,
    info: &JsonMap,
    machine: &mut v1::EnrolledMachine,
) -> Vec<FieldChange> {
    let mut changes = Vec::new();
    for (key, value) in &given.driver_info {
        let stored = info.get(key).unwrap_or(&Value::Null);
        // The node was found by these, so only their spelling can differ.
        let identifies = ["_address", "_system_id", "ipmi_port"].iter().any(|it| key.ends_with(it));
        if identifies || is_included(value, stored) || value == mask::MASK {
            continue;
        }
        // The key of another driver's password would not be used.
        let is_same_protocol = given.hardware_type().map(|it| it.key_prefix())
            == current.hardware_type().map(|it| it.key_prefix());
        let is_login =
            mask::is_secret(key) || key.ends_with("_username") || key == "console_ssh_hostkey";
        if is_same_protocol && (is_login || (key == "redfish_verify_ca" && !weakens(value, stored)))
        {
            machine.updated.push(key.clone());
            changes.push(FieldChange::DriverInfoKey(key.clone(), Some(value.clone())));
        } else {
            machine.not_applied.push(format!("driver_info.{key}"));
        }
    }
    let [given, current, unset] = [given, current, &NodeSpec::default()].map(|spec| json!(spec));
    for (field, value) in given.as_object().into_iter().flatten() {
        if field != "driver_info" && *value != unset[field] && !is_included(value, &current[field])
        {
            machine.not_applied.push(field.clone());
        }
    }
    changes
}

/// Refuses a protection that the node lacks. An enrollment does not apply it to an existing node, and
/// its caller would go on to clean the machine.
pub(super) fn check_protections(
    state: &State,
    given: &NodeSpec,
    node: &Node,
) -> Result<(), Invalid> {
    let current = &node.spec;
    let lacks = |given: &JsonMap, current: &JsonMap, key| {
        given.get(key).is_some_and(|it| current.get(key) != Some(it))
    };
    let properties = ["skip_block_devices", "root_device", "erase_minimum_level"].into_iter();
    let mut missing = properties.filter(|it| lacks(&given.properties, &current.properties, *it));
    let keeps_data = given.automated_clean == Some(false) && current.automated_clean != Some(false);
    let only_observes = given.driver_info.contains_key("observe_only")
        && state.is_observe_only(given)
        && !state.is_observe_only(current);
    let others = [(keeps_data, "automated_clean"), (only_observes, "driver_info.observe_only")];
    let other = others.into_iter().find(|it| it.0).map(|it| it.1.to_owned());
    missing.next().map(|it| format!("properties.{it}")).or(other).map_or(Ok(()), |field| {
        let reason = format!(
            "differs from that of the existing node {}, which an enrollment does not change; set it \
             with `node set`, or leave it out",
            node.label()
        );
        Err(Invalid::new(&field, "", reason))
    })
}

/// A pin replaces no CA file, which survives renewals. `true` replaces neither, and `false` does
/// not replace `true`.
fn weakens(given: &Value, stored: &Value) -> bool {
    let rank = |value: &Value| match value.as_str() {
        Some(path) if path.starts_with('/') => 3,
        Some(pin) if pin.starts_with("sha256:") => 2,
        Some(word) => u8::from(word.eq_ignore_ascii_case("true")),
        None => u8::from(*value == true),
    };
    rank(given) < rank(stored)
}

/// Keys that only the node has, such as those from inspection, are no difference.
fn is_included(given: &Value, stored: &Value) -> bool {
    match given {
        Value::Object(keys) => keys.iter().all(|(key, value)| is_included(value, &stored[key])),
        _ => given == stored,
    }
}
