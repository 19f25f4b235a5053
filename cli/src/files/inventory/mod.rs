//! Inventories: tables of machines, and the files of Ironic's other tools.

pub(crate) mod node;
mod table;

use bessemer_domain::node::HardwareType;
use bessemer_domain::port::MacAddress;
use bessemer_proto::v1::CreateNodeRequest;
use bessemer_wire::spec::node_name_for;
use serde_json::{Map, Value, json};

use self::node::is_empty;
use crate::files::input::yaml;

/// Values for the fields that the file omits.
#[derive(Debug, Default)]
pub(crate) struct Defaults {
    pub(crate) driver: String,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
}

/// The machines of a file in any of the formats, with their places in it.
pub(crate) fn entries(
    bytes: &[u8],
    extra: &[String],
    warnings: &mut Vec<String>,
) -> Result<Vec<(String, Value)>, String> {
    let document = bessemer_runtime::text::decode(bytes)
        .map_err(|error| error.to_string())
        .and_then(|text| yaml::parse::<Value>(&text));
    let numbered = |nodes: Vec<&Value>| {
        (1..).zip(nodes).map(|(number, node)| (format!("node {number}"), node.clone())).collect()
    };
    let list = |value: &'_ Value| -> Vec<Value> { value.as_array().cloned().unwrap_or_default() };
    let found: Vec<_> = match &document {
        Ok(Value::Array(nodes)) => numbered(nodes.iter().collect()),
        Ok(file) if file["nodes"].is_array() || file["chassis"].is_array() => {
            let chassis = list(&file["chassis"]);
            warnings.extend((!chassis.is_empty()).then(|| "the chassis are left out, but not their nodes".to_owned()));
            let nodes: Vec<_> = chassis.iter().chain([file]).flat_map(|holder| list(&holder["nodes"])).collect();
            numbered(nodes.iter().collect())
        }
        // Bifrost's map by name.
        Ok(Value::Object(nodes)) if !nodes.is_empty() && nodes.values().all(Value::is_object) => {
            let named = |(name, node): (&String, &Value)| {
                let mut node = node.clone();
                node["name"] = node.get("name").cloned().unwrap_or_else(|| name.as_str().into());
                (format!("node {name}"), node)
            };
            nodes.iter().map(named).collect()
        }
        _ => table::nodes(bytes, extra, warnings)?.ok_or_else(|| {
            let why = document.err().map(|reason| format!("; as JSON or YAML: {reason}")).unwrap_or_default();
            format!("it is neither an inventory nor a table with a header such as `name,bmc_address,username,password,mac`{why}")
        })?,
    };
    if found.is_empty() { Err("it has no machines".to_owned()) } else { Ok(found) }
}

/// `52:54:00:12:34:56` with any separators, `5254.0012.3456` or `525400123456`.
fn mac_address(given: &Value) -> Result<String, String> {
    let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
    let digits: Vec<_> = text.chars().filter(|it| !":-. ".contains(*it)).collect();
    let pairs: Vec<String> = digits.chunks(2).map(String::from_iter).collect();
    let parsed = pairs
        .join(":")
        .parse::<MacAddress>()
        .ok()
        .filter(|_| digits.iter().all(char::is_ascii_hexdigit));
    parsed.map(|it| it.to_string()).ok_or_else(|| format!("`{text}` is not a MAC address"))
}

/// Moves instackenv.json's keys, which rows of tables have too, to Ironic's.
fn from_instackenv(node: &mut Map<String, Value>, defaults: &Defaults) {
    let mut take = |key: &str| node.remove(key).filter(|value| !is_empty(value));
    let address = take("pm_addr")
        .map(|address| address.as_str().map_or_else(|| address.to_string(), str::to_owned))
        .unwrap_or_default();
    let (scheme, rest) = address.split_once("://").unwrap_or(("", &address));
    let named = take("pm_type")
        .or_else(|| take("driver"))
        .and_then(|name| name.as_str().map(str::to_owned));
    let driver = named.unwrap_or_else(|| {
        if scheme.is_empty() { defaults.driver.clone() } else { scheme.to_owned() }
    });
    let driver = match driver.as_str() {
        name if name.contains("ipmi") => "ipmi",
        name if name.contains("redfish")
            || name.contains("virtualmedia")
            || name.starts_with("http") =>
        {
            "redfish"
        }
        name => name,
    };
    let prefix = if driver == "ipmi" { "ipmi" } else { "redfish" };
    let transport =
        if scheme.ends_with("http") && !scheme.ends_with("uefihttp") { "http://" } else { "" };
    let mut address = if prefix == "ipmi" { rest.to_owned() } else { format!("{transport}{rest}") };
    let mut port = take("pm_port");
    if let Some(port) = port.take_if(|_| prefix == "redfish") {
        address = format!("{address}:{}", port.to_string().trim_matches('"'));
    }
    let keys = [
        ("address", Some(address.into()).filter(|it| !is_empty(it))),
        ("port", port),
        ("username", take("pm_user")),
        ("password", take("pm_password")),
        ("system_id", take("pm_system_id")),
    ];
    let mut info: Map<_, _> = keys
        .into_iter()
        .filter_map(|(key, value)| Some((format!("{prefix}_{key}"), value?)))
        .collect();
    info.extend(take("redfish_verify_ca").map(|value| ("redfish_verify_ca".to_owned(), value)));
    let renamed = [
        ("cpu", "cpus"),
        ("memory", "memory_mb"),
        ("disk", "local_gb"),
        ("arch", "cpu_arch"),
        ("capabilities", "capabilities"),
        ("root_device", "root_device"),
    ];
    let properties: Map<_, _> =
        renamed.into_iter().filter_map(|(from, to)| Some((to.to_owned(), take(from)?))).collect();
    node.extend([("driver".to_owned(), driver.into()), ("driver_info".to_owned(), info.into())]);
    node.entry("properties").or_insert(properties.into());
}

