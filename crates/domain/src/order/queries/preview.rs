//! What an order would do to a machine, worked out from the events that it would cause.

use serde_json::json;
use uuid::Uuid;

use super::readiness::image::check_size;
use crate::bmc::{PowerState, PowerTarget};
use crate::boot::queries::kexec::{self, Start};
use crate::deployment::{Deployment, ImageChecksum, ResolvedImage};
use crate::disk::queries::Destination;
use crate::disk::survey::{
    DiskPlan, DiskRules, Fate, Location, PreviewedDisks, Relocation, Shortfall, Source, Survey,
    Work, plan,
};
use crate::firmware::FirmwareStep;
use crate::inspection::Disk;
use crate::machine::decide::decide;
use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::{NodeId, PlanId, RolloutId};
use crate::model::{Cause, Invalid, Problem, Reason, RequestError};
use crate::node::Node;
use crate::order::rules::expectation::{self, plans_of};
use crate::order::rules::previewed_work::digest as hash;
use crate::order::{Action, Expectation, ExpectedOccupant, Part, PreviewCondition};
use crate::plan::{Plan, PlanKind, PlannedStep, Step};
use crate::rollout::decide::runbook::{self, Runbooks};
use crate::rollout::{self, RolloutOptions, RolloutSpec};
use crate::{disk, network};

/// The mark of [`without_fates`]. It is no hexadecimal digit.
const UNVERIFIED: char = 'u';

const UNREAD_FILE: &str = ". No image cache has read the image file in time, so its digest could \
                           not be compared; give the image's checksum to avoid that";

const FULL_ERASURE: &str = "all data is erased, because the disks may hold that of another tenant; \
                            that takes seconds for NVMe drives, and up to a day for hard disks";

