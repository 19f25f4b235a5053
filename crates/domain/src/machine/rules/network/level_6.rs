//! The checks of VLANs below feature level 7, which count only the target of each node's last move.
//! The checks remain so that a log of that level gives the same events.

use std::collections::{BTreeMap, BTreeSet};

use super::vlans::{USED_BEFORE, configured_vlans, tenant_settings};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::network::{Binding, Network, Placement, Switchport, parse_vlans};
use crate::model::node::Node;
use crate::model::site::settings::SHARED_VLANS;
use crate::model::{FeatureLevel, Problem, Reason};

/// Whether a system runs on one of the VLANs of a new site setting.
pub(super) fn refuses_site_vlans(state: &State, has: impl Fn(u16) -> bool) -> bool {
    state.feature_level < FeatureLevel::ISOLATES_TENANTS
        && tenant_vlans(state, None).any(|(vlan, _)| has(vlan))
}

/// The settings of all nodes but one, as they are applied or being applied.
fn placements(state: &State, except: Option<NodeId>) -> impl Iterator<Item = &Placement> {
    let others = state.attachments().filter(move |(id, _)| Some(*id) != except);
    others.filter_map(|(_, attachment)| attachment.latest())
}

/// The VLANs on which systems run, with their projects.
fn tenant_vlans(state: &State, except: Option<NodeId>) -> impl Iterator<Item = (u16, &str)> {
    let tenants = placements(state, except).filter(|it| it.network == Network::Tenant);
    tenants.filter_map(|it| it.usage.as_ref()).flat_map(|usage| {
        let vlans = usage.ports.values().flat_map(Switchport::vlans);
        vlans.map(|vlan| (vlan, usage.project.as_str()))
    })
}

fn placed_vlans(placement: &Placement) -> impl Iterator<Item = u16> {
    let settings = placement.bindings.iter().filter_map(|binding| match binding {
        Binding::Vlans { setting, .. } => Some(setting),
        Binding::ServicePort { .. } | Binding::Vif { .. } => None,
    });
    settings.flat_map(Switchport::vlans)
}

/// Checks that no system runs on the VLANs of a service or idle network.
pub(super) fn check_vacant(
    state: &State,
    node: &Node,
    placement: &Placement,
) -> Result<(), Problem> {
    let wanted: BTreeSet<_> = placed_vlans(placement).collect();
    match tenant_vlans(state, Some(node.id)).find(|(vlan, _)| wanted.contains(vlan)) {
        None => Ok(()),
        Some((vlan, _)) => {
            let network = placement.network;
            let message = format!(
                "the {network} network has VLAN {vlan}, on which a tenant's system runs; give it another"
            );
            Err(Problem { reason: Reason::NetworkOfAnother, message })
        }
    }
}

/// Checks that the VLANs on the node's ports are neither the site's nor another project's.
pub(super) fn check_tenant(state: &State, node: &Node) -> Result<(), Problem> {
    let mut settings = tenant_settings(state, node).into_iter();
    settings.try_for_each(|(address, setting)| check_tenant_port(state, node, &address, &setting))
}

/// [`check_tenant`] for the setting of one port.
pub(crate) fn check_tenant_port(
    state: &State,
    node: &Node,
    address: &str,
    setting: &Switchport,
) -> Result<(), Problem> {
    let tenant = state.user_of(node);
    let is_another = |project: &str| !tenant.is_empty() && !project.is_empty() && project != tenant;
    let shared = parse_vlans(state.site().value(SHARED_VLANS.name)).unwrap_or_default();
    let taken = tenant_vlans(state, Some(node.id)).filter(|(_, project)| is_another(project));
    let taken: BTreeSet<_> = taken.map(|(vlan, _)| vlan).collect();
    let reserved = reserved_vlans(state, node);
    let last = state.attachment(node.id).latest().and_then(|it| it.usage.as_ref());
    let is_unedited =
        last.is_some_and(|it| is_another(&it.project) && it.ports.get(address) == Some(setting));

    for vlan in setting.vlans() {
        let finding = if let Some(network) = reserved.get(&vlan) {
            format!("which is the {network} network; give the tenant another VLAN")
        } else if shared.contains(&vlan) {
            continue;
        } else if taken.contains(&vlan) {
            format!("which another project uses; give another VLAN, or add it to {SHARED_VLANS}")
        } else if is_unedited {
            USED_BEFORE.to_owned()
        } else {
            continue;
        };
        let message = format!("port {address} has VLAN {vlan}, {finding}");
        return Err(Problem { reason: Reason::NetworkOfAnother, message });
    }
    Ok(())
}

/// The idle and service VLANs of the node and of the site, and those that other nodes are on.
fn reserved_vlans(state: &State, node: &Node) -> BTreeMap<u16, Network> {
    let mut reserved = configured_vlans(state, node);
    for placement in placements(state, Some(node.id)).filter(|it| it.network != Network::Tenant) {
        for vlan in placed_vlans(placement) {
            reserved.entry(vlan).or_insert(placement.network);
        }
    }
    reserved
}
