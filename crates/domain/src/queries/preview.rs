//! What an order would do to a machine, worked out from the events that it would cause.

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::machine::decide::{decide, level_6_preview};
use crate::machine::rules::expectation::{self, plans_of};
use crate::machine::{Command, State};
use crate::model::disks::{root_candidates, selected};
use crate::model::ids::NodeId;
use crate::model::node::{
    DeployInterface, Deployment, Disk, DiskHints, ImageChecksum, Node, Plan, PlanKind, PowerState,
    PowerTarget, Step,
};
use crate::model::order::Terms;
use crate::model::order::{Expectation, ExpectedOccupant};
use crate::model::{FeatureLevel, Invalid, Rejection, Topic};

/// What an order would do.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Preview {
    /// The node just after the order.
    pub node: Node,
    /// The plans that would run, in order.
    pub plans: Vec<Plan>,
    /// The disks of the last inventory.
    pub disks: Vec<(Disk, DiskEffect)>,
    /// The source that would be deployed.
    pub source: Option<String>,
    /// The digest of its content, if that is known yet.
    pub digest: Option<String>,
    /// The number of boots, unless fast track saves one between two plans.
    pub boots: usize,
    /// What the preview cannot tell, and what would stop the order by the last inventory.
    pub notes: Vec<String>,
    /// Whether the order would be accepted, and then fail if the disks are as in the inventory.
    pub would_fail: bool,
    /// Digests of what the order is bound to, for [`confirm`].
    pub facts: String,
}

/// What an order does to a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskEffect {
    /// It gets the system.
    Written,
    /// It is erased.
    Erased,
    /// A RAID step, a plug-in, a playbook or an installer may change it.
    AtRisk,
    /// No step writes to it.
    Kept,
    /// `skip_block_devices` protects it.
    Protected,
}

impl DiskEffect {
    /// The word that a preview shows.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Written => "written",
            Self::Erased => "erased",
            Self::AtRisk => "at risk",
            Self::Kept => "kept",
            Self::Protected => "protected",
        }
    }
}

fn hash(value: &serde_json::Value) -> String {
    hex::encode(&Sha256::digest(value.to_string())[..6])
}

/// Whether these are the facts of a preview for this node.
#[must_use]
pub fn are_facts_of(facts: &str, node: NodeId) -> bool {
    facts.starts_with(&hash(&json!(node)))
}

/// What the command would do.
///
/// # Errors
/// The command's rejection.
pub fn preview(state: &State, command: &Command) -> Result<Preview, Rejection> {
    let events = decide(state, command)?;
    let (before, after) = state.try_out(&events)?;
    let node = after.node(before.id).unwrap_or(before);
    let plans = plans_of(&after, node);
    let deploys = plans.iter().any(|it| [PlanKind::Deploy, PlanKind::Stage].contains(&it.kind));
    let deployment = node.deployment.as_deref().filter(|_| deploys);
    let mut preview = Preview {
        node: node.clone(),
        disks: Vec::new(),
        source: deployment.and_then(Deployment::source).map(str::to_owned),
        digest: deployment.and_then(|it| digest_of(it, after.source_checksum(node.id))),
        boots: boots(node, &plans, after.is_idle_agent_outdated(node.id)),
        plans,
        notes: Vec::new(),
        would_fail: false,
        facts: String::new(),
    };
    let handover = after.warnings(node.id).get(&Topic::Handover);
    preview.notes.extend(handover.filter(|_| deploys).cloned());
    preview.judge_disks(&after, deployment)?;
    // Below level 7, `decide` compares the facts, and must get the same result in every version.
    preview.facts = if state.feature_level() < FeatureLevel::COMPARES_VALUES {
        level_6_preview::digests(state, before, &after, node)?
    } else {
        preview.digests(&expectation::read(state, &events, "")?, deployment)
    };
    Ok(preview)
}

