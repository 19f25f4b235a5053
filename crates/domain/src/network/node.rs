//! A node's network interface and tenant.

use crate::model::Invalid;
use crate::model::json::text_of;
use crate::network::Backend;
use crate::node::{HardwareType, NodeSpec};

impl NodeSpec {
    /// The back end that moves the node's ports. `None` with the network interface `noop`.
    #[must_use]
    pub fn network_backend(&self) -> Option<Backend> {
        Backend::named(self.interfaces.get("network")?)
    }

    /// Whether the node's tenant is kept off the service networks.
    #[must_use]
    pub fn separates_tenants(&self) -> bool {
        self.network_backend().is_some_and(Backend::separates)
    }

    /// Whether the state of its ports is read back after a move.
    #[must_use]
    pub fn verifies_bindings(&self) -> bool {
        let asked = self.driver_info.get("fail_on_binding_failure").and_then(text_of);
        match self.network_backend() {
            Some(Backend::Neutron) => true,
            Some(Backend::Flat) => asked.is_some_and(|it| it.eq_ignore_ascii_case("true")),
            Some(Backend::SwitchService) | None => false,
        }
    }

    /// The project that uses the node: its lessee, or else its owner.
    #[must_use]
    pub fn tenant(&self) -> &str {
        if self.lessee.is_empty() { &self.owner } else { &self.lessee }
    }

    /// The projects that are neither owner nor lessee in `new`, and were one of them before.
    pub(crate) fn departed<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a str> {
        let projects = [self.owner.as_str(), self.lessee.as_str()].into_iter();
        projects.filter(|it| !["", &new.owner, &new.lessee].contains(it))
    }

    /// Tenant separation requires a machine that can be powered off.
    pub(crate) fn check_network_interface(&self) -> Result<(), Invalid> {
        let obstacle = if self.disable_power_off {
            "disable_power_off"
        } else if self.hardware_type() == Some(HardwareType::ManualManagement) {
            "hardware type `manual-management`"
        } else {
            return Ok(());
        };
        if !self.separates_tenants() {
            return Ok(());
        }
        let reason = format!(
            "powers the machine off before it moves its ports, which {obstacle} prevents; change \
             one of them"
        );
        Err(Invalid::new("spec.network_interface", self.interface("network"), reason))
    }
}
