//! The sweep rule: an item ends once its tenant has neither the node nor a deployment on it.
//!
//! Volume targets and the settings of ports are the operator's records. They stay, and the access
//! rule hides and refuses them.

use super::hand_over::{event, transfers};
use super::{Effects, Events, of_node};
use crate::allocation::decide::released;
use crate::bmc::{MANAGEMENT_LIMIT, ManagementChange};
use crate::deployment::decide::request::{IMAGE_KEYS, describes_node};
use crate::machine::{Event, State};
use crate::network::Network;
use crate::node::{Node, NodeSpec, ProvisionState, Trigger};
use crate::order::is_signed;
use crate::plan::PlanKind;
use crate::tenant::{Item, Party, Tenure};

/// The tenures whose items stay. `None` if the node has never had another.
fn remaining(state: &State, node: &Node) -> Option<Vec<Tenure>> {
    let current = Tenure::of(&node.spec);
    if current == Tenure::SITE && state.tenures(node).is_empty() {
        return None;
    }
    // An attempt that has left the system intact keeps nothing.
    let count = if state.has_failed_before_writing(node) { 1 } else { 2 };
    let items =
        state.deployments(node).take(count).flat_map(|id| [Item::Deployment(id), Item::System(id)]);
    let mut all: Vec<_> = items.flat_map(|it| state.label(node, &it).iter()).cloned().collect();
    // A lease can be undone until its lessee has replaced the deployment.
    all.extend(all.iter().any(|it| !it.has_tenant_of(&current)).then(|| current.of_owner()));
    all.extend((!current.is_lease()).then(|| current.prepared()));
    all.push(current);
    Some(all)
}

fn has_left(tenure: &Tenure, remaining: &[Tenure]) -> bool {
    !remaining.iter().any(|it| it.has_tenant_of(tenure))
}

/// Gives a deployment what it uses, and the next tenant the keys that describe the machine.
pub(super) fn pass_on(state: &State, node: &Node, effects: &Effects) -> Events {
    let Some(remaining) = remaining(state, node) else { return Vec::new() };
    let current = Tenure::of(&node.spec);
    let own = state.deployments(node).next();
    let tenure_of = |item: fn(_) -> Item| state.label(node, &item(own?)).iter().next().cloned();
    let is_placed = effects.transitions.contains(&(Trigger::Done, ProvisionState::Active))
        && node.plan.iter().any(|it| [PlanKind::Deploy, PlanKind::Adopt].contains(&it.kind))
        && node.spec.network_backend().is_some();
    let attachment = state.attachment(node.id);
    let is_connected =
        !attachment.is_stale && attachment.applied.iter().any(|it| it.network == Network::Tenant);
    // A disk that was chosen for a system that never came must not be used for another.
    let is_withdrawn = effects.changes_projects
        || state.has_failed_before_writing(node)
        || effects.transitions.iter().any(|it| it.0 == Trigger::Revert);
    let all = transfers(state, node, |item, from| {
        let is_prepared = item.can_be_prepared() && *from == current.prepared();
        let is_taken = match current.is_lease() {
            true => own.is_none() && item.is_of_system(),
            false => effects.starts_deployment,
        };
        if is_prepared && is_taken {
            return Some(current.clone());
        }
        // The site may use any tenant's VLAN, which stays that tenant's.
        if item.is_network() {
            let user = tenure_of(Item::System).filter(|it| it.tenant != Party::Site);
            return user.filter(|_| is_placed || is_connected);
        }
        let Item::InstanceInfo(key) = item else { return None };
        // An owner may have chosen a new image for a lessee that returns.
        let is_owners_image = || {
            *from == current.of_owner()
                && IMAGE_KEYS.contains(&key.as_str())
                && !node.spec.instance_info[key].as_str().is_some_and(is_signed)
        };
        let stays = match own {
            None => describes_node(node, key) && !from.is_lease(),
            Some(_) if is_withdrawn => key == "capabilities" || is_owners_image(),
            Some(_) => describes_node(node, key),
        };
        (stays && has_left(from, &remaining))
            .then(|| tenure_of(Item::Deployment).unwrap_or_else(|| current.clone()))
    });
    of_node(node, event(all))
}

pub(super) fn sweep(state: &State, node: &Node, effects: &Effects) -> Events {
    let Some(remaining) = remaining(state, node) else { return Vec::new() };
    let ends = |item| state.label(node, &item).iter().any(|it| has_left(it, &remaining));
    let mut spec = NodeSpec::clone(&node.spec);
    spec.instance_info.retain(|key, _| !ends(Item::InstanceInfo(key.clone())));
    spec.extra.retain(|key, _| !ends(Item::Extra(key.clone())));
    if ends(Item::InstanceName) {
        spec.instance_name.clear();
    }
    let mut events = Vec::new();
    if spec != *node.spec {
        events.push(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() });
    }
    if node.deployment.is_none() {
        let vifs = state.attachment(node.id).vifs.iter().map(|it| it.id.clone());
        let ended = vifs.filter(|id| ends(Item::Vif(id.clone())));
        events.extend(ended.map(|id| Event::VifDetached { id }));
        events.extend(detach_medium(state, node).filter(|_| effects.changes_projects));
    }
    let mut events = of_node(node, events);
    if ends(Item::Allocation) && state.has_foreign_allocation(node) {
        events.extend(released(node));
        // A later lease to the allocation's project is not that allocation's.
        let has_ended_lease =
            node.deployment.is_none() && state.tenures(node).automatic_lessee.is_some();
        events.extend(of_node(
            node,
            has_ended_lease.then_some(Event::AutomaticLesseeChanged { project: None }),
        ));
    }
    events
}

/// The medium of the owner or the site stays for a lessee. `provide` repeats a failed request.
fn detach_medium(state: &State, node: &Node) -> Option<Event> {
    let current = Tenure::of(&node.spec);
    let stays = |it: &Tenure| [&Party::Site, &current.owner, &current.tenant].contains(&&it.tenant);
    let ends = node.management.has_medium()
        && !state.label(node, &Item::MediumRequest).iter().all(stays)
        && !state.is_observe_only(&node.spec);
    let change = ManagementChange::VirtualMedia(None);
    ends.then(|| Event::ManagementRequested { change, until: state.now() + MANAGEMENT_LIMIT })
}
