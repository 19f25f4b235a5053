//! Computes the switch settings for a node, and refuses those that are unsafe.

mod cables;
pub(crate) mod index;
pub mod isolation;

mod placement;
mod plan;
mod settings;
mod vlans;

pub(crate) use self::cables::{check_cables, checked_link};
pub(crate) use self::placement::{check_new_system, check_placement, placement, tenant_bindings};
pub(crate) use self::plan::add_network_steps;
pub use self::plan::{check_deployment, check_plan};
pub use self::settings::{configured_network, service_networks, service_url};
pub(crate) use self::vlans::{check_site_vlan, idle_vlan, shared_vlans};
