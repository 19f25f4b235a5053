//! The labels of the node's items. [`crate::tenant`] has the model.
//!
//! An event that names its item gets the node's tenure here. The label of a field, a port or a
//! volume depends on its writer, so `decide` states it in an event.

pub(crate) mod data;
mod history;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::history::History;
use crate::bmc::{ManagementChange, PowerState};
use crate::deployment::{DeployInterface, Deployment};
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::ids::CommandId;
use crate::node::{Node, ProvisionState, Trigger};
use crate::plan::{PlanKind, StepStatus};
use crate::tenant::rules::Past;
use crate::tenant::{Item, Label, Party, Tenure, Transfer};

/// The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tenures {
    /// Without the items that have their default label.
    #[serde(serialize_with = "to_pairs", deserialize_with = "from_pairs")]
    labels: BTreeMap<Item, Label>,
    #[serde(skip_serializing_if = "History::is_empty")]
    pub(crate) history: History,
    /// The project whose lease ends with the node's deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) automatic_lessee: Option<String>,
    /// Whether a cleaning after a project is unfinished on a node that is otherwise not cleaned,
    /// because its deploy interface is `noop`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_cleaning_due: bool,
    /// The tenure of the last staged image, until a deployment uses it or all data is erased.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) staged: Option<Tenure>,
    /// The data that a full erasure has left on protected disks, until the next system has them.
    #[serde(skip_serializing_if = "Label::is_empty")]
    pub(crate) protected: Label,
    /// The data that was passed on without a cleaning, until the next one.
    #[serde(skip_serializing_if = "Label::is_empty")]
    pub(crate) uncleaned: Label,
}

fn to_pairs<S: Serializer>(labels: &BTreeMap<Item, Label>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(labels)
}

fn from_pairs<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<Item, Label>, D::Error> {
    Vec::deserialize(from).map(BTreeMap::from_iter)
}

/// The intact deployment that an order replaces, if any, and then the node's own.
pub(crate) fn deployments<'a>(
    node: &'a Node,
    previous: Option<&'a Deployment>,
) -> impl Iterator<Item = CommandId> + Clone {
    let own = node.deployment.as_deref().filter(|_| !node.is_staging());
    previous.into_iter().chain(own).map(|it| it.id)
}

/// Whether the machine may still run what it has last booted.
pub(crate) fn may_be_running(node: &Node) -> bool {
    node.power.state == Some(PowerState::On) && !node.spec.disable_power_off
}

/// Whether the plan shows nothing of a tenant unless it fails.
pub(crate) fn is_routine(kind: PlanKind) -> bool {
    [PlanKind::Verify, PlanKind::Inspect, PlanKind::Clean].contains(&kind)
}

pub(crate) fn is_cleaning_unfinished(node: &Node) -> bool {
    let plan = node.plan.iter().filter(|it| it.kind == PlanKind::Clean);
    node.provision.state != ProvisionState::Available
        && plan.flat_map(|it| &it.steps).any(|it| !matches!(it.status, StepStatus::Done { .. }))
}

impl Tenures {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn label(&self, item: &Item) -> &Label {
        self.labels.get(item).unwrap_or_else(|| item.default_label())
    }

    pub(crate) fn set(&mut self, item: Item, label: Label) {
        if label == *item.default_label() {
            self.labels.remove(&item);
        } else {
            self.labels.insert(item, label);
        }
    }

    pub(crate) fn add(&mut self, item: Item, label: &Label) {
        let both = self.label(&item).iter().chain(label.iter()).collect();
        self.set(item, both);
    }

    /// Whether the disks have data that a project has left.
    pub(crate) fn has_projects_data(&self) -> bool {
        self.label(&Item::Disks).iter().any(|it| *it != Tenure::SITE)
    }

