//! The rules for moving the control of nodes from Ironic to this site. Pure.
//!
//! Ironic may have deployed or moved an observed node since its import. So the node is put into
//! maintenance there, and its record here is reset and copied again before it may be changed.

use bessemer_proto::v1;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::item::{has_mask, text};
use crate::commands::import::skip::Skip;
use crate::commands::node::state;
use crate::files::inventory::node::{OPTIONAL, SAME, is_empty};
use crate::output::json;

/// The maintenance reason in Ironic, by which later imports recognize the node.
pub(super) const REASON: &str = "taken over by Bessemer";

/// The endings of the keys of `driver_info` that say which BMC, and with which login.
const IRONICS_KEYS: [&str; 6] =
    ["_address", "_port", "_priv_level", "_system_id", "_username", "_password"];

/// The key of `extra` that keeps the flags which a reset clears, for a takeover that is repeated.
pub(super) const SAVED_FLAGS: &str = "flags_before_takeover";

/// The key in Ironic's `extra` that records a finished takeover. There, it outlasts both the end
/// of the maintenance and a restore of this site.
pub(super) const FINISHED: &str = "taken_over_by";

/// The settings that decide which data is destroyed, with their JSON pointers.
const SETTINGS: [(&str, &str); 2] =
    [("root_device", "/properties/root_device"), ("automated_clean", "/automated_clean")];

/// Belongs to the login: a read-only IPMI account needs a lower one.
pub(super) const PRIVILEGE_LEVEL: &str = "ipmi_priv_level";

/// The system whose record of a node is right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Prefer {
    Ironic,
    Bessemer,
}

pub(super) fn was_taken_over(item: &Value) -> bool {
    !item["extra"][FINISHED].is_null()
}

pub(super) fn is_marked(item: &Value) -> bool {
    item["maintenance"] == true && text(item, "maintenance_reason").starts_with(REASON)
}

/// The reason to set in Ironic. It includes an operator's own, which [`unmarked`] recovers.
pub(super) fn reason_for(item: &Value) -> String {
    if item["maintenance"] == true {
        format!("{REASON}; before: {}", text(item, "maintenance_reason"))
    } else {
        REASON.to_owned()
    }
}

/// The item with the maintenance that it had before the takeover.
pub(super) fn unmarked(item: &Value) -> Value {
    let mut earlier = item.clone();
    if is_marked(item) {
        let reason = text(item, "maintenance_reason");
        let own = reason.strip_prefix(REASON).and_then(|it| it.strip_prefix("; before:"));
        earlier["maintenance"] = own.is_some().into();
        earlier["maintenance_reason"] = own.map(str::trim).into();
    }
    earlier
}

/// The advice for a node that Ironic has in maintenance, and that this site does not control.
pub(super) fn remedy(item: &Value, name: &str) -> String {
    let earlier = unmarked(item);
    let way_back = if was_taken_over(item) {
        "correct Ironic's record before you end its maintenance there".to_owned()
    } else if earlier["maintenance"] == true {
        let reason = text(&earlier, "maintenance_reason");
        format!("return it by setting its maintenance reason in Ironic to `{reason}` again")
    } else {
        format!("return it with `baremetal node maintenance unset {name}`")
    };
    format!("This site does not control it; repeat --take-over, or {way_back}")
}

/// The node's own protection, retirement and maintenance, each with its reason.
fn flags(node: &v1::Node) -> Vec<(&'static str, String)> {
    let spec = node.spec.clone().unwrap_or_default();
    let status = node.status.clone().unwrap_or_default();
    let saved = json(&spec)["extra"][SAVED_FLAGS].take();
    let all = [
        ("protected", spec.protected, spec.protected_reason),
        ("retired", spec.retired, spec.retired_reason),
        ("maintenance", status.maintenance && status.fault.is_empty(), status.maintenance_reason),
    ];
    let set = all.into_iter().filter_map(|(flag, is_set, reason)| {
        Some((flag, if is_set { reason } else { saved[flag].as_str()?.to_owned() }))
    });
    set.collect()
}

