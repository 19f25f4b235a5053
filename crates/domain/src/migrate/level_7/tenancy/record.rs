//! The users of the node.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use crate::bmc::{ManagementChange, PowerState};
use crate::deployment::{DeployInterface, Deployment};
use crate::machine::Event;
use crate::migrate::level_7::{Change, LEVEL_7};
use crate::model::Revision;
use crate::model::ids::{CommandId, PlanId};
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::{PlanKind, Step};
use crate::tenant::fold::is_cleaning_unfinished;

/// Stands for several projects, or for one that was not recorded. No project has this name.
pub(super) const UNKNOWN: &str = "*";

/// The node's data when its lessee last changed. The new lessee must not see it. The names are
/// stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub(in crate::migrate::level_7) struct Tenancy {
    /// The lessee for which each deployment was made. Empty for one of the owner or an operator.
    pub(in crate::migrate::level_7) deployments: BTreeMap<CommandId, String>,
    pub(in crate::migrate::level_7) plan: Option<PlanId>,
    pub(in crate::migrate::level_7) last_error: Option<String>,
    pub(in crate::migrate::level_7) virtual_media: Option<String>,
    pub(in crate::migrate::level_7) media_error: Option<String>,
    /// The project whose deployment has ended or is being replaced, until the node is `available`
    /// or `active` again. Below feature level 7, only a lessee whose deployment has ended.
    pub(in crate::migrate::level_7) uncleaned: Option<String>,
    /// From feature level 7, the users in `deployments` and `uncleaned` that are older than the
    /// node's owner, which has no access to their data.
    pub(in crate::migrate::level_7) before_owner: BTreeSet<String>,
    /// From feature level 7, the last event at which the node had the system of such a user.
    pub(in crate::migrate::level_7) earlier_system_until: Option<Revision>,
    /// From feature level 7, the last event that has taken the node from an owner or, before its
    /// first owner, has ended a lessee's deployment.
    pub(in crate::migrate::level_7) owner_changed_at: Option<Revision>,
    /// From feature level 7, whether the unused machine has had a medium while it was not leased.
    pub(in crate::migrate::level_7) is_used_by_owner: bool,
    /// From feature level 7, whether the unused machine may still run from a tenant's medium.
    pub(in crate::migrate::level_7) may_run_medium: bool,
    /// From feature level 7, whether the cleaning after a tenant's system is unfinished on a node
    /// that is otherwise not cleaned, because its deploy interface is `noop`.
    pub(in crate::migrate::level_7) has_unfinished_cleaning: bool,
    /// From feature level 7, whether another plan has replaced an unfinished cleaning of data that
    /// is recorded for no project.
    pub(in crate::migrate::level_7) has_abandoned_cleaning: bool,
    /// From feature level 7, the keys of `instance_info` that were set while the node had the
    /// system of a former tenant.
    pub(in crate::migrate::level_7) handover_keys: BTreeSet<String>,
    /// The same for `instance_name`.
    pub(in crate::migrate::level_7) has_handover_name: bool,
}

