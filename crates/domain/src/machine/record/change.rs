//! An event of a node, with the context that the folds need.

use crate::machine::{Event, EventRecord};
use crate::model::node::{
    FirmwareStep, Node, PlanKind, PowerState, ProvisionState, Step, StepResult,
};
use crate::model::progress::Checkpoint;
use crate::model::{EventHash, FeatureLevel, Timestamp};

pub(crate) struct NodeChange<'a> {
    pub(crate) record: &'a EventRecord,
    /// `None` if the event is folded without its place in the hash chain.
    pub(crate) hash: Option<EventHash>,
    pub(crate) level: FeatureLevel,
    /// Whether the node is `observe_only` once the event is folded.
    pub(crate) is_observe_only: bool,
}

impl<'a> NodeChange<'a> {
    pub(super) const fn event(&self) -> &'a Event {
        &self.record.event
    }

    pub(super) const fn at(&self) -> Timestamp {
        self.record.at
    }

    /// False only in a state that was built from some subjects' events, without the cluster's.
    pub(super) fn is_known_at_its_level(&self) -> bool {
        self.level >= FeatureLevel::BINDS_ORDERS
            || !matches!(
                self.event(),
                Event::DeploymentReverted {}
                    | Event::ImageDigestRecorded { .. }
                    | Event::MachineAccepted { .. }
            )
    }

    /// The node's provision state once the event is folded.
    pub(super) const fn state_after(&self, node: &Node) -> ProvisionState {
        match self.event() {
            Event::ProvisionStateChanged { to, .. } => *to,
            _ => node.provision.state,
        }
    }

    /// The step that the event starts or completes.
    pub(super) fn step<'n>(&self, node: &'n Node) -> Option<&'n Step> {
        let (Event::StepStarted { index, .. } | Event::StepCompleted { index, .. }) = self.event()
        else {
            return None;
        };
        Some(&node.plan.as_ref()?.steps.get(*index)?.step)
    }

    /// Whether the disks may change from this event on. An ISO that is booted only once is an
    /// installer.
    pub(super) fn may_start_writing(&self, node: &Node) -> bool {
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
    pub(super) fn result(&self) -> Option<&'a StepResult> {
        match self.event() {
            Event::StepCompleted { result, .. } => Some(result),
            _ => None,
        }
    }

    /// The power state that the event reports.
    pub(super) fn power_state(&self) -> Option<PowerState> {
        match (self.event(), self.result()) {
            (Event::PowerChanged { state, .. }, _) | (_, Some(StepResult::Power(state))) => {
                Some(*state)
            }
            (_, Some(StepResult::AgentKept { .. })) => Some(PowerState::On),
            _ => None,
        }
    }

    /// Whether the disk chosen for the system no longer applies, or no longer exists.
    pub(super) fn ends_root_disk(&self, node: &Node) -> bool {
        matches!(
            self.event(),
            Event::DeploymentRequested { .. }
                | Event::DeploymentCleared {}
                | Event::StagingEnded { .. }
        ) || self.result().is_some_and(|result| replaces_volumes(node, result))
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
