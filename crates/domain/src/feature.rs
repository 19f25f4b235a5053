//! What a cluster may use while its members run different versions.
//!
//! A command that an older member does not know would stop it, and one that it decides differently would part its state from
//! the others'. So the state holds a level that every member has said to support; what needs a higher one is refused until
//! the last member is upgraded.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::command::ProvisionVerb;
use crate::network::Backend;
use crate::node::{
    DeployInterface, FieldChange, HardwareType, ManagementChange, NodeSpec, RequestedStep, Step,
    StepReport, StepResult,
};
use crate::port::PortChange;
use crate::{CommandBody, Invalid};

/// A set of commands, and of rules for them. Each one contains those below it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The highest level that this version supports. Levels 1 to 5 are released and closed: a new
    /// command, field, rule or log encoding needs a higher one, even if it only accepts more.
    pub const SUPPORTED: Self = Self(6);

    /// The first release decided every command that it knew at any level, and so must a replay.
    const FIRST_RELEASE: Self = Self(4);

    /// From here on a repeat is refused when its first outcome may be forgotten.
    pub(crate) const REFUSES_LATE_REPEATS: Self = Self(2);

    /// From here on large entries of the log are compressed.
    pub const COMPRESSES_ENTRIES: Self = Self(3);

    /// From here on indicators and virtual media can be set, and allocations changed.
    const MANAGES: Self = Self(4);

    /// From here on a machine's identity and boot settings are recorded, and operators can change the latter.
    pub const RECORDS_MACHINES: Self = Self(5);

    /// From here on size and nesting limits apply to the result of a change.
    pub(crate) const LIMITS_RESULTS: Self = Self(5);

    /// From here on deployments can use Glance, config drive files, the agent's own steps, and every `ramdisk` source with
    /// iPXE and virtual media.
    pub const EXTENDS_DEPLOYMENTS: Self = Self(5);

    /// From here on the state holds the site's settings, hosts, tokens and image names.
    pub const HOLDS_SITE: Self = Self(6);

    /// From here on the site's erase priorities are part of the state.
    pub const CONFIGURES_CLEANING: Self = Self(5);

    /// From here on nodes, templates and inspection rules can have all the fields that Ironic's have.
    pub const MATCHES_IRONIC: Self = Self(5);

    /// From here on agents can be kept between plans or booted early, and images can be staged.
    pub const SAVES_BOOTS: Self = Self(5);

    /// From here on the state has the checkpoints of running steps, and the reasons of failed ones.
    pub(crate) const RECORDS_PROGRESS: Self = Self(6);

    /// From here on one command can clean a node and deploy it.
    const CHAINS_DEPLOYMENTS: Self = Self(6);

    /// From here on a plan fails at its start if another node has the same BMC.
    pub(crate) const REFUSES_SHARED_BMCS: Self = Self(6);
    /// From here on orders are bound to their machine, occupant, disks and content.
    pub const BINDS_ORDERS: Self = Self(6);

    /// From here on the results of steps and erasures are recorded, and cleaning runs runbooks.
    pub const OBSERVES_RESULTS: Self = Self(6);

    /// From here on switch ports are moved, and inspections record them.
    pub const MOVES_PORTS: Self = Self(6);

    /// Whether it is that of clusters from before there were levels.
    pub(crate) const fn is_first(&self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl ManagementChange {
    const fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::Indicator(_) | Self::VirtualMedia(_) => FeatureLevel::MANAGES,
            Self::BootMode(_) | Self::SecureBoot(_) => FeatureLevel::RECORDS_MACHINES,
        }
    }
}

/// The level at which all members give a hardware type the same boot interfaces.
fn level_of_driver(driver: &str) -> FeatureLevel {
    if driver == HardwareType::ManualManagement.as_str() {
        FeatureLevel::MATCHES_IRONIC
    } else {
        FeatureLevel(0)
    }
}

