//! The label of the data on the disks, which [`crate::tenant::rules::erasure`] applies.
//!
//! The tenant of a deployment can depend on its allocation, so `decide` adds that in an event.

use super::{Tenures, may_be_running};
use crate::bmc::ManagementChange;
use crate::disk::DiskPolicy;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::node::{Node, NodeSpec, ProvisionState, Trigger};
use crate::plan::{PlanKind, Step};
use crate::tenant::{Item, Label, Tenure};

impl Tenures {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold_data(&mut self, node: &Node, current: &Tenure, change: &NodeChange<'_>) {
        match change.event() {
            // A medium can boot any code without a deployment.
            Event::ManagementRequested {
                change: ManagementChange::VirtualMedia(Some(_)), ..
            } if node.deployment.is_none() => self.add(Item::Data, &current.clone().into()),
            // An image covers only a part of the one before it.
            Event::StagingRequested { .. } => {
                if let Some(earlier) = self.staged.replace(current.of_owner()) {
                    self.add(Item::Data, &earlier.into());
                }
            }
            Event::PlanStarted { plan } if plan.kind == PlanKind::Deploy => {
                self.staged.take_if(|_| node.deployment.iter().any(|it| node.has_staged(&it.spec)));
            }
            // A system that has had the disk may keep it.
            Event::NodeUpdated { spec, .. }
                if node.deployment.is_none()
                    || node.provision.state == ProvisionState::DeployFailed =>
            {
                if !self.protected.is_empty() && lifts_protection(&node.spec, spec) {
                    self.add(Item::Data, &self.protected.clone());
                }
            }
            Event::StepCompleted { .. } if change.step(node) == Some(&Step::EraseDevices) => {
                let erased = self.take_data(node);
                let all = joined(&joined(&self.protected, &self.uncleaned), &erased);
                self.protected = if protects_disks(&node.spec) { all } else { Label::default() };
                self.uncleaned = Label::default();
            }
            // The data is of no use any more, and its bytes are still there.
            Event::StepCompleted { .. }
                if change.step(node) == Some(&Step::EraseDevicesMetadata)
                    && !node.provision.state.has_system() =>
            {
                let uncleaned = std::mem::take(&mut self.uncleaned);
                self.add(Item::Data, &uncleaned);
            }
            // An import has found the node `available`, so another system has cleaned it.
            Event::ProvisionStateChanged {
                from: ProvisionState::Enroll,
                to: ProvisionState::Available,
                ..
            } => {
                self.take_data(node);
            }
            _ if skips_cleaning(node, change) => {
                let passed_on = self.take_data(node);
                self.uncleaned = joined(&self.uncleaned, &passed_on);
            }
            _ if change.completes_deployment(node) => self.protected = Label::default(),
            _ => {}
        }
    }

    /// Clears the label, except for a medium that is still attached, and returns the old one.
    fn take_data(&mut self, node: &Node) -> Label {
        let data = self.label(&Item::Data).clone();
        let medium = node.management.has_medium().then(|| self.label(&Item::MediumRequest));
        self.set(Item::Data, medium.map_or_else(Label::default, Clone::clone));
        self.staged = None;
        data
    }
}

/// Any number of tenants can pile up, and the data of three is foreign to everyone.
fn joined(one: &Label, other: &Label) -> Label {
    let both: Label = one.iter().chain(other.iter()).collect();
    if both.iter().len() > 2 { Tenure::UNKNOWN.into() } else { both }
}

pub(crate) fn protects_disks(spec: &NodeSpec) -> bool {
    DiskPolicy::of(spec).is_ok_and(|it| it.protects_disks())
}

fn lifts_protection(before: &NodeSpec, after: &NodeSpec) -> bool {
    let [before, after] = [before, after].map(|it| DiskPolicy::of(it).unwrap_or_default());
    before.skip.iter().any(|it| !after.skip.contains(it))
        || before.skip_volumes.iter().any(|it| !after.skip_volumes.contains(it))
}

/// Whether the event passes the disks on as they are, at the site's order.
fn skips_cleaning(node: &Node, change: &NodeChange<'_>) -> bool {
    use ProvisionState::{Available, Cleaning};
    let is_provided = matches!(
        change.event(),
        Event::ProvisionStateChanged { from: Cleaning, to: Available, trigger: Trigger::Done, .. }
    );
    let has_run =
        |it: PlanKind| [PlanKind::Clean, PlanKind::ManualClean, PlanKind::Stage].contains(&it);
    is_provided && !change.finished_plan(node).is_some_and(has_run) && !may_be_running(node)
}
