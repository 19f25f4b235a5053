//! The site's settings for automated cleaning.

use serde::{Deserialize, Serialize};

use crate::erasure::ErasePolicy;
use crate::ids::PlanId;
use crate::node::{
    Node, NodeSpec, Plan, PlanKind, PlannedStep, Step, StepStatus, Trait, check_template_steps,
    text_of,
};
use crate::readiness::Problem;
use crate::site::settings::{OFF, RUNBOOK, RUNBOOK_BY_CLASS, RUNBOOK_TRAITS};
use crate::template::TemplateKind;
use crate::{FeatureLevel, Invalid, Reason, State};

const NODE_RUNBOOK: &str = "driver_info.cleaning_runbook";

/// The agent's step that clears the TPM.
pub const CLEAR_TPM: &str = "clear_tpm";

/// The priorities of the two erase steps, as Ironic's `[deploy]` options have them. Higher runs first, and 0 disables a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CleaningPolicy {
    /// Above 0, all disks of all nodes are overwritten. Otherwise only those of nodes with `erase_devices` are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_devices_priority: Option<u32>,
    /// Unset, the step runs with its default priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_devices_metadata_priority: Option<u32>,
}

impl CleaningPolicy {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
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

impl State {
    /// Whether nodes that do not set `automated_clean` are cleaned.
    #[must_use]
    pub fn automated_clean(&self) -> bool {
        self.automated_clean.unwrap_or(true)
    }

    /// A minimum level needs a full erasure. An invalid one fails the plan at its start.
    fn erases_all_data(&self, node: &Node) -> bool {
        node.spec.erase_devices
            || (self.feature_level >= FeatureLevel::OBSERVES_RESULTS
                && !self.erase_policy(node).is_ok_and(|it| it.minimum_level.is_none()))
    }

    /// The reason why automated cleaning would not follow the node's erase level or runbook.
    #[must_use]
    pub fn cleaning_problem(&self, node: &Node) -> Option<String> {
        if !crate::decide::provision::is_cleaned(self, node) {
            let is_required = self.erases_all_data(node) || self.cleaning.overwrites(false);
            return is_required
                .then(|| "automated cleaning is off, so no data is erased".to_owned());
        }
        self.erase_policy(node)
            .and_then(|_| self.runbook_steps(node))
            .err()
            .map(|it| it.to_string())
    }

    pub(crate) fn has_cleaning_steps(&self, node: &Node) -> bool {
        !self.cleaning.steps(self.erases_all_data(node)).is_empty()
            || !self.runbook_steps(node).is_ok_and(|it| it.is_empty())
    }

    /// The plan of automated cleaning: the erase steps that the runbook lacks, then the runbook.
    pub(crate) fn cleaning_plan(&self, id: PlanId, node: &Node) -> Plan {
        let mut plan = Plan::clean_by(id, self.cleaning, self.erases_all_data(node));
        let steps = self.runbook_steps(node).unwrap_or_default();
        plan.steps.retain(|planned| !steps.contains(&planned.step));
        let end = plan.steps.len() - 1;
        plan.steps.splice(
            end..end,
            steps.into_iter().map(|step| PlannedStep {
                step,
                priority: None,
                status: StepStatus::Pending,
            }),
        );
        plan
    }

    /// Fails an automated cleaning that would leave out its runbook.
    pub(crate) fn check_runbook(&self, node: &Node, plan: &Plan) -> Result<(), Problem> {
        if plan.kind != PlanKind::Clean {
            return Ok(());
        }
        let is_planned = |step: &Step| plan.steps.iter().any(|planned| planned.step == *step);
        let message = match self.runbook_steps(node) {
            Ok(steps) if steps.iter().all(is_planned) => return Ok(()),
            Ok(_) => "the cleaning runbook has changed since this cleaning was planned".to_owned(),
            Err(invalid) => invalid.to_string(),
        };
        Err(Problem { reason: Reason::CleaningRunbook.as_str(), message })
    }

