//! Folding a node's own events.

use std::sync::Arc;
use std::time::Duration;

use crate::machine::Event;
use crate::model::Timestamp;
use crate::model::node::{
    AgentBinding, BootChangeCause, Claim, Fault, InstallerReport, Maintenance, ManagementChange,
    ManagementRequest, Node, Plan, PlanKind, PowerRequest, PowerState, PowerTarget, Provision,
    ProvisionState, Step, StepResult, StepStatus, Trigger, Verb,
};

impl Node {
    #[expect(clippy::too_many_lines, reason = "names every kind of event")]
    pub(crate) fn fold(&mut self, event: &Event, at: Timestamp) {
        match event {
            Event::NodeUpdated { name, spec } => {
                self.check_idle_agent_for_spec(spec);
                self.name.clone_from(name);
                self.spec = Arc::clone(spec);
                self.machine.lookup_conflict = None;
            }
            Event::NodeClaimed { .. } | Event::NodeReleased { .. } => self.fold_claim(event, at),
            Event::ProvisionStateChanged { to, target, trigger, .. } => {
                self.provision = Provision { state: *to, since: at, target: *target };
                let has_erased_nothing =
                    *trigger == Trigger::Manage && self.fault == Some(Fault::Clean);
                if *trigger == Trigger::Verb(Verb::Manage) || has_erased_nothing {
                    self.fault = None;
                }
            }
            Event::MaintenanceSet { reason, fault } => self.enter_maintenance(reason, *fault, at),
            Event::MaintenanceCleared { until } => self.leave_maintenance(*until),
            Event::PowerRequested { .. }
            | Event::PowerBegun {}
            | Event::PowerChanged { .. }
            | Event::PowerFailed { .. } => self.fold_power(event, at),
            Event::ManagementRequested { change, until } => {
                if matches!(change, ManagementChange::BootMode(_) | ManagementChange::SecureBoot(_))
                {
                    self.distrust_idle_agent();
                }
                let change = change.clone();
                self.management.ask(ManagementRequest { change, since: at, until: *until });
            }
            Event::ManagementChanged { change } => self.fold_management_changed(change),
            Event::IdentityRecorded { identity } => self.machine.identity = identity.clone(),
            Event::ModelRecorded { model } => self.machine.model = Some(model.clone()),
            Event::InstanceBooted { addresses } => {
                self.deployment.iter_mut().for_each(|it| it.addresses = Some(addresses.clone()));
            }
            Event::HealthChanged { health } => self.machine.health = Some(*health),
            Event::BootTokenIssued { token_digest } => {
                self.machine.boot_token_digest = Some(token_digest.clone());
            }
            Event::LookupConflictRecorded { message } => {
                self.machine.lookup_conflict = Some(message.clone());
            }
            Event::BootModeChanged { mode, .. } => self.machine.boot_mode = Some(*mode),
            Event::SecureBootChanged { enabled, cause } => {
                self.machine.secure_boot = Some(*enabled);
                self.machine.secure_boot_by_deployment =
                    *enabled && *cause == BootChangeCause::Deployment;
            }
            Event::ManagementFailed { change, message } => self.management.failed(change, message),
            Event::EarlyBootAdvanced { phase } => {
                self.end_idle();
                self.machine.early_boot = Some(*phase);
            }
            Event::StagingEnded { image } => {
                self.deployment = None;
                self.machine.staged = image.clone().or_else(|| self.machine.staged.take());
            }
            Event::DeploymentRequested { deployment } | Event::StagingRequested { deployment } => {
                self.deployment = Some(deployment.clone());
            }
            Event::RescueRequested { password_hash } => {
                self.rescue_password_hash = Some(password_hash.clone());
            }
            Event::DeploymentCleared {} => self.deployment = None,
            Event::PlanStarted { plan } => self.fold_plan(plan, at),
            Event::PlanExtended { steps } => {
                self.plan.iter_mut().for_each(|plan| plan.extend(steps))
            }
            Event::PlanAborted { message } => self.end_plan_early(message),
            Event::StepStarted { index, attempt, until, .. } => {
                self.fold_step_started(*index, *attempt, *until, at);
            }
            Event::StepCompleted { index, result, .. } => {
                self.fold_step_completed(*index, result, at);
            }
            Event::StepFailed { index, message, .. } => self.fold_step_failed(*index, message, at),
            Event::AgentBound { .. } | Event::AgentReset {} | Event::InstallerReported { .. } => {
                self.fold_agent(event, at)
            }
            Event::NodeAllocated { allocation } => self.allocation = Some(*allocation),
            Event::NodeReturned {} => self.allocation = None,
            Event::InventoryRecorded { inventory } => {
                self.inventory = Some(inventory.clone());
            }
            Event::FirmwareRecorded { .. }
            | Event::ImageDigestRecorded { .. }
            | Event::CheckpointReached { .. }
            | Event::WarningChanged { .. }
            | Event::ErasureRecorded { .. }
            | Event::StepNoted { .. }
            | Event::AgentIdentified { .. }
            | Event::MachineAccepted { .. }
            | Event::IdleTimeoutCancelled { .. }
            | Event::VacancyConfirmed {}
            | Event::HoldReleased { .. }
            | Event::RolloutNodeSkipped { .. }
            | Event::RootDiskChosen { .. }
            | Event::RolloutTermsRecorded { .. }
            | Event::SourceResolved { .. }
            | Event::AutomatedCleanSet { .. }
            | Event::SiteChanged { .. }
            | Event::ConductorForgotten {}
            | Event::PublishingChanged { .. }
            | Event::DeploymentReverted {}
            | Event::HttpUrlChanged { .. }
            | Event::PreviewConfirmed { .. }
            | Event::UrlSecretChosen { .. }
            | Event::NetworkMoveStarted { .. }
            | Event::NetworkMoveFinished { .. }
            | Event::NetworkMoveFailed { .. }
            | Event::NetworkForgotten {}
            | Event::VifAttached { .. }
            | Event::VifDetached { .. }
            | Event::NodeCreated { .. }
            | Event::NodeDeleted {}
            | Event::ClusterInitialised { .. }
            | Event::FeatureLevelRaised { .. }
            | Event::CleaningConfigured { .. }
            | Event::ClusterRestored { .. }
            | Event::PortCreated { .. }
            | Event::PortUpdated { .. }
            | Event::PortDeleted {}
            | Event::PortgroupCreated { .. }
            | Event::PortgroupUpdated { .. }
            | Event::PortgroupDeleted {}
            | Event::VolumeTargetCreated { .. }
            | Event::VolumeTargetUpdated { .. }
            | Event::VolumeTargetDeleted {}
            | Event::VolumeConnectorCreated { .. }
            | Event::VolumeConnectorUpdated { .. }
            | Event::VolumeConnectorDeleted {}
            | Event::ChassisCreated { .. }
            | Event::ChassisUpdated { .. }
            | Event::ChassisDeleted {}
            | Event::AllocationCreated { .. }
            | Event::AllocationUpdated { .. }
            | Event::AllocationDeleted {}
            | Event::TemplateCreated { .. }
            | Event::TemplateUpdated { .. }
            | Event::TemplateDeleted {}
            | Event::InspectionRuleCreated { .. }
            | Event::InspectionRuleUpdated { .. }
            | Event::InspectionRuleDeleted {}
            | Event::RolloutCreated { .. }
            | Event::RolloutNodeBegun { .. }
            | Event::RolloutNodeEnded { .. }
            | Event::RolloutStateChanged { .. }
            | Event::RolloutForgotten {}
            | Event::ConductorRegistered { .. }
            | Event::ConductorLost {}
            | Event::ConductorUnregistered {}
            | Event::ConductorDrainStarted {}
            | Event::ConductorDrainEnded {} => {}
        }
    }

