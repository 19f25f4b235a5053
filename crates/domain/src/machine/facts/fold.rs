//! Folds a node's events from feature level 6 on: into the node, and into its facts.

use crate::machine::{Event, Facts};
use crate::model::node::{Disk, DiskPolicy, Node, PlanKind, ProvisionState, Step, StepStatus};
use crate::model::{Timestamp, Topic};

const REVOKED_TOKENS_MAX: usize = 4;

impl Facts {
    pub(crate) fn fold(&mut self, node: &mut Node, event: &Event, at: Timestamp) {
        let agent = node.agent.clone();
        let idle = node.machine.idle.clone();
        self.fold_handover(node, event);
        self.fold_previous(node, event);
        self.fold_root_disk(node, event);
        self.fold_flashed(node, event, at);
        self.fold_inspection(node, event);
        let protected = protected_across(node, event);
        let keeps_agent = node.has_idle_agent()
            && matches!(event, Event::NodeUpdated { spec, .. } if node.spec.has_same_machine(spec));
        node.fold(event, at);
        if keeps_agent && !node.has_idle_agent() {
            // No plan reuses it, but the idle timeout needs it to answer.
            node.agent.clone_from(&agent);
            node.machine.idle.clone_from(&idle);
            self.is_idle_agent_outdated = true;
        }
        self.is_idle_agent_outdated &= node.has_idle_agent();
        if let Some(inventory) = node.inventory.as_mut().filter(|it| it.disks.is_empty()) {
            inventory.disks = protected;
        }
        if matches!(
            event,
            Event::NodeUpdated { .. } | Event::PlanStarted { .. } | Event::InventoryRecorded { .. }
        ) {
            self.learn_protected_disks(node);
        }
        self.fold_machine(node, event);
        self.fold_content(node, event);
        self.network.fold(event);
        self.fold_url_secrets(event);
        if let Event::StepNoted { index, note } = event {
            self.step_notes.push((*index, note.clone()));
        } else if matches!(event, Event::PlanStarted { .. } | Event::DeploymentReverted {}) {
            self.step_notes.clear();
        }
        if matches!(event, Event::PreviewConfirmed { .. }) {
            self.expects_disks = !node.disks().is_empty();
        }
        self.expects_disks &= node.provision.state.is_transient()
            && !matches!(event, Event::InventoryRecorded { .. });
        self.fold_occupant(node, event);

        if let Event::PlanStarted { plan } = event
            && idle.is_some()
            && [PlanKind::Adopt, PlanKind::Deploy].contains(&plan.kind)
            && !plan.touches_machine()
        {
            // The plan boots nothing, so its step has to end the idle agent.
            node.agent = agent;
            node.machine.idle = idle;
            return;
        }
        if node.provision.state == ProvisionState::Active {
            node.end_idle();
        }
        // At other times the machine is off before its agent is unbound.
        let may_run =
            idle.is_some() || matches!(event, Event::StepFailed { .. } | Event::PlanAborted { .. });
        if let Some(agent) = agent.filter(|_| may_run && node.agent.is_none()) {
            self.revoked_tokens.insert(0, agent.token_digest);
            self.revoked_tokens.truncate(REVOKED_TOKENS_MAX);
        }
    }

    /// Keeps the end of an inspection when the next plan replaces it.
    fn fold_inspection(&mut self, node: &Node, event: &Event) {
        let Event::PlanStarted { plan } = event else { return };
        if plan.kind == PlanKind::Inspect {
            self.inspected_at = None;
        } else if let Some(last) = node.plan.as_ref().filter(|it| it.kind == PlanKind::Inspect)
            && let Some(StepStatus::Done { finished_at, .. }) =
                last.steps.last().map(|it| &it.status)
        {
            self.inspected_at = Some(*finished_at);
        }
    }

    fn fold_machine(&mut self, node: &mut Node, event: &Event) {
        if let Event::WarningChanged { topic, message } = event {
            self.warnings.remove(topic);
            self.warnings.extend(message.clone().map(|message| (*topic, message)));
        } else if let Event::AgentIdentified { identity } = event {
            self.agent_identity = Some(identity.clone());
        } else if let Event::MachineAccepted { identity } = event {
            self.agent_identity = None;
            self.warnings.remove(&Topic::Machine);
            node.end_idle();
            node.machine.identity = identity.clone();
            node.machine.boot_token_digest = None;
            node.machine.lookup_conflict = None;
        }
    }

    fn fold_occupant(&mut self, node: &mut Node, event: &Event) {
        if let Event::IdleTimeoutCancelled { reason } = event {
            node.cancel_idle_timeout();
            let message = format!("the idle timeout will not power the machine off: {reason}");
            self.warnings.insert(Topic::IdleTimeout, message);
        } else if let Event::HoldReleased { resume } = event {
            if let Some(hold) = self.hold.take().filter(|_| !resume) {
                if hold.has_work {
                    node.power.request = None;
                    node.management.requests.clear();
                }
                if node.machine.idle.as_ref().map(|idle| idle.until) == hold.idle_until {
                    node.end_idle();
                }
            }
        } else if matches!(event, Event::VacancyConfirmed {})
            || matches!(
                event,
                Event::ProvisionStateChanged {
                    from: ProvisionState::Adopting,
                    to: ProvisionState::Active,
                    ..
                }
            )
        {
            self.hold.iter_mut().for_each(|hold| hold.is_unverified = false);
        }
        if matches!(
            event,
            Event::DeploymentRequested { .. }
                | Event::DeploymentCleared {}
                | Event::DeploymentReverted {}
        ) {
            self.warnings.remove(&Topic::FirstBoot);
        }
        self.has_restored_deployment &=
            node.deployment.is_some() && !matches!(event, Event::DeploymentRequested { .. });
        if node.machine.idle.is_none() {
            self.warnings.remove(&Topic::IdleTimeout);
        }
    }
}

/// A change of volumes empties the inventory, but the next one must still find the protected disks.
fn protected_across(node: &Node, event: &Event) -> Vec<Disk> {
    let is_followed = node.current_step().is_some_and(|(plan, index, _)| {
        plan.steps.get(index + 1).is_some_and(|next| next.step == Step::CreateVolumes)
    });
    if !is_followed || !matches!(event, Event::StepCompleted { .. }) {
        return Vec::new();
    }
    let policy = DiskPolicy::of(&node.spec).unwrap_or_default();
    node.disks().iter().filter(|disk| policy.skips(disk)).cloned().collect()
}

impl Facts {
    pub(super) fn fold_content(&mut self, node: &mut Node, event: &Event) {
        if let Event::ImageDigestRecorded { digest } = event {
            if let Some(image) = node.deployment.as_mut().and_then(|it| it.image.as_mut()) {
                image.raw_hash_value.clone_from(digest);
            }
        } else if let Event::SourceResolved { checksum } = event {
            self.source_checksum = Some(checksum.clone());
        } else if matches!(event, Event::DeploymentRequested { .. } | Event::DeploymentCleared {}) {
            self.source_checksum = None;
        }
    }
}

impl Facts {
    pub(super) fn fold_url_secrets(&mut self, event: &Event) {
        let Event::UrlSecretChosen { deployment, secret } = event else { return };
        let previous = self.previous_deployment().map(|it| it.id);
        let secrets = &mut self.url_secrets;
        match deployment {
            Some(id) => {
                secrets.deployments.retain(|id, _| Some(*id) == previous);
                secrets.deployments.insert(*id, secret.clone());
            }
            None => secrets.agent = Some(secret.clone()),
        }
    }
}