/// What an order would do.
#[derive(Debug, Clone)]
pub struct Preview {
    /// The node just after the order.
    pub node: Node,
    /// The plans that would run, in order.
    pub plans: Vec<Plan>,
    /// The disks of the last survey, with an array in place of its members.
    pub disks: Vec<(Disk, Fate)>,
    /// For each of `disks`, the reason for its fate, or an empty text.
    pub reasons: Vec<String>,
    /// The disk that the image goes to, for checks that must not refuse a valid order.
    pub destination: Destination,
    /// Whether the node may boot ironic-python-agent, which cannot be held to these fates.
    pub is_unverifiable: bool,
    /// The fates of all disks, if the order may change one.
    previewed: Option<PreviewedDisks>,
    /// The source that would be deployed.
    pub source: Option<String>,
    /// The digest of its content, if that is known yet.
    pub digest: Option<String>,
    /// The number of boots, unless fast track saves one between two plans.
    pub boots: usize,
    /// The limits of the preview, and the problems that would stop the order according to the last
    /// inventory.
    pub notes: Vec<String>,
    /// Whether the order would be accepted, and then fail if the disks are as in the inventory.
    pub would_fail: bool,
    /// Whether a system is lost, or a disk that is not known to be blank.
    pub loses_data: bool,
    /// The start of the deployed system, if kexec is asked for.
    pub start: Option<Start>,
    /// Digests of what the order is bound to, for [`confirm`].
    pub facts: String,
    /// The facts that this preview had before its image's digest was computed.
    earlier_facts: Option<String>,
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
pub fn preview(state: &State, command: &Command) -> Result<Preview, RequestError> {
    let order = command.body.action().and_then(Action::deployment);
    let resets_root = order.is_some_and(|order| !order.reset.keeps(Part::RootDisk));
    of_events(state, &decide(state, command)?, resets_root)
}

/// The preview of a node's turn in a rollout, if that came now.
///
/// # Errors
/// The rejection with which the turn would fail.
pub fn preview_turn(
    state: &State,
    spec: &RolloutSpec,
    options: &RolloutOptions,
    node: NodeId,
) -> Result<Preview, RequestError> {
    let origin = (PlanId::new(Uuid::nil()), RolloutId::new(Uuid::nil()));
    let Some(order) = spec.order() else {
        return preview_runbook(state, origin, spec, options, node);
    };
    let has_key_limits = !options.key_limits.is_empty();
    let mut events = rollout::decide::turn(state, origin, spec, node, has_key_limits, false)?;
    network::decide::complete_plans(state, &mut events);
    let mut preview = of_events(state, &events, !order.reset.keeps(Part::RootDisk))?;
    if preview.start == Some(Start::Kexec) && spec.limits.canary > 0 {
        preview.notes.push("a canary is booted through the firmware instead".to_owned());
    }
    if spec.tests_boot() {
        let note = "a canary must report its boot, or the rollout stops until `rollout resume`";
        preview.notes.push(note.to_owned());
    }
    Ok(preview)
}

fn preview_runbook(
    state: &State,
    origin: (PlanId, RolloutId),
    spec: &RolloutSpec,
    options: &RolloutOptions,
    id: NodeId,
) -> Result<Preview, RequestError> {
    let missing = || RequestError::not_found("node", &id.to_string());
    let node = state.node(id).ok_or_else(missing)?;
    let skipped = |reason| Invalid::new("node", &node.label(), format!("is skipped: {reason}"));
    options.check()?;
    let runbooks = Runbooks::new(options);
    let (runbook, baseline) = runbooks.of(node).map_err(skipped)?;
    let mut events =
        runbook::order(state, origin, node, (runbook, baseline), spec).map_err(skipped)?;
    network::decide::complete_plans(state, &mut events);
    let mut preview = of_events(state, &events, false)?;
    let differences = baseline.differences(state.firmware_values(id));
    preview.notes.extend(differences.iter().map(ToString::to_string));
    Ok(preview)
}

fn of_events(
    state: &State,
    events: &[(Subject, Event)],
    resets_root: bool,
) -> Result<Preview, RequestError> {
    let (before, after) = state.dry_run(events)?;
    let node = after.node(before.id).unwrap_or(before);
    let plans = plans_of(&after, node);
    let deploys = plans.iter().any(|it| [PlanKind::Deploy, PlanKind::Stage].contains(&it.kind));
    let deployment = node.deployment.as_deref().filter(|_| deploys);
    let deploy_plan = plans.iter().find(|it| it.kind == PlanKind::Deploy).cloned();
    let http_url = state.owner(before).and_then(|owner| state.http_url(owner));
    let start =
        deploy_plan.as_ref().and_then(|plan| kexec::start(&after, node, plan, http_url, None));
    let mut preview = Preview {
        node: node.clone(),
        disks: Vec::new(),
        reasons: Vec::new(),
        destination: disk::queries::destination(&after, node),
        is_unverifiable: false,
        previewed: None,
        source: deployment.and_then(Deployment::source).map(str::to_owned),
        digest: deployment.and_then(|it| digest_of(it, after.source_checksum(node.id))),
        boots: boots(node, &plans, after.is_idle_agent_outdated(node.id))
            - usize::from(start == Some(Start::Kexec)),
        plans,
        notes: start.iter().filter(|it| **it != Start::Kexec).map(Start::note).collect(),
        start,
        would_fail: false,
        loses_data: false,
        facts: String::new(),
        earlier_facts: None,
    };
    let erases = preview.plans.iter().any(Plan::awaits_erasure);
    if erases && (deploy_plan.is_some() || after.cleaning_changes_tenant(node)) {
        preview
            .notes
            .extend((!after.always_erases_all_data(node)).then(|| FULL_ERASURE.to_owned()));
    }
    preview.judge_disks(&after, deployment, resets_root)?;
    preview.loses_data = super::loss::of_order(state, before, &preview);
    let values = expectation::read(state, events, "")?;
    let content = preview.digest.as_ref().or(preview.source.as_ref());
    preview.facts = preview.digests(&values, deployment, content);
    let id = deployment.and_then(|it| it.image.as_ref()).map(|image| format!("id:{}", image.id));
    let earlier = id.or_else(|| preview.source.clone().filter(|_| preview.reads_local_file()));
    preview.earlier_facts = earlier.map(|it| preview.digests(&values, deployment, Some(&it)));
    Ok(preview)
}

/// The condition that binds `command` to the `facts` of an earlier preview. `decide` then rejects
/// the order if the facts have changed, or if the node changes before it is applied.
#[must_use]
pub fn bind(state: &State, command: &Command, facts: &str) -> PreviewCondition {
    match confirm(state, command, facts) {
        Ok(expectation) => PreviewCondition::Confirmed(Box::new(expectation)),
        Err(refused) if refused.invalid().is_some() => PreviewCondition::Refused(refused),
        // `decide` normally repeats the rejection, before it looks at the conditions.
        Err(refused) => {
            let reason = format!(
                "has changed since the request was refused ({}). Nothing was done; preview it again",
                refused.kind()
            );
            let invalid = Invalid::new("node", "", reason);
            PreviewCondition::Refused(RequestError::new(invalid, Cause::PreviewOutdated))
        }
    }
}

fn confirm(state: &State, command: &Command, facts: &str) -> Result<Expectation, RequestError> {
    let current = preview(state, command)?;
    // The last digest may be omitted, so that the order may have another image or other steps.
    if !(4..=5).contains(&facts.split('-').count()) {
        return Err(Invalid::new("expected_facts", facts, "are not those of a preview").into());
    }
    let digests = facts.replace(UNVERIFIED, "");
    let now = current.earlier_facts.as_ref().filter(|it| **it == digests).unwrap_or(&current.facts);
    let parts = digests.split('-').zip(now.split('-')).map(|(old, new)| old == new);
    expectation::check_unchanged(&current.node.label(), parts).map_err(|mut invalid| {
        if current.reads_local_file() && current.digest.is_none() {
            invalid.reason += UNREAD_FILE;
        }
        RequestError::of_node(&current.node.label(), Cause::PreviewOutdated, invalid.reason)
    })?;
    let mut expectation = expectation::read(state, &decide(state, command)?, &current.facts)?;
    if let Some(previewed) = current.previewed.filter(|_| !facts.contains(UNVERIFIED)) {
        if previewed.source == Source::PythonAgent {
            let refuse = |it: Problem| {
                let reason = format!("would fail with {}: {}", it.reason.as_str(), it.message);
                RequestError::of_node(&current.node.label(), it.reason, reason)
            };
            previewed.check_for_python_agent().map_err(refuse)?;
        }
        expectation.previewed = Some(Box::new(previewed));
    }
    Ok(expectation)
}

/// The same facts, for an order that is not held to the fates of its disks on the machine.
#[must_use]
pub fn without_fates(facts: &str) -> String {
    facts.replacen('-', &format!("{UNVERIFIED}-"), 1)
}

impl Preview {
    /// Without a checksum, such a file has a digest only if a cache reads it in time. That can
    /// differ between a preview and its order.
    fn reads_local_file(&self) -> bool {
        self.source.as_ref().is_some_and(|it| it.starts_with("file://"))
    }

