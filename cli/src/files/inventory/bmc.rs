//! An entry's driver and `driver_info`, from the spellings of other tools.

use std::net::{IpAddr, Ipv6Addr};

use bessemer_domain::node::HardwareType;
use serde_json::{Map, Value};

use super::Options;
use super::node::{is_empty, text};

/// Vendors' drivers in Ironic and Metal3. Their BMCs speak Redfish.
const VENDORS: [&str; 5] = ["ilo", "drac", "irmc", "ibmc", "xclarity"];

/// Valid host names that people write for a missing address.
const PLACEHOLDERS: [&str; 14] = [
    "tbd", "tba", "tbc", "todo", "na", "none", "null", "unknown", "dhcp", "pending", "x", "xxx",
    "yes", "no",
];

/// Keys of instackenv.json and MAAS, and their names after the driver's prefix.
const KEYS: [(&str, &str); 9] = [
    ("pm_addr", "address"),
    ("pm_port", "port"),
    ("pm_user", "username"),
    ("pm_password", "password"),
    ("pm_system_id", "system_id"),
    ("power_driver", "protocol_version"),
    ("cipher_suite_id", "cipher_suite"),
    ("privilege_level", "priv_level"),
    ("k_g", "hex_kg_key"),
];

/// Sets `driver` and `driver_info`, and returns the BMC's address.
pub(super) fn complete(
    node: &mut Map<String, Value>,
    options: &Options,
    lost: &mut Vec<String>,
    problems: &mut Vec<String>,
) -> String {
    let given = node.remove("driver_info").filter(|it| !is_empty(it));
    problems.extend(
        given.iter().filter(|it| !it.is_object()).map(|_| "driver_info is not a map".to_owned()),
    );
    let mut info = given.and_then(|it| it.as_object().cloned()).unwrap_or_default();
    // Older Bifrost inventories group the keys.
    for group in ["power", "console", "management", "deploy"] {
        if let Some(keys) = info.get(group).and_then(Value::as_object).cloned() {
            info.remove(group);
            info.extend(keys);
        }
    }
    let driver = driver(node, &info, options, lost);
    let mut address = String::new();
    if let Some(prefix) = HardwareType::named(&driver).and_then(HardwareType::key_prefix) {
        collect_keys(node, &mut info, prefix, options);
        address = normalize_address(&mut info, prefix, problems);
        if info.contains_key(&format!("{prefix}_username"))
            && !info.contains_key(&format!("{prefix}_password"))
        {
            let problem = "it has a user name and no password; --password-file gives one to all such machines";
            problems.push(problem.to_owned());
        }
    }
    node.extend([("driver".to_owned(), driver.into()), ("driver_info".to_owned(), info.into())]);
    address
}

fn driver(
    node: &mut Map<String, Value>,
    info: &Map<String, Value>,
    options: &Options,
    lost: &mut Vec<String>,
) -> String {
    let named =
        node.remove("pm_type").into_iter().chain(node.remove("driver")).find(|it| !is_empty(it));
    let address = node.get("pm_addr").or_else(|| info.get("address")).map(text);
    let scheme = address.and_then(|it| Some(it.split_once("://")?.0.to_owned()));
    let by_keys = (info.contains_key("ipmi_address") || node.contains_key("power_driver"))
        .then(|| "ipmi".to_owned());
    let name = named.as_ref().map(text).or(scheme).or(by_keys).or_else(|| options.driver.clone());
    let name = name.map_or_else(|| "redfish".to_owned(), |it| it.trim().to_lowercase());
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let known = match HardwareType::named_in_ironic(&name) {
        Some(known) => known,
        None if has(&["ipmi"]) || name == "libvirt" => HardwareType::Ipmi,
        None if has(&["redfish", "virtualmedia", "http"]) => HardwareType::Redfish,
        None if name == "manual" => HardwareType::ManualManagement,
        None => {
            let Some(other) =
                options.driver.as_deref().or_else(|| has(&VENDORS).then_some("redfish"))
            else {
                return name;
            };
            lost.push(format!("driver `{name}` (replaced by {other})"));
            return other.to_owned();
        }
    };
    known.into_str().to_owned()
}

