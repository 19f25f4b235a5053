//! The start of a deployed system by kexec.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::BootMode;
use bessemer_domain::boot::kexec::KexecPhase::{self, Abandoned, Loaded, Requested, Started};
use bessemer_domain::boot::queries::kexec::{self, FirmwareBoot, Start};
use bessemer_domain::deployment::{ConfigDrive, DeploymentSpec};
use bessemer_domain::identity::MachineFact;
use bessemer_domain::model::ids::{CommandId, ConductorId};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::queries::preview::{Preview, preview};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::{Command, CommandBody, Timestamp};
use serde_json::json;
use uuid::Uuid;

use crate::world::{Outcome, World, bootc, deployment, node_id, ramdisk, requested, with};

fn with_drive(spec: DeploymentSpec) -> DeploymentSpec {
    DeploymentSpec { config_drive: Some(ConfigDrive::default()), ..spec }
}

fn serve(world: &mut World, url: &str) {
    let conductor: ConductorId = world.state.owner(world.node()).unwrap().clone();
    world.expect(CommandBody::AnnounceHttpUrl { conductor, url: Some(url.to_owned()) });
}

fn served() -> World {
    let mut world = World::available();
    serve(&mut world, "http://conductor");
    world
}

fn with_kexec(order: CommandBody) -> CommandBody {
    with(order, |it| it.options.kexec = true)
}

fn order(spec: DeploymentSpec) -> CommandBody {
    let verb = Action::Deploy(spec.into());
    with_kexec(CommandBody::from(Order::new(node_id(), verb)))
}

fn previewed(world: &World, body: CommandBody) -> Preview {
    let command = Command::new(CommandId::new(Uuid::max()), "test", Timestamp::default(), body);
    preview(&world.state, &command).unwrap()
}

fn observe(world: &mut World, phase: KexecPhase) -> Outcome {
    let node = world.node();
    let observation = Box::new(Observation::Kexec(node.deployment.as_ref().unwrap().id, phase));
    world.send(CommandBody::Observe { node: node.id, epoch: node.epoch(), observation })
}

fn bind(world: &mut World, token: &str) -> Outcome {
    world.send(CommandBody::BindAgent {
        node: node_id(),
        token_digest: token.to_owned(),
        held_digest: None,
    })
}

/// The agent has loaded the kernel, and its step has not ended.
fn loaded() -> World {
    let mut world = served();
    world.expect(order(with_drive(deployment())));
    world.begin(Step::TearDownAgent);
    world.expect(CommandBody::ResetAgent { node: node_id(), epoch: world.node().epoch() });
    bind(&mut world, "agent").unwrap();
    observe(&mut world, Loaded).unwrap();
    world
}

fn jumped() -> World {
    let mut world = loaded();
    assert!(!world.state.awaits_jump(world.node(), "agent"), "its token is still valid");
    world.report(StepReport::Completed(Box::new(StepResult::Power(PowerState::On))));
    world.begin(Step::BootInstance);
    world
}

/// A deployment whose system starts by kexec, and calls before the conductor gives up.
pub(crate) fn started_by_kexec() -> World {
    let mut world = jumped();
    observe(&mut world, Started).unwrap();
    observe(&mut world, Abandoned).unwrap();
    assert_eq!(world.state.kexec(node_id()), Some(Started));
    world.settle();
    world
}

#[test]
fn record_ends_with_the_deployment() {
    let mut world = started_by_kexec();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.state.kexec(node_id()), None);
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    assert_eq!(world.state.kexec(node_id()), None, "a rebuild does not inherit an order's option");
}

#[test]
fn only_the_revoked_agent_jumps_and_no_token_is_bound_afterwards() {
    let mut world = jumped();
    assert!(world.state.awaits_jump(world.node(), "agent"));
    assert!(!world.state.awaits_jump(world.node(), "other"));
    for phase in [Loaded, Started] {
        observe(&mut world, phase).unwrap();
        bind(&mut world, "agent").unwrap_err();
        bind(&mut world, "image").unwrap_err();
    }
}

#[test]
fn agent_of_a_failed_deployment_does_not_jump() {
    let mut world = loaded();
    crate::standby::fail(&mut world);
    assert_eq!(world.node().agent, None);
    assert!(!world.state.awaits_jump(world.node(), "agent"));
}

#[test]
fn call_after_the_timeout_is_refused_until_the_reboot() {
    let mut world = jumped();
    observe(&mut world, Abandoned).unwrap();
    assert!(!world.state.awaits_jump(world.node(), "agent"));
    observe(&mut world, Started).unwrap_err();
    assert_eq!(world.state.kexec(node_id()), Some(Abandoned));

    let mut world = served();
    let spec = DeploymentSpec { boot_timeout_seconds: Some(600), ..with_drive(deployment()) };
    world.expect(order(spec));
    world.begin(Step::TearDownAgent);
    observe(&mut world, Loaded).unwrap();
    world.begin(Step::BootInstance);
    observe(&mut world, Abandoned).unwrap();
    world.begin(Step::WaitForBoot(600));
    observe(&mut world, Started).unwrap();
    assert_eq!(world.state.kexec(node_id()), Some(Abandoned));
}

