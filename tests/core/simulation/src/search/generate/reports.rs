//! Reports of conductors, members and agents, other than those that advance a node's work.

use std::net::IpAddr;

use bessemer_domain::CommandBody;
use bessemer_domain::agent::EarlyBoot;
use bessemer_domain::bmc::{ManagementRequest, PowerState};
use bessemer_domain::boot::{BootMode, SeenBoot};
use bessemer_domain::deployment::{HashAlgorithm, ImageChecksum, InstallerStatus};
use bessemer_domain::firmware::Firmware;
use bessemer_domain::identity::{BootChangeCause, MachineFact, MachineHealth, MachineModel};
use bessemer_domain::model::ids::{CommandId, ConductorId, Incarnation, PlanId};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_domain::plan::{StepReport, StepResult, StepStatus};

use super::cluster::any_conductor;
use super::deployments::steps;
use super::orders::{checking_rollout, management_change};
use crate::search::fleet::machine_of;
use crate::search::run::Run;

/// The node's epoch, or rarely a stale one.
fn epoch(run: &mut Run, node: &Node) -> u64 {
    node.epoch().wrapping_sub(run.chance(5).into())
}

/// The running step, or one that does not exist.
fn position(run: &mut Run, node: &Node) -> (PlanId, usize) {
    let current = node.current_step().map(|(plan, index, _)| (plan.id, index));
    current.unwrap_or_else(|| (PlanId::new(run.uuid()), 0))
}

/// The conductor that owns the node, or rarely any.
fn owner(run: &mut Run, node: &Node) -> (ConductorId, Incarnation) {
    let any = any_conductor(run);
    let is_right = run.chance(90);
    let owner = run.state.owner(node).and_then(|id| run.state.conductor(id)).filter(|_| is_right);
    owner.map_or(any, |it| (it.id.clone(), it.registration.incarnation))
}

pub(super) fn claim(run: &mut Run) {
    let (conductor, incarnation) = any_conductor(run);
    run.report(CommandBody::ClaimNode { node: run.node_id(), conductor, incarnation });
}

pub(super) fn release(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let epoch = epoch(run, &node);
    run.report(CommandBody::ReleaseNode { node: node.id, epoch });
}

/// Starts the running step again, as after a takeover, or reports a step that is not running.
pub(super) fn repeat_step(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let (plan, index) = position(run, &node);
    let is_running = node.current_step().is_none_or(|(.., it)| it.status != StepStatus::Pending);
    let (index, report) = if is_running && run.chance(70) {
        (index, StepReport::Started)
    } else {
        (index + 1, StepReport::Completed(Box::new(StepResult::Done)))
    };
    let epoch = epoch(run, &node);
    run.report(CommandBody::ReportStep { node: node.id, epoch, plan, index, report });
}

pub(super) fn record_checkpoint(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let (plan, index) = position(run, &node);
    let checkpoint = Checkpoint::new(run.pick(&["restart", "upload"]), Vec::new());
    let epoch = epoch(run, &node);
    run.report(CommandBody::RecordCheckpoint { node: node.id, epoch, plan, index, checkpoint });
}

pub(super) fn extend_plan(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let (plan, _) = position(run, &node);
    let mut steps = steps(run);
    steps.iter_mut().zip(1..).for_each(|(step, number)| step.step = format!("vendor_{number}"));
    let epoch = epoch(run, &node);
    run.report(CommandBody::ExtendPlan { node: node.id, epoch, plan, steps });
}

pub(super) fn late_power_begin(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let requested_at = node.created_at;
    run.report(CommandBody::BeginPower { node: node.id, epoch: node.epoch(), requested_at });
}

pub(super) fn late_power_report(run: &mut Run) {
    let Some(node) = run.node() else { return };
    run.report(CommandBody::ReportPower {
        node: node.id,
        epoch: node.epoch(),
        requested_at: Some(node.created_at),
        result: Ok(PowerState::On),
    });
}

pub(super) fn late_management_report(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let change = management_change(run);
    let request = Box::new(ManagementRequest { change, since: node.created_at, until: run.now });
    let epoch = node.epoch();
    run.report(CommandBody::ReportManagement { node: node.id, epoch, request, failure: None });
}

/// Somebody may have pressed the power button of a machine at rest.
pub(super) fn sync_power(run: &mut Run) {
    let Some(node) = run.node().filter(|node| node.provision.target.is_none()) else { return };
    let Some(machine) = machine_of(&node) else { return };
    if run.chance(40) {
        run.machines[machine].running = crate::search::fleet::Running::Off;
    }
    let (conductor, incarnation) = owner(run, &node);
    let body = CommandBody::SyncPower {
        node: node.id,
        version: node.version,
        conductor,
        incarnation,
        seen: if run.chance(10) {
            Err("timeout".to_owned())
        } else {
            Ok(run.machines[machine].power())
        },
        force: run.chance(50),
    };
    run.report(body);
}

pub(super) fn sync_health(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let (conductor, incarnation) = owner(run, &node);
    let health = run.pick(&[MachineHealth::Ok, MachineHealth::Critical]);
    run.report(CommandBody::SyncHealth {
        node: node.id,
        conductor,
        incarnation,
        health,
        cause: None,
    });
}

pub(super) fn sync_firmware(run: &mut Run) {
    let turbo = run.pick(&[Some("Enabled"), Some("Disabled"), None]);
    report_turbo(run, turbo);
}

