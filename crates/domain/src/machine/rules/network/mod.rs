//! Computes the switch settings for a node, and refuses those that are unsafe.

mod cables;
mod placement;
mod plan;
mod settings;
mod vlans;

pub(crate) use self::cables::{check_cables, checked_link};
pub(crate) use self::placement::{placement, tenant_bindings};
pub use self::plan::{check_deployment, check_plan};
pub(crate) use self::vlans::{check_site_vlan, check_tenant_port, idle_vlan};
