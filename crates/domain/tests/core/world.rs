//! The shared fixture of the core's tests: a single-member cluster that a test drives step by step.

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::conductor::Registration;
use bessemer_domain::deployment::{
    BootcOptions, DeployInterface, DeploymentSpec, DiskFormat, ImageDownloadSource, ImageInput,
    ImageSpec, InstallReport, Installation, InstallationInput, PinnedContainer, ResolvedImage,
    WriteReport,
};
use bessemer_domain::disk::{RaidArray, RaidLevel};
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::identity::MachineFact;
use bessemer_domain::inspection::Inventory;
use bessemer_domain::model::ids::{
    ClusterId, CommandId, ConductorId, Incarnation, NodeId, NodeName,
};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, Node, NodeSpec, ProvisionState, Verb};
use bessemer_domain::order::{Action, Conditions, DeployOrder, Order};
use bessemer_domain::plan::queries::{Effect, effect};
use bessemer_domain::plan::{RequestedStep, Step, StepReport, StepResult};
use bessemer_domain::rollout::RolloutWork;
use bessemer_domain::{
    Command, CommandBody, ErrorKind, Event, FeatureLevel, Invalid, SealedEvent, State, Timestamp,
};
use uuid::Uuid;

/// A command's outcome, with only the kind of an error, on which tests match.
pub(crate) type Outcome = Result<bessemer_domain::Accepted, bessemer_domain::ErrorKind>;

pub(crate) const NODE: u128 = 0x0a;

/// A state, with the commands and events that produced it.
#[derive(Clone)]
pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) history: Vec<SealedEvent>,
    pub(crate) commands: Vec<Command>,
    /// The node that the helper methods act on; `n1` by default.
    pub(crate) subject: NodeId,
    pub(crate) sequence: u128,
}