/// Adds the node's own flags to Ironic's item.
pub(super) fn keep_flags(item: &mut Value, node: &v1::Node) {
    for (flag, reason) in flags(node) {
        if item[flag] != true {
            item[flag] = true.into();
            item[format!("{flag}_reason")] = reason.as_str().into();
            item["extra"][SAVED_FLAGS][flag] = reason.into();
        }
    }
}

/// The state that a takeover replaces, and the restrictions that it keeps although Ironic lacks
/// them. Those may be left from the first import.
pub(super) fn notes(item: &Value, node: &v1::Node) -> Vec<String> {
    let own = json(&node.spec.clone().unwrap_or_default());
    let mut kept: Vec<_> =
        flags(node).iter().map(|it| it.0).filter(|it| item[it] != true).collect();
    for (name, path) in SETTINGS {
        kept.extend(
            (setting(&own, path).is_some() && setting(item, path).is_none()).then_some(name),
        );
    }
    let mut notes = Vec::new();
    let new = text(item, "provision_state");
    if state(node) != new {
        notes.push(format!("is `{}` here, and gets Ironic's state `{new}`", state(node)));
    }
    if !kept.is_empty() {
        notes.push(format!("keeps what only this site has set: {}", kept.join(", ")));
    }
    let missing: Vec<_> = (item["driver_info"].as_object().into_iter().flatten())
        .filter(|(key, value)| !is_copied(key, value) && own["driver_info"][key].is_null())
        .map(|(key, _)| key.as_str())
        .collect();
    if !missing.is_empty() {
        notes.push(format!("lacks these keys of Ironic's driver_info: {}", missing.join(", ")));
    }
    notes
}

/// Whether a takeover copies this entry of Ironic's `driver_info`.
fn is_copied(key: &str, value: &Value) -> bool {
    has_mask(value) || IRONICS_KEYS.iter().any(|it| key.ends_with(it))
}

fn setting<'a>(node: &'a Value, path: &str) -> Option<&'a Value> {
    node.pointer(path).filter(|it| !it.is_null())
}

/// Checks that Ironic has left the node alone since `copied` was read.
pub(super) fn check_unchanged(copied: &Value, current: &Value) -> Result<(), Skip> {
    if !is_marked(current) {
        return Err(Skip::MaintenanceChanged);
    }
    let others = ["provision_state", "instance_uuid", "name", "protected", "retired"];
    match others.iter().chain(&SAME).chain(&OPTIONAL).find(|it| copied[it] != current[it]) {
        Some(field) => Err(Skip::FieldChanged { field: field.to_string() }),
        None => Ok(()),
    }
}

/// Checks that the record here is still the one whose settings the takeover has kept.
pub(super) fn check_unchanged_here(read: &v1::Node, current: &v1::Node) -> Result<(), Skip> {
    if (&read.spec, state(read), flags(read)) != (&current.spec, state(current), flags(current)) {
        return Err(Skip::ChangedHere);
    }
    Ok(())
}

pub(super) fn check_at_rest(item: &Value) -> Result<(), Skip> {
    if item["fault"] == "power failure" {
        return Err(Skip::PowerFailure);
    }
    if item["target_power_state"].is_string() {
        return Err(Skip::PowerChanging);
    }
    Ok(())
}