/// One machine as a request. What does not carry over is added to `lost`.
pub(crate) fn request(
    entry: Value,
    defaults: &Defaults,
    lost: &mut Vec<String>,
) -> Result<CreateNodeRequest, String> {
    let Value::Object(mut node) = entry else { return Err("it is not a map of keys".to_owned()) };
    if !node.contains_key("driver_info") {
        from_instackenv(&mut node, defaults);
    }
    let mut problems = Vec::new();
    let port_addresses = take_ports(&mut node, &mut problems, lost);
    let mut info = node.get("driver_info").and_then(Value::as_object).cloned().unwrap_or_default();
    // Older Bifrost inventories group the keys.
    for group in ["power", "console", "management", "deploy"] {
        let keys =
            info.remove(group).and_then(|keys| keys.as_object().cloned()).unwrap_or_default();
        info.extend(keys);
    }
    let by_keys = if info.contains_key("ipmi_address") { "ipmi" } else { &defaults.driver };
    let driver = node
        .entry("driver")
        .or_insert_with(|| by_keys.into())
        .as_str()
        .unwrap_or_default()
        .to_owned();
    let mut address = String::new();
    if let Some(prefix) = HardwareType::named(&driver).and_then(HardwareType::key_prefix) {
        for (key, default) in [("username", &defaults.username), ("password", &defaults.password)] {
            let key = format!("{prefix}_{key}");
            let given = info
                .get(&key)
                .filter(|it| !is_empty(it))
                .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
            info.extend(given.or_else(|| default.clone()).map(|value| (key, value.into())));
        }
        info.get(&format!("{prefix}_address"))
            .and_then(Value::as_str)
            .unwrap_or_default()
            .clone_into(&mut address);
        problems.extend(check_bmc(prefix, &info).err());
    }
    node.insert("driver_info".to_owned(), info.into());
    let mut text = |key: &str| node.remove(key).and_then(|value| value.as_str().map(str::to_owned));
    let (id, name) =
        (text("uuid").unwrap_or_default(), text("name").unwrap_or_else(|| node_name_for(&address)));
    problems.extend(
        bessemer_wire::spec::name_from_proto(&name).err().map(|invalid| invalid.to_string()),
    );
    problems.extend(
        (!id.is_empty() && id.parse::<uuid::Uuid>().is_err())
            .then(|| format!("uuid `{id}` is not a UUID")),
    );
    let is_known = |key: &str| {
        key == "driver"
            || key.ends_with("_interface")
            || node::SAME.contains(&key)
            || node::OPTIONAL.contains(&key)
    };
    lost.extend(
        node.iter()
            .filter(|(key, value)| !is_known(key) && !is_empty(value))
            .map(|(key, _)| key.clone()),
    );
    let spec = node::spec(&json!(node), lost).map_err(|problem| problems.push(problem)).ok();
    if problems.is_empty() {
        Ok(CreateNodeRequest { command_id: String::new(), id, name, spec, port_addresses })
    } else {
        Err(problems.join("; "))
    }
}

/// The MAC addresses under the keys that the formats have for them.
fn take_ports(
    node: &mut Map<String, Value>,
    problems: &mut Vec<String>,
    lost: &mut Vec<String>,
) -> Vec<String> {
    let listed = ["mac", "ports", "nics"]
        .into_iter()
        .filter_map(|key| node.remove(key))
        .flat_map(|value| value.as_array().cloned().unwrap_or_else(|| vec![value]));
    let mut port_addresses = Vec::new();
    for port in listed.filter(|port| !is_empty(port)) {
        lost.extend(
            port.as_object()
                .into_iter()
                .flatten()
                .filter(|(key, _)| !["address", "mac"].contains(&key.as_str()))
                .map(|(key, _)| format!("{key} of a port")),
        );
        match mac_address(port.get("address").or_else(|| port.get("mac")).unwrap_or(&port)) {
            Ok(address) if port_addresses.contains(&address) => {}
            Ok(address) => port_addresses.push(address),
            Err(problem) => problems.push(problem),
        }
    }
    port_addresses
}