impl World {
    /// A cluster with one conductor and one node, `n1`.
    pub(crate) fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            history: Vec::new(),
            commands: Vec::new(),
            subject: node_id(),
            sequence: 1000,
        };
        world.expect(CommandBody::InitialiseCluster {
            cluster_id: ClusterId::new(Uuid::nil()),
            feature_level: FeatureLevel::CURRENT,
        });
        world.register("c1", 1);
        world.expect(CommandBody::CreateNode {
            node: node_id(),
            name: Some(NodeName::try_new("n1").unwrap()),
            spec: Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        });
        world
    }

    /// Like [`World::new`], with a second, available node that boots over the network as the
    /// subject.
    pub(crate) fn with_ipmi() -> Self {
        let mut world = Self::new();
        world.register_for("c1", 1, &["fake", "ipmi"]);
        world.subject = ipmi_node_id();
        let spec = NodeSpec {
            driver: "ipmi".to_owned(),
            automated_clean: Some(false),
            ..NodeSpec::default()
        };
        world.expect(CommandBody::CreateNode {
            node: ipmi_node_id(),
            name: None,
            spec: Box::new(spec),
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        });
        world.verb(Action::Manage).unwrap();
        world.settle();
        world.verb(Action::Provide).unwrap();
        world
    }

    pub(crate) fn update(&mut self, change: FieldChange) -> Outcome {
        self.send(CommandBody::UpdateNode {
            node: self.subject,
            expected_version: None,
            changes: vec![change],
        })
    }

    pub(crate) fn set_property(&mut self, key: &str, value: serde_json::Value) {
        self.update(FieldChange::PropertiesKey(key.to_owned(), Some(value))).unwrap();
    }

    /// Records facts about the machine. Requests a reboot to obtain the claim that this needs.
    pub(crate) fn record(&mut self, facts: Vec<MachineFact>) {
        let node = self.subject;
        let target = PowerTarget::Reboot;
        self.expect(CommandBody::from(Order::new(node, Action::power(target))));
        assert!(self.work());
        self.expect(CommandBody::RecordMachine { node, epoch: self.node().epoch(), facts });
        self.settle();
    }

    /// A cluster whose node is `available`.
    pub(crate) fn available() -> Self {
        let mut world = Self::new();
        world.verb(Action::Manage).unwrap();
        world.settle();
        world.verb(Action::Provide).unwrap();
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Available);
        world
    }

    /// A cluster whose `available` node has nobody's data on its disks.
    pub(crate) fn erased() -> Self {
        let mut world = Self::new();
        for verb in [Action::Manage, Action::Clean(vec![Step::EraseDevices]), Action::Provide] {
            world.verb(verb).unwrap();
            world.settle();
        }
        world
    }

    /// Turns automated cleaning off, which lets a rebuild give the disks to another tenant.
    pub(crate) fn keep_disks(&mut self) {
        self.update(FieldChange::AutomatedClean(Some(false))).unwrap();
    }

    /// A cluster whose node has just been requested to deploy.
    pub(crate) fn deploying(deployment: DeploymentSpec) -> Self {
        let mut world = Self::available();
        world.verb(Action::Deploy(deployment.into())).unwrap();
        world
    }

    /// A cluster whose node is `active` with `deployment`.
    pub(crate) fn active(deployment: DeploymentSpec) -> Self {
        let mut world = Self::deploying(deployment);
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Active);
        world
    }

    pub(crate) fn register(&mut self, name: &str, incarnation: u128) {
        self.register_for(name, incarnation, &["fake"]);
    }

    pub(crate) fn register_for(&mut self, name: &str, incarnation: u128, hardware_types: &[&str]) {
        self.expect(CommandBody::RegisterConductor {
            conductor: ConductorId::try_new(name).unwrap(),
            registration: Box::new(Registration {
                incarnation: Incarnation::new(Uuid::from_u128(incarnation)),
                conductor_group: String::new(),
                hardware_types: hardware_types.iter().map(|it| (*it).to_owned()).collect(),
                address: format!("http://{name}"),
                settings: Default::default(),
            }),
        });
    }

    pub(crate) fn send(&mut self, body: CommandBody) -> Outcome {
        self.send_as(None, body)
    }

    /// Sends the command of a caller with this project.
    pub(crate) fn send_as(&mut self, project: Option<&str>, body: CommandBody) -> Outcome {
        self.sequence += 1;
        let command = self.command(project, body).map_err(ErrorKind::Invalid)?;
        self.apply(command)
    }

    /// The command that a member would make now. It completes a rebuild.
    pub(crate) fn command(
        &self,
        project: Option<&str>,
        mut body: CommandBody,
    ) -> Result<Command, Invalid> {
        if let CommandBody::Order(order) = &mut body
            && let (Some(node), Action::Rebuild(rebuild)) =
                (self.state.node(order.node), &mut order.action)
        {
            self.state.complete_rebuild(node, project, rebuild)?;
        }
        let id = CommandId::new(Uuid::from_u128(self.sequence));
        let at = Timestamp::from_micros(u64::try_from(self.sequence).unwrap() * 1_000_000);
        Ok(Command { project: project.map(str::to_owned), ..Command::new(id, "test", at, body) })
    }

    pub(crate) fn apply(&mut self, command: Command) -> Outcome {
        let (outcome, events) = self.state.apply(&command);
        let before = self.state.tip();
        let (again, none) = self.state.apply(&command);
        assert_eq!((&again, none.len()), (&outcome, 0), "a retry returns the first outcome");
        assert_eq!(self.state.tip(), before);
        self.history.extend(events);
        self.commands.push(command);
        outcome.map_err(|error| error.kind().clone())
    }

    pub(crate) fn expect(&mut self, body: CommandBody) {
        let shown = format!("{body:?}");
        if let Err(rejection) = self.send(body) {
            panic!("{rejection}: {shown}");
        }
    }

    pub(crate) fn verb(&mut self, verb: Action) -> Outcome {
        self.send(CommandBody::from(Order::new(self.subject, verb)))
    }

    pub(crate) fn node(&self) -> &Node {
        self.state.node(self.subject).unwrap()
    }

    pub(crate) fn effect_of(&self, name: &str, incarnation: u128) -> Option<Effect> {
        let conductor = ConductorId::try_new(name).unwrap();
        let incarnation = Incarnation::new(Uuid::from_u128(incarnation));
        effect(&self.state, self.node(), &conductor, incarnation)
    }

    /// Performs the next effect as conductor `c1`. Returns false if there is no work.
    pub(crate) fn work(&mut self) -> bool {
        match self.effect_of("c1", 1) {
            None | Some(Effect::Idle { .. }) => return false,
            Some(Effect::Claim) => self.expect(CommandBody::ClaimNode {
                node: self.subject,
                conductor: ConductorId::try_new("c1").unwrap(),
                incarnation: Incarnation::new(Uuid::from_u128(1)),
            }),
            Some(Effect::Release { epoch }) => {
                self.expect(CommandBody::ReleaseNode { node: self.subject, epoch });
            }
            Some(Effect::SetPower { epoch, target, requested_at, .. }) => {
                self.expect(CommandBody::ReportPower {
                    node: self.subject,
                    epoch,
                    requested_at: Some(requested_at),
                    result: Ok(target.state()),
                });
            }
            Some(Effect::SetManagement { epoch, request }) => {
                let (node, request) = (self.subject, Box::new(request));
                self.expect(CommandBody::ReportManagement { node, epoch, request, failure: None });
            }
            Some(Effect::MoveNetwork { id, .. }) => {
                crate::node_record::observe(self, Observation::NetworkMoved { id, failure: None });
            }
            Some(Effect::RunStep { step, .. }) => {
                self.report(StepReport::Started);
                // The ledger fails a step at its start if the plan's checks no longer hold.
                if self.node().current_step().is_some() {
                    let due = self.state.attachment(self.subject).due_move();
                    let keeps_power = step.network().is_some() && due.is_none_or(|it| it.is_live);
                    let result = if keeps_power { StepResult::Done } else { result_of(step) };
                    self.report(StepReport::Completed(Box::new(result)));
                }
            }
        }
        true
    }

    /// Performs effects until no work is left for the node.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100 {
            if !self.work() {
                return;
            }
        }
        panic!("the node never settled: {:?}", self.node());
    }

    /// Sends `report` for the current step.
    pub(crate) fn report(&mut self, report: StepReport) {
        let (plan, index, _) = self.node().current_step().unwrap();
        let (plan, epoch) = (plan.id, self.node().epoch());
        self.expect(CommandBody::ReportStep { node: self.subject, epoch, plan, index, report });
    }

    /// Performs effects until `step` is next, and starts it.
    pub(crate) fn begin(&mut self, step: Step) {
        while !matches!(self.effect_of("c1", 1), Some(Effect::RunStep { step: next, .. }) if next == step)
        {
            assert!(self.work(), "ran out of work before {step}");
        }
        self.report(StepReport::Started);
    }

    /// Records that the current step is about to stop the running system.
    pub(crate) fn interrupt(&mut self) {
        let plan = self.node().plan.as_ref().unwrap().id;
        crate::node_record::observe(self, Observation::Interrupting(plan));
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = &Event> {
        self.history.iter().map(|event| &event.record.event)
    }
}

