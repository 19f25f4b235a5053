//! Whether a system is asked to shut down before the conductor stops it.
//!
//! It is, if any of its disks outlives the operation, because a power cut loses unwritten data. An
//! undeployment that erases all disks, and a rebuild of the only disk, need not wait.

use crate::disk;
use crate::disk::survey::{Fate, Location, plan};
use crate::machine::State;
use crate::node::Node;
use crate::plan::{Plan, PlanKind};

/// Whether the machine may run a deployed system whose data must reach its disks.
#[must_use]
pub fn is_needed(state: &State, node: &Node) -> bool {
    let Some(system) = state.system(node) else { return false };
    // A ramdisk has nothing to shut down, and may ignore the power button.
    let runs_ramdisk = |it: &Plan| {
        it.has_booted_agent() || (it.kind == PlanKind::Unrescue && node.current_step().is_some())
    };
    let is_displaced = system.is_interrupted && node.plan.as_ref().is_some_and(runs_ramdisk);
    !is_displaced && node.agent.is_none() && keeps_a_disk(state, node)
}

/// A disk that is in doubt counts as kept.
fn keeps_a_disk(state: &State, node: &Node) -> bool {
    let work = disk::queries::work(state, node);
    let Ok(rules) = disk::queries::rules(state, node) else { return true };
    let erases = work.others == Fate::Erased;
    let partitions = node.deployment.as_ref().and_then(|it| it.spec.partitions.as_ref());
    let keeps_partition =
        partitions.and_then(|it| it.ephemeral.as_ref()).is_some_and(|it| it.preserve);
    if !rules.policy.skip.is_empty() || (!erases && (work.root.is_none() || keeps_partition)) {
        return true;
    }
    let survey = disk::queries::last_survey(state, node);
    if survey.disks.is_empty() {
        return !erases;
    }
    let fates = survey.disks.iter().zip(plan(&survey, &rules, &work).fates);
    let mut own =
        fates.filter(|it| it.0.location != Location::Bmc && !survey.is_member(&it.0.disk));
    own.any(|it| ![Fate::Written, Fate::Erased].contains(&it.1.fate))
}
