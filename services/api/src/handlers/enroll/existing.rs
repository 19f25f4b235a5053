//! A repeated enrollment updates the node's login and certificate, and the address of a BMC that has moved.

use bessemer_domain::bmc::login::PASSWORD_KEY;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::{FieldChange, Node, NodeSpec};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::mask;
use serde_json::{Value, json};

use super::discover::{ADDRESS_KEY, SYSTEM_KEY, Sighting};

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

/// The changes that lead a node to the new address of its BMC.
pub(super) fn moved(
    given: &NodeSpec,
    current: &NodeSpec,
    machine: &mut v1::EnrolledMachine,
) -> Vec<FieldChange> {
    let host = |spec: &NodeSpec| spec.bmc_host().map(Value::from);
    let mut values =
        [ADDRESS_KEY, SYSTEM_KEY].map(|key| (key, given.driver_info.get(key).cloned())).to_vec();
    if current
        .driver_info
        .get("ipmi_address")
        .is_some_and(|address| Some(address) == host(current).as_ref())
    {
        values.push(("ipmi_address", host(given)));
    }
    values.retain(|(key, value)| current.driver_info.get(*key) != value.as_ref());
    machine.updated.extend(values.iter().map(|(key, _)| (*key).to_owned()));
    values
        .into_iter()
        .map(|(key, value)| FieldChange::DriverInfoKey(key.to_owned(), value))
        .collect()
}

/// A password that Bessemer has set is in no file. Another replaces it only if the node's own
/// machine has just accepted that.
pub(super) fn keep_rotated_password(
    given: &mut NodeSpec,
    node: &Node,
    info: &JsonMap,
    sighting: Sighting,
) -> Result<(), Invalid> {
    let is_same = given.driver_info.get(PASSWORD_KEY) == info.get(PASSWORD_KEY);
    match sighting {
        Sighting::None => given
            .driver_info
            .retain(|key, _| ![PASSWORD_KEY, "ipmi_password"].contains(&key.as_str())),
        Sighting::Unknown | Sighting::DemandsNewPassword if !is_same => {
            let name = node.label();
            let reason = format!(
                "has this address and a password that Bessemer has set, but the BMC is not recognized as \
                 its own. If the node's BMC has moved, enroll its new address first. If it was reset or \
                 replaced, set driver_info.redfish_password with `bessemer node set {name}`"
            );
            return Err(Invalid::new("node", &name, reason));
        }
        Sighting::Unknown
        | Sighting::DemandsNewPassword
        | Sighting::Known(_)
        | Sighting::Moved(_) => {}
    }
    Ok(())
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