#[test]
fn request_outlasts_the_cleaning_before_a_deployment() {
    let mut world = served();
    world.verb(Action::Manage).unwrap();
    let spec = Box::new(with_drive(deployment()));
    world.expect(with_kexec(CommandBody::from(Order::new(
        node_id(),
        Action::ProvideAndDeploy((*spec).into()),
    ))));
    world.begin(Step::TearDownAgent);
    assert_eq!(world.state.kexec(node_id()), Some(Requested));
}

#[test]
fn node_setting_counts_at_the_order() {
    let set = |world: &mut World| {
        world.update(FieldChange::DriverInfoKey("kexec".to_owned(), Some(true.into()))).unwrap();
    };
    let start = |world: &World| {
        kexec::start(
            &world.state,
            world.node(),
            world.node().plan.as_ref().unwrap(),
            Some("http://c"),
            None,
        )
    };
    let deploy = || Action::Deploy(with_drive(deployment()).into());
    let mut world = served();
    set(&mut world);
    world.verb(deploy()).unwrap();
    assert_eq!(start(&world), Some(Start::Kexec));

    let mut world = served();
    world.verb(deploy()).unwrap();
    assert_eq!(start(&world), None);
}

#[test]
fn preview_shows_the_saved_boot() {
    let shown = previewed(&served(), order(with_drive(deployment())));
    assert_eq!((shown.start, shown.boots), (Some(Start::Kexec), 1));
}

#[test]
fn preview_names_the_reason_for_a_firmware_boot() {
    use FirmwareBoot as Reason;
    let with_step = |name| {
        with_drive(DeploymentSpec { deploy_steps: vec![requested(name, 50)], ..deployment() })
    };
    let mut sealed = with_drive(bootc());
    sealed.bootc.get_or_insert_default().tpm2_luks = true;
    let plain = || with_drive(deployment());
    let unchanged: fn(&mut World) = |_| {};
    let cases: [(_, fn(&mut World), _); 11] = [
        (deployment(), unchanged, Reason::NoConfigDrive),
        (ramdisk(), unchanged, Reason::NoAgent),
        (with_step("power_off"), unchanged, Reason::NoAgent),
        (with_step("flash"), unchanged, Reason::Step("deploy.flash".to_owned())),
        (with_step("bios.factory_reset"), unchanged, Reason::Step("bios.factory_reset".to_owned())),
        (
            plain(),
            |it| {
                drop(
                    it.update(FieldChange::DriverInfoKey("kexec".to_owned(), Some(false.into())))
                        .unwrap(),
                )
            },
            Reason::Forbidden,
        ),
        (sealed, unchanged, Reason::SealedKey),
        (
            plain(),
            |it| it.set_property("capabilities", json!("secure_boot:true")),
            Reason::SecureBoot,
        ),
        (
            plain(),
            |it| it.set_property("cpu_arch", json!("aarch64")),
            Reason::Architecture("aarch64".to_owned()),
        ),
        (
            plain(),
            |it| drop(it.update(FieldChange::Lessee("tenant".to_owned())).unwrap()),
            Reason::Project,
        ),
        (plain(), |it| serve(it, "https://conductor"), Reason::NotServed),
    ];
    for (spec, change, reason) in cases {
        let mut world = served();
        change(&mut world);
        let shown = previewed(&world, order(spec));
        assert!(shown.notes.contains(&format!("firmware boot: {reason}")), "{:?}", shown.notes);
        assert_eq!(shown.start, Some(Start::Firmware(reason)));
    }
    assert_eq!(previewed(&served(), order(with_step("inject_files"))).start, Some(Start::Kexec));
}

#[test]
fn change_of_the_boot_mode_needs_the_firmware() {
    let mut world = loaded();
    let cause = bessemer_domain::identity::BootChangeCause::Deployment;
    let facts = vec![MachineFact::BootMode(BootMode::Uefi, cause)];
    world.expect(CommandBody::RecordMachine {
        node: node_id(),
        epoch: world.node().epoch(),
        facts,
    });
    let plan = world.node().plan.as_ref().unwrap();
    let start = |mode| kexec::start(&world.state, world.node(), plan, Some("http://c"), Some(mode));
    assert_eq!(start(BootMode::Uefi), Some(Start::Kexec));
    assert_eq!(start(BootMode::Bios), Some(Start::Firmware(FirmwareBoot::BootMode)));
}
