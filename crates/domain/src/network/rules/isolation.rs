//! The invariant of tenant networks: a VLAN or VIF has one project at a time, and no project has a
//! VLAN of the site. Every setting that may still be on a port counts.
//!
//! `decide` checks it on the state that a change leads to, and on the target of each move.

use std::collections::BTreeSet;
use std::fmt;

use super::placement::placement;
use super::vlans;
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::{Problem, Reason};
use crate::network::{Backend, Binding, Network, NetworkUser, Placement, Reset, Switchport};
use crate::node::{Node, ProvisionState};
use crate::site::settings::SHARED_VLANS;

/// A network that a port can be on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Segment {
    /// A VLAN of the switch service.
    Vlan(u16),
    /// A Neutron port, by its UUID.
    Vif(String),
}

/// A network of a node that has another user too.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Conflict {
    pub node: NodeId,
    /// The network.
    pub segment: Segment,
    /// The other user.
    pub other: NetworkUser,
    /// The site's network for which the node has the segment, unless it has it for a project.
    pub purpose: Option<Network>,
}

pub(super) type Claim = (Segment, NetworkUser);

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vlan(vlan) => write!(f, "VLAN {vlan}"),
            Self::Vif(id) => write!(f, "VIF {id}"),
        }
    }
}

/// A tenant reads this, so it names no other project. Events store the text.
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let segment = &self.segment;
        match (self.purpose, &self.other, segment) {
            (Some(network), ..) => write!(
                f,
                "the {network} network has {segment}, on which a tenant's system runs; give it \
                 another"
            ),
            (None, NetworkUser::Site(network), _) => write!(
                f,
                "a port has {segment}, which is the {network} network; give the tenant another VLAN"
            ),
            (None, NetworkUser::Project(_), Segment::Vlan(_)) => write!(
                f,
                "a port has {segment}, which another project uses; give another VLAN, or add it \
                 to {SHARED_VLANS}"
            ),
            (None, NetworkUser::Project(_), Segment::Vif(_)) => write!(
                f,
                "{segment} may still be bound for another project; wait until that node's ports \
                 have moved"
            ),
        }
    }
}

fn segments(binding: &Binding) -> Vec<Segment> {
    match binding {
        Binding::Vlans { setting, .. } => setting.vlans().map(Segment::Vlan).collect(),
        Binding::Vif { id, .. } => vec![Segment::Vif(id.clone())],
        Binding::ServicePort { .. } => Vec::new(),
    }
}

fn user_in(state: &State, node: &Node, placement: &Placement, binding: &Binding) -> NetworkUser {
    let Binding::Vlans { setting, .. } = binding else {
        return NetworkUser::Project(state.user_of(node).to_owned());
    };
    if placement.network != Network::Tenant {
        return NetworkUser::Site(placement.network);
    }
    tenant_of(placement, setting).unwrap_or(NetworkUser::Site(Network::Idle))
}

/// The project of a setting, if that is the tenant's.
fn tenant_of(placement: &Placement, setting: &Switchport) -> Option<NetworkUser> {
    let usage = placement.usage.as_ref().filter(|it| it.ports.values().any(|it| it == setting))?;
    Some(NetworkUser::Project(usage.project.clone()))
}

/// A move by version 0.2.0 has recorded no user.
fn user_of_reset(state: &State, node: &Node, reset: &Reset) -> Option<NetworkUser> {
    reset.user.clone().or_else(|| {
        let Binding::Vlans { setting, .. } = &reset.binding else { return None };
        tenant_of(state.attachment(node.id).latest()?, setting)
    })
}

/// Every setting that may be on the node's ports, with its user.
pub(crate) fn in_effect<'a>(
    state: &'a State,
    node: &'a Node,
) -> impl Iterator<Item = (&'a Binding, NetworkUser)> {
    let attachment = state.attachment(node.id);
    let placements =
        attachment.applied.iter().chain(attachment.pending.iter().map(|it| &it.target));
    let placed = placements.flat_map(move |placement| {
        placement.bindings.iter().map(move |it| (it, user_in(state, node, placement, it)))
    });
    let resets = attachment.pending.iter().flat_map(|it| &it.resets);
    placed.chain(resets.filter_map(move |it| Some((&it.binding, user_of_reset(state, node, it)?))))
}

fn claims<'a>(
    settings: impl Iterator<Item = (&'a Binding, NetworkUser)>,
) -> impl Iterator<Item = Claim> {
    settings.flat_map(|(binding, user)| {
        segments(binding).into_iter().map(move |segment| (segment, user.clone()))
    })
}

/// The networks that are in effect, and the VLANs to which a system returns from a service network.
pub(super) fn held_by<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = Claim> {
    let latest = state.attachment(node.id).latest().filter(|it| it.network != Network::Tenant);
    let usage = latest
        .and_then(|it| it.usage.as_ref())
        .filter(|usage| node.deployment.is_some() && usage.project == state.user_of(node));
    let vlans = usage.into_iter().flat_map(|it| it.ports.values()).flat_map(Switchport::vlans);
    let kept =
        vlans.map(|it| (Segment::Vlan(it), NetworkUser::Project(state.user_of(node).to_owned())));
    claims(in_effect(state, node)).chain(kept)
}

fn claims_of_target(state: &State, node: &Node, target: &Placement) -> BTreeSet<Claim> {
    claims(target.bindings.iter().map(|it| (it, user_in(state, node, target, it)))).collect()
}