    /// Refuses the settings that the plans of a cluster below level 6 do not follow.
    pub(crate) fn check_cleaning_level(&self, node: &Node, plan: &Plan) -> Result<(), Problem> {
        let needs_level = self.runbook_setting(&node.spec).is_some()
            || (self.erase_policy(node).is_ok_and(|it| it.minimum_level.is_some())
                && !self.cleaning.overwrites(node.spec.erase_devices));
        if plan.kind != PlanKind::Clean
            || !needs_level
            || self.feature_level >= FeatureLevel::OBSERVES_RESULTS
        {
            return Ok(());
        }
        let message =
            "cleaning_runbook and erase_minimum_level need all members and conductors upgraded";
        Err(Problem { reason: Reason::FeatureLevelTooLow.as_str(), message: message.to_owned() })
    }

    /// The field by which an update would lower a node's erase level or replace its runbook.
    #[must_use]
    pub fn weakened_cleaning_rule(&self, old: &NodeSpec, new: &NodeSpec) -> Option<&'static str> {
        let level = |spec| ErasePolicy::of(spec).ok().and_then(|it| it.minimum_level);
        if level(new) < level(old) {
            return Some("erase_minimum_level");
        }
        let runbook = |spec| self.runbook_setting(spec).map(|(_, name)| name);
        (runbook(old).is_some() && runbook(old) != runbook(new)).then_some("resource_class")
    }

    /// The most specific setting that names a runbook, and its value.
    fn runbook_setting(&self, spec: &NodeSpec) -> Option<(&'static str, String)> {
        let of_node = spec.driver_info.get("cleaning_runbook").and_then(text_of);
        let mut pairs =
            self.site.value(RUNBOOK_BY_CLASS).split(',').filter_map(|it| it.rsplit_once(':'));
        let of_class = pairs.find(|it| it.0 == spec.resource_class).map(|it| it.1.to_owned());
        [(NODE_RUNBOOK, of_node), (RUNBOOK_BY_CLASS, of_class), (RUNBOOK, self.site.get(RUNBOOK))]
            .into_iter()
            .find_map(|(key, name)| Some((key, name?)))
            // Only an admin can exempt nodes: a node's owner can set its key.
            .filter(|(key, name)| *key != RUNBOOK_BY_CLASS || name != OFF)
    }

    fn runbook_steps(&self, node: &Node) -> Result<Vec<Step>, Invalid> {
        let setting = self
            .runbook_setting(&node.spec)
            .filter(|_| self.feature_level >= FeatureLevel::OBSERVES_RESULTS);
        let Some((key, name)) = setting else { return Ok(Vec::new()) };
        let found = match name.parse() {
            Ok(id) => self.templates().get(id),
            Err(_) => Trait::runbook_name(&name)
                .ok()
                .and_then(|it| self.templates().find(&(TemplateKind::Runbook, it))),
        };
        let runbook = found.map(|it| &it.spec).filter(|it| {
            // A node's owner can set its key, and must not reach the runbooks of other projects.
            it.kind == TemplateKind::Runbook
                && (key != NODE_RUNBOOK || it.owner.is_empty() || it.is_usable_by(&node.spec.owner))
        });
        let runbook =
            runbook.ok_or_else(|| Invalid::new(key, &name, "is not an existing runbook"))?;
        if self.site.get(RUNBOOK_TRAITS) == Some(true) && !runbook.suits(&node.spec.traits) {
            let wanted = runbook.traits.first().unwrap_or(&runbook.name);
            let reason = format!(
                "needs the trait {wanted}; add it to the node, or set {RUNBOOK_TRAITS}=false"
            );
            return Err(Invalid::new(key, &name, reason));
        }
        check_template_steps("runbook.steps", &runbook.steps, true)?;
        let mut steps = runbook.steps.clone();
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority));
        let steps = steps.into_iter().map(|asked| {
            let step = Step::clean_step(&asked.step).unwrap_or_else(|_| Step::asked_for(asked));
            node.spec.check_enabled(step.interface())?;
            Ok(step.on(node))
        });
        steps.collect()
    }
}
