//! Turns one entry of an inventory into a request.

use std::collections::BTreeMap;

use bessemer_domain::Invalid;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::network::port::MacAddress;
use bessemer_proto::v1::{CreateNodeRequest, PortSpec};
use bessemer_wire::spec::{name_from_proto, node_name_for};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::node::{self, RecordError, is_empty, text};
use super::{Options, bmc, foreign};
use crate::files::input::boolean;

/// Keys of instackenv.json, and their names in `properties`.
const PROPERTIES: [(&str, &str); 6] = [
    ("cpu", "cpus"),
    ("memory", "memory_mb"),
    ("disk", "local_gb"),
    ("arch", "cpu_arch"),
    ("capabilities", "capabilities"),
    ("root_device", "root_device"),
];

/// The fields of a port that carry over.
const PORT_FIELDS: [&str; 8] = [
    "pxe_enabled",
    "physical_network",
    "local_link_connection",
    "extra",
    "description",
    "is_smartnic",
    "vendor",
    "category",
];

/// An entry as it is enrolled.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) request: CreateNodeRequest,
    /// The ports that have more than an address.
    pub(crate) ports: Vec<PortSpec>,
    /// The fields that are left out.
    pub(crate) lost: Vec<String>,
    /// The errors that prevent its enrollment.
    pub(crate) problems: Vec<String>,
}

pub(crate) fn machine(entry: Value, options: &Options) -> Machine {
    let mut machine = Machine::default();
    let Value::Object(entry) = entry else {
        machine.problems.push("it is not a map of keys".to_owned());
        return machine;
    };
    let mut node = foreign::translate(entry, &mut machine.lost, &mut machine.problems);
    machine.take_ports(&mut node);
    let Machine { request, lost, problems, .. } = &mut machine;
    let address = bmc::complete(&mut node, options, lost, problems);
    move_properties(&mut node, problems);

    let mut take = |key: &str| node.remove(key).filter(|it| !is_empty(it)).as_ref().map(text);
    request.id = take("uuid").unwrap_or_default();
    request.name = take("name").unwrap_or_else(|| node_name_for(&address));
    problems.extend(name_from_proto(&request.name).err().map(|invalid| invalid.to_string()));
    if !request.id.is_empty() && request.id.parse::<Uuid>().is_err() {
        problems.push(format!("uuid `{}` is not a UUID", request.id));
    }
    let is_known = |key: &str, value: &Value| {
        key == "driver"
            || (key.ends_with("_interface") && value.is_string())
            || node::SAME.contains(&key)
            || node::OPTIONAL.contains(&key)
    };
    for (key, _) in node.iter().filter(|(key, value)| !is_known(key, value) && !is_empty(value)) {
        match bessemer_domain::node::safety_key_like(key) {
            Some(right) => problems.push(format!("`{key}` has no effect; use {right} instead")),
            None => lost.push(key.clone()),
        }
    }
    request.spec =
        node::spec(&node.into(), lost).map_err(|problem| problems.push(problem.to_string())).ok();
    machine
}

fn move_properties(node: &mut Map<String, Value>, problems: &mut Vec<String>) {
    let mut properties =
        node.remove("properties").filter(|it| !is_empty(it)).unwrap_or_else(|| json!({}));
    for (from, to) in PROPERTIES {
        let Some(properties) = properties.as_object_mut() else { break };
        let Some(value) = node.remove(from).filter(|it| !is_empty(it)) else { continue };
        // MAAS has `amd64/generic`.
        let value = match value.as_str().and_then(|it| it.split('/').next()) {
            Some("amd64") => "x86_64".into(),
            Some("arm64") => "aarch64".into(),
            _ => value,
        };
        if text(&value) != text(properties.entry(to).or_insert(value)) {
            problems.push(format!("{from} and properties.{to} differ; remove one"));
        }
    }
    node.insert("properties".to_owned(), properties);
}

impl Machine {
    fn take_ports(&mut self, node: &mut Map<String, Value>) {
        let lists = ["mac", "ports", "nics"].into_iter().filter_map(|key| node.remove(key));
        let ports =
            lists.flat_map(|value| value.as_array().cloned().unwrap_or_else(|| vec![value]));
        for port in ports.filter(|port| !is_empty(port)) {
            let given = text(port.get("address").or_else(|| port.get("mac")).unwrap_or(&port));
            let is_one = given.parse::<MacAddress>().is_ok();
            for word in
                given.split(|it| !is_one && ",; \n".contains(it)).filter(|it| !it.is_empty())
            {
                let Ok(address) = word.parse::<MacAddress>().map(|it| it.to_string()) else {
                    self.problems.push(format!("`{word}` is not a MAC address"));
                    continue;
                };
                self.add_port_fields(&address, &port);
                if !self.request.port_addresses.contains(&address) {
                    self.request.port_addresses.push(address);
                }
            }
        }
    }

    fn add_port_fields(&mut self, address: &str, port: &Value) {
        let mut kept = json!({});
        let mut spec = None;
        for (key, value) in port.as_object().into_iter().flatten() {
            if ["address", "mac"].contains(&key.as_str()) || is_empty(value) {
                continue;
            }
            if !PORT_FIELDS.contains(&key.as_str()) {
                self.lost.push(format!("{key} of a port"));
                continue;
            }
            let flag =
                boolean(value).filter(|_| ["pxe_enabled", "is_smartnic"].contains(&key.as_str()));
            kept[key] = flag.map_or_else(|| value.clone(), Value::from);
            let checked = node::message(&kept, &PORT_FIELDS).and_then(|fields| {
                let spec = PortSpec { address: address.to_owned(), ..fields };
                bessemer_wire::port::spec_from_proto(NodeId::new(Uuid::nil()), &spec)
                    .map_err(|it| RecordError::Field(Invalid { value: String::new(), ..it }))?;
                Ok(spec)
            });
            match checked {
                Ok(with) => spec = Some(with),
                Err(reason) => {
                    kept[key].take();
                    self.lost.push(format!("{key} of a port ({reason})"));
                }
            }
        }
        self.ports.extend(spec);
    }
}

/// One line for all fields that the same machines lose.
pub(crate) fn left_out(machines: &[(String, Machine)]) -> impl Iterator<Item = String> {
    let mut places = BTreeMap::<&str, Vec<&str>>::new();
    for (place, machine) in machines {
        machine.lost.iter().for_each(|field| places.entry(field).or_default().push(place));
    }
    let mut fields = BTreeMap::<String, Vec<&str>>::new();
    for (field, mut places) in places {
        places.dedup();
        let more = if places.len() > 1 {
            format!(" and {} more", places.len() - 1)
        } else {
            String::new()
        };
        fields.entry(format!("{}{more}", places[0])).or_default().push(field);
    }
    fields.into_iter().map(|(places, fields)| format!("{places}: left out: {}", fields.join(", ")))
}