/// Adds the settings that were made here while the node was observed to Ironic's item.
pub(super) fn keep_settings(item: &mut Value, own: &v1::NodeSpec) {
    let object =
        |it: &Option<_>| bessemer_wire::json::from_proto("", it.as_ref()).unwrap_or_default();
    let mut driver_info = object(&own.driver_info);
    for key in [PRIVILEGE_LEVEL, "ipmi_port", "redfish_system_id"] {
        driver_info.remove(key);
    }
    for (key, value) in item["driver_info"].as_object().into_iter().flatten() {
        let is_masked = driver_info.get(key).is_some_and(has_mask);
        if is_masked || is_copied(key, value) {
            driver_info.insert(key.clone(), value.clone());
        }
    }
    item["driver_info"] = driver_info.into();
    for (field, own) in [("properties", &own.properties), ("extra", &own.extra)] {
        for (key, value) in object(own).into_iter().filter(|(_, it)| !has_mask(it)) {
            match (&mut item[field][&key], value) {
                (Value::Array(all), Value::Array(mut own)) if key == "skip_block_devices" => {
                    own.retain(|it| !all.contains(it));
                    all.extend(own);
                }
                (unset @ Value::Null, value) => *unset = value,
                _ => {}
            }
        }
    }
    if item["automated_clean"].is_null() {
        item["automated_clean"] = own.automated_clean.into();
    }
    let all = json(own);
    for field in ["conductor_group", "boot_interface"] {
        item[field] = all[field].clone();
    }
    if !object(&own.network_data).is_empty() {
        item["network_data"] = object(&own.network_data).into();
    }
    for (kind, name) in own.interfaces.iter().filter(|(kind, _)| *kind != "network") {
        item[format!("{kind}_interface")] = json!(name);
    }
}

/// The reason why Ironic's record may be the outdated one.
fn doubt(item: &Value, own: Option<&v1::Node>) -> Option<&'static str> {
    if was_taken_over(item) {
        return Some("it was taken over before, so Ironic may not know what runs on it");
    }
    let changed = text(item, "provision_updated_at").parse::<Timestamp>().unwrap_or_default();
    let deployed = own?.status.as_ref()?.deployment.as_ref()?.requested_at?;
    (item["provision_state"] != "active" && deployed.seconds > changed.seconds)
        .then_some("it was deployed here after its last change in Ironic")
}

/// `--prefer` does not apply to a node whose record here is only an old copy of Ironic's.
pub(super) fn keeps_record(item: &Value, own: Option<&v1::Node>, prefer: Option<Prefer>) -> bool {
    prefer == Some(Prefer::Bessemer) && doubt(item, own).is_some()
}

/// A field that reserves the machine in Ironic, and has another value here.
fn claim_only_in_ironic(item: &Value, node: &v1::Node) -> Option<&'static str> {
    let mut own = json(&node.spec.clone().unwrap_or_default());
    own["instance_uuid"] = node.status.as_ref().map(|it| it.allocation_id.as_str()).into();
    ["instance_uuid", "protected", "retired", "owner", "lessee"]
        .into_iter()
        .find(|it| !is_empty(&item[it]) && item[it] != false && item[it] != own[it])
}

/// Checks that the record which the takeover will use is known to be the right one.
pub(super) fn check_choice(
    item: &Value,
    own: Option<&v1::Node>,
    prefer: Option<Prefer>,
) -> Result<(), Skip> {
    let there = text(item, "provision_state");
    let here = own.map_or_else(|| "unknown".to_owned(), |it| format!("`{}`", state(it)));
    let states = format!("it is {here} here and `{there}` in Ironic");
    if keeps_record(item, own, prefer) {
        // Ironic's system, or the data that it has not erased, must not be handed out.
        let is_safe = |own| own == there || (own == "active" && there == "available");
        if !own.is_some_and(|it| is_safe(state(it))) {
            return Err(Skip::StatesDiffer { states });
        }
        return own
            .and_then(|it| claim_only_in_ironic(item, it))
            .map_or(Ok(()), |field| Err(Skip::WouldLose { field: field.to_string() }));
    }
    if let Some(doubt) = doubt(item, own).filter(|_| prefer.is_none()) {
        return Err(Skip::Doubt { doubt: doubt.to_string(), states });
    }
    own.map_or(Ok(()), |own| check_mergeable(item, own))
}

/// Checks that Ironic will not hand out a returned machine which this site has left in use.
pub(super) fn check_returned(item: &Value, own: &v1::Node) -> Result<(), Skip> {
    let there = text(item, "provision_state");
    let here = state(own);
    let has_other_instance = claim_only_in_ironic(item, own) == Some("instance_uuid");
    if (here == there && !has_other_instance) || here == "available" {
        return Ok(());
    }
    let instance = if has_other_instance { ", with another instance" } else { "" };
    Err(Skip::Returned { here: here.to_string(), there, instance })
}

