//! Orders for machines, and rollouts.

use bessemer_domain::bmc::{BootOnce, IndicatorState, ManagementChange, PowerTarget};
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::{DeployInterface, HashAlgorithm, ImageChecksum};
use bessemer_domain::model::ids::RolloutId;
use bessemer_domain::node::{FieldChange, ProvisionState, Verb};
use bessemer_domain::order::queries::preview::{bind, preview};
use bessemer_domain::order::{
    Action, AllocationCondition, Content, DeployOrder, Order, Part, Reset,
};
use bessemer_domain::plan::Step;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{
    HealthCheck, HealthCheckKind, KeyLimit, Limits, RolloutOptions, RolloutSpec, RolloutVerb,
    RolloutWork, Stage,
};
use bessemer_domain::selector::{Field, NodeKey};
use bessemer_domain::tenant::queries::check_change;
use bessemer_domain::{CommandBody, Subject};
use serde_json::json;
use strum::VariantArray;

use super::deployments::{deployment, steps};
use super::resources::allocation;
use crate::member::complete;
use crate::search::fleet::SLOTS;
use crate::search::run::{Role, Run};

const PARTS: [Part; 7] = [
    Part::RootDisk,
    Part::ConfigDrive,
    Part::DeploySteps,
    Part::Partitions,
    Part::BootWait,
    Part::Options,
    Part::Content,
];

impl Run {
    /// Sends a command for the slot's node, as an operator, its owner or its lessee. Returns
    /// whether it was accepted.
    pub(super) fn order(&mut self, body: CommandBody) -> bool {
        let Some(node) = self.node() else { return self.request(body) };
        let (role, project) = match self.rng.u32(..6) {
            0 => (Role::Owner, &node.spec.owner),
            1 => (Role::Lessee, &node.spec.lessee),
            _ => return self.request(body),
        };
        if project.is_empty() {
            return self.request(body);
        }
        // A member refuses such a command before it reaches the log.
        let completed = complete(&self.state, Some(project), body.clone());
        completed.is_ok_and(|it| check_change(Some(project), &self.state, node.id, &it).is_ok())
            && self.send(role, body)
    }
}

/// Mostly a verb that the node's state allows, and preferably one that leads to a deployment.
fn verb(run: &mut Run) -> Verb {
    let state = run.node().map_or(ProvisionState::Enroll, |node| node.provision.state);
    let allowed = state.verbs();
    let onward = [Verb::Rebuild, Verb::Deploy, Verb::Provide];
    let onward = onward.into_iter().find(|verb| allowed.contains(verb));
    match onward {
        _ if allowed.is_empty() || run.chance(10) => run.pick(Verb::VARIANTS),
        Some(verb) if run.chance(35) => verb,
        _ if run.chance(10) => Verb::Abort,
        _ => run.pick(&allowed),
    }
}

fn order(run: &mut Run) -> Box<DeployOrder> {
    Box::new(DeployOrder { is_instance: true, ..(*deployment(run)).into() })
}

fn provision_command(run: &mut Run) -> CommandBody {
    let verb = match verb(run) {
        Verb::Manage => Action::Manage,
        Verb::Inspect => Action::Inspect,
        Verb::Adopt => Action::Adopt(order(run)),
        Verb::Clean => Action::Clean(match run.rng.u32(..4) {
            0 => vec![Step::EraseDevices, Step::EraseDevicesMetadata],
            1 => vec![Step::DeleteRaid, Step::CreateRaid],
            _ => steps(run).into_iter().map(Step::asked_for).collect(),
        }),
        Verb::Provide => Action::Provide,
        Verb::Deploy => Action::Deploy(order(run)),
        Verb::Rebuild => {
            Action::Rebuild(if run.chance(70) { order(run) } else { DeployOrder::repeat() })
        }
        Verb::Undeploy => Action::Undeploy,
        Verb::Abort => Action::Abort,
        Verb::Rescue => Action::Rescue { password_hash: "$6$salt$hash".to_owned() },
        Verb::Unrescue => Action::Unrescue,
        Verb::Service => Action::Service(steps(run)),
        Verb::Unhold => Action::Unhold,
    };
    let node = run.node_id();
    let expected_version = run.expected_version(&Subject::Node(node));
    CommandBody::from(Order::new(node, verb).at_version(expected_version))
}

