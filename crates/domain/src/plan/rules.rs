//! Decides whether a node is cleaned automatically, and with which steps.

use crate::deployment::DeployInterface;
use crate::disk::erasure::ErasePolicy;
use crate::machine::State;
use crate::model::ids::PlanId;
use crate::model::json::text_of;
use crate::model::{Invalid, Problem, Reason};
use crate::node::{Node, NodeSpec};
use crate::plan::template::Template;
use crate::plan::{Plan, PlanKind, PlannedStep, Step, StepStatus, check_template_steps};
use crate::site::settings::{OFF, RUNBOOK, RUNBOOK_BY_CLASS, RUNBOOK_TRAITS};

const NODE_RUNBOOK: &str = "driver_info.cleaning_runbook";

impl State {
    /// Whether nodes that do not set `automated_clean` are cleaned.
    #[must_use]
    pub fn automated_clean(&self) -> bool {
        self.automated_clean.unwrap_or(true)
    }

    /// A minimum level needs a full erasure. An invalid one fails the plan at its start.
    fn erases_all_data(&self, node: &Node) -> bool {
        node.spec.erase_devices
            || !self.erase_policy(node).is_ok_and(|it| it.minimum_level.is_none())
    }

    /// Whether the settings ask for a full erasure in every cleaning, whoever gets the machine.
    pub(crate) fn always_erases_all_data(&self, node: &Node) -> bool {
        self.cleaning.overwrites(self.erases_all_data(node))
    }

    /// False if the node or the site has turned automated cleaning off, or all of its steps.
    pub(crate) fn cleans_automatically(&self, node: &Node) -> bool {
        node.spec.automated_clean.unwrap_or_else(|| self.automated_clean())
            && self.has_cleaning_steps(node)
    }

    /// The reason why automated cleaning would not follow the node's erase level or runbook.
    #[must_use]
    pub fn cleaning_problem(&self, node: &Node) -> Option<String> {
        if !is_cleaned(self, node) {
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
        let erases_all = self.erases_all_data(node) || self.cleaning_changes_tenant(node);
        let mut plan = Plan::clean_by(id, self.cleaning, erases_all);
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

    pub(crate) fn manual_cleaning_plan(&self, id: PlanId, steps: &[Step]) -> Plan {
        let mut plan = Plan::clean_manually(id, steps);
        plan.erase_before_deletion(steps);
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
        Err(Problem { reason: Reason::CleaningRunbook, message })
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
            self.site.value(RUNBOOK_BY_CLASS.name).split(',').filter_map(|it| it.rsplit_once(':'));
        let of_class = pairs.find(|it| it.0 == spec.resource_class).map(|it| it.1.to_owned());
        [
            (NODE_RUNBOOK, of_node),
            (RUNBOOK_BY_CLASS.name, of_class),
            (RUNBOOK.name, self.site.setting(RUNBOOK)),
        ]
        .into_iter()
        .find_map(|(key, name)| Some((key, name?)))
        // Only an admin can exempt nodes: a node's owner can set its key.
        .filter(|(key, name)| *key != RUNBOOK_BY_CLASS.name || name != OFF)
    }

    /// The runbook of the node's automated cleaning, if a setting names one.
    pub(crate) fn cleaning_runbook(&self, node: &Node) -> Result<Option<&Template>, Invalid> {
        let setting = self.runbook_setting(&node.spec);
        let Some((key, name)) = setting else { return Ok(None) };
        let found = self.runbook(&name).filter(|Template { spec, .. }| {
            // A node's owner can set its key, and must not reach the runbooks of other projects.
            key != NODE_RUNBOOK || spec.owner.is_empty() || spec.is_usable_by(&node.spec.owner)
        });
        let found = found.ok_or_else(|| Invalid::new(key, &name, "is not an existing runbook"))?;
        let runbook = &found.spec;
        if self.site.setting(RUNBOOK_TRAITS) == Some(true) && !runbook.suits(&node.spec.traits) {
            let wanted = runbook.traits.first().unwrap_or(&runbook.name);
            let reason = format!(
                "needs the trait {wanted}; add it to the node, or set {RUNBOOK_TRAITS}=false"
            );
            return Err(Invalid::new(key, &name, reason));
        }
        Ok(Some(found))
    }

    fn runbook_steps(&self, node: &Node) -> Result<Vec<Step>, Invalid> {
        let Some(Template { spec: runbook, .. }) = self.cleaning_runbook(node)? else {
            return Ok(Vec::new());
        };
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

/// Whether a node is cleaned on its way to `available`. A node whose disks are managed externally
/// (`noop`) is not, but a tenant cannot avoid cleaning by deploying another node with `noop`.
pub(crate) fn is_cleaned(state: &State, node: &Node) -> bool {
    let is_managed_externally = [interface_of(node), node.spec.deploy_interface()]
        .iter()
        .all(|interface| *interface == DeployInterface::Noop);
    (!is_managed_externally || state.tenures(node).is_cleaning_due)
        && state.cleans_automatically(node)
}

/// The deploy interface of the node's deployment, or else of the node.
pub(crate) fn interface_of(node: &Node) -> DeployInterface {
    let held = node.deployment.as_ref().map(|deployment| deployment.spec.deploy_interface);
    held.unwrap_or_else(|| node.spec.deploy_interface())
}