impl Tenancy {
    pub(in crate::migrate::level_7) fn fold(
        &mut self,
        node: &Node,
        previous: Option<&Deployment>,
        change: &Change<'_>,
    ) {
        let isolates = change.level >= LEVEL_7;
        self.may_run_medium &= node.management.has_medium() || !is_stopped(node, change);
        let held = node.deployment.as_deref().into_iter().chain(previous);
        let mut users = held.filter_map(|it| self.deployments.get(&it.id));
        if users.any(|it| self.before_owner.contains(it)) {
            self.earlier_system_until = Some(change.record.revision);
        }
        match change.event() {
            Event::NodeUpdated { spec, .. } => {
                self.note_update(node, previous, spec, change);
                if isolates {
                    self.note_handover_keys(node, previous, spec);
                }
            }
            Event::DeploymentRequested { deployment: new } => {
                self.note_rebuild(node, previous, new, isolates);
            }
            // A medium can boot a project's code without a deployment.
            Event::ManagementRequested {
                change: ManagementChange::VirtualMedia(Some(_)), ..
            } if isolates && node.deployment.is_none() => {
                self.may_run_medium |= !node.spec.tenant().is_empty();
                self.is_used_by_owner |= node.spec.lessee.is_empty() && !node.spec.owner.is_empty();
                self.note_uncleaned(node.spec.lessee.clone(), isolates);
            }
            Event::PlanStarted { plan } if isolates => {
                self.has_abandoned_cleaning |= (is_routine(plan.kind)
                    || [PlanKind::ManualClean, PlanKind::Adopt].contains(&plan.kind))
                    && (node.spec.tenant().is_empty() || self.uncleaned.is_none())
                    && is_cleaning_unfinished(node);
                self.has_unfinished_cleaning |= plan.kind == PlanKind::Clean
                    && self.uncleaned.is_some()
                    && node.spec.deploy_interface() == DeployInterface::Noop;
            }
            Event::DeploymentCleared {} => {
                let user = node.deployment.as_ref().map(|old| self.user_of(node, old, isolates));
                let user = user
                    .map(|it| if isolates && it.is_empty() { node.spec.owner.clone() } else { it });
                self.note_uncleaned(user.unwrap_or_default(), isolates);
                self.deployments.clear();
                self.handover_keys.clear();
                self.has_handover_name = false;
                if isolates && node.spec.owner.is_empty() && self.uncleaned.is_some() {
                    self.owner_changed_at = Some(change.record.revision);
                }
            }
            Event::ProvisionStateChanged {
                from,
                to: ProvisionState::Available | ProvisionState::Active,
                ..
            } => {
                self.has_unfinished_cleaning = false;
                self.has_abandoned_cleaning = false;
                // Staging passes through `cleaning` without erasing the disks.
                let is_staging = *from != ProvisionState::Manageable
                    && node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Stage);
                let has_medium =
                    self.uncleaned.is_some() && node.management.virtual_media.is_some();
                let keeps_medium = node.deployment.is_none() && (has_medium || self.may_run_medium);
                if isolates && (is_staging || keeps_medium) {
                    return;
                }
                self.uncleaned = None;
                self.is_used_by_owner = false;
                self.may_run_medium = false;
                self.before_owner.retain(|user| self.deployments.values().any(|it| it == user));
            }
            _ => {}
        }
    }

    /// The user of the node's system, if the node has changed hands since it was deployed.
    pub(in crate::migrate::level_7) fn recorded_user(
        &self,
        node: &Node,
        previous: Option<&Deployment>,
    ) -> Option<&str> {
        // Until a rebuild writes, the machine has the previous system.
        let mut held = previous.into_iter().chain(node.deployment.as_deref());
        held.find_map(|it| self.deployments.get(&it.id)).map(String::as_str)
    }

    /// Records a change of the owner or the lessee.
    fn note_update(
        &mut self,
        node: &Node,
        previous: Option<&Deployment>,
        spec: &NodeSpec,
        change: &Change<'_>,
    ) {
        let isolates = change.level >= LEVEL_7;
        let has_new_owner = isolates && spec.owner != node.spec.owner;
        let has_used_it = self.is_used_by_owner
            || (node.spec.lessee.is_empty()
                && (node.machine.staged.is_some() || node.management.virtual_media.is_some()));
        if spec.lessee != node.spec.lessee
            || (has_new_owner && (has_used_it || self.is_owners(node, previous)))
        {
            // Stored states of such a node have no name here, and no rule needs one.
            let is_for_nobody = spec.tenant().is_empty() && !spec.separates_tenants();
            self.hand_over(node, previous, isolates && !is_for_nobody);
        }
        if has_new_owner {
            if has_used_it && node.deployment.is_none() {
                self.note_uncleaned(node.spec.owner.clone(), isolates);
            }
            self.change_owner(&node.spec, spec);
        }
        // The cleaning may follow a system that was recorded for no project.
        let is_first_tenant = node.spec.tenant().is_empty() && !spec.tenant().is_empty();
        let has_new_lessee = !["", &node.spec.lessee].contains(&spec.lessee.as_str());
        let is_undeploying = [ProvisionState::Deleting, ProvisionState::Error]
            .contains(&node.provision.state)
            && self.recorded_user(node, previous) == Some("");
        let is_uncleaned =
            self.has_abandoned_cleaning || is_cleaning_unfinished(node) || is_undeploying;
        if isolates && (is_first_tenant || has_new_lessee) && is_uncleaned {
            self.uncleaned.get_or_insert_with(|| UNKNOWN.to_owned());
        }
        let had_project = !node.spec.owner.is_empty()
            || self.owner_changed_at.is_some()
            || !self.before_owner.is_empty();
        if has_new_owner && had_project {
            self.owner_changed_at = Some(change.record.revision);
        }
    }

    fn note_handover_keys(&mut self, node: &Node, previous: Option<&Deployment>, spec: &NodeSpec) {
        let user = self.recorded_user(node, previous).filter(|it| !it.is_empty());
        let is_foreign = user.is_some_and(|it| it != spec.tenant());
        if !is_foreign || user == Some(node.spec.tenant()) {
            self.handover_keys.clear();
            self.has_handover_name = false;
        }
        if is_foreign {
            let earlier = &node.spec.instance_info;
            let set = spec.instance_info.iter().filter(|(key, it)| earlier.get(*key) != Some(*it));
            self.handover_keys.extend(set.map(|(key, _)| key.clone()));
            self.has_handover_name |= spec.instance_name != node.spec.instance_name;
        }
    }

    /// Gives a rebuild to the user of the old system, or notes that it replaces that user's data.
    fn note_rebuild(
        &mut self,
        node: &Node,
        previous: Option<&Deployment>,
        new: &Deployment,
        isolates: bool,
    ) {
        // A retry inherits from the intact deployment, unless it repeats the attempt's drive.
        let held = previous.filter(|_| isolates).into_iter().chain(node.deployment.as_deref());
        let recorded = held.filter_map(|it| Some((it, self.deployments.get(&it.id)?.clone())));
        let basis = recorded.min_by_key(|(old, _)| !keeps_drive(old, new));
        let Some((old, user)) = basis else { return };
        // An update of a project's image gives nobody else access.
        let is_update = !user.is_empty() && new.spec.drive_contents().is_empty();
        if continues(old, new) || (isolates && (is_update || leaves_disks(new))) {
            self.deployments.insert(new.id, user);
        } else if isolates && user != node.spec.tenant() {
            self.note_uncleaned(user, isolates);
        }
    }

    fn note_uncleaned(&mut self, user: String, isolates: bool) {
        match &self.uncleaned {
            _ if user.is_empty() => {}
            None => self.uncleaned = Some(user),
            Some(earlier) if isolates && *earlier != user => {
                if self.before_owner.contains(earlier) || self.before_owner.contains(&user) {
                    self.before_owner.insert(UNKNOWN.to_owned());
                }
                self.uncleaned = Some(UNKNOWN.to_owned());
            }
            Some(_) => {}
        }
    }

    /// From feature level 7, a system that the owner has handed to a lessee stays that lessee's.
    fn user_of(&self, node: &Node, deployment: &Deployment, isolates: bool) -> String {
        match self.deployments.get(&deployment.id) {
            Some(user) if !isolates || !user.is_empty() => user.clone(),
            // A lease has ended, and its project was not recorded.
            Some(_) if node.spec.lessee.is_empty() => UNKNOWN.to_owned(),
            _ => node.spec.lessee.clone(),
        }
    }

    /// Whether the node has a system of its owner.
    fn is_owners(&self, node: &Node, previous: Option<&Deployment>) -> bool {
        let mut deployments = node.deployment.as_deref().into_iter().chain(previous);
        !node.spec.owner.is_empty() && deployments.any(|it| self.user_of(node, it, true).is_empty())
    }

    /// The system of the owner stays that project's, and is the owner's again if it returns.
    fn change_owner(&mut self, old: &NodeSpec, new: &NodeSpec) {
        for user in self.deployments.values_mut() {
            if user.is_empty() && old.lessee.is_empty() {
                user.clone_from(&old.owner);
            } else if *user == new.owner && *user != new.lessee {
                user.clear();
            }
        }
        self.deployments.retain(|_, user| !user.is_empty() || !new.lessee.is_empty());
        let users = self.deployments.values().chain(&self.uncleaned);
        let earlier = users.filter(|it| !["", &new.owner, &new.lessee].contains(&it.as_str()));
        self.before_owner = earlier.cloned().collect();
    }

    fn hand_over(&mut self, node: &Node, previous: Option<&Deployment>, isolates: bool) {
        let deployments = node.deployment.as_deref().into_iter().chain(previous);
        let plan =
            node.plan.as_ref().filter(|it| !is_routine(it.kind) || node.last_error.is_some());
        *self = Self {
            deployments: deployments.map(|it| (it.id, self.user_of(node, it, isolates))).collect(),
            plan: plan.map(|plan| plan.id),
            last_error: node.last_error.clone(),
            virtual_media: node.management.virtual_media.clone(),
            media_error: node.management.failure.clone(),
            ..std::mem::take(self)
        };
    }
}

