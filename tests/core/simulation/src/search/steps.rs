//! The effect of each step on a machine.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::{InstallReport, PinnedContainer, ResolvedImage, WriteReport};
use bessemer_domain::disk::erasure::{Erasure, Medium, Outcome};
use bessemer_domain::disk::queries::{root_request, rules};
use bessemer_domain::disk::survey::{Fate, ListedMedium, RootVolume, Work, plan};
use bessemer_domain::disk::{RaidArray, RaidLevel, Volumes};
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::inspection::{Disk, InventoryDetails};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::PortId;
use bessemer_domain::node::observation::{Observation, updated_note};
use bessemer_domain::node::{FieldChange, Node};
use bessemer_domain::plan::{Inspected, PlanKind, Step, StepResult};
use bessemer_domain::{CommandBody, Reason};

use super::conductor::{Job, StepFailure};
use super::fleet::{Content, DISKS, PORTS, Running, disk_serial, mac_address};
use super::generate::{report_boot, run_installer};
use super::run::Run;
use crate::Sabotage;

impl Run {
    /// `None` while the step waits for something else.
    pub(super) fn perform_step(&mut self, job: &Job) -> Result<Option<StepResult>, StepFailure> {
        let node = &job.node;
        if !job.step.touches_machine() {
            let machine = self.verified_machine(node)?;
            return self.act(job, machine);
        }
        let machine = self.permit(node)?;
        if self.state.is_system_untouched(node.id) {
            self.record_boot_mode(job, machine, BootChangeCause::Observed);
        }
        let result = self.act(job, machine);
        self.oracle.systems.disturbed(node);
        result
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of step")]
    fn act(&mut self, job: &Job, machine: usize) -> Result<Option<StepResult>, StepFailure> {
        let node = &job.node;
        Ok(Some(match &job.step {
            Step::MoveNetwork(_) => {
                let is_live = self.state.attachment(node.id).due_move().is_none_or(|it| it.is_live);
                let result = if is_live { StepResult::Done } else { self.power_off(node, machine) };
                self.move_ports(node.id);
                result
            }
            Step::VerifyPower => {
                self.record_boot_mode(job, machine, BootChangeCause::Observed);
                StepResult::Power(self.machines[machine].power())
            }
            Step::PrepareImage => StepResult::Image(self.prepared_image()),
            Step::PinContainer => StepResult::Pinned(PinnedContainer {
                reference: format!("registry/os@sha256:{:064}", u8::from(self.chance(10))),
                insecure: false,
            }),
            Step::PrepareKickstart => StepResult::Kickstart("text".to_owned()),
            Step::Deploy | Step::PrepareCleaning | Step::PrepareRescue | Step::PrepareService => {
                self.boot_agent(job, machine);
                StepResult::Agent(self.machines[machine].inventory())
            }
            Step::PrepareInspection => {
                self.boot_agent(job, machine);
                self.inspect(machine, false)
            }
            Step::InspectOutOfBand => self.inspect(machine, true),
            Step::WriteImage => StepResult::Written(write_report(self.write(job, machine)?)),
            Step::ExecuteBootcInstall => StepResult::Installed(InstallReport {
                device: self.write(job, machine)?.name,
                duration_milliseconds: 1,
                log: String::new(),
            }),
            Step::RunPlaybook => self.write(job, machine).map(|_| StepResult::Done)?,
            Step::RunInstaller => {
                self.stop(node, machine, true);
                run_installer(self);
                self.write(job, machine).map(|_| StepResult::Done)?
            }
            Step::WaitForBoot(_) => {
                report_boot(self);
                StepResult::Done
            }
            Step::EraseDevicesMetadata | Step::EraseDevices => self.erase(job, machine)?,
            Step::CreateRaid => StepResult::Raid(vec![RaidArray {
                device: "/dev/md0".to_owned(),
                raid_level: RaidLevel::named("1").expect("it is a RAID level"),
                size_bytes: 100 << 30,
                disks: Vec::new(),
            }]),
            Step::DeleteRaid => StepResult::Raid(Vec::new()),
            Step::CreateVolumes | Step::DeleteVolumes => self.volumes(job),
            Step::Firmware(step) if step.step.starts_with("raid.") => self.volumes(job),
            Step::Firmware(_) => self.update_firmware(job, machine),
            Step::Plugin(_) => StepResult::Plugin(JsonMap::new()),
            Step::PrepareInstanceBoot => {
                self.machines[machine].boots_agent = false;
                StepResult::Done
            }
            Step::Rescue => {
                self.machines[machine].is_rescuing = true;
                StepResult::Done
            }
            Step::WriteConfigdrive | Step::Wait(_) | Step::WaitForSystem => StepResult::Done,
            Step::Hold(_) => return Ok(None),
            Step::TearDownCleaning | Step::TearDownInspection
                if node.spec.driver_info.contains_key("fast_track") =>
            {
                StepResult::AgentKept { idle_seconds: 600 }
            }
            Step::TearDown
            | Step::TearDownAgent
            | Step::TearDownInstaller
            | Step::TearDownCleaning
            | Step::TearDownInspection
            | Step::TearDownRescue
            | Step::TearDownService
            | Step::PowerOff(_) => self.power_off(node, machine),
            Step::PowerOn(_) | Step::Reboot(_) if node.expects_agent() => {
                self.boot_agent(job, machine);
                StepResult::Power(PowerState::On)
            }
            Step::BootInstance | Step::BootRamdisk | Step::PowerOn(_) | Step::Reboot(_) => {
                if matches!(job.step, Step::BootRamdisk | Step::Reboot(_)) {
                    self.stop(node, machine, true);
                }
                if matches!(job.step, Step::BootInstance | Step::BootRamdisk) {
                    self.machines[machine].boots_agent = false;
                }
                let restored = self.state.boot_settings_to_restore(node.id).and_then(|it| it.mode);
                if let Some(mode) =
                    restored.filter(|_| matches!(job.step, Step::BootInstance | Step::BootRamdisk))
                {
                    self.machines[machine].boot_mode = mode;
                    self.record_boot_mode(job, machine, BootChangeCause::Deployment);
                }
                self.start_system(node, machine).map(|()| StepResult::Power(PowerState::On))?
            }
        }))
    }

    fn record_boot_mode(&mut self, job: &Job, machine: usize, cause: BootChangeCause) {
        let facts = vec![MachineFact::BootMode(self.machines[machine].boot_mode, cause)];
        self.report(CommandBody::RecordMachine { node: job.node.id, epoch: job.epoch, facts });
    }

    /// One of the images boots only by BIOS, and the others only by UEFI.
    fn set_boot_mode(&mut self, job: &Job, machine: usize) {
        self.record_boot_mode(job, machine, BootChangeCause::Observed);
        let image = job.node.deployment.as_ref().and_then(|it| it.spec.image.as_ref());
        let is_legacy = image.is_some_and(|image| image.source.ends_with('0'));
        self.machines[machine].boot_mode = if is_legacy { BootMode::Bios } else { BootMode::Uefi };
        self.record_boot_mode(job, machine, BootChangeCause::Deployment);
    }

    fn power_off(&mut self, node: &Node, machine: usize) -> StepResult {
        self.stop(node, machine, true);
        StepResult::Power(PowerState::Off)
    }

    /// The content changes rarely, as a moved tag does, and its digest may come later.
    pub(super) fn prepared_image(&mut self) -> ResolvedImage {
        let content = u8::from(self.chance(10));
        ResolvedImage {
            id: format!("{content:064}"),
            source_format: "qcow2".to_owned(),
            raw_size_bytes: if self.chance(2) { 500 << 30 } else { 2 << 30 },
            raw_hash_algo: "sha256".to_owned(),
            raw_hash_value: if self.chance(25) { String::new() } else { format!("{content:064}") },
            pack_size_bytes: 1 << 30,
        }
    }

    fn boot_agent(&mut self, job: &Job, machine: usize) {
        if job.node.has_idle_agent() && self.machines[machine].running == Running::Agent {
            return;
        }
        let node = job.node.id;
        self.report(CommandBody::ResetAgent { node, epoch: job.epoch });
        self.stop(&job.node, machine, true);
        if job.step == Step::Deploy {
            self.set_boot_mode(job, machine);
        }
        self.machines[machine].boot_agent(&mut self.rng);
        let token_digest = self.uuid().to_string();
        self.report(CommandBody::BindAgent { node, token_digest, held_digest: None });
        let survey = self.machines[machine].survey();
        let surveyed = Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() };
        self.observe(node, job.epoch, surveyed);
        if self.state.is_unverified(node) && self.oracle.systems.on(machine).is_none() {
            self.observe(node, job.epoch, Observation::Vacant);
        }
        if self.is_sabotaged(Sabotage::EveryAgentErases) {
            self.change_disk(&job.node, machine, 0, Content::Empty);
        }
    }