pub(crate) fn node_id() -> NodeId {
    NodeId::new(Uuid::from_u128(NODE))
}

/// The node of [`World::with_ipmi`].
pub(crate) fn ipmi_node_id() -> NodeId {
    NodeId::new(Uuid::from_u128(0x0b))
}

pub(crate) fn deployment() -> DeploymentSpec {
    let image = ImageInput {
        source: "http://images/debian.qcow2",
        checksum: &"ab".repeat(32),
        disk_format: "qcow2",
        ..ImageInput::default()
    };
    DeploymentSpec {
        image: Some(ImageSpec::try_new(&image).unwrap()),
        deploy_interface: Default::default(),
        image_download_source: ImageDownloadSource::Local,
        config_drive: None,
        root_device: Default::default(),
        partitions: None,
        deploy_steps: Vec::new(),
        boot_iso: None,
        bootc: None,
        network_boot: None,
        installation: None,
        boot_timeout_seconds: None,
        has_exact_boot_timeout: false,
    }
}

pub(crate) fn raw_over_http() -> DeploymentSpec {
    let mut spec = deployment();
    spec.image.as_mut().unwrap().disk_format = Some(DiskFormat::Raw);
    spec.image_download_source = ImageDownloadSource::Http;
    spec
}

/// A step as an operator requests it, without arguments.
pub(crate) fn requested(step: &str, priority: u32) -> RequestedStep {
    RequestedStep {
        step: step.to_owned(),
        args: serde_json::Map::new(),
        priority,
        limit_seconds: None,
    }
}

