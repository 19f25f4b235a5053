//! Chooses the deployment from which a rebuild inherits. [`Terms`] decides which parts it takes.

use std::collections::BTreeSet;

use crate::machine::State;
use crate::model::Invalid;
use crate::model::node::{
    Deployment, DeploymentSpec, Node, PlanKind, PlannedStep, RequestedStep, Step, StepStatus,
};
use crate::model::order::{Part, Terms};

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
    /// aborted, or failed for its source, unless `terms` reads that again.
    #[must_use]
    pub fn corrected_attempt(
        &self,
        node: &Node,
        terms: &Terms,
    ) -> Option<(Deployment, BTreeSet<Part>)> {
        let basis = self.rebuild_basis(node, true)?;
        let own = node.deployment.as_deref().filter(|it| it.id != basis.id)?;
        let failed = failed_step(node)?;
        let is_source =
            matches!(failed, Step::PrepareImage | Step::PinContainer | Step::PrepareKickstart);
        if is_source && terms.keeps(Part::Content) {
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

    /// Completes a checked request with what it keeps of `basis`, or else of
    /// [`Self::rebuild_basis`]. Idempotent.
    ///
    /// # Errors
    /// [`Invalid`] if the config drives cannot be merged.
    pub fn inherit(
        &self,
        node: &Node,
        basis: Option<&Deployment>,
        terms: &Terms,
        request: DeploymentSpec,
    ) -> Result<DeploymentSpec, Invalid> {
        let Some(basis) = basis.or_else(|| self.rebuild_basis(node, request.uses_disks())) else {
            return Ok(request);
        };
        let named = request.deploy_steps.clone();
        let mut spec = terms.inherit_from(basis, request)?;
        self.drop_destructive_steps(node, &mut spec, |step| named.contains(step));
        if terms.keeps(Part::Partitions) && self.parts(node.id).inheritance.preserves_ephemeral {
            preserve_as_attempted(basis, &mut spec);
        }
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
    pub fn drop_destructive_steps(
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