/// Reports a reading with this value of a BIOS setting, or an unchanged one.
pub(super) fn report_turbo(run: &mut Run, turbo: Option<&str>) {
    let Some(node) = run.node() else { return };
    let (conductor, incarnation) = owner(run, &node);
    let firmware = turbo.map(|value| {
        let bios = [("ProcTurboMode".to_owned(), value.into())].into_iter().collect();
        Box::new(Firmware { bios, ..Firmware::default() })
    });
    let recorded = node.firmware.filter(|_| run.chance(90));
    run.report(CommandBody::SyncFirmware {
        node: node.id,
        conductor,
        incarnation,
        recorded,
        firmware,
    });
}

pub(super) fn report_health(run: &mut Run) {
    let rollout = checking_rollout(run);
    let Some(node) = run.node() else { return };
    let (conductor, incarnation) = owner(run, &node);
    let failure = run.chance(30).then(|| "unhealthy".to_owned());
    run.report(CommandBody::ReportHealth {
        rollout,
        node: node.id,
        conductor,
        incarnation,
        failure,
    });
}

pub(super) fn record_machine(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let Some(machine) = machine_of(&node) else { return };
    let cause = run.pick(&[BootChangeCause::Observed, BootChangeCause::Deployment]);
    // A conductor reports nothing of a machine that is not the one on record.
    if !run.machines[machine].is_known_to(&node) || run.machines[machine].is_bmc_blank {
        return;
    }
    let fact = match run.rng.u32(..9) {
        0 => MachineFact::Identity(run.machines[machine].reported_identity()),
        1 => MachineFact::BootToken(run.uuid().to_string()),
        2 => MachineFact::BootMode(run.machines[machine].boot_mode, BootChangeCause::Observed),
        3 => MachineFact::SecureBoot(run.chance(50), cause),
        4 => MachineFact::Model(MachineModel { vendor: "Acme".to_owned(), ..Default::default() }),
        5 => MachineFact::BootTokenRequired(run.chance(50)),
        6 => MachineFact::BootTime(run.pick(&[60, 300])),
        _ => MachineFact::EarlyBoot(run.pick(&[EarlyBoot::Started, EarlyBoot::PoweredOn])),
    };
    let epoch = epoch(run, &node);
    run.report(CommandBody::RecordMachine { node: node.id, epoch, facts: vec![fact] });
}

pub(super) fn observe(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let Some(machine) = machine_of(&node) else { return };
    let is_found = run.chance(70);
    let disk = run.machines[machine].describe(0);
    let identity = run.machines[machine].identity();
    let observation = match run.rng.u32(..10) {
        0 => Observation::BmcIdentity(identity),
        1 => Observation::AgentIdentity(identity),
        2 => Observation::IdleAgentLost,
        _ if run.state.is_held(node.id) => Observation::Vacant,
        3 => Observation::Vacant,
        4 if is_found => Observation::OtherConfigDrives(vec![disk]),
        4 => Observation::UsedDiskAdded,
        5 => Observation::MissingDrivers(Vec::from_iter(is_found.then(|| "8086:2922".to_owned()))),
        6 if !is_found => {
            Observation::BootSeen(SeenBoot::new(BootMode::Uefi, Some(BootMode::Bios)))
        }
        7 => Observation::SourceChecksum(ImageChecksum::Digest {
            algorithm: HashAlgorithm::Sha256,
            value: "ef".repeat(32),
        }),
        8 => Observation::SystemChosen(format!("/redfish/v1/Systems/{}", u8::from(is_found))),
        6 => Observation::SecureBootDeferred,
        _ => Observation::UrlSecret {
            deployment: node.deployment.as_ref().map(|it| it.id).filter(|_| is_found),
            secret: run.uuid().to_string(),
        },
    };
    let epoch = epoch(run, &node);
    run.observe(node.id, epoch, observation);
}

pub(super) fn record_lookup_conflict(run: &mut Run) {
    let message = "two nodes match".to_owned();
    run.report(CommandBody::RecordLookupConflict { nodes: vec![run.node_id()], message });
}

pub(super) fn bind_agent(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let held_digest = node.agent.clone().map(|agent| agent.token_digest).filter(|_| run.chance(70));
    let token_digest = run.uuid().to_string();
    run.report(CommandBody::BindAgent { node: node.id, token_digest, held_digest });
}

pub(super) fn reset_agent(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let epoch = epoch(run, &node);
    run.report(CommandBody::ResetAgent { node: node.id, epoch });
}

pub(super) fn expire_idle_agent(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let until = node.machine.idle.as_ref().map_or(run.now, |idle| idle.until);
    run.report(CommandBody::ExpireIdleAgent { node: node.id, epoch: node.epoch(), until });
}

pub(in crate::search) fn report_boot(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let deployment =
        node.deployment.as_ref().map_or_else(|| CommandId::new(run.uuid()), |it| it.id);
    let addresses = vec![IpAddr::from([192, 0, 2, 1])];
    run.report(CommandBody::ReportBoot { node: node.id, deployment, addresses });
}

pub(super) fn report_installer(run: &mut Run) {
    use InstallerStatus::{End, Error, Fetched, Start};
    let status = run.pick(&[Fetched, Fetched, Start, End, Error]);
    send_installer_status(run, status);
}

fn send_installer_status(run: &mut Run, status: InstallerStatus) {
    let body = CommandBody::ReportInstaller {
        node: run.node_id(),
        token_digest: "installer".to_owned(),
        status,
        message: String::new(),
    };
    run.report(body);
}
