//! What an order would do to a machine, worked out from the events that it would cause.

use serde_json::json;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::machine::decide::decide;
use crate::machine::rules::cleaning::is_cleaned;
use crate::machine::{Command, Event, State, Subject};
use crate::model::disks::{root_candidates, selected};
use crate::model::ids::{CommandId, NodeId};
use crate::model::node::{
    DeployInterface, Deployment, Disk, DiskHints, ImageChecksum, Node, Plan, PlanKind, PowerState,
    PowerTarget, Step,
};
use crate::model::{Invalid, Rejection, Topic};

/// What the parts of a preview's facts stand for, in order. A request may omit the last.
const PARTS: [&str; 5] = ["id", "machine", "occupant or state", "disks", "image or steps"];

/// What an order would do.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Preview {
    /// The node just after the order.
    pub node: Node,
    /// The plans that would run, in order.
    pub plans: Vec<Plan>,
    /// The disks of the last inventory.
    pub disks: Vec<(Disk, Fate)>,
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
    /// Digests of what the order is bound to. The log stores them, so their form never changes.
    pub facts: String,
}

/// What an order does to a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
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

impl Fate {
    /// Its name.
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

impl State {
    /// What the command would do.
    ///
    /// # Errors
    /// Its rejection.
    pub fn preview(&self, command: &Command) -> Result<Preview, Rejection> {
        Ok(self.preview_of(&decide(self, command)?)?)
    }

    pub(crate) fn confirm_preview(
        &self,
        events: &[(Subject, Event)],
        expected: &str,
    ) -> Result<(Subject, Event), Invalid> {
        if !(PARTS.len() - 1..=PARTS.len()).contains(&expected.split('-').count()) {
            return Err(Invalid::new("expected_facts", expected, "are not those of a preview"));
        }
        let Preview { node, facts, .. } = self.preview_of(events)?;
        let pairs = expected.split('-').zip(facts.split('-')).zip(PARTS);
        let changed: Vec<_> =
            pairs.filter(|((old, new), _)| old != new).map(|(_, name)| name).collect();
        if changed.is_empty() {
            return Ok((Subject::Node(node.id), Event::PreviewConfirmed { facts }));
        }
        let reason = format!(
            "differs from the preview in: {}. Nothing was done; preview it again",
            changed.join(", ")
        );
        Err(Invalid::new("node", &node.label(), reason))
    }

    fn preview_of(&self, events: &[(Subject, Event)]) -> Result<Preview, Invalid> {
        let no_order = || Invalid::new("action", "", "is not an order for a node");
        let Some((subject @ Subject::Node(id), _)) = events.first() else { return Err(no_order()) };
        let mut after = self.part([Subject::Cluster, subject.clone()]);
        for (_, event) in events.iter().filter(|(its, _)| its == subject) {
            after.seal("", CommandId::new(Uuid::nil()), subject.clone(), event.clone());
        }
        let (before, node) = self.node(*id).zip(after.node(*id)).ok_or_else(no_order)?;
        let plans = after.plans_of(node);
        let deploys = plans.iter().any(|it| [PlanKind::Deploy, PlanKind::Stage].contains(&it.kind));
        let deployment = node.deployment.as_deref().filter(|_| deploys);
        let mut preview = Preview {
            node: node.clone(),
            disks: Vec::new(),
            source: deployment.and_then(Deployment::source).map(str::to_owned),
            digest: deployment.and_then(|it| digest_of(it, after.source_checksum(*id))),
            boots: boots(node, &plans, after.is_idle_agent_outdated(*id)),
            plans,
            notes: Vec::new(),
            would_fail: false,
            facts: String::new(),
        };
        let handover = after.warnings(*id).get(&Topic::Handover);
        preview.notes.extend(handover.filter(|_| deploys).cloned());
        preview.judge_disks(&after, deployment)?;
        let mut disks: Vec<_> = preview
            .disks
            .iter()
            .map(|(it, fate)| (&it.wwn, &it.serial, it.size_bytes, fate.as_str()))
            .collect();
        disks.sort_unstable();
        let spec = &before.spec;
        let identity = before.identity();
        let kinds: Vec<_> = preview.plans.iter().map(|plan| plan.kind).collect();
        let steps: Vec<_> =
            preview.plans.iter().flat_map(|plan| &plan.steps).map(|it| it.step.name()).collect();
        let policy = after.disk_policy(node).unwrap_or_default();
        let hints = deployment.map(|it| &it.spec.root_device);
        let power = node.power.request.as_ref().filter(|_| steps.is_empty()).map(|it| it.target);
        let parts = [
            json!(id),
            json!([
                identity.uuid,
                identity.serials,
                self.warnings(*id).contains_key(&Topic::Machine)
            ]),
            json!([
                before.deployment.as_ref().map(|it| it.id),
                before.allocation,
                spec.owner,
                spec.lessee,
                before.provision.since
            ]),
            json!([disks, kinds, hints, policy.skip, policy.skip_volumes]),
            json!([preview.digest.as_ref().or(preview.source.as_ref()), steps, power]),
        ];
        preview.facts = parts.each_ref().map(hash).join("-");
        Ok(preview)
    }

    /// The running plan, and the one that follows it without another order.
    fn plans_of(&self, node: &Node) -> Vec<Plan> {
        let Some((plan, ..)) = node.current_step() else { return Vec::new() };
        let cleans = plan.kind == PlanKind::Undeploy && is_cleaned(self, node);
        let cleaning = cleans.then(|| self.cleaning_plan(plan.id, node));
        let pending = node.pending_deployment().map(|it| Plan::deploy(it.id, &it.spec));
        let mut plans: Vec<_> = [plan.clone()].into_iter().chain(cleaning).chain(pending).collect();
        plans.iter_mut().for_each(|plan| plan.add_network_steps(self, node));
        plans
    }
}

impl Preview {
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
                true => Fate::Erased,
                false if is_open => Fate::AtRisk,
                false => Fate::Kept,
            };
        let disks = self.node.inventory.as_ref().map(|it| it.disks.clone()).unwrap_or_default();
        if !writes && others == Fate::Kept {
            self.disks = disks.into_iter().map(|disk| (disk, Fate::Kept)).collect();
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
            _ if policy.skips(disk) => Fate::Protected,
            _ if root.as_ref() == Some(disk) => Fate::Written,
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