pub(crate) fn plugin_step(step: &str, priority: u32) -> Step {
    Step::Plugin(Box::new(requested(step, priority)))
}

/// A deployment that is performed by the operator's steps.
pub(crate) fn custom_agent() -> DeploymentSpec {
    DeploymentSpec {
        image: None,
        deploy_interface: DeployInterface::CustomAgent,
        deploy_steps: vec![requested("write_raw", 80), requested("burn_in", 95)],
        ..deployment()
    }
}

/// A deployment that boots an ISO.
pub(crate) fn ramdisk() -> DeploymentSpec {
    DeploymentSpec {
        image: None,
        deploy_interface: DeployInterface::Ramdisk,
        boot_iso: Some("http://images/live.iso".to_owned()),
        ..deployment()
    }
}

/// A deployment of a container that installs itself.
pub(crate) fn bootc() -> DeploymentSpec {
    let image = ImageInput { source: "oci://registry/os:latest", ..ImageInput::default() };
    DeploymentSpec {
        image: Some(ImageSpec::try_new(&image).unwrap()),
        deploy_interface: DeployInterface::Bootc,
        bootc: Some(BootcOptions {
            authorized_keys: "ssh-ed25519 AAAA me\n".to_owned(),
            tpm2_luks: true,
            filesystem: None,
        }),
        ..deployment()
    }
}

/// A deployment by an installer that the machine boots.
pub(crate) fn anaconda() -> DeploymentSpec {
    let image = ImageInput { source: "http://mirror/os/", ..ImageInput::default() };
    let input = InstallationInput { image, ..InstallationInput::default() };
    DeploymentSpec {
        image: None,
        deploy_interface: DeployInterface::Anaconda,
        installation: Some(Installation::try_new(&input).unwrap().into()),
        ..deployment()
    }
}

pub(crate) fn resolved(raw_size_bytes: u64) -> ResolvedImage {
    ResolvedImage {
        id: "ef".repeat(32),
        source_format: "qcow2".to_owned(),
        raw_size_bytes,
        raw_hash_algo: "sha256".to_owned(),
        raw_hash_value: "cd".repeat(32),
        pack_size_bytes: raw_size_bytes / 3,
    }
}