impl NodeSpec {
    /// The level that creating such a node needs. It lists every field, so that a new one cannot be forgotten.
    fn feature_level(&self) -> FeatureLevel {
        let Self {
            driver: _,
            driver_info: _,
            instance_info: _,
            properties: _,
            resource_class: _,
            conductor_group: _,
            boot_interface: _,
            automated_clean: _,
            description: _,
            owner: _,
            extra: _,
            lessee: _,
            shard: _,
            parent_node: _,
            traits: _,
            network_data: _,
            protected: _,
            retired: _,
            deploy_interface,
            target_raid_config,
            chassis,
            boot_device,
            erase_devices,
            interfaces,
            instance_name,
            disable_power_off,
            boot_device_persistent,
            console_enabled,
        } = self;
        if self.network_backend().is_some() {
            return FeatureLevel::MOVES_PORTS;
        }
        let matches_ironic = !interfaces.is_empty()
            || !instance_name.is_empty()
            || *disable_power_off
            || *boot_device_persistent
            || *console_enabled
            || *deploy_interface == Some(DeployInterface::Fake)
            || target_raid_config.as_ref().is_some_and(|config| config.requested.is_some());
        if matches_ironic {
            return FeatureLevel::MATCHES_IRONIC;
        }
        FeatureLevel(u32::from(chassis.is_some() || boot_device.is_some() || *erase_devices))
    }
}

impl FieldChange {
    /// Whether it sets a field to its default that no node can have yet at `level`, and can therefore be left out.
    #[must_use]
    pub fn is_void_at(&self, level: FeatureLevel) -> bool {
        let mut spec = NodeSpec::default();
        self.apply(&mut None, &mut spec);
        self.feature_level() >= FeatureLevel::MATCHES_IRONIC
            && level < self.feature_level()
            && spec == NodeSpec::default()
    }

    fn feature_level(&self) -> FeatureLevel {
        let needs = |is_new| if is_new { FeatureLevel::MATCHES_IRONIC } else { FeatureLevel(0) };
        let moves_ports = |name: &String| Backend::named(name).is_some();
        match self {
            Self::Interface(kind, Some(name)) if kind == "network" && moves_ports(name) => {
                FeatureLevel::MOVES_PORTS
            }
            Self::Interfaces(all) if all.get("network").is_some_and(moves_ports) => {
                FeatureLevel::MOVES_PORTS
            }
            Self::Interface(..)
            | Self::Interfaces(_)
            | Self::InstanceName(_)
            | Self::DisablePowerOff(_)
            | Self::BootDevicePersistent(_)
            | Self::ConsoleEnabled(_) => FeatureLevel::MATCHES_IRONIC,
            Self::DeployInterface(to) => needs(*to == Some(DeployInterface::Fake)),
            Self::TargetRaidConfig(to) => {
                needs(to.as_ref().is_some_and(|config| config.requested.is_some()))
            }
            Self::Name(..)
            | Self::Driver(..)
            | Self::DriverInfo(..)
            | Self::DriverInfoKey(..)
            | Self::InstanceInfo(..)
            | Self::InstanceInfoKey(..)
            | Self::Properties(..)
            | Self::PropertiesKey(..)
            | Self::ResourceClass(..)
            | Self::ConductorGroup(..)
            | Self::BootInterface(..)
            | Self::AutomatedClean(..)
            | Self::Description(..)
            | Self::Owner(..)
            | Self::Extra(..)
            | Self::ExtraKey(..)
            | Self::Lessee(..)
            | Self::Shard(..)
            | Self::ParentNode(..)
            | Self::Traits(..)
            | Self::Trait(..)
            | Self::NetworkData(..)
            | Self::Protected(..)
            | Self::ProtectedReason(..)
            | Self::Retired(..)
            | Self::RetiredReason(..) => FeatureLevel(0),
            Self::BootDevice(_) | Self::Chassis(_) | Self::EraseDevices(_) => FeatureLevel(1),
        }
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
            Self::Observe { .. }
            | Self::AnnounceHttpUrl { .. }
            | Self::SetAutomatedClean { .. }
            | Self::WithTerms { .. }
            | Self::ReleaseHolds { .. }
            | Self::AcceptMachine { .. } => {
                return FeatureLevel::BINDS_ORDERS;
            }
            Self::ChangeSite { .. }
            | Self::RecordImageDigest { .. }
            | Self::ForgetConductor { .. }
            | Self::AnnouncePublishing { .. } => return FeatureLevel::HOLDS_SITE,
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
