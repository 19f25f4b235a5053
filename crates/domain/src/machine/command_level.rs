//! The feature level that each command needs.

use crate::machine::{CommandBody, ProvisionVerb};
use crate::model::node::{FieldChange, HardwareType, RequestedStep, Step, StepReport, StepResult};
use crate::model::observation::Observation;
use crate::model::port::PortChange;
use crate::model::selector::Field;
use crate::model::site::SiteCommand;
use crate::model::{FeatureLevel, Invalid};

/// The level at which all members give a hardware type the same boot interfaces.
fn level_of_driver(driver: &str) -> FeatureLevel {
    if driver == HardwareType::ManualManagement.as_str() {
        FeatureLevel::MATCHES_IRONIC
    } else {
        FeatureLevel(0)
    }
}

impl CommandBody {
    /// The level that a cluster must have before a member proposes this command.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        // The first release accepts any hardware type that a conductor has registered. Its logs can
        // therefore hold such commands, and only their proposal may wait for a level.
        let mut level = self.decision_level();
        if let Self::CreateNode { spec, .. } = self {
            level = level.max(level_of_driver(&spec.driver));
        } else if let Self::UpdateNode { changes, .. } = self {
            for change in changes {
                if let FieldChange::Driver(driver) = change {
                    level = level.max(level_of_driver(driver));
                }
            }
        }
        level
    }

    /// Rejects a command above the cluster's level. An older member may have logged and rejected
    /// it, and a newer one must not accept it on replay.
    ///
    /// The error is an [`Invalid`] because snapshots store rejections, and older members read them.
    pub(crate) fn check_level(&self, level: FeatureLevel) -> Result<(), Invalid> {
        let needed = self.decision_level();
        if needed <= level.max(FeatureLevel::FIRST_RELEASE) {
            return Ok(());
        }
        let reason = format!(
            "needs feature level {needed}, and the cluster is at level {level}; upgrade all \
             members and conductors"
        );
        Err(Invalid::new("command", self.name(), reason))
    }

    /// Whether a step or a deployment has a form that the releases reject.
    fn has_level_6_arguments(&self) -> bool {
        if let Self::CreateTemplate { spec, .. } | Self::UpdateTemplate { spec, .. } = self {
            return !spec.defer_checks && spec.steps.iter().any(RequestedStep::has_expectation);
        }
        if let Self::CreateRollout { spec, .. } = self {
            return spec.deployment.needs_level_6();
        }
        let Self::Provision { verb, .. } = self else { return false };
        if let ProvisionVerb::Clean(steps) = verb {
            return steps.iter().filter_map(Step::asked).any(RequestedStep::has_expectation);
        }
        if let ProvisionVerb::Deploy(spec)
        | ProvisionVerb::Adopt(spec)
        | ProvisionVerb::Rebuild(Some(spec)) = verb
        {
            return spec.needs_level_6();
        }
        matches!(verb, ProvisionVerb::Service(steps) if steps.iter().any(RequestedStep::has_expectation))
    }

    /// The level below which `decide` rejects this command. Replay depends on it: never change it
    /// for a command that a release can have logged.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn decision_level(&self) -> FeatureLevel {
        if self.has_level_6_arguments() {
            return FeatureLevel::OBSERVES_RESULTS;
        }
        let of_first_level = match self {
            Self::RecordMachine { .. }
            | Self::RecordLookupConflict { .. }
            | Self::SyncHealth { .. } => {
                return FeatureLevel::RECORDS_MACHINES;
            }
            Self::StageImage { .. } | Self::ExpireIdleAgent { .. } => {
                return FeatureLevel::SAVES_BOOTS;
            }
            Self::ReportStep { report: StepReport::Completed(result), .. }
                if matches!(**result, StepResult::AgentKept { .. }) =>
            {
                return FeatureLevel::SAVES_BOOTS;
            }
            Self::Observe { observation, .. } if observation.needs_level_8() => {
                return FeatureLevel::COUNTS_DISKS;
            }
            Self::Observe { observation, .. }
                if matches!(
                    **observation,
                    Observation::Surveyed { .. }
                        | Observation::Warning(..)
                        | Observation::Interrupting(_)
                        | Observation::InterruptionRefused(_)
                        | Observation::StepNeedsTime { .. }
                ) =>
            {
                return FeatureLevel::SURVEYS_DISKS;
            }
            Self::Observe { .. }
            | Self::AnnounceHttpUrl { .. }
            | Self::SetAutomatedClean { .. }
            | Self::ReleaseHolds { .. }
            | Self::AcceptMachine { .. } => {
                return FeatureLevel::BINDS_ORDERS;
            }
            Self::WithTerms { order, terms } => {
                let is_of_tenures = terms.labels.is_some()
                    || terms.keeps_labels
                    || terms.automatic_lessee.is_some();
                let own = if is_of_tenures {
                    FeatureLevel::LABELS_WRITES
                } else if terms.rollout.is_some() {
                    FeatureLevel::SCHEDULES_ROLLOUTS
                } else if terms.node_network_data {
                    FeatureLevel::COPIES_NETWORK_DATA
                } else if terms.kexec {
                    FeatureLevel::STARTS_BY_KEXEC
                } else if terms.preview_details.is_some() {
                    FeatureLevel::RECORDS_CAUSES
                } else if terms.expectation.is_some() || terms.preview_refusal.is_some() {
                    FeatureLevel::COMPARES_VALUES
                } else if terms.project.is_some() {
                    FeatureLevel::ISOLATES_TENANTS
                } else if terms.allocation.is_some() {
                    FeatureLevel::CHECKS_ALLOCATIONS
                } else {
                    FeatureLevel::BINDS_ORDERS
                };
                return own.max(order.decision_level());
            }
            Self::ChangeSite { changes } if changes.iter().any(SiteCommand::needs_level_8) => {
                return FeatureLevel::LABELS_WRITES;
            }
            Self::ChangeSite { changes } if changes.iter().any(SiteCommand::needs_level_7) => {
                return FeatureLevel::ISOLATES_TENANTS;
            }
            Self::ChangeSite { .. }
            | Self::RecordImageDigest { .. }
            | Self::ForgetConductor { .. }
            | Self::AnnouncePublishing { .. } => return FeatureLevel::HOLDS_SITE,
            Self::ResetObservedNode { .. } => return FeatureLevel::OBSERVES_ONLY,
            Self::HandOverNodes { .. } => return FeatureLevel::LABELS_WRITES,
            Self::ResealConfigDrive { .. } => return FeatureLevel::SEALS_CONFIG_DRIVES,
            Self::CorrectClock {} => return FeatureLevel::CORRECTS_CLOCK,
            Self::ReleaseTurn { .. } | Self::SkipTurn { .. } => {
                return FeatureLevel::SCHEDULES_ROLLOUTS;
            }
            Self::SyncFirmware { .. } => return FeatureLevel::TRACKS_FIRMWARE,
            Self::AllocateNodes { request } if request.placement.mentions(Field::Drift) => {
                return FeatureLevel::TRACKS_FIRMWARE;
            }
            Self::AllocateNodes { .. }
            | Self::RenewAllocations { .. }
            | Self::DeleteAllocations { .. }
            | Self::ExpireAllocations { .. } => return FeatureLevel::ALLOCATES_GROUPS,
            Self::AttachVif { .. } | Self::DetachVif { .. } => return FeatureLevel::MOVES_PORTS,
            Self::RecordCheckpoint { .. } => return FeatureLevel::RECORDS_PROGRESS,
            Self::ProvideAndDeploy { .. } => return FeatureLevel::CHAINS_DEPLOYMENTS,
            Self::ConfigureCleaning { .. } => return FeatureLevel::CONFIGURES_CLEANING,
            Self::ExtendPlan { .. } | Self::ReportBoot { .. } => {
                return FeatureLevel::EXTENDS_DEPLOYMENTS;
            }
            Self::Provision {
                verb:
                    ProvisionVerb::Deploy(spec)
                    | ProvisionVerb::Adopt(spec)
                    | ProvisionVerb::Rebuild(Some(spec)),
                ..
            } if spec.is_extended() => return FeatureLevel::EXTENDS_DEPLOYMENTS,
            Self::Provision { verb: ProvisionVerb::Clean(steps), .. }
                if steps.iter().any(Step::is_extended) =>
            {
                return FeatureLevel::MATCHES_IRONIC;
            }
            Self::Provision { verb: ProvisionVerb::Service(steps), .. }
                if steps.iter().any(RequestedStep::is_extended) =>
            {
                return FeatureLevel::MATCHES_IRONIC;
            }
            Self::CreateRollout { spec, .. } if spec.deployment.is_extended() => {
                return FeatureLevel::EXTENDS_DEPLOYMENTS;
            }
            Self::SetManagement { change, .. } => return change.feature_level(),
            Self::ReportManagement { request, .. } => return request.change.feature_level(),
            Self::UpdateAllocation { .. } => return FeatureLevel::MANAGES,
            Self::Portgroup(_)
            | Self::VolumeTarget(_)
            | Self::VolumeConnector(_)
            | Self::Chassis(_)
            | Self::CreateRollout { .. }
            | Self::SteerRollout { .. }
            | Self::ReportHealth { .. }
            | Self::CallBack { .. }
            | Self::BeginPower { .. } => true,
            Self::CreateNode { spec, .. } => return spec.feature_level(),
            Self::MakeAvailable { .. } => return FeatureLevel::MATCHES_IRONIC,
            Self::CreateTemplate { spec, .. } | Self::UpdateTemplate { spec, .. }
                if spec.is_extended() =>
            {
                return FeatureLevel::MATCHES_IRONIC;
            }
            Self::CreateInspectionRule { spec, .. } | Self::UpdateInspectionRule { spec, .. }
                if spec.ironic.is_some() =>
            {
                return FeatureLevel::MATCHES_IRONIC;
            }
            Self::UpdateNode { changes, .. } => {
                return changes.iter().map(FieldChange::feature_level).max().unwrap_or_default();
            }
            Self::CreatePort { spec, .. } => spec.is_detailed(),
            Self::UpdatePort { changes, .. } => changes.iter().any(PortChange::is_detailed),
            Self::InitialiseCluster { .. }
            | Self::RaiseFeatureLevel { .. }
            | Self::DeleteNode { .. }
            | Self::Provision { .. }
            | Self::SetPower { .. }
            | Self::SetMaintenance { .. }
            | Self::DeletePort { .. }
            | Self::CreateAllocation { .. }
            | Self::DeleteAllocation { .. }
            | Self::CreateTemplate { .. }
            | Self::UpdateTemplate { .. }
            | Self::DeleteTemplate { .. }
            | Self::CreateInspectionRule { .. }
            | Self::UpdateInspectionRule { .. }
            | Self::DeleteInspectionRule { .. }
            | Self::RegisterConductor { .. }
            | Self::UnregisterConductor { .. }
            | Self::ExpireConductor { .. }
            | Self::DrainConductor { .. }
            | Self::ResumeConductor { .. }
            | Self::ClaimNode { .. }
            | Self::ReleaseNode { .. }
            | Self::ReportStep { .. }
            | Self::ReportPower { .. }
            | Self::SyncPower { .. }
            | Self::ResetAgent { .. }
            | Self::BindAgent { .. }
            | Self::ReportInstaller { .. } => false,
        };
        FeatureLevel(u32::from(of_first_level))
    }
}
