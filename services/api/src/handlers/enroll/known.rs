//! Recognizes the machines that have a node already, also at another address.

use std::collections::HashMap;

use bessemer_domain::State;
use bessemer_domain::bmc::login;
use bessemer_domain::identity::{Likeness, SystemIdentity, likeness};
use bessemer_domain::network::port::{LinkKey, MacAddress};
use bessemer_domain::node::{HardwareType, Node, NodeSpec, ProvisionState};
use bessemer_proto::v1;
use bessemer_wire::spec::node_name_for;

use super::discover::{ADDRESS_KEY, SYSTEM_KEY};

/// The nodes of a site, as an enrollment looks for them.
pub(super) struct Known<'a> {
    pub(super) state: &'a State,
    /// Many BMCs of a model can have the same certificate.
    by_pin: HashMap<String, Vec<&'a Node>>,
}

impl<'a> Known<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        let mut by_pin = HashMap::<_, Vec<_>>::new();
        for node in state.nodes() {
            if let Some(pin) = login::pin(&node.spec) {
                by_pin.entry(pin).or_default().push(node);
            }
        }
        Self { state, by_pin }
    }

    fn with_pin(&self, spec: &NodeSpec) -> &[&'a Node] {
        login::pin(spec).and_then(|pin| self.by_pin.get(&pin)).map_or(&[], Vec::as_slice)
    }

    /// The node whose account `spec` is likely to name, before any login: the one with this serial
    /// number, the only one with this certificate, or else one at this address.
    pub(super) fn by_account(&self, spec: &NodeSpec, serial: Option<&str>) -> Option<&'a Node> {
        let wanted = SystemIdentity::new("", serial);
        let has_serial = |node: &Node| node.machine.identity.same_serial(&wanted);
        let may_be = |node: &&Node| {
            login::username(&node.spec) == login::username(spec) && has_serial(node) != Some(false)
        };
        let pinned = self.with_pin(spec);
        let certain = |node: &&Node| pinned.len() == 1 || has_serial(node) == Some(true);
        let by_pin = pinned.iter().copied().filter(certain).find(may_be);
        by_pin.or_else(|| self.state.nodes_on_controller_of(spec).find(may_be))
    }

    /// The node of a system that the BMC of `spec` has shown. Boards can share a UUID or a serial
    /// number, so two kinds of values must agree, and none may differ.
    pub(super) fn by_identity(&self, spec: &NodeSpec, system: &v1::BmcSystem) -> Option<&'a Node> {
        let state = self.state;
        let seen = identity_of(system);
        let addresses: Vec<MacAddress> =
            system.mac_addresses.iter().filter_map(|it| it.parse().ok()).collect();
        let is_machine = |node: &&Node| {
            let recorded = &node.machine.identity;
            let mut ports = state.ports().of(node.id).peekable();
            let same_card = (ports.peek().is_some() && !addresses.is_empty())
                .then(|| ports.any(|port| addresses.contains(&port.spec.address)));
            let same_pin = login::pin(spec).is_some_and(|pin| login::pin(&node.spec) == Some(pin));
            let agree =
                [recorded.same_uuid(&seen), recorded.same_serial(&seen), same_card, Some(same_pin)];
            node.spec.hardware_type().is_some_and(HardwareType::is_redfish)
                && likeness(recorded, &seen) != Likeness::Other
                && same_card != Some(false)
                && agree.iter().filter(|it| **it == Some(true)).count() >= 2
        };
        let by_uuid = seen.uuid_forms();
        let by_uuid = by_uuid.iter().flat_map(|uuid| state.nodes_by_system_uuid(uuid));
        let ports = addresses.iter().filter_map(|it| state.ports().find(&LinkKey::Address(*it)));
        let by_card = ports.filter_map(|port| state.node(port.spec.node));
        let found = by_uuid.chain(by_card).chain(self.with_pin(spec).iter().copied());
        let (new, older): (Vec<_>, Vec<_>) =
            found.filter(is_machine).partition(|node| is_placeholder(state, node));
        let found = if older.is_empty() { new } else { older };
        let first = *found.first()?;
        found.iter().all(|other| other.id == first.id).then_some(first)
    }
}

/// Whether the node was created for a BMC that demanded a new password and showed nothing, and has
/// only got that password since.
pub(super) fn is_placeholder(state: &State, node: &Node) -> bool {
    let info = &node.spec.driver_info;
    let address = info.get(ADDRESS_KEY).and_then(|it| it.as_str()).unwrap_or_default();
    state.login(node.id).rotation.is_some()
        && node.label() == node_name_for(address)
        && !info.contains_key(SYSTEM_KEY)
        && matches!(node.provision.state, ProvisionState::Enroll | ProvisionState::Manageable)
        && state.ports().of(node.id).next().is_none()
}

pub(super) fn identity_of(system: &v1::BmcSystem) -> SystemIdentity {
    SystemIdentity::new(&system.uuid, &system.serial_numbers)
}