    fn fold_management_changed(&mut self, change: &ManagementChange) {
        self.management.made(change);
        match change {
            ManagementChange::BootMode(mode) => self.machine.boot_mode = Some(*mode),
            ManagementChange::SecureBoot(enabled) => {
                self.machine.secure_boot = Some(*enabled);
                self.machine.secure_boot_by_deployment = false;
            }
            ManagementChange::Indicator(_) | ManagementChange::VirtualMedia(_) => {}
        }
    }

    /// What a fault says is the node's last error, for as long as the fault lasts.
    fn enter_maintenance(&mut self, reason: &str, fault: Option<Fault>, at: Timestamp) {
        if fault.is_some() {
            self.fault = fault;
            self.last_error = Some(reason.to_owned());
        }
        // Another reason begins no other maintenance.
        let since = self.maintenance.as_ref().map_or(at, |held| held.since);
        self.maintenance = Some(Maintenance { reason: reason.to_owned(), since, fault });
    }

    fn leave_maintenance(&mut self, until: Option<Timestamp>) {
        if self.maintenance.take().is_some_and(|it| it.fault.is_some()) {
            self.end_fault();
        }
        let Some(new) = until else { return };
        for planned in self.plan.iter_mut().flat_map(|plan| &mut plan.steps) {
            if let StepStatus::Running { until, .. } = &mut planned.status {
                *until = new;
            }
        }
    }

    /// What was wrong before a fault is told again.
    fn end_fault(&mut self) {
        let failed = self.plan.as_ref().and_then(|plan| Some((plan.kind, plan.error()?)));
        // One that an operator has settled since is none any more.
        let is_failed = matches!(
            self.provision.state,
            ProvisionState::CleanFailed | ProvisionState::ServiceFailed
        );
        self.fault = failed.filter(|_| is_failed).and_then(|(kind, _)| fault_of(kind));
        self.last_error = failed.map(|(_, error)| error.to_owned());
    }

