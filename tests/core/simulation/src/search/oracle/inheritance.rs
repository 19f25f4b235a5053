//! The parts that a rebuild must take from the last deployment that reached the disks.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, ProvisionState, Trigger};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::{CommandBody, Event, SealedEvent, State, Subject};

use super::systems::writes;
use crate::invariants::{Verdict, Violation};
use crate::search::run::Nodes;

#[derive(Debug)]
struct Parts {
    spec: DeploymentSpec,
    /// Whether a later attempt has begun to write, and so has chosen the disk.
    is_overwritten: bool,
}

#[derive(Debug, Default)]
pub(super) struct Inheritance {
    kept: BTreeMap<NodeId, Parts>,
    /// The nodes whose lessee has changed, or whose owner has left, while they had a deployment.
    /// The config drive of that one must not reach the next tenant.
    handed_over: BTreeSet<NodeId>,
}

fn uses_disks(spec: &DeploymentSpec) -> bool {
    use DeployInterface::{Fake, Noop, Ramdisk};
    ![Fake, Noop, Ramdisk].contains(&spec.detected().deploy_interface)
}

impl Inheritance {
    pub(super) fn accepted(
        &mut self,
        body: &CommandBody,
        events: &[SealedEvent],
        (before, after): (&Nodes, &State),
    ) -> Verdict {
        if let Some(Order { node, action: Action::Deploy(order), .. }) = body.order()
            && !order.reset.0.is_empty()
        {
            self.kept.remove(node);
        }
        let verdict = self.check_rebuild(body, before, after);
        for event in events {
            if let Event::RolloutNodeBegun { node } = event.record.event {
                self.kept.remove(&node);
            }
            let Subject::Node(id) = event.record.subject else { continue };
            let Some(old) = before.node(id) else { continue };
            self.node_changed(&event.record.event, old);
        }
        verdict
    }

    fn node_changed(&mut self, event: &Event, old: &Node) {
        match event {
            Event::DeploymentCleared {} => {
                self.kept.remove(&old.id);
                self.handed_over.remove(&old.id);
            }
            Event::NodeUpdated { spec, .. }
                if spec.lessee != old.spec.lessee
                    || (spec.owner != old.spec.owner && !old.spec.owner.is_empty()) =>
            {
                self.handed_over.extend(old.deployment.as_ref().map(|_| old.id));
            }
            Event::StepStarted { .. }
                if old.current_step().is_some_and(|it| writes(&it.2.step)) =>
            {
                self.kept.entry(old.id).and_modify(|it| it.is_overwritten = true);
            }
            Event::ProvisionStateChanged {
                from: ProvisionState::Deploying | ProvisionState::Adopting,
                trigger: Trigger::Done,
                ..
            } => {
                let Some(spec) = old.deployment.as_ref().map(|it| it.asked()) else { return };
                if uses_disks(&spec) {
                    self.kept.insert(old.id, Parts { spec, is_overwritten: false });
                } else if !spec.root_device.is_empty() {
                    self.kept.remove(&old.id);
                }
            }
            _ => {}
        }
    }

    fn check_rebuild(&mut self, body: &CommandBody, before: &Nodes, after: &State) -> Verdict {
        let Some(Order { node, action: Action::Rebuild(order), .. }) = body.order() else {
            return Ok(());
        };
        let request = (!order.is_repeat).then_some(&order.spec);
        if !order.reset.0.is_empty() {
            self.kept.remove(node);
        }
        let new = after.node(*node).and_then(|it| it.deployment.as_ref()).map(|it| it.asked());
        let (Some(request), Some(new), Some(kept)) = (request, new, self.kept.get(node)) else {
            return Ok(());
        };
        let loses_hints = request.root_device.is_empty()
            && !kept.is_overwritten
            && new.root_device != kept.spec.root_device;
        let loses_drive = request.config_drive.is_none()
            && kept.spec.config_drive.is_some()
            && !self.handed_over.contains(node)
            && new.config_drive != kept.spec.config_drive;
        if !uses_disks(request) || !(loses_hints || loses_drive) {
            return Ok(());
        }
        let is_active = |it: &Node| it.provision.state == ProvisionState::Active;
        let problem = if before.node(*node).is_some_and(is_active) {
            "a rebuild has lost the hints or the config drive across a live system"
        } else {
            "a rebuild has the hints or the config drive of a failed request"
        };
        Err(Violation::new("systems_end_by_their_orders", problem))
    }
}
