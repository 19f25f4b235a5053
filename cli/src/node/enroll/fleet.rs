//! The nodes that exist, compared with those that are to be enrolled.

use std::collections::BTreeMap;
use std::time::Instant;

use bessemer_proto::v1::{CreateNodeRequest, ListPortsRequest, Node, NodeFilter, NodeVerbRequest};
use prost_types::value::Kind;

use crate::failure::Failure;
use crate::node::fan_out::{Show, poll_interval, report, together};
use crate::node::verdict::Goal;
use crate::node::wait::follow;
use crate::node::{label, query, state};
use crate::session::Session;

/// The cluster's nodes by what must be unique.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    nodes: Vec<Node>,
    /// For each name and MAC address in words, the node that has it.
    owners: BTreeMap<String, String>,
    machines: Vec<(Machine, String)>,
}

/// A machine as a spec reaches it.
#[derive(Debug, Clone)]
struct Machine {
    /// Without scheme, path and default port.
    host: String,
    /// The system at the BMC; empty if it has only one.
    system: String,
}

impl Machine {
    fn of(spec: Option<&bessemer_proto::v1::NodeSpec>) -> Option<Self> {
        let info = &spec?.driver_info.as_ref()?.fields;
        let text = |key: &str| match &info.get(key)?.kind {
            Some(Kind::StringValue(text)) => Some(text.to_ascii_lowercase()),
            Some(Kind::NumberValue(number)) => Some(number.to_string()),
            _ => None,
        };
        let with_port = |host: String| {
            text("ipmi_port")
                .filter(|port| port != "623")
                .map_or_else(|| host.clone(), |port| format!("{host}:{port}"))
        };
        let address = text("redfish_address").or_else(|| text("ipmi_address").map(with_port))?;
        let address = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
        let (host, path) = address.split_once('/').unwrap_or((address, ""));
        let system = text("redfish_system_id")
            .filter(|path| path.trim_end_matches('/').contains("systems/"))
            .or_else(|| text("ipmi_target_address"))
            .or_else(|| path.contains("systems/").then(|| path.to_owned()));
        let system = system
            .unwrap_or_default()
            .trim_end_matches('/')
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_owned();
        Some(Self { host: host.trim_end_matches(":443").to_owned(), system })
    }

    fn may_be(&self, other: &Self) -> bool {
        self.host == other.host
            && (self.system == other.system || self.system.is_empty() || other.system.is_empty())
    }
}

impl Fleet {
    pub(crate) async fn read(session: &Session) -> Result<Self, Failure> {
        let nodes = query::all(session, &NodeFilter::default()).await?;
        let mut owners = BTreeMap::new();
        let mut labels = BTreeMap::new();
        for node in &nodes {
            owners.insert(format!("name {}", label(node)), label(node).to_owned());
            labels.insert(node.metadata.clone().unwrap_or_default().id, label(node));
        }
        let page = async |page_token| {
            let page = session
                .client
                .list_ports(ListPortsRequest { page_size: 1000, page_token, ..Default::default() })
                .await?;
            Ok((page.ports, page.next_page_token))
        };
        for port in crate::session::pages(page).await?.into_iter().filter_map(|port| port.spec) {
            owners.insert(
                format!("MAC address {}", port.address),
                labels
                    .get(&port.node_id)
                    .map_or_else(|| port.node_id.clone(), |it| (*it).to_owned()),
            );
        }
        let machines = nodes
            .iter()
            .filter_map(|node| Some((Machine::of(node.spec.as_ref())?, label(node).to_owned())))
            .collect();
        Ok(Self { nodes, owners, machines })
    }

    fn owner_of(&self, machine: &Machine) -> Option<&String> {
        self.machines.iter().find(|(known, _)| known.may_be(machine)).map(|(_, owner)| owner)
    }

    /// The node that exists for this machine's BMC or, if it has none, under its name.
    pub(crate) fn existing(&self, new: &CreateNodeRequest) -> Option<&Node> {
        let owner = Machine::of(new.spec.as_ref())
            .map_or(Some(&new.name), |machine| self.owner_of(&machine))?;
        self.nodes.iter().find(|node| label(node) == owner)
    }

    /// Reserves the name, BMC and MAC addresses of a new node.
    ///
    /// # Errors
    /// Reserves the identifiers of a new node. The error names one that another node already uses.
    pub(crate) fn reserve(&mut self, new: &CreateNodeRequest) -> Result<(), String> {
        let addresses = new.port_addresses.iter().map(|address| format!("MAC address {address}"));
        let keys: Vec<_> = addresses.chain([format!("name {}", new.name)]).collect();
        let machine = Machine::of(new.spec.as_ref());
        if let Some((machine, owner)) =
            machine.as_ref().and_then(|machine| Some((machine, self.owner_of(machine)?)))
        {
            return Err(format!("BMC {} belongs to node {owner} already", machine.host));
        }
        if let Some((key, owner)) = keys.iter().find_map(|key| self.owners.get_key_value(key)) {
            return Err(format!("{key} belongs to node {owner} already"));
        }
        self.machines.extend(machine.map(|machine| (machine, new.name.clone())));
        self.owners.extend(keys.into_iter().map(|key| (key, new.name.clone())));
        Ok(())
    }

    /// Creates the nodes that do not exist, verifies those in `enroll` if asked to, and prints them all. `failures` are reported with them.
    pub(crate) async fn enrol(
        &self,
        session: &Session,
        wanted: &[CreateNodeRequest],
        manage: bool,
        failures: Vec<(String, Failure)>,
    ) -> Result<(), Failure> {
        let (began, requests) = (Instant::now(), tokio::sync::Semaphore::new(16));
        let one = async |name: &str, show: Show<'_>| {
            let permit = requests.acquire().await;
            let new = wanted.iter().find(|new| new.name == name).cloned().unwrap_or_default();
            let node = match self.existing(&new) {
                Some(node) => node.clone(),
                None => session.client.create_node(new).await?,
            };
            if !manage || state(&node) != "enroll" {
                return Ok(node);
            }
            let node = session
                .client
                .manage_node(NodeVerbRequest {
                    node: label(&node).to_owned(),
                    ..Default::default()
                })
                .await?;
            drop(permit);
            follow(
                session,
                node,
                &Goal::State("manageable"),
                None,
                poll_interval(wanted.len()),
                show,
            )
            .await
        };
        let mut outcomes =
            together(&wanted.iter().map(|new| new.name.clone()).collect::<Vec<_>>(), one).await;
        outcomes.extend(failures.into_iter().map(|(name, failure)| (name, Err(failure))));
        report(session, outcomes, began.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_machine_is_recognised_in_every_spelling() {
        let machine = |info: serde_json::Value| {
            let driver_info = info.as_object().map(crate::arguments::to_struct);
            Machine::of(Some(&bessemer_proto::v1::NodeSpec { driver_info, ..Default::default() }))
                .unwrap()
        };
        let found = machine(
            serde_json::json!({"redfish_address": "10.0.7.1", "redfish_system_id": "/redfish/v1/Systems/1"}),
        );
        for (key, address, is_same) in [
            ("redfish_address", "https://10.0.7.1:443/redfish/v1/", true),
            ("ipmi_address", "10.0.7.1", true),
            ("redfish_address", "10.0.7.1/redfish/v1/Systems/2", false),
            ("redfish_address", "10.0.7.1:8443", false),
        ] {
            assert_eq!(
                found.may_be(&machine(serde_json::json!({key: address}))),
                is_same,
                "{address}"
            );
        }
    }
}