pub(super) fn provision(run: &mut Run) {
    let body = provision_command(run);
    run.order(body);
}

/// Gives an order, and runs it up to a random step.
fn advance(run: &mut Run) {
    provision(run);
    (0..run.rng.u32(..16)).for_each(|_| run.work(0));
}

pub(super) fn abort_step(run: &mut Run) {
    advance(run);
    let verb = Action::Abort;
    run.order(CommandBody::from(Order::new(run.node_id(), verb)));
}

pub(super) fn fail_step(run: &mut Run) {
    advance(run);
    (0..2).for_each(|_| run.work(100));
}

/// Deploys the nodes that only a backup shows to be unused.
pub(super) fn order_after_restore(run: &mut Run) {
    run.restore();
    for slot in 0..SLOTS {
        run.slot = slot;
        let node = run.node_id();
        if run.state.is_unverified(node) {
            let verb = Action::Deploy(order(run));
            run.request(CommandBody::from(Order::new(node, verb)));
            run.finish();
        }
    }
}

pub(super) fn provide_and_deploy(run: &mut Run) {
    let spec = deployment(run);
    run.order(CommandBody::from(Order::new(
        run.node_id(),
        Action::ProvideAndDeploy((*spec).into()),
    )));
}

fn stage_command(run: &mut Run) -> CommandBody {
    let mut spec = deployment(run);
    spec.deploy_interface = DeployInterface::Direct;
    CommandBody::from(Order::new(run.node_id(), Action::Stage((*spec).into())))
}

pub(super) fn stage(run: &mut Run) {
    let body = stage_command(run);
    run.order(body);
}

fn power_command(run: &mut Run) -> CommandBody {
    use PowerTarget::{Nmi, Off, On, Reboot, ShutDown, SoftOff, SoftReboot};
    CommandBody::from(Order::new(
        run.node_id(),
        Action::Power {
            target: run.pick(&[On, On, Off, Reboot, SoftOff, SoftReboot, ShutDown, Nmi]),
            limit_seconds: run.chance(10).then_some(30),
            boot_device: run.chance(10).then_some(BootOnce::Disk),
        },
    ))
}

pub(super) fn set_power(run: &mut Run) {
    let body = power_command(run);
    run.order(body);
}

pub(super) fn management_change(run: &mut Run) -> ManagementChange {
    match run.rng.u32(..4) {
        0 => ManagementChange::Indicator(IndicatorState::On),
        1 => ManagementChange::VirtualMedia(run.chance(70).then(|| "http://images/cd".to_owned())),
        2 => ManagementChange::BootMode(run.pick(&[BootMode::Uefi, BootMode::Bios])),
        _ => ManagementChange::SecureBoot(run.chance(50)),
    }
}

pub(super) fn set_management(run: &mut Run) {
    let change = management_change(run);
    run.order(CommandBody::from(Order::new(run.node_id(), Action::Management(change))));
}

fn rollout_command(run: &mut Run) -> CommandBody {
    let kinds = [HealthCheckKind::CallBack {}, HealthCheckKind::Url("http://{name}/".to_owned())];
    let is_deployed = run.node().is_some_and(|node| node.deployment.is_some());
    let work = if is_deployed { RolloutWork::Rebuild } else { RolloutWork::Deploy };
    let spec = RolloutSpec {
        limits: Limits { canary: 1, max_in_flight: 2, max_failed_percent: run.pick(&[0, 100]) },
        health_check: run
            .chance(60)
            .then(|| HealthCheck { kind: run.pick(&kinds), limit_seconds: 600 }),
        ..RolloutSpec::new(work((*deployment(run)).into()))
    };
    CommandBody::CreateRollout {
        rollout: RolloutId::new(run.uuid()),
        spec: Box::new(spec),
        nodes: run.state.nodes().map(|node| node.id).collect(),
        image_bytes: run.pick(&[None, Some(2 << 30)]),
        options: RolloutOptions::default(),
    }
}

