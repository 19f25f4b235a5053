//! An operator who runs rollouts on all machines, concurrently with their users' requests.

use std::rc::Rc;

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::machine::rules::rollout::stages;
use bessemer_domain::model::ids::RolloutId;
use bessemer_domain::model::node::{DeploymentSpec, ProvisionState, Verb};
use bessemer_domain::model::rollout::{
    HealthCheck, HealthCheckKind, Limits, Rollout, RolloutSpec, RolloutVerb, Stage, Standing,
};
use bessemer_domain::{CommandBody, State};

use crate::world::World;

impl World {
    /// Runs rollouts in sequence during the fault phase, and waits for the last one to end.
    pub(crate) async fn operator(self: Rc<Self>) {
        while self.faults.get() {
            self.exec.pause(3_000..=20_000).await;
            if let Some(rollout) = self.begin_rollout().await {
                self.steer_until_ended(rollout).await;
            }
        }
        self.clients.operator_is_done.set(true);
        self.note("the operator is done");
    }

    async fn begin_rollout(self: &Rc<Self>) -> Option<RolloutId> {
        let number = |below| u32::try_from(self.exec.below(below)).unwrap_or_default();
        let kind = if self.exec.chance(50) {
            HealthCheckKind::Url("http://{id}/".to_owned())
        } else {
            HealthCheckKind::CallBack {}
        };
        let check = HealthCheck { kind, limit_seconds: 60 };
        let spec = RolloutSpec {
            name: None,
            verb: if self.exec.chance(40) { Verb::Deploy } else { Verb::Rebuild },
            // A rebuild then keeps the steps that the machine's user chose.
            deployment: DeploymentSpec { deploy_steps: Vec::new(), ..*self.any_deployment() },
            limits: Limits {
                canary: 1 + number(2),
                max_in_flight: 1 + number(3),
                max_failed_percent: 25 * number(5),
            },
            health_check: self.exec.chance(50).then_some(check),
        };
        let rollout = RolloutId::new(self.exec.uuid());
        let nodes = self.machines.iter().map(|machine| machine.node).collect();
        let spec = Box::new(spec);
        let body = CommandBody::CreateRollout { rollout, spec, nodes, image_bytes: None };
        // Rejected if no machine is eligible.
        self.submit(body).await.ok().map(|_| rollout)
    }

    /// Randomly pauses, resumes or aborts a rollout until it has ended.
    async fn steer_until_ended(self: &Rc<Self>, rollout: RolloutId) {
        loop {
            self.exec.pause(500..=8_000).await;
            let Some(state) = self.read_state().await else { continue };
            let Some(found) = state.rollout(rollout) else { return };
            if let Some(body) = self.call_back(&state, found) {
                self.submit(body).await.ok();
            }
            if let Some(body) = end_hold(&state, found) {
                self.submit(body).await.ok();
            }
            let verb = match found.standing {
                Standing::Completed | Standing::Aborted if found.in_flight.is_empty() => return,
                Standing::Completed | Standing::Aborted => continue,
                Standing::Stopped(_) if self.exec.chance(60) => RolloutVerb::Resume,
                Standing::Stopped(_) => RolloutVerb::Abort,
                Standing::Paused => RolloutVerb::Resume,
                Standing::Running if self.exec.chance(10) => RolloutVerb::Pause,
                Standing::Running if self.exec.chance(3) => RolloutVerb::Abort,
                Standing::Running => continue,
            };
            // It may have ended since.
            self.submit(CommandBody::SteerRollout { rollout, verb }).await.ok();
        }
    }

    /// A health report for a node of the rollout that is in the stage `checking`, if there is one.
    fn call_back(&self, state: &State, rollout: &Rollout) -> Option<CommandBody> {
        let mut all = stages(state, rollout);
        let (node, ..) = all.find(|(_, stage, _)| *stage == Stage::Checking)?;
        let failure = self.exec.chance(10).then(|| "unhealthy".to_owned());
        Some(CommandBody::CallBack { rollout: rollout.id, node, failure })
    }
}

/// Ends a hold among the steps that a rebuild has kept. The machine's user may have finished.
fn end_hold(state: &State, rollout: &Rollout) -> Option<CommandBody> {
    let mut nodes = rollout.in_flight.iter().filter_map(|node| state.node(*node));
    let node = nodes.find(|node| node.provision.state == ProvisionState::DeployHold)?.id;
    Some(CommandBody::Provision { node, expected_version: None, verb: ProvisionVerb::Unhold })
}