/// The result that `step` reports on success.
pub(crate) fn result_of(step: Step) -> StepResult {
    match step {
        Step::VerifyPower
        | Step::TearDown
        | Step::TearDownAgent
        | Step::TearDownInstaller
        | Step::TearDownCleaning
        | Step::TearDownInspection
        | Step::TearDownRescue
        | Step::TearDownService
        | Step::MoveNetwork(_)
        | Step::PowerOff(_) => StepResult::Power(PowerState::Off),
        Step::BootInstance | Step::BootRamdisk | Step::PowerOn(_) | Step::Reboot(_) => {
            StepResult::Power(PowerState::On)
        }
        Step::PrepareImage => StepResult::Image(resolved(1 << 30)),
        Step::Deploy
        | Step::PrepareCleaning
        | Step::PrepareInspection
        | Step::InspectOutOfBand
        | Step::PrepareRescue
        | Step::PrepareService => StepResult::Agent(inventory(4 << 30)),
        Step::DeleteVolumes | Step::CreateVolumes => {
            StepResult::Volumes(bessemer_domain::disk::Volumes {
                volumes: Vec::new(),
                has_changed: true,
                root_device: None,
            })
        }
        Step::WriteImage => StepResult::Written(WriteReport {
            device: "/dev/sda".to_owned(),
            image_bytes: 1 << 30,
            wire_bytes: 1 << 28,
            refused_chunks: 0,
            resumed_bytes: 0,
            duration_milliseconds: 900,
            agent_peak_rss_bytes: 1 << 25,
            root_uuid: None,
        }),
        Step::EraseDevicesMetadata => StepResult::Erased(vec!["/dev/sda".to_owned()]),
        Step::EraseDevices => StepResult::ErasedDevices(Vec::new()),
        Step::CreateRaid => StepResult::Raid(vec![mirror()]),
        Step::DeleteRaid => StepResult::Raid(Vec::new()),
        Step::PrepareKickstart => StepResult::Kickstart("cmdline\n".to_owned()),
        Step::RunPlaybook
        | Step::RunInstaller
        | Step::WriteConfigdrive
        | Step::PrepareInstanceBoot
        | Step::Rescue
        | Step::WaitForBoot(_)
        | Step::WaitForSystem
        | Step::Hold(_)
        | Step::Wait(_) => StepResult::Done,
        Step::PinContainer => StepResult::Pinned(PinnedContainer {
            reference: format!("registry/os@sha256:{}", "ab".repeat(32)),
            insecure: false,
        }),
        Step::ExecuteBootcInstall => StepResult::Installed(InstallReport {
            device: "sda".to_owned(),
            duration_milliseconds: 1,
            log: "installed".to_owned(),
        }),
        Step::Firmware(_) => {
            StepResult::Firmware { firmware: firmware("1.1"), power: PowerState::On }
        }
        Step::Plugin(_) => StepResult::Plugin(Default::default()),
    }
}

/// The array that [`Step::CreateRaid`] creates.
pub(crate) fn mirror() -> RaidArray {
    RaidArray {
        device: "/dev/md0".to_owned(),
        raid_level: RaidLevel::Mirror,
        size_bytes: 4 << 30,
        disks: vec!["/dev/sda".to_owned(), "/dev/sdb".to_owned()],
    }
}

pub(crate) fn firmware(version: &str) -> Firmware {
    let bios = [("ProcTurboMode".to_owned(), "Enabled".into())];
    let component = FirmwareComponent {
        name: "BIOS".to_owned(),
        version: version.to_owned(),
        ..Default::default()
    };
    Firmware {
        bios: bios.into_iter().collect(),
        secure_boot: Some(false),
        components: vec![component],
        ..Firmware::default()
    }
}

pub(crate) fn inventory(disk_bytes: u64) -> Inventory {
    let disk = bessemer_domain::inspection::Disk {
        name: "/dev/sda".to_owned(),
        size_bytes: disk_bytes,
        ..Default::default()
    };
    Inventory { disks: vec![disk], ..Inventory::default() }
}

/// The order after a change to its deployment.
pub(crate) fn with(mut body: CommandBody, change: impl FnOnce(&mut DeployOrder)) -> CommandBody {
    change(body.deployment_mut().unwrap());
    body
}

/// The order after a change to its conditions.
pub(crate) fn only_if(mut body: CommandBody, change: impl FnOnce(&mut Conditions)) -> CommandBody {
    let CommandBody::Order(order) = &mut body else { panic!("{body:?} is no order") };
    change(&mut order.conditions);
    body
}

/// The work of a rollout with this verb.
pub(crate) fn work(verb: Verb, deployment: DeploymentSpec) -> RolloutWork {
    let work = if verb == Verb::Rebuild { RolloutWork::Rebuild } else { RolloutWork::Deploy };
    work(deployment.into())
}
