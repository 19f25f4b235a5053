//! Labels a node's items. A project that could not read an item is not in its label.

use super::record::{Tenancy, UNKNOWN};
use crate::machine::State;
use crate::machine::record::Tenures;
use crate::migrate::level_7::Old;
use crate::model::ids::{CommandId, PortId};
use crate::network::{Attachment, Switchport};
use crate::node::Node;
use crate::plan::PlanKind;
use crate::tenant::fold::is_cleaning_unfinished;
use crate::tenant::rules::Past;
use crate::tenant::{Item, Party, Tenure};

struct Conversion<'a> {
    of: Old<'a>,
    state: &'a State,
    node: &'a Node,
    old: &'a Tenancy,
    current: Tenure,
}

/// The labels, and the networks with the project that has each.
pub(in crate::migrate::level_7) fn convert(of: Old<'_>) -> (Tenures, Attachment) {
    let Old { state, node, tenancy: old, .. } = of;
    let conversion = Conversion { of, state, node, old, current: Tenure::of(&node.spec) };
    let mut new = Tenures::default();
    for item in state.items(node) {
        let tenures = [conversion.tenure_of(&item), conversion.restriction_of(&item)];
        new.set(item, tenures.iter().flatten().collect());
    }
    new.is_cleaning_due = old.has_unfinished_cleaning;
    if let Some(until) = old.owner_changed_at {
        new.history.record(until, &Party::Unknown, Past::Partial);
    }
    if let Some(until) = old.earlier_system_until.filter(|it| Some(*it) > old.owner_changed_at) {
        new.history.record(until, &conversion.current.owner, Past::Partial);
    }
    let mut attachment = state.attachment(node.id).clone();
    for usage in attachment.placements_mut().filter_map(|it| it.usage.as_mut()) {
        usage.project = of.holder(&usage.project).to_owned();
    }
    (new, attachment)
}

impl Conversion<'_> {
    fn tenure_of(&self, item: &Item) -> Option<Tenure> {
        let Self { of, state, node, old, current } = self;
        let user = of.recorded_user();
        let is_free = node.deployment.is_none() && node.spec.lessee.is_empty();
        Some(match item {
            Item::Extra(_) | Item::Data | Item::History => return None,
            Item::Disks => self.of_disks()?,
            Item::Preparation => {
                let is_used = old.is_used_by_owner || node.machine.staged.is_some();
                Some(current.of_owner()).filter(|it| is_used && *it != Tenure::SITE)?
            }
            Item::Deployment(id) => self.of_request(self.user_of(*id)),
            Item::System(id) => self.of_system(self.user_of(*id)),
            Item::Switchport(port) if self.user_of_port(*port).is_some() => {
                let tenure = self.of_system(self.user_of_port(*port));
                let owner = &node.spec.owner;
                let is_hidden = !owner.is_empty() && !of.shows_switchport(owner, *port);
                if is_hidden { Tenure { owner: Party::Unknown, ..tenure } } else { tenure }
            }
            _ if is_free && item.can_be_prepared() => current.prepared(),
            Item::InstanceInfo(_) | Item::InstanceName => self.of_request(user),
            Item::Switchport(_) | Item::Volume(_) => self.of_system(user),
            Item::Vif(id) => {
                let vif = state.attachment(node.id).vifs.iter().find(|it| it.id == *id)?;
                let earlier = vif.is_left_over(&node.spec).then_some(&*vif.project);
                self.of_system(user.filter(|it| !it.is_empty()).or(earlier))
            }
            Item::Allocation => {
                let holder = state.allocation(node.allocation?).map(|it| &*it.spec.owner);
                let is_foreign = |it: &&str| *current != Tenure::SITE && !it.is_empty();
                // The deployment that was made for an allocation tells whose that is.
                self.of_request(
                    holder.filter(is_foreign).filter(|_| node.deployment.is_none()).or(user),
                )
            }
            Item::Plan => match (&node.plan, &node.deployment) {
                (Some(plan), Some(own)) if plan.kind == PlanKind::Deploy => {
                    self.of_request(self.user_of(own.id))
                }
                _ => self.of_viewers(|it| it.plan == node.plan),
            },
            Item::Error => self.of_viewers(|it| it.last_error == node.last_error),
            Item::Medium | Item::MediumRequest => {
                self.of_viewers(|it| it.management.virtual_media == node.management.virtual_media)
            }
            Item::ManagementError => {
                self.of_viewers(|it| it.management.failure == node.management.failure)
            }
        })
    }

    /// A second label, for an item that was hidden from a party of the first.
    fn restriction_of(&self, item: &Item) -> Option<Tenure> {
        let Self { node, old, current, .. } = self;
        match item {
            // These were set for some later tenant, and were hidden from all.
            Item::InstanceInfo(key) if old.handover_keys.contains(key) => Some(current.clone()),
            Item::InstanceName if old.has_handover_name => Some(current.clone()),
            Item::Plan if node.plan.as_ref()?.error().is_some() => {
                Some(self.of_viewers(|it| it.plan == node.plan))
            }
            _ => None,
        }
    }

    fn user_of(&self, deployment: CommandId) -> Option<&str> {
        self.old.deployments.get(&deployment).map(String::as_str)
    }

    fn user_of_port(&self, port: PortId) -> Option<&str> {
        let Self { of, state, node, .. } = *self;
        let port = &state.ports().get(port)?.spec;
        let usage = state.attachment(node.id).latest()?.usage.as_ref()?;
        let used = usage.ports.get(&port.address.to_string())?;
        let is_unedited = Switchport::of(port).ok()?.as_ref() == Some(used);
        let has_user = !usage.project.is_empty() || node.deployment.is_some();
        (is_unedited && has_user).then(|| of.holder(&usage.project))
    }

    fn of_request(&self, user: Option<&str>) -> Tenure {
        if user == Some("") { self.current.of_owner() } else { self.of_system(user) }
    }

    fn of_system(&self, user: Option<&str>) -> Tenure {
        let Some(user) = user.filter(|it| !it.is_empty()) else { return self.current.clone() };
        let is_older = self.old.before_owner.contains(user);
        Tenure {
            tenant: if user == UNKNOWN { Party::Unknown } else { Party::named(user) },
            owner: if is_older { Party::Unknown } else { self.current.owner.clone() },
        }
    }

    fn of_disks(&self) -> Option<Tenure> {
        let Self { of, node, old, current, .. } = self;
        if let Some(user) = &old.uncleaned {
            return Some(self.of_system(Some(user)));
        }
        // A lease has ended, and the next lessee would not have got the system.
        let is_owners = |user| ["", &node.spec.owner].contains(&user);
        if of.recorded_user().is_some_and(is_owners) && node.spec.lessee.is_empty() {
            return Some(self.of_system(Some(UNKNOWN)));
        }
        (old.has_abandoned_cleaning || is_cleaning_unfinished(node)).then(|| current.clone())
    }

    /// The present tenure, without the parties to which the node is not shown in this way.
    fn of_viewers(&self, shows: impl Fn(&Node) -> bool) -> Tenure {
        let Self { of, current, .. } = self;
        let viewer = |party: &Party| {
            let seen = match party {
                Party::Project(name) => of.seen_by(name),
                _ => of.since_handover(),
            };
            if shows(&seen) { party.clone() } else { Party::Unknown }
        };
        Tenure { tenant: viewer(&current.tenant), owner: viewer(&current.owner) }
    }
}