    /// An agent, or the installer that speaks for the node in its place.
    fn fold_agent(&mut self, event: &Event, at: Timestamp) {
        if let Event::AgentBound { token_digest } = event {
            self.agent = Some(AgentBinding { token_digest: token_digest.clone(), at });
            self.machine.lookup_conflict = None;
            return;
        }
        let mut said = None;
        if let Event::InstallerReported { status, message } = event {
            said = Some(InstallerReport { status: *status, message: message.clone(), at });
        } else {
            self.agent = None;
        }
        if let Some(deployment) = &mut self.deployment {
            deployment.installer = said;
        }
    }

    fn fold_claim(&mut self, event: &Event, at: Timestamp) {
        if let Event::NodeClaimed { conductor, incarnation, epoch } = event {
            self.claim = Some(Claim {
                conductor: conductor.clone(),
                incarnation: *incarnation,
                epoch: *epoch,
                at,
                released: false,
            });
        }
        if let (Event::NodeReleased { epoch }, Some(claim)) = (event, &mut self.claim) {
            claim.epoch = *epoch;
            claim.released = true;
        }
    }

    fn fold_plan(&mut self, plan: &Plan, at: Timestamp) {
        self.check_idle_agent_for_plan(plan);
        if ![PlanKind::Inspect, PlanKind::Stage].contains(&plan.kind) {
            self.machine.staged = None;
        }
        self.plan = Some(plan.clone());
        self.machine.lookup_conflict = None;
        self.last_error = None;
        self.fault = None;
        // The plan says what the machine does from now on. Switched off it is before: the plan may end before it touches it.
        self.power.request.take_if(|request| request.target != PowerTarget::Off);
        if !matches!(plan.kind, PlanKind::Verify | PlanKind::Adopt) {
            self.management.free_drive(at);
        }
    }

    fn fold_power(&mut self, event: &Event, at: Timestamp) {
        if let Event::PowerRequested { target, until, boot_device } = event {
            self.power.request = Some(PowerRequest {
                target: *target,
                boot_device: *boot_device,
                since: at,
                until: *until,
                is_begun: false,
            });
            if *target != PowerTarget::On {
                self.end_idle();
            }
            if boot_device.is_some() {
                self.management.free_drive(at);
            }
        }
        if let (Event::PowerBegun {}, Some(request)) = (event, &mut self.power.request) {
            request.is_begun = true;
        }
        if let Event::PowerChanged { state, .. } = event {
            self.power.request = None;
            self.note_power(*state);
        }
        if let Event::PowerFailed { message } = event {
            self.power.request = None;
            // A machine that cannot be switched off is not why its plan failed.
            let told = self.last_error.as_deref().unwrap_or_default();
            let cause = self.plan.as_ref().and_then(Plan::error);
            self.last_error = Some(match cause.filter(|cause| told.starts_with(cause)) {
                Some(cause) => format!("{cause}; then: {message}"),
                None => message.clone(),
            });
            let is_rescue = self.provision.state == ProvisionState::RescueFailed;
            self.fault = Some(if is_rescue { Fault::RescueAbort } else { Fault::Power });
        }
    }

    /// Whatever went wrong with the power before is over.
    fn note_power(&mut self, state: PowerState) {
        self.power.state = Some(state);
        if state == PowerState::Off {
            self.end_idle();
        }
        if matches!(self.fault, Some(Fault::Power | Fault::RescueAbort)) {
            self.end_fault();
        }
    }

    fn fold_step_started(&mut self, index: usize, attempt: u32, until: Timestamp, at: Timestamp) {
        let Some(planned) = step_of(self.plan.as_mut(), index) else { return };
        let started_at = match planned.status {
            StepStatus::Running { started_at, .. } => started_at,
            StepStatus::Pending | StepStatus::Done { .. } | StepStatus::Failed { .. } => at,
        };
        planned.status = StepStatus::Running { attempt, started_at, until };
        let (boots_agent, writes_image) =
            (planned.step.boots_agent(), planned.step == Step::WriteImage);
        if writes_image {
            self.machine.staged = None;
        }
        if boots_agent && attempt == 1 && !self.has_standby_agent() {
            self.agent = None;
        }
    }

