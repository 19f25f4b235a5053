//! Chooses the deployment from which a rebuild inherits. [`Reset`] decides which parts it takes.

use std::collections::BTreeSet;

use crate::deployment::{Deployment, DeploymentSpec};
use crate::machine::State;
use crate::model::Invalid;
use crate::node::Node;
use crate::order::{DeployOrder, Part, Reset};
use crate::plan::{PlanKind, PlannedStep, RequestedStep, Step, StepStatus};
use crate::tenant::rules::Derivation;

fn steps_of_deployment(node: &Node) -> impl Iterator<Item = &PlannedStep> {
    node.plan.iter().filter(|plan| plan.kind == PlanKind::Deploy).flat_map(|plan| &plan.steps)
}

fn failed_step(node: &Node) -> Option<&Step> {
    let mut steps = steps_of_deployment(node);
    steps.find(|it| matches!(it.status, StepStatus::Failed { .. })).map(|it| &it.step)
}

/// Keeps a failed request's option to preserve the ephemeral partition, which the last intact
/// deployment need not have had.
fn preserve_as_attempted(basis: &Deployment, spec: &mut DeploymentSpec) {
    let old = basis.spec.partitions.as_ref().and_then(|it| it.ephemeral.as_ref());
    let new = spec.partitions.as_mut().and_then(|it| it.ephemeral.as_mut());
    // With another size or format, there is no partition to preserve.
    if let Some((old, new)) = old.zip(new) {
        new.preserve |= (old.size_gib, old.format) == (new.size_gib, new.format);
    }
}

impl State {
    /// The last intact deployment or, if the node never had one, the last attempt. A rebuild that
    /// `uses_disks` passes over a live system to the deployment beneath it.
    #[must_use]
    pub fn rebuild_basis<'a>(&'a self, node: &'a Node, uses_disks: bool) -> Option<&'a Deployment> {
        let own = node.deployment.as_deref()?;
        let earlier = self.parts(node.id).inheritance.earlier.as_deref();
        let intact = self.system(node).map(|it| it.deployment).or(earlier).unwrap_or(own);
        Some(earlier.filter(|_| uses_disks && !intact.spec.uses_disks()).unwrap_or(intact))
    }

    /// The failed request that a rebuild without a source corrects, with the root device hints of
    /// the last intact deployment; and the parts that it had reset. `None` if the request was
    /// aborted, or failed for its source, unless `reset` has that read again.
    pub(crate) fn corrected_attempt(
        &self,
        node: &Node,
        reset: &Reset,
    ) -> Option<(Deployment, BTreeSet<Part>)> {
        let basis = self.rebuild_basis(node, true)?;
        let own = node.deployment.as_deref().filter(|it| it.id != basis.id)?;
        let failed = failed_step(node)?;
        let is_source =
            matches!(failed, Step::PrepareImage | Step::PinContainer | Step::PrepareKickstart);
        if is_source && reset.keeps(Part::Content) {
            return None;
        }
        let mut attempt = own.clone();
        if own.spec.uses_disks() {
            attempt.take_part(Part::RootDisk, basis);
        }
        let mut reset = self.parts(node.id).inheritance.reset.clone();
        reset.retain(|part| ![Part::RootDisk, Part::Content].contains(part));
        Some((attempt, reset))
    }

    /// Completes a rebuild whose request names its source, or that is a repeat, for one node.
    ///
    /// # Errors
    /// [`Invalid`] if the config drives cannot be merged.
    pub fn complete_rebuild(
        &self,
        node: &Node,
        project: Option<&str>,
        order: &mut DeployOrder,
    ) -> Result<(), Invalid> {
        if order.is_repeat {
            if let Some(spec) = self.repeated_request(node) {
                order.spec = spec;
            }
            return Ok(());
        }
        let mut from = Derivation::default();
        from.request(&order.spec);
        if let Some(basis) = self.rebuild_basis(node, order.spec.uses_disks()) {
            order.spec = self.inherit(node, basis, &order.reset, &order.spec, &mut from)?;
        }
        if self.has_changed_hands(node) {
            order.labels = Some(self.inherited_labels(node, project, &from));
        }
        Ok(())
    }

    /// A checked request with what it keeps of `basis`. `from` notes what that is.
    pub(crate) fn inherit(
        &self,
        node: &Node,
        basis: &Deployment,
        reset: &Reset,
        request: &DeploymentSpec,
        from: &mut Derivation,
    ) -> Result<DeploymentSpec, Invalid> {
        let mut spec = reset.inherit_from(basis, request.clone())?;
        self.drop_destructive_steps(node, &mut spec, |step| request.deploy_steps.contains(step));
        if reset.keeps(Part::Partitions) && self.parts(node.id).inheritance.preserves_ephemeral {
            preserve_as_attempted(basis, &mut spec);
        }
        from.complete(basis, reset, request, &spec);
        Ok(spec)
    }

    /// The request that a rebuild without options repeats.
    #[must_use]
    pub fn repeated_request(&self, node: &Node) -> Option<DeploymentSpec> {
        let mut spec = node.deployment.as_ref()?.asked();
        self.drop_destructive_steps(node, &mut spec, |_| false);
        Some(spec)
    }

    /// Removes the steps that would delete volumes on which a system may have stored data, except
    /// those that the request itself names.
    pub(crate) fn drop_destructive_steps(
        &self,
        node: &Node,
        spec: &mut DeploymentSpec,
        is_named: impl Fn(&RequestedStep) -> bool,
    ) {
        let had_system = self.parts(node.id).inheritance.earlier.is_some();
        if self.system(node).is_some() || had_system {
            spec.deploy_steps.retain(|step| !step.deletes_volumes() || is_named(step));
        }
    }

    /// Refuses to repeat an aborted request that would write to another disk than the system's.
    pub(crate) fn check_repeat(&self, node: &Node) -> Result<(), Invalid> {
        let (Some(own), Some(basis)) = (&node.deployment, self.rebuild_basis(node, true)) else {
            return Ok(());
        };
        let stays = own.asked().root_device == basis.asked().root_device
            || !own.spec.uses_disks()
            || self.storage(node.id).written_disk().is_some();
        if stays || !self.can_revert(node) || failed_step(node).is_some() {
            return Ok(());
        }
        let reason = "has an aborted rebuild with other root device hints than its system. Give \
                      the image and the options again, or return to that system with `abort`";
        Err(Invalid::new("node", &node.label(), reason))
    }
}
