//! Compares what a previewed order does with what its preview has shown.

use std::collections::BTreeMap;

use bessemer_domain::disk::survey::Fate;
use bessemer_domain::inspection::Disk;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, ProvisionState, Trigger, Verb};
use bessemer_domain::order::queries::preview::Preview;
use bessemer_domain::plan::{Step, StepStatus};
use bessemer_domain::{Event, SealedEvent, State, Subject};

use super::systems::writes;
use crate::invariants::{Verdict, Violation};

const INVARIANT: &str = "orders_follow_their_previews";

#[derive(Debug)]
struct Shown {
    /// The steps that can write, each with whether it has run.
    steps: Vec<(Step, bool)>,
    disks: Vec<(Disk, Fate)>,
}

#[derive(Debug, Default)]
pub(in crate::search) struct Previews {
    /// The preview whose facts the next order carries.
    next: Option<Shown>,
    running: BTreeMap<NodeId, Shown>,
}

impl Previews {
    pub(in crate::search) fn show(&mut self, preview: &Preview) {
        let steps = preview.plans.iter().flat_map(|plan| &plan.steps);
        let steps = steps.filter(|it| it.status == StepStatus::Pending).map(|it| &it.step);
        let steps = steps.filter(|step| writes(step)).map(|step| (step.clone(), false)).collect();
        self.next = Some(Shown { steps, disks: preview.disks.clone() });
    }

    pub(super) fn step_runs(&mut self, node: &Node, step: &Step) -> Verdict {
        // The ramdisk adds these, and no preview can know them.
        let is_agents = step.name().starts_with("vendor_");
        let Some(shown) = self.running.get_mut(&node.id).filter(|_| !is_agents) else {
            return Ok(());
        };
        let mut equal = shown.steps.iter_mut().filter(|it| it.0 == *step).peekable();
        if equal.peek().is_some() {
            equal.for_each(|it| it.1 = true);
            return Ok(());
        }
        let problem = if shown.steps.iter().any(|it| it.0.name() == step.name()) {
            "a step runs with other arguments than in the preview"
        } else {
            "a step writes, and the preview does not have it"
        };
        Err(Violation::new(INVARIANT, problem))
    }

    pub(super) fn disk_changes(&self, node: &Node, disk: &Disk) -> Verdict {
        let mut shown = self.running.get(&node.id).into_iter().flat_map(|it| &it.disks);
        if shown.any(|(it, fate)| it.serial == disk.serial && !fate.is_destructive()) {
            return Err(Violation::new(INVARIANT, "a disk changes, and was shown as kept"));
        }
        Ok(())
    }

    pub(super) fn accepted(&mut self, events: &[SealedEvent], after: &State) -> Verdict {
        let mut verdict = Ok(());
        for event in events {
            let Subject::Node(id) = event.record.subject else { continue };
            match event.record.event {
                Event::PreviewConfirmed { .. } => {
                    self.running.extend(self.next.take().map(|shown| (id, shown)));
                }
                Event::ProvisionStateChanged { trigger: Trigger::Verb(verb), .. }
                    if ![Verb::Unhold, Verb::Deploy].contains(&verb) =>
                {
                    self.running.remove(&id);
                }
                Event::ProvisionStateChanged {
                    to: ProvisionState::Available,
                    trigger: Trigger::Done,
                    ..
                } => {
                    let mut steps = self.running.get(&id).into_iter().flat_map(|it| &it.steps);
                    if steps.any(|(step, has_run)| step.name().starts_with("erase") && !has_run) {
                        let problem = "an order succeeds without the erasure that was shown";
                        verdict = Err(Violation::new(INVARIANT, problem));
                    }
                }
                _ => {}
            }
        }
        self.running
            .retain(|id, _| after.node(*id).is_some_and(|it| it.provision.target.is_some()));
        verdict
    }
}
