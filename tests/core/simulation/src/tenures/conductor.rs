//! The real conductor, with a machine on which every step succeeds.

use bessemer_domain::deployment::ResolvedImage;
use bessemer_domain::plan::queries::{Effect, effect};
use bessemer_domain::plan::{Step, StepStatus};
use bessemer_domain::{CommandBody, Outcome, State, Timestamp};
use bessemer_proto::v1;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;

use super::cluster::{Cluster, INCARNATION, NODE, conductor};
use super::oracle::SITE;
use crate::disk::Image;
use crate::equipment::agent::{self, plain_machine};
use crate::equipment::bmc::{Request, Source, Status};
use crate::equipment::piece::{self, Fate, Model};

#[derive(Debug, Clone, Default)]
pub(super) struct Machine {
    is_on: bool,
    boot_once: Option<Source>,
    boot_always: Source,
    runs_agent: bool,
    /// The token of the running agent, once it is bound.
    token: Option<String>,
}

impl Cluster {
    fn work(&mut self, effect: Effect, fate: Fate) {
        *self = piece::run(std::mem::take(self), (conductor(), INCARNATION), NODE, effect, fate);
    }

    fn effect(&self) -> Option<Effect> {
        effect(&self.state, self.node(), &conductor(), INCARNATION)
    }

    /// Does all work up to the next step, and returns that.
    pub(super) fn next_step(&mut self) -> Option<Step> {
        loop {
            match self.effect()? {
                Effect::Idle { .. } => return None,
                Effect::RunStep { step, .. } => return Some(step),
                other => self.work(other, Fate::Completes),
            }
        }
    }

    /// Returns whether the step runs. Its checks can fail it before it starts.
    pub(super) fn start_step(&mut self) -> bool {
        let is_running = |cluster: &Self| {
            cluster.node().current_step().is_some_and(|it| it.2.status != StepStatus::Pending)
        };
        if let Some(effect) = self.effect().filter(|_| !is_running(self)) {
            self.work(effect, Fate::StopsAtStart);
        }
        is_running(self)
    }

    pub(super) fn finish_step(&mut self) {
        let effect = self.effect().expect("a step is due");
        self.work(effect, Fate::Completes);
    }
}

impl Model for Cluster {
    fn state(&self) -> &State {
        &self.state
    }

    fn now(&self) -> Timestamp {
        self.state.now()
    }

    fn apply(&mut self, body: CommandBody) -> Outcome {
        let mut accepted = self.outcome(SITE, body)?;
        // A search without one of the rules drops events.
        accepted.revision = self.state.tip().revision;
        Ok(accepted)
    }

    fn obey(&mut self, request: Request) -> Option<Status> {
        let machine = &mut self.machine;
        match request {
            Request::BootOnce(source) => machine.boot_once = Some(source),
            Request::BootAlways(source) => {
                (machine.boot_once, machine.boot_always) = (None, source)
            }
            Request::PowerOn if !machine.is_on => {
                let source = machine.boot_once.take().unwrap_or(machine.boot_always);
                (machine.is_on, machine.runs_agent) = (true, source == Source::AgentMedium);
            }
            Request::PowerOff => {
                (machine.is_on, machine.runs_agent, machine.token) = (false, false, None)
            }
            _ => {}
        }
        Some(Status { is_on: machine.is_on, ..Status::default() })
    }

    fn hello(&mut self) -> Option<v1::AgentMessage> {
        if self.machine.runs_agent && self.machine.token.is_none() {
            let token = self.state.tip().revision.to_string();
            let token_digest = agent::digest(&token);
            self.outcome(
                SITE,
                CommandBody::BindAgent { node: NODE, token_digest, held_digest: None },
            )
            .ok()?;
            self.machine.token = Some(token);
        }
        Some(agent::hello(NODE, self.machine.token.as_ref()?, &plain_machine("disk").0))
    }

    fn perform(&mut self, task: &Task) -> Update {
        agent::plain_result(task, plain_machine("disk"))
    }

    fn image(&mut self) -> ResolvedImage {
        Image::numbered(0).resolved()
    }
}