/// Refuses to drop a flag, or to choose between two values of a setting that destroys data.
fn check_mergeable(item: &Value, node: &v1::Node) -> Result<(), Skip> {
    let spec = node.spec.clone().unwrap_or_default();
    let properties = bessemer_wire::json::from_proto("", spec.properties.as_ref()).ok();
    let own = json!({"properties": properties, "automated_clean": spec.automated_clean});
    for (name, path) in SETTINGS {
        if let Some((own, other)) = setting(&own, path).zip(setting(item, path))
            && own != other
        {
            return Err(Skip::SettingDiffers {
                name: name.to_string(),
                own: own.to_string(),
                other: other.to_string(),
            });
        }
    }
    let state = text(item, "provision_state");
    for (flag, _) in flags(node) {
        if (flag == "protected" && state != "active") || (flag == "retired" && state == "available")
        {
            let field = if json(&spec)[flag] == true {
                flag.into()
            } else {
                format!("extra.{SAVED_FLAGS}")
            };
            return Err(Skip::Flag { flag: flag.to_string(), state, field });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(spec: Value) -> v1::Node {
        crate::output::from_json(json!({ "spec": spec })).unwrap()
    }

    #[test]
    fn protection_survives_a_takeover_that_is_repeated_after_the_reset() {
        let ironics = json!({"provision_state": "active", "extra": {}});
        let mut first = ironics.clone();
        keep_flags(&mut first, &node(json!({"protected": true, "protected_reason": "payroll"})));
        let mut second = ironics;
        keep_flags(&mut second, &node(json!({"extra": first["extra"]})));
        assert_eq!(second, first);
        assert_eq!(second["protected_reason"], "payroll");
    }

    #[test]
    fn change_in_ironic_during_the_takeover_is_detected() {
        let copied = json!({"provision_state": "available", "maintenance": true, "maintenance_reason": REASON});
        check_unchanged(&copied, &copied).unwrap();
        for (field, value) in [
            ("maintenance", json!(false)),
            ("provision_state", json!("active")),
            ("protected", json!(true)),
        ] {
            let mut current = copied.clone();
            current[field] = value;
            assert!(check_unchanged(&copied, &current).unwrap_err().to_string().contains(field));
        }
    }

    #[test]
    fn second_takeover_needs_a_choice_that_frees_no_system_of_ironics() {
        let check = |here: &str, there: &str, prefer| {
            let own =
                crate::output::from_json(json!({"status": {"provision_state": here}})).unwrap();
            let item = json!({"provision_state": there, "extra": {FINISHED: "bessemer"}});
            check_choice(&item, (!here.is_empty()).then_some(&own), prefer)
        };
        for here in ["", "active", "available", "manageable"] {
            assert!(check(here, "available", None).unwrap_err().to_string().contains("--prefer"));
            check(here, "available", Some(Prefer::Ironic)).unwrap();
            assert_eq!(check(here, "active", Some(Prefer::Bessemer)).is_ok(), here == "active");
        }
    }

    #[test]
    fn flag_that_ironics_state_would_drop_is_refused() {
        let item = json!({"provision_state": "available"});
        for flag in ["protected", "retired"] {
            let refusal =
                check_choice(&item, Some(&node(json!({flag: true}))), Some(Prefer::Ironic));
            assert!(refusal.unwrap_err().to_string().contains(flag));
        }
    }

    #[test]
    fn conflicting_root_device_is_refused() {
        let with = |size: u32| json!({"properties": {"root_device": {"size": size}}});
        check_mergeable(&with(480), &node(with(480))).unwrap();
        assert!(
            check_mergeable(&with(960), &node(with(480)))
                .unwrap_err()
                .to_string()
                .contains("root_device")
        );
    }
}