/// Binds `terms` to the `facts` of an earlier preview of `command`, from feature level 7. `decide`
/// then rejects the order if the facts have changed, or if the node changes before it is applied.
pub fn bind(state: &State, command: &Command, facts: &str, terms: &mut Terms) {
    match confirm(state, command, facts) {
        Ok(expectation) => terms.expectation = Some(expectation),
        Err(Rejection::Invalid(invalid)) => terms.preview_refusal = Some(invalid),
        // `decide` normally repeats the rejection, before it looks at the terms.
        Err(rejection) => {
            let reason = format!(
                "has changed since the order was refused ({rejection}). Nothing was done; preview it again"
            );
            terms.preview_refusal = Some(Invalid::new("node", "", reason));
        }
    }
}

fn confirm(state: &State, command: &Command, facts: &str) -> Result<Expectation, Rejection> {
    let current = preview(state, command)?;
    // The last digest may be omitted, so that the order may have another image or other steps.
    if !(4..=5).contains(&facts.split('-').count()) {
        return Err(Invalid::new("expected_facts", facts, "are not those of a preview").into());
    }
    let parts = facts.split('-').zip(current.facts.split('-')).map(|(old, new)| old == new);
    expectation::check_unchanged(&current.node.label(), parts)?;
    Ok(expectation::read(state, &decide(state, command)?, &current.facts)?)
}

impl Preview {
    /// One digest for each part that [`expectation::check_unchanged`] names.
    fn digests(&self, values: &Expectation, deployment: Option<&Deployment>) -> String {
        let Expectation { node, machine, occupant, disks, plans, .. } = values;
        let mut effects: Vec<_> = self
            .disks
            .iter()
            .map(|(it, effect)| (&it.wwn, &it.serial, it.size_bytes, effect.as_str()))
            .collect();
        effects.sort_unstable();
        let kinds: Vec<_> = plans.iter().map(|(kind, _)| kind).collect();
        let steps: Vec<_> = plans.iter().flat_map(|(_, steps)| steps).collect();
        let hints = deployment.map(|it| &it.spec.root_device);
        let content = self.digest.as_ref().or(self.source.as_ref());
        let power = self.node.power.request.as_ref().filter(|_| steps.is_empty());
        let ExpectedOccupant { deployment, allocation, owner, lessee, since } = occupant;
        let parts = [
            json!(node),
            json!([machine.identity.uuid, machine.identity.serials, machine.is_disputed]),
            json!([deployment, allocation, owner, lessee, since]),
            json!([effects, kinds, hints, disks.protected, disks.protected_volumes]),
            json!([content, steps, power.map(|it| it.target)]),
        ];
        parts.each_ref().map(hash).join("-")
    }

    fn has(&self, test: impl Fn(&Step) -> bool) -> bool {
        self.plans.iter().flat_map(|plan| &plan.steps).any(|planned| test(&planned.step))
    }