pub(super) fn create_rollout(run: &mut Run) {
    let mut body = rollout_command(run);
    if run.chance(70) {
        run.request(body);
        return;
    }
    let mut options =
        RolloutOptions { waits_for_release: run.chance(60), ..RolloutOptions::default() };
    options
        .key_limits
        .extend(run.chance(50).then(|| KeyLimit::new(NodeKey::Field(Field::Owner), 1)));
    let mut has_baseline = false;
    if let CommandBody::CreateRollout { spec, .. } = &mut body
        && run.chance(60)
    {
        has_baseline = run.chance(60);
        let mut step = json!({"step": "reboot", "priority": 50});
        if has_baseline {
            // A node without drift gets a turn only if its next reading differs.
            super::reports::report_turbo(run, Some("Enabled"));
            step["step"] = "bios.apply_configuration".into();
            step["args"] = json!({"settings": [{"name": "ProcTurboMode", "value": "Enabled"}]});
        }
        let traits = run.state.nodes().flat_map(|node| &*node.spec.traits);
        let runbook = json!({
            "kind": "runbook",
            "name": "CUSTOM_RESTART",
            "traits": Vec::from_iter(traits),
            "steps": [step],
        });
        options.runbooks.extend(serde_json::from_value(runbook).ok());
        spec.work = RolloutWork::Runbooks;
    }
    if let CommandBody::CreateRollout { options: own, .. } = &mut body {
        *own = options;
    }
    run.request(body);
    if has_baseline {
        let turbo = run.pick(&["Enabled", "Disabled", "Disabled"]);
        super::reports::report_turbo(run, Some(turbo));
    }
}

pub(super) fn release_turn(run: &mut Run) {
    let waits = |id: &RolloutId| {
        run.state
            .rollout(*id)
            .and_then(|it| it.turns.as_ref())
            .is_some_and(|it| !it.waiting.is_empty())
    };
    let waiting = run.state.rollouts().map(|it| it.id).find(waits);
    let rollout = waiting.unwrap_or_else(|| any_rollout(run));
    let next = run
        .state
        .rollout(rollout)
        .and_then(|it| it.turns.as_ref())
        .and_then(|it| it.waiting.get_min().copied());
    run.request(CommandBody::ReleaseTurn { rollout, node: next.unwrap_or_else(|| run.node_id()) });
}

pub(super) fn skip_turn(run: &mut Run) {
    let rollout = any_rollout(run);
    let mut nodes = run.state.rollout(rollout).into_iter().flat_map(|it| stages(&run.state, it));
    let failed = nodes.find(|(_, stage, _)| *stage == Stage::Failed).map(|(node, ..)| node);
    drop(nodes);
    let node = failed.unwrap_or_else(|| run.node_id());
    run.request(CommandBody::SkipTurn { rollout, node, reason: "busy".to_owned() });
}

/// A rollout that waits for the health of a node, which becomes the slot's. Otherwise any rollout.
pub(super) fn checking_rollout(run: &mut Run) -> RolloutId {
    for slot in 0..SLOTS {
        run.slot = slot;
        let id = run.node_id();
        if run.state.rollouts().any(|rollout| rollout.in_flight.contains(&id)) {
            run.finish();
            let rollout = run.state.rollouts().find(|rollout| rollout.in_flight.contains(&id));
            if let Some(rollout) = rollout {
                return rollout.id;
            }
        }
    }
    any_rollout(run)
}

/// Preferably a rollout that has not ended.
fn any_rollout(run: &mut Run) -> RolloutId {
    let takes_ended = run.chance(10);
    let rollouts = run.state.rollouts().filter(|it| takes_ended || !it.standing.is_final());
    run.pick_id(rollouts.map(|rollout| rollout.id).collect())
}