    fn inspect(&mut self, machine: usize, is_from_bmc: bool) -> StepResult {
        let mut inventory = self.machines[machine].inventory();
        inventory.details = Some(Box::new(InventoryDetails { is_from_bmc, ..Default::default() }));
        let ports = (0..PORTS).map(|port| {
            (PortId::new(self.uuid()), mac_address(machine, port).parse().expect("it is a MAC"))
        });
        StepResult::Inspected(Box::new(Inspected {
            inventory,
            changes: vec![FieldChange::PropertiesKey("cpu_arch".to_owned(), Some("x86_64".into()))],
            ports: ports.collect(),
            firmware: None,
        }))
    }

    /// The disks that the core's policy lets the agent change, in the kernel's order.
    fn unprotected(&self, node: &Node, machine: usize) -> Result<Vec<usize>, StepFailure> {
        let failure = |message: String| StepFailure(Reason::ProtectedDiskMissing, message);
        let mut policy = self.state.disk_policy(node).map_err(|it| failure(it.to_string()))?;
        if self.is_sabotaged(Sabotage::AgentIgnoresProtection) {
            policy.skip.clear();
        }
        let machine = &self.machines[machine];
        let mut disks = machine.kernel_order();
        for hints in &policy.skip {
            if !(0..DISKS).any(|disk| machine.matches(disk, hints)) {
                return Err(failure(format!("no disk matches {hints:?}")));
            }
            disks.retain(|disk| !machine.matches(*disk, hints));
        }
        Ok(disks)
    }

