//! The public paths of released versions. Nothing in the workspace uses them.
#![expect(clippy::missing_errors_doc, reason = "the items that these stand for have the docs")]

mod effect;
mod methods;
mod problem;

pub mod allocation {
    pub use crate::model::allocation::{
        Allocation, AllocationOutcome, AllocationSpec, CANDIDATE_NODES_MAX,
    };
}

pub mod chain {
    pub use crate::machine::{BrokenChain, ChainVerifier};
}

pub mod chassis {
    pub use crate::model::chassis::{Chassis, ChassisSpec};
}

pub mod cleaning {
    pub use crate::model::cleaning::{CLEAR_TPM, CleaningPolicy};
}

pub mod command {
    pub use crate::machine::{Command, CommandBody, ProvisionVerb};
}

pub mod conductor {
    pub use crate::model::conductor::{Conductor, PublishTarget, Registration};
}

pub mod decide {}

pub mod effects {
    pub use super::effect::{Effect, effect};
    pub use crate::queries::effects::{
        Begun, Touched, WaitingOn, begun, must_release as must_let_go, touched, waiting_on,
    };
}

pub mod erasure {
    pub use crate::model::erasure::{
        ChainedReport, ErasePolicy, EraseReport, Erasure, Level, Medium, Outcome, describe_failures,
    };
}

pub mod event {
    pub use crate::machine::{Event, EventRecord, SealedEvent, Subject};
    pub use crate::model::{EventHash, Revision};
}

pub mod facts {
    pub use crate::machine::StoredParts as Facts;
    pub use crate::model::Topic;
    pub use crate::model::observation::{Observation, updated_note};

    pub mod content {
        pub use crate::model::order::Content;
    }

    pub mod disks {
        pub use crate::model::disks::{Hints, root_candidates, selected};
    }

    pub mod handover {
        pub use crate::machine::rules::tenancy::Inherited;
    }

    pub mod hold {
        pub use crate::machine::Hold;
        pub use crate::machine::rules::hold::WARNING;
    }

    pub mod machine {
        pub use crate::machine::rules::identity::{TOKEN_REVOKED, describe_change};
        pub use crate::model::node::{completed, differs};
    }

    pub mod preview {
        pub use crate::model::survey::Fate;
        pub use crate::queries::preview::{Preview, are_facts_of};
    }

    pub mod terms {
        pub use crate::model::order::{Part, Terms};
    }

    pub mod url_secrets {
        pub use crate::model::url_secrets::{Purpose, UrlSecrets};
    }
}

pub mod ids {
    pub use crate::model::ids::{
        AllocationId, ChassisId, ClusterId, CommandId, ConductorId, Incarnation, InspectionRuleId,
        NodeId, NodeName, PlanId, PortId, PortgroupId, RestorationId, RolloutId, TemplateId,
        VolumeConnectorId, VolumeTargetId,
    };
}

pub mod inspection {
    pub use crate::model::inspection::{
        Action, ActionOperation, Condition, Findings, Hook, InspectionRule, InspectionRuleSpec,
        IronicRule, Multiple, Operator, RULE_PRIORITY_MAX, findings, inventory_json,
    };
}

pub mod json_limits {
    pub use crate::model::json_limits::{DEPTH_MAX, STORED_BYTES_MAX, check_change};
}

pub mod lease {
    pub use crate::process::lease::{
        CHECKS_PER_LEASE as LOOKS_PER_LEASE, Leases, OwnLease, RegistrationStatus as Standing,
    };
}

pub mod lookup {
    pub use crate::model::port::identifies;
    pub use crate::queries::lookup::{
        Evidence, Lookup, by_address, by_boot_token, find, is_identifiable as can_be_found,
    };
}

pub mod network {
    pub use super::effect::OUTSIDE_PLAN;
    pub use super::problem::network::{check_deployment, check_node, check_plan};
    pub use crate::model::network::{
        Attachment, Backend, Binding, Link, Mode, Move, Network, Placement, Reset, SWITCHPORT,
        Switchport, Usage, Vif, is_network_key,
    };
    pub use crate::queries::network::{awaits_lldp, check_start};
}

