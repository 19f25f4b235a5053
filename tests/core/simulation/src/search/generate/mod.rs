//! The generators of commands.
//!
//! A generated report is either accurate or one that the core must reject. Otherwise the oracle
//! would flag the false report and not a bug in the core.

mod allocations;
mod cluster;
pub(super) mod deployments;
mod nodes;
mod orders;
mod reports;
mod resources;
mod tenants;
mod valid;

use bessemer_domain::CommandBody;
use fastrand::Rng;

pub(super) use self::reports::report_boot;
use super::fleet::SLOTS;
use super::run::Run;
use super::{Mix, Sequence};

/// Sends one command or a few, for the run's current slot.
type Generator = fn(&mut Run);

/// One element of a sequence.
#[derive(Debug, Clone, Copy)]
pub(super) struct Action {
    pub(super) generator: Generator,
    pub(super) seed: u64,
}

macro_rules! generators {
    ($($variant:ident: $weight:literal => $generator:path;)+) => {
        /// Each kind of command, its relative frequency, and its generator.
        pub(super) const KINDS: &[(&str, u32, Generator)] =
            &[$((stringify!($variant), $weight, $generator)),+];

        /// The match is exhaustive, so a new command does not compile without a generator.
        pub(super) const fn kind(body: &CommandBody) -> &'static str {
            match body {
                $(CommandBody::$variant { .. } => stringify!($variant),)+
            }
        }
    };
}

generators! {
    InitialiseCluster: 1 => cluster::initialise;

    ConfigureCleaning: 2 => cluster::configure_cleaning;
    SetAutomatedClean: 2 => cluster::set_automated_clean;
    CorrectClock: 2 => cluster::correct_clock;
    ChangeSite: 12 => cluster::change_site;
    RecordImageDigest: 8 => cluster::record_image_digest;
    ResealRequest: 3 => cluster::reseal_request;
    ReleaseHolds: 15 => cluster::release_holds;

    RegisterConductor: 10 => cluster::register_conductor;
    UnregisterConductor: 2 => cluster::unregister_conductor;
    ExpireConductor: 2 => cluster::expire_conductor;
    DrainConductor: 2 => cluster::drain_conductor;
    ResumeConductor: 6 => cluster::resume_conductor;
    ForgetConductor: 3 => cluster::forget_conductor;
    AnnouncePublishing: 1 => cluster::announce_publishing;
    AnnounceHttpUrl: 1 => cluster::announce_http_url;

    CreateNode: 15 => nodes::create;
    UpdateNode: 70 => nodes::update;
    ResealNode: 2 => nodes::reseal;
    DeleteNode: 4 => nodes::delete;
    MakeAvailable: 5 => nodes::make_available;
    ResetObservedNode: 2 => nodes::reset_observed;
    HandOverNodes: 4 => tenants::hand_over;
    SetMaintenance: 25 => nodes::set_maintenance;
    AcceptMachine: 5 => nodes::accept_machine;
    AttachVif: 12 => nodes::attach_vif;
    DetachVif: 3 => nodes::detach_vif;

    Order: 240 => orders::provision;
    CreateRollout: 20 => orders::create_rollout;
    SteerRollout: 10 => orders::steer_rollout;
    ReleaseTurn: 10 => orders::release_turn;
    SkipTurn: 4 => orders::skip_turn;
    CallBack: 25 => orders::call_back;

    ClaimNode: 5 => reports::claim;
    ReleaseNode: 3 => reports::release;
    ReportStep: 5 => reports::repeat_step;
    RecordCheckpoint: 8 => reports::record_checkpoint;
    ExtendPlan: 15 => reports::extend_plan;
    BeginPower: 1 => reports::late_power_begin;
    ReportPower: 1 => reports::late_power_report;
    ReportManagement: 1 => reports::late_management_report;
    SyncPower: 12 => reports::sync_power;
    SyncHealth: 2 => reports::sync_health;
    SyncFirmware: 4 => reports::sync_firmware;
    ReportHealth: 25 => reports::report_health;
    RecordMachine: 20 => reports::record_machine;
    Observe: 25 => reports::observe;
    RecordLookupConflict: 2 => reports::record_lookup_conflict;
    BindAgent: 4 => reports::bind_agent;
    ResetAgent: 2 => reports::reset_agent;
    ExpireIdleAgent: 8 => reports::expire_idle_agent;
    ReportBoot: 15 => reports::report_boot;
    ReportInstaller: 15 => reports::report_installer;

    CreatePort: 4 => resources::create_port;
    UpdatePort: 20 => resources::update_port;
    DeletePort: 5 => resources::delete_port;
    Portgroup: 5 => resources::portgroup;
    VolumeTarget: 5 => resources::volume_target;
    VolumeConnector: 5 => resources::volume_connector;
    Chassis: 5 => resources::chassis;
    CreateAllocation: 8 => resources::create_allocation;
    UpdateAllocation: 2 => resources::update_allocation;
    DeleteAllocation: 6 => resources::delete_allocation;
    AllocateNodes: 20 => allocations::allocate;
    GrowGroup: 8 => allocations::grow;
    ReplaceAllocation: 10 => allocations::replace;
    SetAlert: 8 => allocations::set_alert;
    RevealPassword: 1 => nodes::reveal_password;
    InheritPassword: 1 => nodes::inherit_password;
    RecoverPassword: 1 => nodes::recover_password;
    RenewAllocations: 6 => allocations::renew;
    DeleteAllocations: 4 => allocations::delete;
    ExpireAllocations: 12 => allocations::expire;
    CreateTemplate: 5 => resources::create_template;
    UpdateTemplate: 5 => resources::update_template;
    DeleteTemplate: 5 => resources::delete_template;
    CreateInspectionRule: 5 => resources::create_inspection_rule;
    UpdateInspectionRule: 5 => resources::update_inspection_rule;
    DeleteInspectionRule: 5 => resources::delete_inspection_rule;
}

