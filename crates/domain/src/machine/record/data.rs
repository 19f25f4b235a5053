//! The label of the data on the disks, which [`crate::machine::rules::tenancy::erasure`] applies.
//!
//! The tenant of a deployment can depend on its allocation, so `decide` adds that in an event.

use super::NodeChange;
use super::tenures::{Tenures, may_be_running};
use crate::machine::Event;
use crate::model::node::{ManagementChange, Node, PlanKind, ProvisionState, Step, Trigger};
use crate::model::tenure::{Item, Label, Tenure};

impl Tenures {
    pub(super) fn fold_data(&mut self, node: &Node, current: &Tenure, change: &NodeChange<'_>) {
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
            _ if leaves_no_data(node, change) => {
                let medium = node.management.has_medium().then(|| self.label(&Item::MediumRequest));
                self.set(Item::Data, medium.map_or_else(Label::default, Clone::clone));
                self.staged = None;
            }
            _ => {}
        }
    }
}

/// Whether the event ends a full erasure, or passes the disks on as they are at the site's order.
fn leaves_no_data(node: &Node, change: &NodeChange<'_>) -> bool {
    use ProvisionState::{Available, Cleaning, Enroll};
    match change.event() {
        Event::StepCompleted { .. } => change.step(node) == Some(&Step::EraseDevices),
        // An import has found the node `available`, so another system has cleaned it.
        Event::ProvisionStateChanged { from: Enroll, to: Available, .. } => true,
        Event::ProvisionStateChanged {
            from: Cleaning,
            to: Available,
            trigger: Trigger::Done,
            ..
        } => {
            change.finished_plan(node).is_none_or(|it| {
                ![PlanKind::Clean, PlanKind::ManualClean, PlanKind::Stage].contains(&it)
            }) && !may_be_running(node)
        }
        _ => false,
    }
}