    /// The agent refuses a task that changes a disk against the fate that the core gives it.
    fn check_previewed(
        &self,
        node: &Node,
        machine: usize,
        disks: &[usize],
    ) -> Result<(), StepFailure> {
        let shown = self.state.previewed_disks(node.id).into_iter().flat_map(|it| &it.disks);
        let mut kept = shown.filter(|it| !it.fate.is_destructive()).map(|it| &it.disk.serial);
        if kept.any(|serial| disks.iter().any(|disk| *serial == disk_serial(machine, *disk))) {
            return Err(StepFailure(Reason::DisksChanged, "a disk was shown as kept".to_owned()));
        }
        Ok(())
    }

    /// The root disk of the core's disk plan, on a survey of the machine as it is now.
    fn planned_root(&self, node: &Node, machine: usize) -> Result<Option<usize>, StepFailure> {
        let machine = &self.machines[machine];
        let rules = rules(&self.state, node)
            .map_err(|it| StepFailure(Reason::ProtectedDiskMissing, it.to_string()))?;
        let work = Work::new(Some(root_request(&self.state, node)), Fate::Kept);
        let planned = plan(&machine.survey(), &rules, &work);
        match planned.refusal {
            Some(refusal) => Err(StepFailure(refusal.reason, refusal.message)),
            None => Ok(planned.root.map(|index| machine.kernel_order()[index])),
        }
    }

