//! `network_data.json` as people and other tools write it.

use serde_json::Value;

use super::subnet;
use crate::boot::static_network::error::NetworkDataError;
use crate::model::json::JsonMap;
use crate::network::port::MacAddress;

const NUMBERS: [&str; 3] = ["mtu", "vlan_id", "bond_miimon"];
const NAMES: [&str; 5] = ["id", "type", "link", "vlan_link", "bond_links"];

/// The value of `key` without the empty fields that generators write for absent ones, and with
/// numbers and text where each is expected.
pub(super) fn normalized(key: &str, value: &Value) -> Value {
    match value {
        Value::Object(object) => {
            let is_absent = |key, it: &Value| it.is_null() || (it == "" && !NAMES.contains(&key));
            let fields = object.iter().filter(|(key, it)| !is_absent(key.as_str(), it));
            fields.map(|(key, it)| (key.clone(), normalized(key, it))).collect()
        }
        Value::Array(items) => items.iter().map(|it| normalized(key, it)).collect(),
        Value::String(text) if NUMBERS.contains(&key) => {
            text.trim().parse::<u64>().map_or_else(|_| value.clone(), Value::from)
        }
        Value::Number(_) if key == "netmask" || NAMES.contains(&key) => value.to_string().into(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

/// The document with what cloud-init requires and the deploy ramdisk does not: lists in place of
/// null, MAC addresses with colons, and an address for each VLAN.
pub(crate) fn for_cloud_init(document: &JsonMap) -> JsonMap {
    let mut document: JsonMap = document
        .iter()
        .filter(|it| !it.1.is_null())
        .map(|(key, it)| (key.clone(), normalized(key, it)))
        .collect();
    let Some(Value::Array(links)) = document.get_mut("links") else { return document };
    for link in links.iter_mut() {
        for key in ["ethernet_mac_address", "vlan_mac_address"] {
            let text = link[key].as_str().filter(|it| !it.contains(':'));
            if let Some(address) = text.and_then(|it| it.parse::<MacAddress>().ok()) {
                link[key] = address.to_string().into();
            }
        }
    }
    let given = links.clone();
    let find = |id: &Value| given.iter().find(|link| link["id"] == *id);
    for link in
        links.iter_mut().filter(|it| it["type"] == "vlan" && it["vlan_mac_address"].is_null())
    {
        // A bond without an address takes that of its first member.
        let Some(parent) = find(&link["vlan_link"]) else { continue };
        let mut carriers = [Some(parent), find(&parent["bond_links"][0])].into_iter().flatten();
        if let Some(address) = carriers.find_map(|it| it.get("ethernet_mac_address")) {
            link["vlan_mac_address"] = address.clone();
        }
    }
    document
}

/// Names the format of a document that is written for another tool.
pub(super) fn foreign_format(document: &Value) -> Option<String> {
    let inner = document.get("network").unwrap_or(document);
    let has = |keys: &[&str]| keys.iter().any(|key| inner.get(key).is_some());
    let name = if document.get("links").is_some() {
        return None;
    } else if has(&["interfaces", "dns-resolver", "routes", "desiredState"]) {
        "nmstate"
    } else if inner["version"] == 2 || has(&["ethernets", "bonds", "vlans", "bridges"]) {
        "netplan"
    } else if has(&["config"]) {
        "cloud-init's version 1"
    } else {
        return None;
    };
    Some(format!(
        "is in the format of {name}; write it as OpenStack's network_data.json, with `links` and \
         `networks`"
    ))
}

/// The reason for which cloud-init would ignore or reject a config drive's network data, worded to
/// follow the document's name. It quotes no value, because readers may not see config drives.
#[must_use]
pub fn drive_network_problem(document: &JsonMap) -> Option<String> {
    if document.is_empty() {
        return None;
    }
    let document = Value::from(document.clone());
    foreign_format(&document).or_else(|| check(&document).err().map(|it| it.to_string()))
}

fn check(document: &Value) -> Result<(), NetworkDataError> {
    let list = |key: &str| {
        document[key].as_array().ok_or_else(|| NetworkDataError::NoList { key: key.to_string() })
    };
    let links = list("links")?;
    optional_list("the document", document, "services")?;
    let require = |path: &str, item: &Value, keys: &[&str]| {
        let missing = keys.iter().find(|key| item.get(key).is_none());
        missing.map_or(Ok(()), |key| {
            Err(NetworkDataError::MissingKey { key: key.to_string(), path: path.to_string() })
        })
    };
    let resolve = |path: &str, id: &Value| {
        let found = links.iter().find(|link| link["id"] == *id);
        found.map(drop).ok_or_else(|| NetworkDataError::DanglingLink { path: path.to_string() })
    };
    for (index, link) in links.iter().enumerate() {
        let path = format!("links[{index}]");
        let keys: &[_] = match link["type"].as_str() {
            Some("bond") => &["id", "bond_links"],
            Some("vlan") => &["id", "vlan_link", "vlan_id", "vlan_mac_address"],
            _ if link.get("name").is_some() => &["id", "type"],
            _ => &["id", "type", "ethernet_mac_address"],
        };
        require(&path, link, keys)?;
        let address = link["ethernet_mac_address"].as_str().unwrap_or_default();
        if keys.contains(&"ethernet_mac_address") && !address.contains(':') {
            return Err(NetworkDataError::MacAddress { path });
        }
        let members = link["bond_links"].as_array().into_iter().flatten();
        members.chain(link.get("vlan_link")).try_for_each(|id| resolve(&path, id))?;
    }
    for (index, network) in list("networks")?.iter().enumerate() {
        let path = format!("networks[{index}]");
        require(&path, network, &["link", "type"])?;
        resolve(&path, &network["link"])?;
        optional_list(&path, network, "services")?;
        let routes = optional_list(&path, network, "routes")?;
        for route in routes.iter().filter(|it| it.get("destination").is_none()) {
            require(&format!("a route of {path}"), route, &["network"])?;
        }
        if ["ipv4", "ipv6", "static", "static6"].iter().any(|kind| network["type"] == *kind) {
            // cloud-init has a default netmask.
            let netmask = network["netmask"].as_str().filter(|it| !it.is_empty()).or(Some("24"));
            subnet(network["ip_address"].as_str().unwrap_or_default(), netmask)
                .map_err(|_| NetworkDataError::IpAddress { path: path.to_string() })?;
        }
    }
    Ok(())
}

/// cloud-init accepts an absent list, but not null.
fn optional_list<'a>(
    path: &str,
    item: &'a Value,
    key: &str,
) -> Result<&'a [Value], NetworkDataError> {
    match item.get(key) {
        None => Ok(&[]),
        Some(Value::Array(items)) => Ok(items),
        Some(_) => Err(NetworkDataError::NotAList { key: key.to_string(), path: path.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::boot::static_network::StaticNetwork;

    /// With the empty and quoted values of Cluster API for Metal3, Bifrost and Nova.
    fn generated() -> Value {
        let mac = "52:54:00:00:00:01";
        json!({
            "links": [
                {"id": "a", "type": "phy", "ethernet_mac_address": mac, "mtu": "9000"},
                {"id": "b", "type": "bond", "bond_links": ["a"], "bond_mode": "4", "mtu": null,
                 "bond_xmit_hash_policy": "", "bond_miimon": "100"},
                {"id": "v", "type": "vlan", "vlan_link": "b", "vlan_id": "7", "vlan_mac_address": mac},
            ],
            "networks": [
                {"link": "v", "type": "ipv4", "ip_address": "192.0.2.5", "netmask": 24,
                 "gateway": "", "routes": []},
            ],
        })
    }

    fn edited(pointer: &str, value: Value) -> JsonMap {
        let mut document = generated();
        *document.pointer_mut(pointer).unwrap() = value;
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn ramdisk_takes_empty_and_quoted_values_and_names_a_wrong_field() {
        let lines = StaticNetwork::read(&edited("", generated())).unwrap().unwrap().to_string();
        assert!(lines.contains("9000") && lines.contains("192.0.2.5/24"), "{lines}");
        for (document, expected) in [
            (edited("/links/2/vlan_id", json!("x")), "links[2].vlan_id"),
            (edited("", json!({"interfaces": []})), "nmstate"),
        ] {
            let reason = StaticNetwork::read(&document).unwrap_err().reason;
            assert!(reason.contains(expected), "{reason}");
        }
    }

    #[test]
    fn drive_check_names_the_format_or_the_field() {
        assert_eq!(drive_network_problem(&edited("", generated())), None);
        for (pointer, value, expected) in [
            ("", json!({"network": {"version": 2}}), "netplan"),
            ("", json!({"version": 1, "config": []}), "version 1"),
            ("", json!({"interfaces": []}), "nmstate"),
            ("/networks", json!({}), "no list `networks`"),
            ("/networks/0/routes", json!(null), "not a list"),
            ("/networks/0/routes", json!([{}]), "`network` in a route"),
            ("/links/0/ethernet_mac_address", json!("52-54-00-00-00-01"), "colons"),
            ("/networks/0/link", json!("x"), "link in networks[0]"),
            ("/networks/0/ip_address", json!(""), "`ip_address`"),
            ("/links/1/bond_links", json!(["x"]), "link in links[1]"),
            ("/links/0/ethernet_mac_address", json!(""), "`ethernet_mac_address` in links[0]"),
        ] {
            let problem = drive_network_problem(&edited(pointer, value)).unwrap();
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