    fn fold_step_completed(&mut self, index: usize, result: &StepResult, at: Timestamp) {
        let Some(planned) = step_of(self.plan.as_mut(), index) else { return };
        let (attempt, started_at) = begun(&planned.status, at);
        planned.status = StepStatus::Done { attempt, started_at, finished_at: at };
        if planned.step != Step::PrepareImage && planned.step.network().is_none() {
            self.machine.early_boot = None;
        }
        if planned.step.boots_agent() {
            self.machine.idle = None;
        }
        if let StepResult::AgentKept { idle_seconds } = result {
            self.note_power(PowerState::On);
            return self.keep_agent(at + Duration::from_secs((*idle_seconds).into()));
        }
        match planned.step {
            Step::TearDown
            | Step::TearDownAgent
            | Step::TearDownInstaller
            | Step::TearDownCleaning
            | Step::TearDownInspection
            | Step::TearDownRescue
            | Step::TearDownService => self.agent = None,
            Step::Rescue => self.rescue_password_hash = None,
            Step::VerifyPower
            | Step::PrepareImage
            | Step::Deploy
            | Step::PrepareCleaning
            | Step::WriteImage
            | Step::RunPlaybook
            | Step::PinContainer
            | Step::PrepareKickstart
            | Step::RunInstaller
            | Step::ExecuteBootcInstall
            | Step::WriteConfigdrive
            | Step::PrepareInstanceBoot
            | Step::BootInstance
            | Step::WaitForBoot(_)
            | Step::BootRamdisk
            | Step::EraseDevicesMetadata
            | Step::EraseDevices
            | Step::DeleteRaid
            | Step::CreateRaid
            | Step::DeleteVolumes
            | Step::CreateVolumes
            | Step::InspectOutOfBand
            | Step::PrepareInspection
            | Step::PrepareRescue
            | Step::PrepareService
            | Step::PowerOn(_)
            | Step::PowerOff(_)
            | Step::Reboot(_)
            | Step::Hold(_)
            | Step::Wait(_)
            | Step::Firmware(_)
            | Step::Plugin(_) => {}
        }
        self.fold_step_result(result);
    }

    fn fold_step_result(&mut self, result: &StepResult) {
        match result {
            StepResult::Power(state) => self.note_power(*state),
            StepResult::Image(image) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.image = Some(image.clone());
                }
            }
            StepResult::Written(report) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.write = Some(report.clone());
                }
            }
            StepResult::Pinned(container) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.container = Some(container.clone());
                }
            }
            StepResult::Installed(report) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.install = Some(report.clone());
                }
            }
            StepResult::Raid(arrays) => self.raid.clone_from(arrays),
            StepResult::Volumes(result) => {
                self.machine.volumes.clone_from(&result.volumes);
                // The machine has other disks now. The next agent reports them.
                if let Some(inventory) = self.inventory.as_mut().filter(|_| result.has_changed) {
                    inventory.disks.clear();
                    self.raid.clear();
                }
            }
            StepResult::Kickstart(template) => {
                if let Some(deployment) = &mut self.deployment {
                    deployment.ks_template = Some(template.clone());
                }
            }
            StepResult::Done
            | StepResult::Agent(_)
            | StepResult::AgentKept { .. }
            | StepResult::Inspected(_)
            | StepResult::Erased(_)
            | StepResult::ErasedDevices(_)
            | StepResult::Firmware { .. }
            | StepResult::Plugin(_) => {}
        }
    }

    fn end_plan_early(&mut self, message: &str) {
        self.last_error = Some(message.to_owned());
        if !self.has_idle_agent() {
            self.agent = None;
        }
        self.machine.early_boot = None;
        self.rescue_password_hash = None;
    }

    fn fold_step_failed(&mut self, index: usize, message: &str, at: Timestamp) {
        self.end_plan_early(message);
        self.fault = self.plan.as_ref().and_then(|plan| fault_of(plan.kind));
        let Some(planned) = step_of(self.plan.as_mut(), index) else { return };
        let (attempt, started_at) = begun(&planned.status, at);
        planned.status =
            StepStatus::Failed { attempt, started_at, finished_at: at, error: message.to_owned() };
    }
}

/// What a plan that failed leaves behind.
const fn fault_of(kind: PlanKind) -> Option<Fault> {
    match kind {
        PlanKind::Clean | PlanKind::ManualClean => Some(Fault::Clean),
        PlanKind::Service | PlanKind::AbortService => Some(Fault::Service),
        PlanKind::Verify
        | PlanKind::Deploy
        | PlanKind::Undeploy
        | PlanKind::Inspect
        | PlanKind::Adopt
        | PlanKind::Rescue
        | PlanKind::Stage
        | PlanKind::Unrescue => None,
    }
}

fn step_of(plan: Option<&mut Plan>, index: usize) -> Option<&mut crate::model::node::PlannedStep> {
    plan?.steps.get_mut(index)
}

/// How often a step was begun and when first; a step may end without ever being reported as begun.
fn begun(status: &StepStatus, at: Timestamp) -> (u32, Timestamp) {
    match status {
        StepStatus::Running { attempt, started_at, .. }
        | StepStatus::Done { attempt, started_at, .. }
        | StepStatus::Failed { attempt, started_at, .. } => (*attempt, *started_at),
        StepStatus::Pending => (0, at),
    }
}