    /// Writes the first disk that the core's hints and its disk plan allow.
    fn write(&mut self, job: &Job, machine: usize) -> Result<Disk, StepFailure> {
        let node = if self.is_sabotaged(Sabotage::AgentIgnoresRootDisk) {
            Node::clone(&job.node)
        } else {
            self.state.with_root_disk(&job.node)
        };
        let failure = |reason| StepFailure(reason, "there is nothing to write".to_owned());
        let deployment =
            node.deployment.as_ref().ok_or_else(|| failure(Reason::DeploymentMissing))?;
        let mut candidates = self.unprotected(&node, machine)?;
        candidates.retain(|it| self.machines[machine].matches(*it, &deployment.spec.root_device));
        if !self.is_sabotaged(Sabotage::AgentIgnoresRootDisk)
            && !self.is_sabotaged(Sabotage::AgentIgnoresProtection)
        {
            let planned = self.planned_root(&job.node, machine)?;
            candidates.retain(|it| Some(*it) == planned);
        }
        let shown = self.state.previewed_disks(node.id).and_then(|it| it.written());
        candidates.retain(|it| shown.is_none_or(|disk| disk.serial == disk_serial(machine, *it)));
        let disk = *candidates.first().ok_or_else(|| failure(Reason::NoRootDevice))?;
        self.check_previewed(&node, machine, &[disk])?;
        let described = self.machines[machine].describe(disk);
        self.observe(node.id, job.epoch, Observation::RootDisk(described.clone()));

        let is_staging = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Stage);
        let content = if is_staging { Content::Staged } else { Content::System(deployment.id) };
        if !(self.is_sabotaged(Sabotage::WriteIsLost) && self.chance(30)) {
            self.change_disk(&node, machine, disk, content);
        }
        Ok(described)
    }

    fn erase(&mut self, job: &Job, machine: usize) -> Result<StepResult, StepFailure> {
        let mut erasure = Erasure::default();
        let disks = self.unprotected(&job.node, machine)?;
        self.check_previewed(&job.node, machine, &disks)?;
        for disk in disks {
            if !(self.is_sabotaged(Sabotage::CleaningSkipsDisk) && disk == 0) {
                self.change_disk(&job.node, machine, disk, Content::Empty);
            }
            let described = self.machines[machine].describe(disk);
            erasure.media.push(Medium::of(&described).with(Outcome::Erased, ""));
        }
        let names = erasure.media.iter().map(|medium| medium.device.clone()).collect();
        self.observe(job.node.id, job.epoch, Observation::Erased(job.plan, erasure));
        Ok(StepResult::Erased(names))
    }

    fn change_disk(&mut self, node: &Node, machine: usize, disk: usize, content: Content) {
        self.note(|| format!("machine {machine}: disk {disk} becomes {content:?}"));
        self.oracle.disk_changes(node, &self.machines[machine], disk, content);
        self.machines[machine].disks[disk] = content;
    }

    /// The model's disks are not behind a controller, so only the report varies.
    fn volumes(&mut self, job: &Job) -> StepResult {
        self.oracle.volumes_changed(job.node.id);
        let volume = RootVolume::new(ListedMedium::default());
        for volume in [Some(Box::new(volume)), None] {
            self.observe(job.node.id, job.epoch, Observation::RootVolume(volume));
        }
        let root_device = self.chance(20).then(JsonMap::new);
        let has_changed = self.chance(70);
        StepResult::Volumes(Volumes { volumes: Vec::new(), has_changed, root_device })
    }

    fn update_firmware(&mut self, job: &Job, machine: usize) -> StepResult {
        let component = FirmwareComponent {
            name: "bios".to_owned(),
            version: "2".to_owned(),
            ..Default::default()
        };
        let note = updated_note(&component.name, &component.version);
        let observation = Observation::StepNote { plan: job.plan, index: job.index, note };
        self.observe(job.node.id, job.epoch, observation);
        let firmware = Firmware { components: vec![component], ..Firmware::default() };
        StepResult::Firmware { firmware, power: self.machines[machine].power() }
    }
}

fn write_report(disk: Disk) -> WriteReport {
    WriteReport {
        device: disk.name,
        image_bytes: 2 << 30,
        wire_bytes: 1 << 30,
        refused_chunks: 0,
        resumed_bytes: 0,
        duration_milliseconds: 1,
        agent_peak_rss_bytes: 0,
        root_uuid: None,
    }
}
