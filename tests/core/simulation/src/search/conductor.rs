//! Lets the real conductor do the work that the state asks for, one piece at a time.

use std::sync::Arc;

use bessemer_conductor::embedded::PortChange;
use bessemer_domain::deployment::ResolvedImage;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::network::Binding;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::queries::{Effect, effect};
use bessemer_domain::plan::{Step, StepReport, StepStatus};
use bessemer_domain::{CommandBody, Outcome, State, Timestamp};
use bessemer_proto::v1;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;

use super::fleet::machine_of;
use super::generate::report_boot;
use super::run::{Role, Run};
use crate::equipment::bmc::{Request, Status};
use crate::equipment::piece::{self, Fate, Model};

/// The run, while a conductor works on one of its nodes.
struct Job {
    run: Run,
    node: Arc<Node>,
    step: Option<Step>,
}

impl Run {
    /// The conductor that has work for the slot's node, and that work.
    fn next_effect(&self) -> Option<((ConductorId, Incarnation), Effect)> {
        let node = self.state.node(self.node_id())?;
        self.state.conductors().filter(|it| it.online).find_map(|conductor| {
            let incarnation = conductor.registration.incarnation;
            let effect = effect(&self.state, node, &conductor.id, incarnation)?;
            Some(((conductor.id.clone(), incarnation), effect))
        })
    }

    /// Does all or a part of one piece of work for the slot's node. It fails with a chance of
    /// `failures` percent.
    pub(super) fn work(&mut self, failures: u32) {
        let calls = self.rng.u32(..4).pow(2);
        let fate = match self.rng.u32(..10) {
            _ if self.chance(failures) => Fate::FailsAfter(calls),
            0..4 => Fate::StopsAtStart,
            4 => Fate::StopsAfter(calls),
            _ => Fate::Completes,
        };
        self.work_until(fate);
    }

    /// Works on the slot's node until it is at rest, without a failure.
    pub(super) fn finish(&mut self) {
        for _ in 0..40 {
            let revision = self.state.tip().revision;
            self.work_until(Fate::Completes);
            if self.state.tip().revision == revision {
                return;
            }
        }
    }

    pub(super) fn observe(&mut self, node: NodeId, epoch: u64, observation: Observation) -> bool {
        self.report(CommandBody::Observe { node, epoch, observation: Box::new(observation) })
    }

    fn work_until(&mut self, mut fate: Fate) {
        let Some((own, effect)) = self.next_effect() else { return };
        let Some(node) = self.node() else { return };
        self.oracle.effect_starts(&node, &effect);
        let step =
            if let Effect::RunStep { step, .. } = &effect { Some(step.clone()) } else { None };
        match (&effect, &step) {
            // Generators end these two.
            (Effect::Idle { .. }, _) => return,
            (_, Some(Step::Hold(_))) if !is_pending(&node) => return,
            (_, Some(Step::Hold(_))) => fate = Fate::StopsAtStart,
            (_, Some(Step::WaitForBoot(_))) => report_boot(self),
            _ => {}
        }
        let id = node.id;
        let job = Job { run: std::mem::replace(self, Self::new(&self.sequence)), node, step };
        *self = piece::run(job, own, id, effect, fate).run;
    }
}

fn is_pending(node: &Node) -> bool {
    node.current_step().is_some_and(|(.., planned)| planned.status == StepStatus::Pending)
}

impl Job {
    /// The node as it is now.
    fn node(&self) -> Arc<Node> {
        Arc::clone(self.run.state.shared_node(self.node.id).unwrap_or(&self.node))
    }
}

impl Model for Job {
    fn state(&self) -> &State {
        &self.run.state
    }

    fn now(&self) -> Timestamp {
        self.run.now
    }

    fn apply(&mut self, body: CommandBody) -> Outcome {
        let before = self.node();
        let starts = matches!(body, CommandBody::ReportStep { report: StepReport::Started, .. });
        let outcome = self.run.outcome(Role::Service, body);
        if let (Some(machine), Some(step)) = (machine_of(&before), &self.step)
            && starts
            && is_pending(&before)
            && self.node().current_step().is_some()
        {
            self.run.oracle.step_starts(&before, machine, step);
        }
        outcome
    }

    fn obey(&mut self, request: Request) -> Option<Status> {
        let node = self.node();
        Some(self.run.obey(&node, machine_of(&node)?, request, self.step.is_some()))
    }

    fn hello(&mut self) -> Option<v1::AgentMessage> {
        self.run.look_up(&self.node())
    }

    fn perform(&mut self, task: &Task) -> Update {
        self.run.perform_task(&self.node(), task)
    }

    fn image(&mut self) -> ResolvedImage {
        self.run.prepared_image()
    }

    fn change_port(&mut self, binding: &Binding, change: PortChange) {
        self.run.change_port(&self.node(), binding, change);
    }

    fn run_playbook(&mut self) {
        self.run.install(&self.node());
    }
}