/// Moves the BMC's keys into `info`, under this driver's names. Keys that it cannot use stay in
/// `node`, and are reported from there.
fn collect_keys(
    node: &mut Map<String, Value>,
    info: &mut Map<String, Value>,
    prefix: &str,
    options: &Options,
) {
    for (from, name) in KEYS {
        let key = format!("{prefix}_{name}");
        let applies = if prefix == "ipmi" { name != "system_id" } else { from.starts_with("pm_") };
        if !applies {
            continue;
        }
        let default = match name {
            "username" => options.username.clone(),
            "password" => options.password.clone(),
            _ => None,
        };
        let mut aliases =
            VENDORS.iter().map(|vendor| format!("{vendor}_{name}")).chain([name.to_owned()]);
        let is_set = |value: &Value| !is_empty(value);
        let value = info
            .remove(&key)
            .filter(is_set)
            .or_else(|| node.remove(from).filter(is_set).map(|it| converted(name, it)))
            .or_else(|| aliases.find_map(|alias| info.remove(&alias).filter(is_set)))
            .or_else(|| default.map(Value::from));
        let is_text = ["address", "username", "password"].contains(&name);
        info.extend(value.map(|it| (key, if is_text { text(&it).into() } else { it })));
    }
    let own: Vec<_> = node
        .keys()
        .filter(|key| key.starts_with(&format!("{prefix}_")) && !info.contains_key(*key))
        .cloned()
        .collect();
    info.extend(own.iter().filter_map(|key| node.remove_entry(key)).filter(|it| !is_empty(&it.1)));
}

/// MAAS's values as Ironic has them.
fn converted(name: &str, value: Value) -> Value {
    match (name, text(&value).as_str()) {
        ("protocol_version", "LAN") => "1.5".into(),
        ("protocol_version", "LAN_2_0") => "2.0".into(),
        ("priv_level", "ADMIN") => "ADMINISTRATOR".into(),
        // A key has 20 bytes at most, so a longer text is hexadecimal already.
        ("hex_kg_key", key) if key.len() <= 20 || key.starts_with("0x") => {
            key.strip_prefix("0x").map_or_else(|| hex::encode(key), str::to_owned).into()
        }
        ("system_id", id) if !id.contains('/') => format!("/redfish/v1/Systems/{id}").into(),
        _ => value,
    }
}

fn normalize_address(
    info: &mut Map<String, Value>,
    prefix: &str,
    problems: &mut Vec<String>,
) -> String {
    let key = format!("{prefix}_address");
    let given = info.get(&key).map(text).unwrap_or_default();
    let (scheme, rest) = given.trim().split_once("://").unwrap_or_else(|| ("", given.trim()));
    if rest.is_empty() || PLACEHOLDERS.contains(&rest.replace('/', "").to_lowercase().as_str()) {
        problems.push("it has no BMC address".to_owned());
        return String::new();
    }
    let (authority, mut path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    // NetBox adds the length of the prefix.
    if path == "/"
        || (authority.parse::<IpAddr>().is_ok()
            && path.trim_start_matches('/').parse::<u8>().is_ok())
    {
        path = "";
    }
    let has_no_port = authority.ends_with(']') || authority.parse::<Ipv6Addr>().is_ok();
    let split = authority.rsplit_once(':').filter(|_| !has_no_port && !authority.contains('@'));
    let host = split.map_or(authority, |it| it.0).trim_matches(['[', ']']);
    if host.split_once('-').is_some_and(|(first, _)| first.parse::<IpAddr>().is_ok()) {
        problems.push("its BMC address is a range; give one row to each machine".to_owned());
    }
    let separate = info.remove(&format!("{prefix}_port"));
    if split.zip(separate.as_ref()).is_some_and(|((_, port), other)| port != text(other)) {
        problems.push("its BMC has two different ports".to_owned());
    }
    let port = separate.or_else(|| split.map(|it| it.1.into()));
    let address = if prefix == "ipmi" {
        info.extend(port.map(|port| ("ipmi_port".to_owned(), port)));
        format!("{host}{path}")
    } else {
        let transport = match scheme.to_lowercase().rsplit('+').next() {
            Some("http") => "http://",
            Some("https") => "https://",
            _ => "",
        };
        let host =
            if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() };
        let port = port.map(|port| format!(":{}", text(&port))).unwrap_or_default();
        format!("{transport}{host}{port}{path}")
    };
    info.insert(key, address.as_str().into());
    problems.extend(bessemer_hardware::check_address(prefix, info).err().map(|it| it.to_string()));
    address
}