    /// Runs before all other folds.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &Node, change: &NodeChange<'_>) {
        let current = Tenure::of(&node.spec);
        self.fold_history(node, &current, change);
        self.fold_disks(node, &current, change);
        self.fold_data(node, &current, change);
        match change.event() {
            Event::NodeLabelled { items, tenure: Some(user) } if *items == [Item::Data] => {
                self.add(Item::Data, &user.clone().into());
            }
            Event::NodeLabelled { items, tenure } => {
                let label = tenure.clone().map(Label::from);
                for item in items {
                    self.set(
                        item.clone(),
                        label.as_ref().unwrap_or_else(|| item.default_label()).clone(),
                    );
                }
            }
            Event::NodeHandedOver { transfers } => self.transfer(transfers),
            Event::AutomaticLesseeChanged { project } => self.automatic_lessee.clone_from(project),
            Event::OperationStarted { order } => {
                if let Some((id, labels)) = order.deployment.zip(order.labels.clone()) {
                    // Also a default label is kept until the deployment is requested.
                    self.labels.insert(Item::System(id), labels.system);
                    self.labels.insert(Item::Deployment(id), labels.request);
                }
            }
            Event::DeploymentRequested { deployment } | Event::StagingRequested { deployment } => {
                for item in [Item::Deployment(deployment.id), Item::System(deployment.id)] {
                    let inherited = self.labels.remove(&item);
                    self.set(item, inherited.unwrap_or_else(|| current.clone().into()));
                }
            }
            Event::NodeAllocated { .. } => self.set(Item::Allocation, current.into()),
            Event::VifAttached { vif } => self.set(Item::Vif(vif.id.clone()), current.into()),
            Event::VifDetached { id } => drop(self.labels.remove(&Item::Vif(id.clone()))),
            event => self.fold_results(node, current, event),
        }
    }

    /// A plan, an error and an attached medium have the label of the request that led to them.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    fn fold_results(&mut self, node: &Node, current: Tenure, event: &Event) {
        use ManagementChange::VirtualMedia;
        let request = node.deployment.as_ref().map(|it| Item::Deployment(it.id));
        let (items, cause): (&[Item], _) = match event {
            Event::PlanStarted { plan } => {
                let installs = [PlanKind::Deploy, PlanKind::Stage, PlanKind::Clean];
                (&[Item::Plan], request.filter(|_| installs.contains(&plan.kind)))
            }
            Event::StepFailed { .. } | Event::PlanAborted { .. } => {
                let is_general =
                    node.plan.iter().all(|it| is_routine(it.kind)) && request.is_none();
                (&[Item::Plan, Item::Error], (!is_general).then_some(Item::Plan))
            }
            Event::PowerFailed { .. } | Event::MaintenanceSet { fault: Some(_), .. } => {
                (&[Item::Error], None)
            }
            Event::ManagementRequested { change: VirtualMedia(Some(_)), .. } => {
                (&[Item::MediumRequest], None)
            }
            Event::ManagementChanged { change: VirtualMedia(Some(_)) } => {
                (&[Item::Medium], Some(Item::MediumRequest))
            }
            Event::ManagementFailed { change, .. } => {
                let is_of_medium =
                    matches!(change, VirtualMedia(_)) && node.management.has_medium();
                (&[Item::ManagementError], is_of_medium.then_some(Item::MediumRequest))
            }
            _ => return,
        };
        let label = cause.map_or_else(|| current.into(), |it| self.label(&it).clone());
        items.iter().for_each(|item| self.set(item.clone(), label.clone()));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    fn fold_disks(&mut self, node: &Node, current: &Tenure, change: &NodeChange<'_>) {
        match change.event() {
            // A medium can boot a project's code without a deployment.
            Event::ManagementRequested {
                change: ManagementChange::VirtualMedia(Some(_)), ..
            } if node.deployment.is_none() && *current != Tenure::SITE => {
                let item =
                    if node.spec.lessee.is_empty() { Item::Preparation } else { Item::Disks };
                self.add(item, &current.clone().into());
            }
            // A cleaning that was ordered before a lease may be for data that is not on record.
            Event::NodeUpdated { spec, .. }
                if !["", &node.spec.lessee].contains(&spec.lessee.as_str())
                    && is_cleaning_unfinished(node)
                    && self.label(&Item::Disks).is_empty() =>
            {
                self.set(Item::Disks, current.clone().into());
            }
            Event::StagingRequested { .. } if current.owner != Party::Site => {
                self.add(Item::Preparation, &current.of_owner().into());
            }
            Event::PlanStarted { plan } if plan.kind == PlanKind::Clean => {
                self.is_cleaning_due |= self.has_projects_data()
                    && node.spec.deploy_interface() == DeployInterface::Noop;
            }
            _ => {}
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    fn fold_history(&mut self, node: &Node, current: &Tenure, change: &NodeChange<'_>) {
        let ends = match change.event() {
            Event::NodeLabelled { .. } | Event::NodeHandedOver { .. } => return,
            // A first owner gets the site's events since the last lease.
            Event::NodeUpdated { spec, .. } if current.owner == Party::Site => {
                current.is_lease() && !current.tenant.is(spec.tenant())
            }
            Event::NodeUpdated { spec, .. } => !current.owner.is(&spec.owner),
            _ => false,
        };
        let is_open = |it: &Tenure| match &current.owner {
            Party::Project(owner) => it.admits(owner),
            _ => it == current || *it == Tenure::SITE,
        };
        let is_in_events = |item: &Item| match item {
            Item::Plan => node.current_step().is_some_and(|it| !is_routine(it.0.kind)),
            Item::Disks | Item::Data | Item::Preparation => false,
            Item::Error | Item::ManagementError => false,
            Item::Switchport(_) | Item::Volume(_) | Item::Allocation => false,
            _ => true,
        };
        let labels = self.labels.iter().filter(|(item, _)| is_in_events(item));
        let is_whole = labels.flat_map(|(_, label)| label.iter()).all(is_open);
        if ends || !is_whole {
            let past = if is_whole { Past::Whole } else { Past::Partial };
            self.history.record(change.record.revision, &current.owner, past);
        }
    }

    fn transfer(&mut self, transfers: &[Transfer]) {
        let items = transfers.iter().flat_map(|it| &it.items).filter(|it| **it != Item::History);
        let labels: Vec<_> = items.map(|it| (it, self.label(it).after(it, transfers))).collect();
        labels.into_iter().for_each(|(item, label)| self.set(item.clone(), label));
        if let Some(transfer) = transfers.iter().find(|it| it.items.contains(&Item::History)) {
            self.history.transfer(&transfer.from.owner, &transfer.to.owner);
        }
    }

    /// Runs after all other folds. `ended` is the deployment whose system the event has ended.
    pub(crate) fn finish(
        &mut self,
        node: &Node,
        ended: Option<CommandId>,
        change: &NodeChange<'_>,
    ) {
        if let Some(id) = ended {
            self.add(Item::Disks, &self.label(&Item::System(id)).clone());
        }
        if opens_disks(node, change) {
            self.labels.remove(&Item::Disks);
            self.labels.remove(&Item::Preparation);
            self.is_cleaning_due = false;
        }
    }

    /// Drops the labels of items that no longer exist. `kept` has the recorded deployments.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    pub(crate) fn forget(&mut self, node: &Node, kept: &[Option<CommandId>]) {
        self.labels.retain(|item, _| match item {
            Item::Deployment(id) | Item::System(id) => kept.contains(&Some(*id)),
            item => is_present(node, item),
        });
    }
}