/// Whether a rebuild is for the user of the old deployment. An entirely new config drive gives
/// access to a different user, regardless of the image.
fn continues(old: &Deployment, new: &Deployment) -> bool {
    if new.spec.drive_contents().is_empty() {
        new.source() == old.source()
    } else {
        keeps_drive(old, new)
    }
}

/// Whether such a plan is part of no deployment.
fn is_routine(kind: PlanKind) -> bool {
    [PlanKind::Verify, PlanKind::Inspect, PlanKind::Clean].contains(&kind)
}

/// Whether the machine no longer runs what it has booted before.
fn is_stopped(node: &Node, change: &Change<'_>) -> bool {
    let has_booted_agent = matches!(change.event(), Event::StepCompleted { .. })
        && change.step(node).is_some_and(Step::boots_agent);
    has_booted_agent || node.power.state == Some(PowerState::Off)
}

/// Whether a deployment writes nothing, so that the old system stays on the disks.
fn leaves_disks(new: &Deployment) -> bool {
    use DeployInterface::{Fake, Noop, Ramdisk};
    [Fake, Noop, Ramdisk].contains(&new.spec.deploy_interface)
}

fn keeps_drive(old: &Deployment, new: &Deployment) -> bool {
    let kept = new.spec.drive_contents();
    old.spec.drive_contents().iter().any(|part| kept.contains(part))
}
