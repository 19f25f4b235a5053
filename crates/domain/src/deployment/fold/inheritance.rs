//! The deployment from which a rebuild inherits once the node no longer has it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::deployment::{DeployInterface, Deployment};
use crate::machine::Event;
use crate::machine::record::{NodeChange, Tenures};
use crate::node::{Node, ProvisionState, Trigger};
use crate::order::Part;
use crate::plan::{PlanKind, Step};
use crate::tenant::Item;

/// The names are stored.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Inheritance {
    /// The last intact deployment, after a failed attempt has overwritten it, or a system that
    /// uses no disk has replaced it. It lacks the parts that those have reset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) earlier: Option<Box<Deployment>>,
    /// The parts that the request of the node's deployment has reset.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) reset: BTreeSet<Part>,
    /// Whether a request since the last intact deployment has asked to preserve the ephemeral
    /// partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) preserves_ephemeral: bool,
}

impl Inheritance {
    /// `ended` is the previous deployment, if this event ends the way back to it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(
        &mut self,
        node: &Node,
        ended: Option<Box<Deployment>>,
        tenures: &Tenures,
        change: &NodeChange<'_>,
    ) {
        if let Event::OperationStarted { order } = change.event()
            && order.deployment.is_some()
        {
            self.reset.clone_from(&order.reset);
        }
        let Some(own) = &node.deployment else { return *self = Self::default() };
        if let Some(ended) = ended.filter(|it| it.id != own.id) {
            if ended.spec.uses_disks() || self.earlier.is_none() {
                self.earlier = Some(ended);
            }
            self.separate(tenures, own);
        }
        let deploys = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy);
        match change.event() {
            Event::DeploymentRequested { deployment } => {
                let ephemeral =
                    deployment.spec.partitions.as_ref().and_then(|it| it.ephemeral.as_ref());
                self.preserves_ephemeral &= !self.reset.contains(&Part::Partitions);
                self.preserves_ephemeral |= ephemeral.is_some_and(|it| it.preserve);
            }
            // After a restore, the machine may run the deployment that the plan was working on.
            Event::HoldReleased { .. } if node.current_step().is_some() => {
                let kind = node.plan.as_ref().map(|plan| plan.kind);
                if matches!(kind, Some(PlanKind::Deploy | PlanKind::Undeploy)) {
                    self.earlier.get_or_insert_with(|| own.clone());
                }
            }

            Event::ProvisionStateChanged { to: ProvisionState::Active, trigger, .. } => {
                let reset = std::mem::take(&mut self.reset);
                if own.spec.uses_disks() {
                    self.earlier = None;
                    self.preserves_ephemeral = false;
                } else if deploys && *trigger == Trigger::Done {
                    self.separate(tenures, own);
                    self.carry_through(reset, own);
                }
            }
            // The attempt's disk has lost its data, and another one may still hold some.
            _ if deploys && change.may_start_writing(node) && own.spec.uses_disks() => {
                let mut parts = self.reset.clone();
                parts.insert(Part::RootDisk);
                // A plug-in before the write need not touch that disk.
                if matches!(change.step(node), Some(Step::Plugin(_)))
                    && own.spec.deploy_interface != DeployInterface::CustomAgent
                {
                    parts.remove(&Part::RootDisk);
                }
                self.separate(tenures, own);
                self.replace(parts, own);
            }
            _ => {}
        }
    }

    /// The deployments of two tenures are never mixed: the later one keeps only the root disk.
    fn separate(&mut self, tenures: &Tenures, own: &Deployment) {
        let label = |it: &Deployment| {
            [Item::Deployment(it.id), Item::System(it.id)].map(|it| tenures.label(&it))
        };
        if let Some(earlier) = self.earlier.as_deref_mut().filter(|it| label(it) != label(own)) {
            let replaced = std::mem::replace(earlier, own.clone());
            earlier.take_part(Part::RootDisk, &replaced);
        }
    }

    /// A live system's hints replace the earlier ones, and its config drive stands in for none.
    fn carry_through(&mut self, mut parts: BTreeSet<Part>, live: &Deployment) {
        // `separate` may have replaced another tenure's deployment with a live one, which then
        // holds that deployment's root device hints. They must outlast the live deployment.
        if let Some(replaced) = self.earlier.take_if(|it| !it.spec.uses_disks())
            && !replaced.spec.root_device.is_empty()
        {
            self.earlier.insert(Box::new(live.clone())).take_part(Part::RootDisk, &replaced);
        }
        let has_drive = self.earlier.as_ref().is_some_and(|it| it.spec.config_drive.is_some());
        parts.extend((!has_drive).then_some(Part::ConfigDrive));
        parts.extend((!live.spec.root_device.is_empty()).then_some(Part::RootDisk));
        self.replace(parts, live);
    }

    pub(crate) fn replace(&mut self, parts: impl IntoIterator<Item = Part>, later: &Deployment) {
        if let Some(earlier) = &mut self.earlier {
            parts.into_iter().for_each(|part| earlier.take_part(part, later));
        }
    }
}
