//! The agent on the machine. Writes `agent`, `machine.idle`, `machine.early_boot`, and the warning
//! about the idle timeout.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::agent::{EarlyBoot, IdleAgent};
use crate::bmc::{ManagementChange, PowerState, PowerTarget};
use crate::boot::kexec::KexecPhase;
use crate::machine::record::NodeChange;
use crate::machine::{Event, Hold};
use crate::model::Topic;
use crate::model::json::is_default;
use crate::node::fold::warnings::Warnings;
use crate::node::{AgentBinding, Node, ProvisionState};
use crate::plan::{Plan, PlanKind, Step, StepResult};

const REVOKED_TOKENS_MAX: usize = 4;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Agent {
    /// SHA-256 of the most recently revoked agent tokens, newest first.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) revoked_tokens: Vec<String>,
    /// Whether the node's boot settings have changed since its idle agent was booted. No plan
    /// reuses such an agent, but the idle timeout needs it to respond.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_outdated: bool,
    /// Set for a node whose ports are managed.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) boot: Option<AgentBoot>,
    /// Set while a deployment that has asked for kexec is in progress.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) kexec: Option<KexecPhase>,
}

/// The remains of the agent's last boot, until a step has booted the deployed system. The names are
/// stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentBoot {
    /// The machine has not been seen off or restarted since.
    MayRun,
    /// The BMC may still have the agent's boot device.
    MayBeSelected,
}