pub mod node {
    pub use super::problem::{NotOffered, Unbootable, check_offered};
    pub use crate::model::node::{
        AGENT_PRIORITIES, AUTHORIZED_KEYS_BYTES_MAX, AgentBinding, ApplyRaid, Architecture,
        Argument, ArgumentType, BOOT_ALIASES, BootChangeCause, BootInterface, BootMode, BootOnce,
        BootRequest, BootcOptions, CONFIG_DRIVE_BYTES_MAX, Claim, ConfigDrive, ConfigDriveFile,
        DeployInterface, Deployment, DeploymentSpec, Disk, DiskFormat, DiskHints, DiskPolicy,
        EarlyBoot, Ephemeral, EphemeralFormat, ErasedDevice, Fault, FieldChange, Firmware,
        FirmwareComponent, FirmwareExpectation, FirmwareImage, FirmwareStep, HardwareType,
        HashAlgorithm, INSTALL_LOG_BYTES_MAX, INSTALLER_MESSAGE_CHARACTERS_MAX, IdleAgent,
        ImageBoot, ImageChecksum, ImageDownloadSource, ImageInput, ImageSpec, ImageType,
        IndicatorState, Inspected, InstallReport, InstallSource, Installation, InstallationInput,
        InstallerReport, InstallerStatus, InterfaceDetails, Inventory, InventoryDetails, JsonMap,
        KEYS, KS_TEMPLATE_BYTES_MAX, KernelAndRamdisk, KernelArguments, Key, KeyProblem,
        KsTemplate, LogicalDisk, Machine, MachineFact, MachineHealth, MachineModel, Maintenance,
        Management, ManagementChange, ManagementRequest, Max, Neighbour, NetworkInterface, Node,
        NodeSpec, NumaNode, OfferedStep, PartitionInput, PartitionLayout, PciDevice,
        PinnedContainer, Plan, PlanKind, PlannedStep, Power, PowerCause, PowerRequest, PowerState,
        PowerTarget, Provision, ProvisionState, REQUESTED_STEPS_MAX, RaidArray, RaidConfig,
        RaidController, RaidLevel, RaidSize, RaidVolume, RequestedStep, ResolvedImage,
        RootFilesystem, SKIP_BOOT_CHECK, STEP_ARGS_BYTES_MAX, STEP_LIMIT_SECONDS_MAX, StagedImage,
        StaticNetwork, Step, StepReport, StepResult, StepStatus, Support, SystemIdentity,
        TRAITS_MAX, TRANSITIONS, Trait, Transition, Trigger, UniversalStep, Verb, VolumeRequest,
        Volumes, WriteReport, capabilities, check_clean_steps, check_service_steps, glance_image,
        implementations, key_problems, kickstart_disk, names_image_file,
    };
}

pub mod outbox {
    pub use crate::process::outbox::{Acknowledgement, Backlog, Cursor, Next, Notice, next};
}

pub mod outcome {
    pub use crate::machine::outcome::{OUTCOMES_MAX, RETENTION};
    pub use crate::machine::{Accepted, Outcome};
}

pub mod port {
    pub use crate::model::port::{LinkKey, MacAddress, Port, PortChange, PortSpec, check_link};
}

pub mod portgroup {
    pub use crate::model::portgroup::{Portgroup, PortgroupSpec};
}

pub mod power_sync {
    pub use crate::machine::rules::power::{
        is_power_change as is_news, needs_power_sync as is_watched,
    };
    pub use crate::process::power_sync::PowerSyncSchedule as Rounds;
}

pub mod progress {
    pub use crate::model::progress::Checkpoint;
}

pub mod readiness {
    pub use super::problem::{
        Problem, check_agent, check_bmc, check_boot_files, check_deployment, check_disks,
        check_order, check_plan, check_raid, check_request,
    };
    pub use crate::queries::readiness::{Ramdisks, boots_own_iso, is_simulated as is_pretended};