fn check_bmc(prefix: &str, info: &Map<String, Value>) -> Result<(), String> {
    let address = info
        .get(&format!("{prefix}_address"))
        .and_then(Value::as_str)
        .ok_or("it has no BMC address")?;
    let host = address.rsplit("://").next().unwrap_or(address);
    if host.contains(char::is_whitespace)
        || (host.bytes().all(|it| it.is_ascii_digit() || it == b'.')
            && host.parse::<std::net::Ipv4Addr>().is_err())
    {
        return Err(format!("`{address}` is not the address of a BMC"));
    }
    if info.contains_key(&format!("{prefix}_username"))
        && !info.contains_key(&format!("{prefix}_password"))
    {
        return Err(
            "it has a user name and no password; --password-file gives one to all such machines"
                .to_owned(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Name, driver, `driver_info` and MAC addresses of each machine, or its place and problem.
    fn read(bytes: &[u8]) -> Vec<Value> {
        let defaults = Defaults { driver: "redfish".to_owned(), ..Defaults::default() };
        let one = |(place, entry)| match request(entry, &defaults, &mut Vec::new()) {
            Ok(new) => {
                let new = crate::output::json(&new);
                json!([
                    new["name"],
                    new["spec"]["driver"],
                    new["spec"]["driver_info"],
                    new["port_addresses"]
                ])
            }
            Err(problem) => format!("{place}: {problem}").into(),
        };
        entries(bytes, &[], &mut Vec::new()).unwrap().into_iter().map(one).collect()
    }

    fn expected(driver: &str, password: &str) -> Value {
        let info: Map<_, _> =
            [("address", "10.0.7.1"), ("username", "root"), ("password", password)]
                .into_iter()
                .map(|(key, value)| (format!("{driver}_{key}"), value.into()))
                .collect();
        json!(["n1", driver, info, ["52:54:00:ab:00:01"]])
    }

    #[test]
    fn tables_are_read_as_spreadsheets_save_them() {
        let utf16: Vec<_> = "\u{feff}Server\tiLO\tLogin\tPassword\tMAC 1\r\nn1\t10.0.7.1\troot\té;1\t525400AB0001\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [
            "hostname,bmc_ip,bmc_username,bmc_password,mac\nn1,10.0.7.1,root,é;1,52:54:00:ab:00:01\n".as_bytes(),
            b"sep=;\r\nRack 7, delivery\r\n\r\nHost name;Management IP;iDRAC9 IP;iDRAC MAC;User;Password;PXE MAC\r\nn1;10.1.0.1;10.0.7.1;x;root;\"\xe9;1\";5254.00ab.0001\r\n;;;;;;\r\n",
            &utf16,
        ] {
            assert_eq!(read(file), [expected("redfish", "é;1")]);
        }
    }

    #[test]
    fn inventories_are_read() {
        for file in [
            r#"{"nodes": [{"name": "n1", "pm_type": "pxe_ipmitool", "pm_addr": "10.0.7.1", "pm_user": "root", "pm_password": 1234, "mac": ["52-54-00-AB-00-01"], "cpu": "4"}]}"#,
            "n1:\n  driver: ipmi\n  nics: [{mac: '52:54:00:ab:00:01'}]\n  driver_info:\n    power: {ipmi_address: 10.0.7.1, ipmi_username: root, ipmi_password: 1234}",
            "chassis:\n- nodes:\n  - {name: n1, driver: ipmi, ports: [{address: '52:54:00:ab:00:01'}], driver_info: {ipmi_address: 10.0.7.1, ipmi_username: root, ipmi_password: '1234'}}",
        ] {
            assert_eq!(read(file.as_bytes()), [expected("ipmi", "1234")]);
        }
    }

    #[test]
    fn every_bad_row_is_named_with_all_its_problems() {
        let found =
            read(b"name,bmc,mac,driver\n\na,10.0.7.300,5.254E+11,\nb,,,\nc,10.0.7.1,,ilo\n");
        assert_eq!(
            found[0],
            "row 3: `5.254E+11` is not a MAC address; `10.0.7.300` is not the address of a BMC"
        );
        assert_eq!(found[1], "row 4: it has no BMC address");
        assert!(
            found[2].as_str().unwrap().starts_with("row 5: driver `ilo` is not one of"),
            "{}",
            found[2]
        );
    }
}