impl Agent {
    pub(crate) fn fold(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        warnings: &mut Warnings,
        change: &NodeChange<'_>,
    ) {
        self.fold_boot(node, change);
        let event = change.event();
        let was_idle = node.machine.idle.is_some();
        if was_idle && matches!(event, Event::PlanStarted { plan } if inherits_idle_agent(plan)) {
            self.is_outdated = false;
            warnings.remove(&Topic::IdleTimeout);
            return;
        }
        // At other times the machine is off before its agent is unbound.
        let may_still_run = was_idle
            || self.kexec == Some(KexecPhase::Loaded)
            || matches!(event, Event::StepFailed { .. } | Event::PlanAborted { .. });
        let running = node.agent.as_ref().filter(|_| may_still_run).cloned();

        self.fold_binding(node, change);
        self.fold_kexec(event);
        self.is_outdated &= node.has_idle_agent();
        fold_idle_timeout(node, hold, warnings, event);
        if change.state_after(node) == ProvisionState::Active {
            end_idle(node);
        }
        if let Some(agent) = running.filter(|_| node.agent.is_none()) {
            self.revoked_tokens.insert(0, agent.token_digest);
            self.revoked_tokens.truncate(REVOKED_TOKENS_MAX);
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    const fn fold_kexec(&mut self, event: &Event) {
        match event {
            Event::KexecAdvanced { phase } => self.kexec = Some(*phase),
            Event::DeploymentRequested { .. }
            | Event::StepFailed { .. }
            | Event::PlanAborted { .. }
            | Event::ProvisionStateChanged { to: ProvisionState::Active, .. } => self.kexec = None,
            _ => {}
        }
    }

    fn fold_boot(&mut self, node: &Node, change: &NodeChange<'_>) {
        let is_restart = node.power.request.as_ref().is_some_and(|request| {
            [PowerTarget::Reboot, PowerTarget::SoftReboot].contains(&request.target)
        });
        let started = node.spec.network_backend().map(|_| AgentBoot::MayRun);
        let stopped = self.boot.map(|_| AgentBoot::MayBeSelected);
        self.boot = match (change.event(), change.step(node)) {
            (Event::EarlyBootAdvanced { .. }, _) => started,
            (Event::StepStarted { .. }, Some(step)) if step.boots_agent() => started,
            (Event::StepCompleted { .. }, Some(Step::BootInstance | Step::BootRamdisk)) => None,
            (Event::PowerChanged { .. }, _) if is_restart => stopped,
            _ if change.power_state() == Some(PowerState::Off) => stopped,
            _ => self.boot,
        };
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold_binding(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        match change.event() {
            Event::AgentBound { token_digest } => {
                node.agent =
                    Some(AgentBinding { token_digest: token_digest.clone(), at: change.at() });
            }
            Event::AgentReset {} => node.agent = None,
            Event::NodeUpdated { spec, .. } if !node.spec.boots_same_agent(spec) => {
                if node.has_idle_agent() && node.spec.has_same_machine(spec) {
                    self.is_outdated = true;
                } else {
                    forbid_reuse(node);
                }
            }
            Event::ManagementRequested {
                change: ManagementChange::BootMode(_) | ManagementChange::SecureBoot(_),
                ..
            } => forbid_reuse(node),
            Event::PowerRequested { target, .. } if *target != PowerTarget::On => end_idle(node),
            Event::PowerChanged { state: PowerState::Off, .. } => end_idle(node),
            Event::ProvisionStateChanged { from: ProvisionState::Available, to, .. }
                if to.is_transient() =>
            {
                node.machine.early_boot = Some(EarlyBoot::Allowed);
            }
            Event::EarlyBootAdvanced { phase } => {
                end_idle(node);
                node.machine.early_boot = Some(*phase);
            }
            // Every plan that can lead to an instance either takes the idle agent over or ends it.
            Event::PlanStarted { plan } if !plan.uses_agent() => {
                if ![PlanKind::Inspect, PlanKind::ManualClean].contains(&plan.kind) {
                    end_idle(node);
                } else if plan.touches_machine() {
                    forbid_reuse(node);
                }
            }
            Event::StepStarted { attempt: 1, .. }
                if change.step(node).is_some_and(Step::boots_agent)
                    && !node.has_standby_agent() =>
            {
                node.agent = None;
            }
            Event::StepCompleted { result, .. } => fold_completed_step(node, result, change),
            Event::StepFailed { .. } | Event::PlanAborted { .. } => {
                if !node.has_idle_agent() {
                    node.agent = None;
                }
                node.machine.early_boot = None;
            }
            _ => {}
        }
    }
}

/// Whether the plan boots nothing, so that its own step has to end the idle agent.
fn inherits_idle_agent(plan: &Plan) -> bool {
    [PlanKind::Adopt, PlanKind::Deploy].contains(&plan.kind) && !plan.touches_machine()
}

fn fold_completed_step(node: &mut Node, result: &StepResult, change: &NodeChange<'_>) {
    let Some(step) = change.step(node) else { return };
    let precedes_boot = *step == Step::PrepareImage || step.network().is_some();
    let boots_agent = step.boots_agent();
    let tears_down = step.tears_down();
    if !precedes_boot {
        node.machine.early_boot = None;
    }
    if boots_agent {
        node.machine.idle = None;
    }
    if let StepResult::AgentKept { idle_seconds } = result {
        node.machine.idle = Some(Box::new(IdleAgent {
            until: change.at() + Duration::from_secs((*idle_seconds).into()),
            token_digest: node.agent.as_ref().map(|agent| agent.token_digest.clone()),
        }));
        return;
    }
    if tears_down {
        node.agent = None;
    }
    if *result == StepResult::Power(PowerState::Off) {
        end_idle(node);
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
fn fold_idle_timeout(node: &mut Node, hold: Option<&Hold>, warnings: &mut Warnings, event: &Event) {
    let until = node.machine.idle.as_ref().map(|idle| idle.until);
    match event {
        Event::IdleTimeoutCancelled { reason } => {
            node.machine.idle.iter_mut().for_each(|idle| idle.until = IdleAgent::NO_TIMEOUT);
            let message = format!("the idle timeout will not power the machine off: {reason}");
            warnings.insert(Topic::IdleTimeout, message);
        }
        Event::IdleTimeoutRestarted { until } => {
            node.machine.idle.iter_mut().for_each(|idle| idle.until = *until);
            warnings.remove(&Topic::IdleTimeout);
        }
        Event::HoldReleased { resume: false } if hold.is_some_and(|it| it.idle_until == until) => {
            end_idle(node);
        }
        Event::MachineAccepted { .. } => end_idle(node),
        _ => {}
    }
    if node.machine.idle.is_none() {
        warnings.remove(&Topic::IdleTimeout);
    }
}

/// Unbinds the idle agent. The machine is still powered off at the idle timeout.
pub(crate) fn forbid_reuse(node: &mut Node) {
    if let Some(idle) = &mut node.machine.idle {
        idle.token_digest = None;
        node.agent = None;
    }
}

fn end_idle(node: &mut Node) {
    forbid_reuse(node);
    node.machine.idle = None;
}
