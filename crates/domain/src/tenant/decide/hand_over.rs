//! The hand-over rule: the items that go with a change of owner or lessee.
//!
//! | change | the new tenure gets |
//! |---|---|
//! | a new owner during a lease | all of the lessee's |
//! | a first owner | the site's deployment, and what was prepared |
//! | a lease of a node that had none | the owner's system and networks, or what was prepared |
//! | any other | nothing |
//! | an explicit hand-over | all that the replaced owner or lessee had |
//!
//! A lease gets nothing if the node's allocation or instance names a third project, and no system
//! if the disks hold a third project's data.

use std::collections::{BTreeMap, BTreeSet};

use super::{Events, of_node};
use crate::allocation::AllocationSpec;
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::Invalid;
use crate::model::ids::{CommandId, NodeId};
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::tenant::rules::erasure::awaits_erasure;
use crate::tenant::{Item, Party, Tenure, Transfer};

/// The transfers that give each tenure of each item to its `heir`. The data on the disks goes with
/// the system that has them.
pub(super) fn transfers(
    state: &State,
    node: &Node,
    heir: impl Fn(&Item, &Tenure) -> Option<Tenure>,
) -> Vec<Transfer> {
    transfers_with(state, node, true, heir)
}

/// The tenure that a system serves, with or without regard to the node's allocation.
fn served(state: &State, node: &Node, system: &Tenure, by_allocation: bool) -> Tenure {
    match by_allocation {
        true => state.served(node, system),
        false => state.served(&Node { allocation: None, ..node.clone() }, system),
    }
}

/// [`transfers`], after which the allocation's project may no longer have the allocation.
fn transfers_with(
    state: &State,
    node: &Node,
    keeps_allocation: bool,
    heir: impl Fn(&Item, &Tenure) -> Option<Tenure>,
) -> Vec<Transfer> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    let system = state.deployments(node).next().filter(|_| state.occupies_disks(node));
    let heir_of_system = system.map(Item::System).and_then(|item| {
        let from = state.label(node, &item).iter().next()?;
        let to = heir(&item, from).filter(|to| to != from)?;
        // A lessee's system that goes to an owner serves no allocation, before or after.
        let is_owners = from.is_lease() && to.owner != Party::Site;
        Some((state.served(node, from), served(state, node, &to, keeps_allocation && !is_owners)))
    });
    // A failed first deployment may not have erased yet, so other tenants' data keeps its label.
    let takes_all_data = !state.has_failed_to_install(node);
    for item in state.items(node) {
        for from in state.label(node, &item).iter() {
            let with_system = heir_of_system
                .as_ref()
                .filter(|(user, _)| item == Item::Data && (takes_all_data || user == from))
                .map(|(_, to)| to.clone());
            if let Some(to) = with_system.or_else(|| heir(&item, from)).filter(|it| it != from) {
                all.entry((from.clone(), to)).or_default().insert(item.clone());
            }
        }
    }
    all.into_iter().map(|((from, to), items)| Transfer { from, to, items }).collect()
}

pub(super) fn event(transfers: Vec<Transfer>) -> Option<Event> {
    (!transfers.is_empty()).then_some(Event::NodeHandedOver { transfers })
}

/// The tenures of the deployments' items of one kind. A system that is being undeployed has none.
fn running(state: &State, node: &Node, item: fn(CommandId) -> Item) -> Vec<Tenure> {
    let is_ending =
        [ProvisionState::Deleting, ProvisionState::Error].contains(&node.provision.state);
    let deployments = state.deployments(node).filter(|_| !is_ending);
    deployments.flat_map(|id| state.label(node, &item(id)).iter()).cloned().collect()
}

/// The hand-over that a plain update to `spec` implies.
pub(super) fn implied(state: &State, node: &Node, spec: &NodeSpec) -> Option<Event> {
    let old = Tenure::of(&node.spec);
    let new = Some(Tenure::of(spec)).filter(|it| *it != old)?;
    let systems = running(state, node, Item::System);
    let keeps_owner = [&Party::Site, &new.owner].contains(&&old.owner);
    let is_leased_out = keeps_owner && node.spec.lessee.is_empty() && !spec.lessee.is_empty();
    let is_known = state.label(node, &Item::Disks).iter().all(|it| it.tenant != Party::Unknown);
    let is_for_third = state.customer_of(node).is_some_and(|it| new.is_lease() && !new.admits(it));
    let gives_system = is_leased_out
        && is_known
        && !is_for_third
        && !state.holds_data_of_third(node, &old, &new)
        && systems.iter().any(|it| it.has_tenant_of(&old));
    let is_free = state.deployments(node).next().is_none();
    event(transfers(state, node, |item, from| {
        let is_prepared = is_free && item.can_be_prepared() && *from == old.prepared();
        // Data that awaits its cleaning goes to nobody.
        let is_ended = (is_free || node.pending_deployment().is_some()) && *item == Item::Disks;
        if *item == Item::Preparation {
            let stays = old.tenant == new.tenant || old.owner == Party::Site;
            (stays && from.owner == old.owner).then(|| new.of_owner())
        } else if (from.has_tenant_of(&old)
            && (old.tenant == new.tenant || (gives_system && item.is_of_system() && !is_ended)))
            || (is_prepared && keeps_owner && new.is_lease() && !is_for_third)
        {
            Some(new.clone())
        } else if old.owner != Party::Site || *from != Tenure::SITE {
            None
        } else if is_prepared {
            Some(new.prepared())
        } else {
            let is_left = is_free && (item.is_of_system() || *item == Item::Allocation);
            (!is_left && !is_ended).then(|| new.of_owner())
        }
    }))
}