    /// One digest for each part that [`expectation::check_unchanged`] names.
    fn digests(
        &self,
        values: &Expectation,
        deployment: Option<&Deployment>,
        content: Option<&String>,
    ) -> String {
        let Expectation { node, machine, occupant, disks, plans, .. } = values;
        let mut effects: Vec<_> = self
            .disks
            .iter()
            .map(|(it, effect)| (&it.wwn, &it.serial, it.size_bytes, effect.into_str()))
            .collect();
        effects.sort_unstable();
        let kinds: Vec<_> = plans.iter().map(|(kind, _)| kind).collect();
        let steps: Vec<_> = plans.iter().flat_map(|(_, steps)| steps).collect();
        let hints = deployment.map(|it| &it.spec.root_device);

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

    fn judge_disks(
        &mut self,
        state: &State,
        deployment: Option<&Deployment>,
        resets_root: bool,
    ) -> Result<(), Invalid> {
        let survey = disk::queries::last_survey(state, &self.node);
        let mut work = disk::queries::work(state, &self.node);
        // A rollout's turn is previewed without the operation that records this.
        if let Some(root) = work.root.as_mut().filter(|_| resets_root) {
            root.relocation = Relocation::Reset;
        }
        let rules = match work.is_destructive() {
            true => disk::queries::rules(state, &self.node)?,
            false => DiskRules::default(),
        };
        let mut planned = plan(&survey, &rules, &work);
        if survey.disks.is_empty() && work.is_destructive() {
            let root = if work.root.is_some() { "the root disk is written, and " } else { "" };
            self.notes.push(format!(
                "the node has no inventory: {root}unprotected disks are {}",
                work.others.into_str()
            ));
        } else if work.is_destructive() {
            self.add_notes(&survey, &rules, &work, &mut planned, deployment);
            // The disk may have been replaced since, and an `active` node cannot be inspected.
            let is_unknown =
                planned.refusal.as_ref().is_some_and(|it| it.reason == Reason::NoRootDevice);
            self.would_fail &= !(resets_root && is_unknown);
            self.note_earlier_failures(state, &survey, &work);
            self.bind_fates(&survey, &planned);
        }
        for (surveyed, own) in survey.disks.iter().zip(planned.fates) {
            let is_hidden = surveyed.location == Location::Bmc && !own.fate.is_destructive();
            if !is_hidden && !survey.is_member(&surveyed.disk) {
                self.disks.push((surveyed.disk.clone(), own.fate));
                self.reasons.push(own.reason);
            }
        }
        Ok(())
    }

    fn add_notes(
        &mut self,
        survey: &Survey,
        rules: &DiskRules,
        work: &Work,
        planned: &mut DiskPlan,
        deployment: Option<&Deployment>,
    ) {
        if survey.source == Source::Bmc {
            let note = "these disks are the BMC's; the agent may see others, and other names";
            self.notes.push(note.to_owned());
        }
        let is_listed = |name: &&String| {
            let mut arrays =
                survey.disks.iter().flat_map(|it| &it.contents).flat_map(|it| &it.arrays);
            arrays.any(|it| it.name == **name)
                || survey.listed.iter().any(|it| it.volume_name == **name)
        };
        for name in rules.policy.skip_volumes.iter().filter(|name| !is_listed(name)) {
            self.notes.push(format!(
                "the inventory does not show the protected {}: it is kept if the machine has it, \
                 and otherwise the operation stops before it writes",
                json!({ "volume_name": name })
            ));
        }
        let size = deployment.zip(planned.root).map_or(Ok(()), |(deployment, root)| {
            let image = deployment.image.as_ref().filter(|_| survey.source != Source::Bmc);
            let fits = |it: &ResolvedImage| {
                check_size(&deployment.spec, it.raw_size_bytes, &survey.disks[root].disk)
            };
            image.map_or(Ok(()), fits)
        });
        let Some(problem) = planned.refusal.clone().or_else(|| size.err()) else { return };
        // Only an agent's survey has all names of a disk, and its contents.
        let is_certain = match survey.source {
            Source::Agent => true,
            Source::Inventory | Source::PythonAgent => problem.reason != Reason::InvalidTask,
            Source::Bmc => false,
        };
        // A plug-in or a playbook may not need a root disk, and a protected disk may be new.
        self.would_fail = is_certain
            && work.others != Fate::AtRisk
            && problem.reason != Reason::ProtectedDiskMissing;
        self.notes.push(format!(
            "if the disks are as listed, the operation stops with {}: {}",
            problem.reason.as_str(),
            problem.message
        ));
        if !is_certain && work.root.is_some() && planned.root.is_none() {
            for own in planned.fates.iter_mut().filter(|it| it.fate == Fate::Kept) {
                own.fate = Fate::AtRisk;
                own.reason = "the agent may choose it as the root disk".to_owned();
            }
        }
    }

    /// The refusals that follow from what earlier boots have found, and not from the plan.
    fn note_earlier_failures(&mut self, state: &State, survey: &Survey, work: &Work) {
        let rules = disk::queries::rules(state, &self.node).unwrap_or_default();
        let known = disk::queries::known(state, &self.node);
        if work.others == Fate::Erased && survey.source == Source::Agent {
            let shortfall = Shortfall::of(&known.survey, &known.missing, &rules);
            let missing = known.missing.iter().filter(|_| shortfall.count > 0);
            let missing = missing.chain(shortfall.unseen.iter().map(|it| &it.disk));
            let mut names: Vec<_> = missing.map(ToString::to_string).collect();
            if names.is_empty() && shortfall.count > 0 {
                names.push("a disk of properties.expected_disks".to_owned());
            }
            self.notes.extend(names.iter().map(|disk| {
                format!(
                    "{disk} was missing; unless it is back, the operation stops with DISKS_MISSING"
                )
            }));
        }
        if survey.source == Source::PythonAgent
            && !self.would_fail
            && let Err(Problem { reason, message }) =
                disk::queries::python_agent_root(state, &self.node)
        {
            self.would_fail = true;
            self.notes.push(format!("the operation stops with {}: {message}", reason.as_str()));
        }
    }

    fn bind_fates(&mut self, survey: &Survey, planned: &DiskPlan) {
        let previewed = PreviewedDisks::new(survey, planned);
        let info = &self.node.spec.driver_info;
        let has_own_ramdisk =
            ["deploy_iso", "deploy_ramdisk"].iter().any(|it| info.contains_key(*it));
        let is_python = survey.source == Source::PythonAgent;
        let refusal = previewed.check_for_python_agent().err();
        self.is_unverifiable =
            refusal.is_some() && (is_python || (has_own_ramdisk && survey.source != Source::Agent));
        self.notes.extend(refusal.filter(|_| is_python).map(|it| it.message));
        self.previewed = Some(previewed);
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
    let of_plan = |plan: &Plan| {
        let own = |(index, it): &(usize, &PlannedStep)| {
            let is_update = |it: &PlannedStep| {
                matches!(
                    it.step.asked().map(FirmwareStep::read),
                    Some(Ok(Some(FirmwareStep::Update(_))))
                )
            };
            // Each update activates its own images, and settings share the restart of one.
            let shared = plan.sharing_restart(*index);
            let is_first = shared.start == *index && !plan.steps[shared].iter().any(is_update);
            let leaves_machine = it.step.is_only_for_bmc();
            boots(&it.step) && !leaves_machine && (is_first || is_update(it))
        };
        plan.steps.iter().enumerate().filter(own).count()
    };
    let by_steps: usize = plans.iter().map(of_plan).sum();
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
