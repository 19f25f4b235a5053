//! An operator who runs rollouts on all machines, concurrently with their users' requests.

use std::rc::Rc;

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::model::ids::RolloutId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{
    HealthCheck, HealthCheckKind, KeyLimit, Limits, Rollout, RolloutOptions, RolloutSpec,
    RolloutVerb, RolloutWork, Stage, Standing,
};
use bessemer_domain::selector::NodeKey;
use bessemer_domain::{CommandBody, State};
use serde_json::json;

use crate::sabotage::Sabotage;
use crate::user::MODELS;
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
        let work = if self.exec.chance(40) { RolloutWork::Deploy } else { RolloutWork::Rebuild };
        let mut spec = RolloutSpec {
            name: None,
            // A rebuild then keeps the steps that the machine's user chose.
            work: work(
                DeploymentSpec { deploy_steps: Vec::new(), ..*self.any_deployment() }.into(),
            ),
            skips_allocated: false,
            selection: None,
            limits: Limits {
                canary: 1 + number(2),
                max_in_flight: 1 + number(3),
                max_failed_percent: 25 * number(5),
            },
            health_check: self.exec.chance(50).then_some(check),
        };
        let rollout = RolloutId::new(self.exec.uuid());
        let nodes = self.machines.iter().map(|machine| machine.node).collect();
        let options =
            if self.exec.chance(60) { self.any_options() } else { RolloutOptions::default() };
        if !options.runbooks.is_empty() {
            spec.work = RolloutWork::Runbooks;
        }
        let spec = Box::new(spec);
        let body = CommandBody::CreateRollout { rollout, spec, nodes, image_bytes: None, options };
        // Rejected if no machine is eligible.
        self.submit(body).await.ok().map(|_| rollout)
    }

    fn any_options(&self) -> RolloutOptions {
        let runbook = |name| {
            let step = ["reboot", "flash_nic"][self.exec.below(2)];
            let steps = json!([{"step": step, "priority": 50}]);
            serde_json::from_value(json!({"kind": "runbook", "name": name, "steps": steps})).ok()
        };
        let mut options = RolloutOptions::default();
        if self.exec.chance(50) {
            options.runbooks = MODELS.into_iter().filter_map(runbook).collect();
        }
        let key = if self.is_sabotaged(Sabotage::RolloutIgnoresRacks) { "serial" } else { "rack" };
        let limit = KeyLimit::new(NodeKey::Extra(key.to_owned()), 1);
        options.key_limits.extend(self.exec.chance(70).then_some(limit));
        options.waits_for_release = self.exec.chance(40);
        options
    }

    /// The release of a node, mostly of one that waits for it, or the skip of any node.
    fn any_turn_command(&self, rollout: &Rollout) -> Option<CommandBody> {
        let waiting = rollout.turns.as_ref()?.waiting.iter().copied();
        let any = self.machines[self.exec.below(self.machines.len())].node;
        let blocking = rollout.failures.iter().map(|it| it.node).find(|_| self.exec.chance(30));
        if let Some(node) = blocking.or_else(|| self.exec.chance(5).then_some(any)) {
            return Some(CommandBody::SkipTurn {
                rollout: rollout.id,
                node,
                reason: "busy".into(),
            });
        }
        let node = waiting.chain([any]).find(|_| self.exec.chance(70))?;
        Some(CommandBody::ReleaseTurn { rollout: rollout.id, node })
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
            if let Some(body) = self.any_turn_command(found) {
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
    Some(CommandBody::from(Order::new(node, Action::Unhold)))
}