pub(crate) fn decide(
    state: &State,
    nodes: &[NodeId],
    owner: Option<&str>,
    lessee: Option<&str>,
    project: Option<&str>,
) -> Decision {
    let mut events = Vec::new();
    for id in BTreeSet::from_iter(nodes) {
        let node = known(state, *id)?;
        let spec = NodeSpec {
            owner: owner.unwrap_or(&node.spec.owner).to_owned(),
            lessee: lessee.unwrap_or(&node.spec.lessee).to_owned(),
            ..NodeSpec::clone(&node.spec)
        };
        check_no_third_system(state, node, &spec)?;
        // A command that only repeats the owner of a leased node gives its lessee nothing.
        if lessee.is_some() || spec.lessee.is_empty() || spec.owner != node.spec.owner {
            events.extend(explicit(state, node, spec, project));
        }
    }
    Ok(events)
}

/// A rename must not give away a system that its project never had, and a correction must not leave
/// it behind. Only the caller knows which of them this is.
fn check_no_third_system(state: &State, node: &Node, spec: &NodeSpec) -> Result<(), Invalid> {
    let parties = [Tenure::of(&node.spec), Tenure::of(spec)];
    let is_third = |system: &Tenure| !parties.iter().any(|it| it.has_tenant_of(system));
    let has_new_lessee = !["", &node.spec.lessee].contains(&spec.lessee.as_str());
    if has_new_lessee && running(state, node, Item::System).iter().any(is_third) {
        let reason = "runs the system of a third project, so no node was changed. Set its lessee \
                      without --keep-system; to give it that system too, then repeat this command";
        return Err(Invalid::new("node", &node.label(), reason));
    }
    Ok(())
}

/// Each new project takes the place of the old one. If none is new, the tenant takes the place of
/// the running system's. A caller with a project gives only what it has access to.
fn explicit(state: &State, node: &Node, spec: NodeSpec, caller: Option<&str>) -> Events {
    let old = Tenure::of(&node.spec);
    let new = Tenure::of(&spec);
    let givers = match old == new {
        true => [Item::System, Item::Deployment].map(|it| running(state, node, it)).concat(),
        false => vec![old.clone()],
    };
    let is_free = state.deployments(node).next().is_none();
    let is_running =
        !givers.is_empty() && !awaits_erasure(node) && node.pending_deployment().is_none();
    let heir = |keeps_allocation, item: &Item, from: &Tenure| {
        let is_prepared = is_free && item.can_be_prepared() && *from == old.prepared();
        if caller.is_some_and(|it| !from.admits(it)) {
            None
        } else if *item == Item::Data && old == new && is_running && caller.is_none() {
            // The instance or the allocation may name another project than at the deployment.
            Some(served(state, node, &new, keeps_allocation))
        } else if is_prepared {
            Some(if new.is_lease() { new.clone() } else { new.prepared() })
        } else if *item != Item::Preparation && givers.iter().any(|it| it.has_tenant_of(from)) {
            Some(new.clone())
        } else if *from == old.of_owner() {
            Some(new.of_owner())
        } else {
            // The site is no owner that a project could replace for earlier leases.
            let is_owned = from.owner == old.owner && old.owner != Party::Site;
            is_owned.then(|| Tenure { tenant: from.tenant.clone(), owner: new.owner.clone() })
        }
    };
    let plan = |keeps| transfers_with(state, node, keeps, |item, from| heir(keeps, item, from));
    let mut all = plan(true);
    let allocation = allocation_for_heir(state, node, &all);
    if allocation.is_some() {
        all = plan(false);
    }
    if old != new {
        all.push(Transfer { from: old, to: new, items: [Item::History].into() });
    }
    let renames = state.has_automatic_lessee(node) && spec.lessee != node.spec.lessee;
    let project = Some(spec.lessee.clone()).filter(|it| !it.is_empty());
    let mark = renames.then_some(Event::AutomaticLesseeChanged { project });
    let is_changed = spec != *node.spec;
    let update =
        is_changed.then(|| Event::NodeUpdated { name: node.name.clone(), spec: spec.into() });
    let mut events = of_node(node, [update, event(all), mark].into_iter().flatten());
    events.extend(allocation);
    events
}

fn allocation_for_heir(state: &State, node: &Node, all: &[Transfer]) -> Option<(Subject, Event)> {
    let transfer = all.iter().find(|it| it.items.contains(&Item::Allocation))?;
    let held = state.allocation(node.allocation?).filter(|it| !it.spec.owner.is_empty())?;
    let is_owners = transfer.from.is_lease() && transfer.from.owner.is(&held.spec.owner);
    let heir = if is_owners { &transfer.to.owner } else { &transfer.to.tenant };
    let spec = Box::new(AllocationSpec { owner: heir.name().to_owned(), ..held.spec.clone() });
    (*spec != held.spec)
        .then_some((Subject::Allocation(held.id), Event::AllocationUpdated { spec }))
}
