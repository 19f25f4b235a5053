//! The site's settings for automated cleaning.

use serde::{Deserialize, Serialize};

use crate::model::ids::PlanId;
use crate::plan::{Plan, PlanKind, PlannedStep, Step, StepStatus};

/// The agent's step that clears the TPM.
pub const CLEAR_TPM: &str = "clear_tpm";

/// The priorities of the two erase steps, as Ironic's `[deploy]` options have them. Higher runs
/// first, and 0 disables a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CleaningPolicy {
    /// Above 0, all disks of all nodes are overwritten. With 0, only those of nodes with
    /// `erase_devices` are. Unset, so are those of a machine that changes its tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_devices_priority: Option<u32>,
    /// Unset, the step runs with its default priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_devices_metadata_priority: Option<u32>,
}

impl CleaningPolicy {
    pub(crate) fn erases_between_tenants(self) -> bool {
        self.erase_devices_priority != Some(0)
    }

    /// Whether cleaning overwrites the disks of a node with this value of `erase_devices`.
    #[must_use]
    pub fn overwrites(self, erase_devices: bool) -> bool {
        erase_devices || self.erase_devices_priority.is_some_and(|priority| priority > 0)
    }

    /// The erase steps for a node with this value of `erase_devices`, in order.
    pub(crate) fn steps(self, erase_devices: bool) -> Vec<PlannedStep> {
        let planned = |step, priority| PlannedStep { step, priority, status: StepStatus::Pending };
        let mut steps = Vec::new();
        if self.erase_devices_metadata_priority != Some(0) {
            steps.push(planned(Step::EraseDevicesMetadata, self.erase_devices_metadata_priority));
        }
        if self.overwrites(erase_devices) {
            steps.push(planned(
                Step::EraseDevices,
                self.erase_devices_priority.filter(|it| *it > 0),
            ));
        }
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority()));
        steps
    }
}

impl Plan {
    /// A plan that erases the last user's data: the disks' metadata and, with `erase_devices`,
    /// their content.
    #[must_use]
    pub fn clean(id: PlanId, erase_devices: bool) -> Self {
        Self::clean_by(id, CleaningPolicy::default(), erase_devices)
    }

    /// Like [`Self::clean`], with the site's priorities.
    pub(crate) fn clean_by(id: PlanId, policy: CleaningPolicy, erase_devices: bool) -> Self {
        let mut steps = vec![PlannedStep::new(Step::PrepareCleaning)];
        steps.extend(policy.steps(erase_devices));
        steps.push(PlannedStep::new(Step::TearDownCleaning));
        Self { id, kind: PlanKind::Clean, steps }
    }
}
