//! The name and the network that a deployment gets from its node's place in a group.

use std::net::IpAddr;

use serde_json::{Value, json};

use crate::allocation::{AddressRange, Allocation, Member};
use crate::deployment::DeploymentSpec;
use crate::machine::State;
use crate::model::Invalid;
use crate::network::port::Port;
use crate::node::Node;

/// The properties of a port group that cloud-init passes to the bond.
const BOND_OPTIONS: [&str; 3] = ["miimon", "xmit_hash_policy", "lacp_rate"];

impl State {
    /// The allocation that puts the node into a group: its own, or the one that has moved to a spare
    /// while the node keeps that tenant's system.
    pub(crate) fn place_in_group(&self, node: &Node) -> Option<&Allocation> {
        if let Some(id) = node.allocation {
            return self.allocation(id);
        }
        let moved = self.allocation(node.deployment.as_ref()?.member.as_ref()?.allocation?)?;
        (moved.spec.owner.is_empty() || moved.spec.owner == node.spec.tenant()).then_some(moved)
    }

    /// The replaced node whose system has the address that this node is to get.
    pub(crate) fn rival_for_address(&self, node: &Node) -> Option<(&Node, IpAddr)> {
        let allocation = self.allocation(node.allocation?)?;
        let old = self.node(allocation.moved_from?)?;
        let address = old.deployment.as_ref()?.member.as_ref()?.address?;
        (allocation.membership.as_ref()?.address == Some(address)).then_some((old, address))
    }

    /// What the node's next deployment gets. A rebuild keeps the name of a system that was deployed
    /// as no member.
    pub(crate) fn member_of(&self, node: &Node) -> Option<Member> {
        let allocation = self.place_in_group(node)?;
        let membership = allocation.membership.as_ref()?;
        if node.deployment.as_ref().is_some_and(|it| it.member.is_none() && !node.is_staging()) {
            return None;
        }
        let document = |(range, address): (&AddressRange, _)| {
            range.network_data(address, &self.links_for(node, range)?).as_object().cloned()
        };
        let name = allocation.spec.name.as_ref().map(ToString::to_string);
        Some(Member {
            allocation: Some(allocation.id),
            // A single allocation has its group's name, which is that of a job and not of a host.
            host_name: name.filter(|name| *name != membership.group),
            address: membership.address,
            network_data: membership.addresses.as_ref().zip(membership.address).and_then(document),
        })
    }

    /// Gives the deployment of a member with an address the config drive that carries it.
    pub(crate) fn add_drive_for_address(
        &self,
        node: &Node,
        spec: &mut DeploymentSpec,
    ) -> Result<(), Invalid> {
        match self.member_of(node) {
            Some(Member { address: Some(address), network_data: None, .. }) => {
                let reason = format!("has no port for its address {address}; add one");
                Err(Invalid::new("node", &node.label(), reason))
            }
            Some(Member { address: Some(_), .. })
                if spec.uses_disks() && spec.installs_system() =>
            {
                spec.config_drive.get_or_insert_default();
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The links that lead to an address of the range, of which the last gets it. That is a port
    /// group if the node has one, and otherwise a port with a carrier that boots the agent.
    pub(crate) fn links_for(&self, node: &Node, range: &AddressRange) -> Option<Vec<Value>> {
        let has_carrier = |port: &Port| {
            let mut interfaces = node.inventory.iter().flat_map(|it| &it.interfaces);
            interfaces.any(|it| it.has_carrier && it.mac_address.parse() == Ok(port.spec.address))
        };
        let wanted = &range.physical_network;
        let ports = self.ports().of(node.id);
        let mut ports = Vec::from_iter(
            ports.filter(|port| wanted.is_empty() || port.spec.physical_network == *wanted),
        );
        ports.sort_by_key(|port| {
            let spec = &port.spec;
            (spec.portgroup.is_none(), !has_carrier(port), !spec.pxe_enabled, spec.address)
        });
        let chosen = *ports.first()?;
        let link = |(index, port): (usize, &Port)| json!({"id": format!("port{index}"), "type": "phy", "ethernet_mac_address": port.spec.address});
        let Some(group) = chosen.spec.portgroup.and_then(|id| self.portgroups.get(id)) else {
            return Some(vec![link((0, chosen))]);
        };
        ports.retain(|port| port.spec.portgroup == Some(group.id));
        let mut links = Vec::from_iter(ports.into_iter().enumerate().map(link));
        let mut bond = json!({
            "id": "bond0",
            "type": "bond",
            "bond_links": Vec::from_iter(links.iter().map(|link| &link["id"])),
            "bond_mode": group.spec.mode,
            "bond_miimon": 100,
            "ethernet_mac_address": group.spec.address.unwrap_or(chosen.spec.address),
        });
        for (key, value) in &group.spec.properties {
            let name = key.trim_start_matches("bond_");
            if BOND_OPTIONS.contains(&name) {
                bond[format!("bond_{name}")] = value.clone();
            }
        }
        links.push(bond);
        Some(links)
    }
}