/// The node's networks, and those to which its system is moved without a further order.
fn claims_of(state: &State, node: &Node) -> BTreeSet<Claim> {
    let attachment = state.attachment(node.id);
    let mut all: BTreeSet<_> = held_by(state, node).collect();
    let is_on_tenant_network = attachment.latest().is_some_and(|it| it.network == Network::Tenant)
        || [ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state);
    // After a restore, the next move checks the settings.
    let backend =
        node.spec.network_backend().filter(|_| is_on_tenant_network && !attachment.is_stale);
    if let Some(target) = backend.and_then(|it| placement(state, node, it, Network::Tenant).ok()) {
        all.extend(claims_of_target(state, node, &target));
    }
    all
}

/// Compares the claims of some nodes with the site's settings and with all other nodes.
fn conflicts_of(state: &State, claimed: &[(&Node, BTreeSet<Claim>)]) -> BTreeSet<Conflict> {
    let shared = vlans::shared_vlans(state);
    let mut conflicts = BTreeSet::new();
    for (node, claims) in claimed {
        let reserved = vlans::configured_vlans(state, node);
        for (segment, user) in claims {
            let vlan = if let Segment::Vlan(vlan) = segment { Some(vlan) } else { None };
            let is_shared = vlan.is_some_and(|it| shared.contains(it));
            let of_site = vlan.and_then(|it| reserved.get(it)).map(|it| NetworkUser::Site(*it));
            let of_nodes = state.indexes.networks.other_users(segment, node.id);
            let others = of_site.into_iter().chain(of_nodes.cloned());
            conflicts.extend(others.filter(|it| excludes(user, it, is_shared)).map(|other| {
                let purpose = if let NetworkUser::Site(it) = user { Some(*it) } else { None };
                Conflict { node: node.id, segment: segment.clone(), other, purpose }
            }));
        }
    }
    conflicts
}

fn excludes(one: &NetworkUser, other: &NetworkUser, is_shared: bool) -> bool {
    match (one, other) {
        (NetworkUser::Site(_), NetworkUser::Site(_)) => false,
        (NetworkUser::Project(one), NetworkUser::Project(other)) => {
            !is_shared && !one.is_empty() && !other.is_empty() && one != other
        }
        _ => true,
    }
}

/// The conflicts of these nodes. Needs the whole state.
#[must_use]
pub fn conflicts<'a>(state: &State, nodes: impl Iterator<Item = &'a Node>) -> BTreeSet<Conflict> {
    let claimed = nodes.map(|node| (node, claims_of(state, node)));
    conflicts_of(state, &claimed.filter(|it| !it.1.is_empty()).collect::<Vec<_>>())
}

/// Whether a change has given the node other networks, or other users for them.
pub(crate) fn has_other_claims(before: &State, after: &State, node: &Node) -> bool {
    before.node(node.id).is_none_or(|old| claims_of(before, old) != claims_of(after, node))
}

/// Checks the target of a move.
pub(super) fn check_target(state: &State, node: &Node, target: &Placement) -> Result<(), Problem> {
    let claimed = claims_of_target(state, node, target);
    // A backup does not record whose system runs, so the ports may name the next tenant's networks.
    let is_misplaced = state.attachment(node.id).is_stale
        && target.network == Network::Tenant
        && state.former_user(node).is_some()
        && !networks_of_system(state, node).is_subset(&segments_in_effect(state, node));
    let message = match conflicts_of(state, &[(node, claimed)]).first() {
        Some(conflict) => conflict.to_string(),
        None if is_misplaced => {
            "the backup has an earlier tenant's system on the machine; adopt the node if it runs \
             its present tenant's, or else undeploy it"
                .to_owned()
        }
        None => return Ok(()),
    };
    Err(Problem { reason: Reason::NetworkOfAnother, message })
}

/// Replaces the remedy for a left-over network, which cannot be changed under an earlier system.
pub(super) fn left_over(state: &State, node: &Node, mut problem: Problem) -> Problem {
    let is_replacing = node.deployment.is_some() && state.tenures(node).has_remains(node);
    let corrects_backup =
        node.provision.state == ProvisionState::Adopting && state.attachment(node.id).is_stale;
    if !corrects_backup && (is_replacing || state.former_user(node).is_some()) {
        "the node has an earlier tenant's system and networks; undeploy it first, or give the \
         node back to that project, or hand them to its tenant with `bessemer node set \
         --keep-system`"
            .clone_into(&mut problem.message);
    }
    problem
}

fn segments_in_effect(state: &State, node: &Node) -> BTreeSet<Segment> {
    in_effect(state, node).flat_map(|(binding, _)| segments(binding)).collect()
}

/// The networks that the node's ports and VIFs name for its system.
fn networks_of_system(state: &State, node: &Node) -> BTreeSet<Segment> {
    if node.spec.network_backend() == Some(Backend::SwitchService) {
        let settings = vlans::tenant_settings(state, node);
        return settings.values().flat_map(Switchport::vlans).map(Segment::Vlan).collect();
    }
    state.attachment(node.id).vifs.iter().map(|vif| Segment::Vif(vif.id.clone())).collect()
}

/// A network that a change gives to the system of a project that no longer has the node.
pub(crate) fn network_for_former_user(
    before: &State,
    after: &State,
    node: &Node,
) -> Option<Segment> {
    after.former_user(node).filter(|_| !after.attachment(node.id).is_stale)?;
    let old = before.node(node.id)?;
    let known = &networks_of_system(before, old) | &segments_in_effect(before, old);
    networks_of_system(after, node).into_iter().find(|it| !known.contains(it))
}

/// Whether a port may be on a network that reaches the conductors.
pub(crate) fn may_be_on_service_network(state: &State, node: &Node) -> bool {
    state.attachment(node.id).possible().any(|it| matches!(it.0, Binding::ServicePort { .. }))
        || in_effect(state, node).any(|it| matches!(it.1, NetworkUser::Site(it) if it.is_service()))
}