    fn judge_disks(
        &mut self,
        state: &State,
        deployment: Option<&Deployment>,
    ) -> Result<(), Invalid> {
        use Step::{
            CreateRaid, CreateVolumes, DeleteRaid, DeleteVolumes, Plugin, RunInstaller, RunPlaybook,
        };
        let writes = self.has(|it| {
            matches!(it, Step::WriteImage | Step::ExecuteBootcInstall | RunPlaybook | RunInstaller)
        });
        let is_open = deployment
            .is_some_and(|it| it.spec.deploy_interface == DeployInterface::CustomAgent)
            || self.has(|it| {
                it.interface() == "raid"
                    || matches!(
                        it,
                        CreateRaid
                            | DeleteRaid
                            | CreateVolumes
                            | DeleteVolumes
                            | Plugin(_)
                            | RunPlaybook
                            | RunInstaller
                    )
            });
        let others =
            match self.has(|it| matches!(it, Step::EraseDevices | Step::EraseDevicesMetadata)) {
                true => DiskEffect::Erased,
                false if is_open => DiskEffect::AtRisk,
                false => DiskEffect::Kept,
            };
        let disks = self.node.inventory.as_ref().map(|it| it.disks.clone()).unwrap_or_default();
        if !writes && others == DiskEffect::Kept {
            self.disks = disks.into_iter().map(|disk| (disk, DiskEffect::Kept)).collect();
            return Ok(());
        }
        let policy = state.disk_policy(&self.node)?;
        if disks.is_empty() {
            let root = if writes { "the root disk is written, and " } else { "" };
            self.notes.push(format!(
                "the node has no inventory: {root}unprotected disks are {}",
                others.as_str()
            ));
            return Ok(());
        }
        let unmatched = policy.skip.iter().filter(|entry| {
            selected(entry, &disks).is_empty()
                && DiskHints::parse("", *entry).is_ok_and(|it| it.name_one_disk())
        });
        for entry in unmatched
            .map(|it| json!(it))
            .chain(policy.skip_volumes.iter().map(|it| json!({ "volume_name": it })))
        {
            self.notes.push(format!(
                "the inventory does not show the protected {entry}: it is kept if the machine has \
                 it, and otherwise the order stops before it writes"
            ));
        }
        let free: Vec<_> = disks.iter().filter(|disk| !policy.skips(disk)).cloned().collect();
        let root = deployment.filter(|_| writes).and_then(|it| self.root(state, it, &free));
        self.would_fail = writes && root.is_none() && !is_open;
        let fate = |disk: &Disk| match disk {
            _ if policy.skips(disk) => DiskEffect::Protected,
            _ if root.as_ref() == Some(disk) => DiskEffect::Written,
            _ => others,
        };
        self.disks = disks.iter().map(|disk| (disk.clone(), fate(disk))).collect();
        Ok(())
    }

    fn root(&mut self, state: &State, deployment: &Deployment, free: &[Disk]) -> Option<Disk> {
        let hints = &deployment.spec.root_device;
        let matching: Vec<_> = match state.root_disk(&self.node) {
            Some(kept) => kept.find_in(free).into_iter().cloned().collect(),
            None => selected(hints, free).into_iter().cloned().collect(),
        };
        let candidates = root_candidates(&matching, !hints.is_empty());
        if let [root] = candidates[..] {
            return Some(root.clone());
        }
        let count = candidates.len();
        self.notes.push(format!(
            "{count} disks of the inventory qualify as the root disk; check the hints"
        ));
        None
    }
}

fn digest_of(deployment: &Deployment, listed: Option<&ImageChecksum>) -> Option<String> {
    if let Some(ImageChecksum::Digest { algorithm, value }) =
        listed.or(deployment.spec.image.as_ref()?.checksum.as_ref())
    {
        return Some(format!("{algorithm}:{value}"));
    }
    if let Some(image) = &deployment.image {
        if image.lacks_digest() {
            return Some(format!("id:{}", image.id));
        }
        return Some(format!("{}:{}", image.raw_hash_algo, image.raw_hash_value));
    }
    let reference = deployment
        .container
        .as_ref()
        .map(|it| it.reference.as_str())
        .or_else(|| deployment.source())?;
    Some(format!("sha256:{}", reference.rsplit_once("@sha256:")?.1))
}

fn boots(node: &Node, plans: &[Plan], is_agent_outdated: bool) -> usize {
    let boots = |step: &Step| {
        step.boots_agent()
            || matches!(
                step,
                Step::BootInstance
                    | Step::BootRamdisk
                    | Step::RunInstaller
                    | Step::Reboot(_)
                    | Step::PowerOn(_)
                    | Step::Firmware(_)
            )
    };
    let by_steps = plans.iter().flat_map(|plan| &plan.steps).filter(|it| boots(&it.step)).count();
    let by_request = node.power.request.as_ref().is_some_and(|request| {
        matches!(request.target, PowerTarget::Reboot | PowerTarget::SoftReboot)
            || (request.target == PowerTarget::On && node.power.state != Some(PowerState::On))
    });
    let agents = plans.iter().filter(|plan| plan.uses_agent()).count();
    let is_kept = node.spec.fast_track().ok().flatten().unwrap_or_else(|| node.has_idle_agent());
    by_steps + usize::from(by_request)
        - usize::from(agents > 0 && node.has_idle_agent() && !is_agent_outdated)
        - usize::from(agents > 1 && is_kept)
}