/// False for an item that would be a field of the node, and is not.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
pub(crate) fn is_present(node: &Node, item: &Item) -> bool {
    match item {
        Item::InstanceInfo(key) => node.spec.instance_info.contains_key(key),
        Item::InstanceName => !node.spec.instance_name.is_empty(),
        Item::Extra(key) => node.spec.extra.contains_key(key),
        Item::Plan => node.plan.is_some(),
        Item::Error => node.last_error.is_some(),
        Item::Medium => node.management.virtual_media.is_some(),
        Item::MediumRequest => node.management.has_medium(),
        Item::ManagementError => node.management.failure.is_some(),
        Item::Allocation => node.allocation.is_some(),
        _ => true,
    }
}

/// Whether the event leaves nothing on the disks to keep closed.
#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
fn opens_disks(node: &Node, change: &NodeChange<'_>) -> bool {
    use ProvisionState::{Active, Adopting, Available, Enroll};
    let has_medium = node.management.has_medium();
    match change.event() {
        Event::StepCompleted { index, .. } => {
            let cleaning = node.plan.as_ref().filter(|it| it.kind == PlanKind::Clean);
            cleaning.is_some_and(|it| it.steps.len() == index + 1) && !has_medium
        }
        // The caller of an adoption, an import or a deployment answers for all disks.
        Event::ProvisionStateChanged { from: Adopting, to: Active, .. }
        | Event::ProvisionStateChanged { from: Enroll, to: Available, .. } => true,
        _ if change.completes_deployment(node) => {
            node.deployment.as_ref().is_some_and(|it| it.spec.uses_disks())
        }
        // The site has chosen not to clean. Staging also ends in this state, and erases nothing.
        Event::ProvisionStateChanged { to: Available, trigger: Trigger::Done, .. } => {
            let is_staged = change.finished_plan(node) == Some(PlanKind::Stage);
            !(is_staged || has_medium || may_be_running(node))
        }
        _ => false,
    }
}