pub(super) fn steer_rollout(run: &mut Run) {
    let rollout = any_rollout(run);
    let verb = run.pick(&[RolloutVerb::Pause, RolloutVerb::Resume, RolloutVerb::Abort]);
    run.request(CommandBody::SteerRollout { rollout, verb });
}

pub(super) fn call_back(run: &mut Run) {
    let rollout = checking_rollout(run);
    let failure = run.chance(30).then(|| "unhealthy".to_owned());
    run.order(CommandBody::CallBack { rollout, node: run.node_id(), failure });
}

fn add_options(run: &mut Run, body: &mut CommandBody) {
    if let Some(order) = body.deployment_mut() {
        order.reset = Reset(PARTS.into_iter().filter(|_| run.chance(15)).collect());
        if run.chance(30) {
            order.content = Content::of_image(Some(run.prepared_image()));
        }
        if run.chance(20) {
            let value = "cd".repeat(32);
            order.content.checksum =
                Some(ImageChecksum::Digest { algorithm: HashAlgorithm::Sha256, value });
        }
        order.first_boot_warning = run.chance(15).then(|| "no user gets the keys".to_owned());
        order.options.kexec = run.chance(30);
    }
    if let CommandBody::CreateRollout { spec, .. } = body {
        spec.skips_allocated = run.chance(15);
    }
    let CommandBody::Order(order) = body else { return };
    if run.chance(30) {
        order.conditions.replaces = run.node().and_then(|node| Some(node.deployment.as_ref()?.id));
    }
    if run.chance(15) {
        let own = run.node().and_then(|node| node.allocation).filter(|_| run.chance(50));
        order.conditions.allocation =
            Some(own.map_or(AllocationCondition::Unallocated, AllocationCondition::Is));
    }
}

/// An order with options. Half of them are previewed first, and the node may change in between.
pub(super) fn with_options(run: &mut Run) {
    let mut order = match run.rng.u32(..12) {
        0 => rollout_command(run),
        1 => allocation(run),
        2 => stage_command(run),
        3 => power_command(run),
        _ => provision_command(run),
    };
    add_options(run, &mut order);
    if run.chance(50) {
        run.order(order);
        return;
    }
    let facts = show_preview(run, order.clone());
    match run.rng.u32(..10) {
        0 => super::nodes::update(run),
        1 | 2 => change_arguments(&mut order),
        _ => {}
    }
    let order = with_facts(run, order, facts);
    if run.chance(30) {
        super::nodes::update(run);
    }
    if run.order(order) && run.chance(30) {
        toggle_cleaning(run);
    }
}

/// Returns the facts, unless the order would be refused.
pub(super) fn show_preview(run: &mut Run, order: CommandBody) -> Option<String> {
    let trial = run.command(Role::Operator, order).ok()?;
    let preview = preview(&run.state, &trial).ok()?;
    run.oracle.previews.show(&preview);
    Some(preview.facts)
}

/// The command that a member makes of an order with these facts.
pub(super) fn with_facts(
    run: &mut Run,
    mut body: CommandBody,
    facts: Option<String>,
) -> CommandBody {
    if let (Some(facts), Ok(trial)) = (facts, run.command(Role::Operator, body.clone()))
        && let CommandBody::Order(order) = &mut body
    {
        order.conditions.preview = Some(bind(&run.state, &trial, &facts));
    }
    body
}

/// The runbook of the order was edited.
fn change_arguments(order: &mut CommandBody) {
    if let CommandBody::Order(order) = order
        && let Action::Service(steps) = &mut order.action
    {
        for step in steps.iter_mut().filter(|step| step.step.starts_with("raid.")) {
            step.args.insert("delete_existing".to_owned(), false.into());
        }
    }
}

fn toggle_cleaning(run: &mut Run) {
    let changes = vec![FieldChange::AutomatedClean(Some(run.chance(50)))];
    run.request(CommandBody::UpdateNode { node: run.node_id(), expected_version: None, changes });
}