/// The actions that are not one kind of command. Every sequence has the first two.
const OTHERS: &[(u32, Generator)] = &[
    (600, |run| (0..run.rng.u32(1..5)).for_each(|_| run.work(5))),
    (200, Run::finish),
    (15, orders::provide_and_deploy),
    (10, orders::stage),
    (70, orders::with_options),
    (20, orders::set_power),
    (10, orders::set_management),
    (60, orders::abort_step),
    (60, orders::fail_step),
    (60, valid::recover),
    (15, valid::power_on),
    (15, valid::rebuild_after_digest),
    (15, valid::move_board),
    (4, tenants::lease_until_undeployed),
    (8, Run::retry),
    (8, Run::restart),
    (2, Run::restore),
    (2, orders::order_after_restore),
];

/// The actions of a sequence. Each sequence omits some kinds and favours others, which reaches more
/// states than one mix does (swarm testing).
pub(super) fn actions(sequence: &Sequence) -> Vec<Action> {
    let mut rng = Rng::with_seed(sequence.seed);
    let mut generators: Vec<Generator> = Vec::new();
    let kinds = KINDS.iter().map(|(_, weight, generator)| (*weight, *generator));
    let weighted: Vec<_> = match sequence.mix {
        Mix::All => kinds.chain(OTHERS.iter().copied()).collect(),
        Mix::Tenants => tenants::ACTIONS.to_vec(),
    };
    for (weight, generator) in weighted {
        let factor = if weight >= 200 { 1 } else { [0, 1, 1, 1, 3][rng.usize(..5)] };
        generators.extend(std::iter::repeat_n(generator, weight as usize * factor));
    }
    let action =
        |_| Action { generator: generators[rng.usize(..generators.len())], seed: rng.u64(..) };
    (0..sequence.actions).map(action).collect()
}

/// Registers the conductors, configures the networks, and enrolls the nodes.
pub(super) fn set_up(run: &mut Run) {
    cluster::set_up(run);
    if run.sequence.mix == Mix::Tenants {
        return tenants::set_up(run);
    }
    for slot in 0..SLOTS {
        run.slot = slot;
        nodes::create(run);
    }
}
