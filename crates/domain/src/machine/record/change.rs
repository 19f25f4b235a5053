//! An event of a node, with the context that the folds need.

use crate::bmc::PowerState;
use crate::firmware::FirmwareStep;
use crate::machine::{Event, EventRecord};
use crate::model::{EventHash, Timestamp};
use crate::node::{Node, ProvisionState, Trigger};
use crate::plan::progress::Checkpoint;
use crate::plan::{Plan, PlanKind, Step, StepResult, StepStatus};

pub(crate) struct NodeChange<'a> {
    pub(crate) record: &'a EventRecord,
    /// Zero in a conductor's share, which receives events without their hashes.
    pub(crate) hash: EventHash,

    /// Whether the node is `observe_only` once the event is folded.
    pub(crate) is_observe_only: bool,
}

impl<'a> NodeChange<'a> {
    pub(crate) const fn event(&self) -> &'a Event {
        &self.record.event
    }

    pub(crate) const fn at(&self) -> Timestamp {
        self.record.at
    }

    /// The node's provision state once the event is folded.
    pub(crate) const fn state_after(&self, node: &Node) -> ProvisionState {
        match self.event() {
            Event::ProvisionStateChanged { to, .. } => *to,
            _ => node.provision.state,
        }
    }

    /// The step that the event starts or completes.
    pub(crate) fn step<'n>(&self, node: &'n Node) -> Option<&'n Step> {
        let (Event::StepStarted { index, .. } | Event::StepCompleted { index, .. }) = self.event()
        else {
            return None;
        };
        Some(&node.plan.as_ref()?.steps.get(*index)?.step)
    }

    /// Whether the disks may change from this event on. An ISO that is booted only once is an
    /// installer.
    pub(crate) fn may_start_writing(&self, node: &Node) -> bool {
        if let Event::CheckpointReached { checkpoint } = self.event() {
            return checkpoint.name == Checkpoint::CHANGES_VOLUMES;
        }
        if let Some(StepResult::Volumes(volumes)) = self.result() {
            return volumes.has_changed;
        }
        let step = self.step(node).filter(|_| matches!(self.event(), Event::StepStarted { .. }));
        step.is_some_and(|step| {
            let is_by_bmc =
                matches!(step, Step::Firmware(_) | Step::DeleteVolumes | Step::CreateVolumes);
            (step.may_write() && !is_by_bmc)
                || (*step == Step::BootRamdisk && node.spec.boots_ramdisk_once() == Ok(true))
        })
    }

    /// The result of the step that the event completes.
    pub(crate) fn result(&self) -> Option<&'a StepResult> {
        match self.event() {
            Event::StepCompleted { result, .. } => Some(result),
            _ => None,
        }
    }

    /// The power state that the event reports.
    pub(crate) fn power_state(&self) -> Option<PowerState> {
        match (self.event(), self.result()) {
            (Event::PowerChanged { state, .. }, _) | (_, Some(StepResult::Power(state))) => {
                Some(*state)
            }
            (_, Some(StepResult::AgentKept { .. })) => Some(PowerState::On),
            _ => None,
        }
    }

    /// Whether the machine's system may be stopped, or boot differently, from this event on.
    pub(crate) fn acts_on_machine(&self, node: &Node) -> bool {
        let step = self.step(node);
        match self.event() {
            Event::SystemInterrupted {} | Event::AgentBound { .. } => true,
            // Moves of ports and writing steps act without a request to the BMC.
            Event::StepStarted { .. } => {
                step.is_some_and(|it| it.network().is_some() || it.may_write())
            }
            _ => step.is_some_and(Step::touches_machine),
        }
    }

    pub(crate) fn completes_deployment(&self, node: &Node) -> bool {
        let Event::ProvisionStateChanged { to, trigger, .. } = self.event() else { return false };
        (*to, *trigger) == (ProvisionState::Active, Trigger::Done)
            && node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Deploy)
    }

    /// The kind of the plan whose last step has ended with this event's command.
    pub(crate) fn finished_plan(&self, node: &Node) -> Option<PlanKind> {
        let plan = node.plan.as_ref()?;
        let StepStatus::Done { finished_at, .. } = plan.steps.last()?.status else { return None };
        (finished_at == self.at()).then_some(plan.kind)
    }

    /// Whether the event completes the last erase step of its plan.
    pub(crate) fn completes_erasure(&self, node: &Node) -> bool {
        let Event::StepCompleted { index, .. } = self.event() else { return false };
        node.plan.as_ref().and_then(Plan::last_erasure) == Some(*index)
    }

    /// Whether a step has changed the software arrays before a system is written.
    pub(crate) fn replaces_arrays(&self, node: &Node) -> bool {
        matches!(self.result(), Some(StepResult::Raid(arrays)) if *arrays != node.raid)
            && !node.keeps_system_volume()
    }

    /// Whether the node gets another deployment, or loses the one that it has.
    pub(crate) const fn replaces_deployment(&self) -> bool {
        matches!(
            self.event(),
            Event::DeploymentRequested { .. }
                | Event::DeploymentCleared {}
                | Event::StagingEnded { .. }
        )
    }

    /// Whether the disk chosen for the system no longer applies, or no longer exists.
    pub(crate) fn ends_root_disk(&self, node: &Node) -> bool {
        self.replaces_deployment()
            || self.result().is_some_and(|result| replaces_volumes(node, result))
    }
}

/// Whether the running step has deleted volumes, or has made a root volume.
fn replaces_volumes(node: &Node, result: &StepResult) -> bool {
    let StepResult::Volumes(volumes) = result else { return false };
    let step =
        node.current_step().and_then(|(.., it)| FirmwareStep::read(it.step.asked()?).ok()?);
    let deletes = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy)
        && matches!(step, Some(FirmwareStep::ApplyRaid(raid)) if raid.delete_existing);
    volumes.has_changed && (deletes || volumes.root_device.is_some())
}
