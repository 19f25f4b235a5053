//! Translates the entries of NetBox, MAAS and OpenShift to the keys of instackenv.json.

use bessemer_domain::node::safety_key_like;
use serde_json::{Map, Value};

use super::node::{is_empty, text};
use crate::files::input::boolean;
use crate::files::manifests::metal3;

/// A path in the entry, and its key in instackenv.json. The first one that is present counts.
type Keys = &'static [(&'static str, &'static str)];

const NETBOX: Keys =
    &[("/name", "name"), ("/oob_ip/address", "pm_addr"), ("/description", "description")];

const MAAS: Keys = &[
    ("/hostname", "name"),
    ("/name", "name"),
    ("/description", "description"),
    ("/architecture", "arch"),
    ("/power_type", "pm_type"),
    ("/power_address", "pm_addr"),
    ("/power_user", "pm_user"),
    ("/power_pass", "pm_password"),
    ("/node_id", "pm_system_id"),
    ("/power_driver", "power_driver"),
    ("/cipher_suite_id", "cipher_suite_id"),
    ("/privilege_level", "privilege_level"),
    ("/k_g", "k_g"),
    ("/mac_addresses", "mac"),
    ("/boot_interface/mac_address", "mac"),
];

const OPENSHIFT: Keys = &[
    ("/name", "name"),
    ("/hostname", "name"),
    ("/hostName", "name"),
    ("/bmc/address", "pm_addr"),
    ("/bmcAddress", "pm_addr"),
    ("/bmc/username", "pm_user"),
    ("/bmc/password", "pm_password"),
    ("/bootMACAddress", "mac"),
];

/// Entries of other formats stay as they are. What does not carry over is added to `lost`.
pub(super) fn translate(
    mut entry: Map<String, Value>,
    lost: &mut Vec<String>,
    problems: &mut Vec<String>,
) -> Map<String, Value> {
    let has = |keys: &[&str]| keys.iter().any(|key| entry.contains_key(*key));
    let keys = match () {
        () if has(&["driver_info", "pm_addr"]) => return entry,
        () if has(&["oob_ip", "device_type"]) => NETBOX,
        () if has(&["power_type", "power_address", "power_parameters"]) => MAAS,
        () if has(&["bmc", "bmcAddress", "bootMACAddress"]) => OPENSHIFT,
        () => return entry,
    };
    if let Some(Value::Object(parameters)) = entry.remove("power_parameters") {
        entry.extend(parameters);
    }
    let mut entry = Value::Object(entry);
    let mut node = Map::new();
    for (path, key) in keys {
        if !node.contains_key(*key) {
            node.extend(take(&mut entry, path).map(|value| ((*key).to_owned(), value)));
        }
    }
    let interfaces =
        ["interface_set", "interfaces"].iter().filter_map(|it| entry[it].as_array()).flatten();
    let physical = interfaces.filter(|it| it.get("type").is_none_or(|kind| kind == "physical"));
    let addresses =
        physical.filter_map(|it| it.get("mac_address").or_else(|| it.get("macAddress")));
    node.insert("nics".to_owned(), addresses.cloned().collect());
    if keys == OPENSHIFT {
        openshift(&mut entry, &mut node, problems);
    }
    for (key, value) in entry.as_object().into_iter().flatten().filter(|it| !is_empty(it.1)) {
        match key.as_str() {
            "bmc" => {
                let unused = value.as_object().into_iter().flatten().filter(|it| !is_empty(it.1));
                lost.extend(unused.map(|(key, _)| format!("bmc.{key}")));
            }
            "oob_ip" | "boot_interface" | "interface_set" | "interfaces" => {
                lost.push(format!("{key} except for addresses"));
            }
            // As in any other entry, it is applied or refused.
            _ if safety_key_like(key).is_some() => drop(node.insert(key.clone(), value.clone())),
            _ => lost.push(key.clone()),
        }
    }
    node
}

fn take(entry: &mut Value, path: &str) -> Option<Value> {
    entry.pointer_mut(path).map(Value::take).filter(|it| !is_empty(it))
}

fn openshift(entry: &mut Value, node: &mut Map<String, Value>, problems: &mut Vec<String>) {
    if node.get("pm_addr").and_then(Value::as_str).is_some_and(|it| !it.contains("://")) {
        node.insert("pm_type".to_owned(), "ipmi".into());
    }
    if take(entry, "/bmc/disableCertificateVerification").and_then(|it| boolean(&it)) == Some(true)
    {
        node.insert("redfish_verify_ca".to_owned(), false.into());
    }
    match take(entry, "/rootDeviceHints").map(metal3::root_device_hints).transpose() {
        Ok(hints) => node.extend(hints.map(|it| ("root_device".to_owned(), it))),
        Err(error) => problems.push(format!("rootDeviceHints: {error}")),
    }
    if let Some(mode) = take(entry, "/automatedCleaningMode") {
        match metal3::is_cleaned(&text(&mode)) {
            Ok(is_cleaned) => {
                node.extend(is_cleaned.map(|it| ("automated_clean".into(), it.into())))
            }
            Err(reason) => problems.push(reason),
        }
    }
    if let Some(mode) = take(entry, "/bootMode") {
        match mode.as_str().and_then(metal3::boot_capabilities) {
            Some(capabilities) => node.extend([("capabilities".to_owned(), capabilities.into())]),
            None => {
                problems.push("bootMode is not one of UEFI, UEFISecureBoot and legacy".to_owned())
            }
        }
    }
}