    pub mod image {
        pub use crate::queries::readiness::image::architecture;
        pub use crate::released::problem::image::{check, check_layout, choose_mode, written_disk};
    }
}

pub mod rendezvous {
    pub use crate::process::rendezvous::preference;
}

pub mod resource {
    pub use crate::machine::Resources;
    pub use crate::model::resource::{Edit, Resource, Spec};
}

pub mod ring {
    pub use crate::machine::ring::Rings;
}

pub mod rollout {
    pub use crate::machine::rules::rollout::DueCheck;
    pub use crate::model::rollout::{
        HealthCheck, HealthCheckKind, IN_FLIGHT_MAX, Limits, NODES_MAX, NotDeployed, Rollout,
        RolloutPlan, RolloutSpec, RolloutVerb, Stage, Standing,
    };
    pub use crate::queries::rollout::due_checks;
}

pub mod secret {
    pub use crate::model::secret::is_secret_key;
}

pub mod share {
    pub use crate::machine::{Change, Gap};
    pub use crate::queries::share::{Delta, Follower, deltas, moves_ring};
}

pub mod site {
    pub use crate::model::site::{
        Credential, Grant, Host, HostState, ImageName, JoinToken, Phase, Rotation, SLOTS, Service,
        Setting, Site, SiteChange, SiteCommand, Source, Token, ports,
    };

    pub mod settings {
        pub use crate::model::site::settings::{
            ALL, Definition, OFF, address_range, definition, without_login,
        };
        pub use crate::model::site::{Setting, Source};

        macro_rules! names {
            ($($key:ident)+) => {$(pub const $key: &str = crate::model::site::settings::$key.name;)+};
        }

        names! {
            AUTOMATED_CLEAN ERASE_DEVICES ERASE_PRIORITY METADATA_PRIORITY MINIMUM_LEVEL RUNBOOK
            RUNBOOK_BY_CLASS RUNBOOK_TRAITS DEPLOY_INTERFACES DEFAULT_DEPLOY_INTERFACE
            DOWNLOAD_SOURCE AGENT_PARAMETERS DISCOVERY_DRIVER EVENT_RETENTION CONDUCTOR_LEASE
            HEARTBEAT ELECTION_TIMEOUT IMAGE_CACHES IMAGE_COPIES IMAGE_RELAY SOURCE_TIMEOUT NATS_URL
            NATS_REPLICAS OTLP_ENDPOINT BOOT_RANGE BOOT_ROUTER BOOT_DNS DEFAULT_NETWORK_INTERFACE
            SWITCH_URL CALLS_PER_SWITCH SHARED_VLANS IDLE_VLAN PROVISIONING_VLAN CLEANING_VLAN
            INSPECTION_VLAN RESCUING_VLAN SERVICING_VLAN NEUTRON_URL NEUTRON_TFTP
            PROVISIONING_NETWORK CLEANING_NETWORK INSPECTION_NETWORK RESCUING_NETWORK
            SERVICING_NETWORK BACKUP_INTERVAL BACKUP_KEEP
        }
    }
}

pub mod task {
    pub use crate::process::task::{
        Answer, Start, TaskAction as Act, TaskEnd as Ending, TaskTracker as Desk, plan_of, task_id,
        trace_id,
    };
}

pub mod template {
    pub use crate::model::template::{Template, TemplateKind, TemplateSpec, add_steps};
}

pub mod turn {
    pub use crate::process::admission::{ConcurrencyLimits as AtOnce, QueuePosition as Place};
}

pub mod volume {
    pub use crate::model::volume::{
        VolumeConnector, VolumeConnectorSpec, VolumeTarget, VolumeTargetSpec,
    };
}

pub mod workload {
    pub use super::effect::{Difference, Workload};
    pub use crate::process::workload::{RunId, UnwantedTask};
}
