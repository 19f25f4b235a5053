//! The kinds of steps, which is what code matches on.
//!
//! [`Step`] is the stored form, in which a move of the ports is a power-off with a reserved name.
//! Only this file knows that.

use std::time::Duration;

use super::{FirmwareStep, RequestedStep, Step, UniversalStep};
use crate::model::json::JsonMap;
use crate::model::network::Network;

/// Enough for a rack whose switch takes one call of three seconds at a time.
const MOVE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

macro_rules! step_kinds {
    ($($plain:ident)+; $($requested:ident)+) => {
        /// What a [`Step`] does. Exhaustive, so that each service must handle a new kind.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum StepKind<'a> {
            $(#[doc = concat!("See [`Step::", stringify!($plain), "`].")] $plain,)+
            $(
                #[doc = concat!("See [`Step::", stringify!($requested), "`].")]
                $requested(&'a RequestedStep),
            )+
            /// See [`Step::WaitForBoot`].
            WaitForBoot(u32),
            /// Powers the machine off as an operator has requested.
            PowerOff(&'a RequestedStep),
            /// Moves the node's switch ports to a network, with the machine off unless it is live.
            MoveNetwork(Network),
        }

        impl Step {
            #[must_use]
            pub fn kind(&self) -> StepKind<'_> {
                match self {
                    $(Self::$plain => StepKind::$plain,)+
                    $(Self::$requested(step) => StepKind::$requested(step),)+
                    Self::WaitForBoot(seconds) => StepKind::WaitForBoot(*seconds),
                    Self::PowerOff(step) => Network::all()
                        .find(|network| move_name(*network) == step.step)
                        .map_or(StepKind::PowerOff(step), StepKind::MoveNetwork),
                }
            }
        }
    };
}

step_kinds! {
    VerifyPower PrepareImage Deploy PrepareCleaning WriteImage RunPlaybook PinContainer
    ExecuteBootcInstall PrepareKickstart RunInstaller TearDownInstaller WriteConfigdrive
    PrepareInstanceBoot TearDownAgent BootInstance BootRamdisk TearDown EraseDevicesMetadata
    EraseDevices DeleteRaid CreateRaid TearDownCleaning PrepareInspection TearDownInspection
    PrepareRescue Rescue TearDownRescue PrepareService TearDownService DeleteVolumes
    CreateVolumes InspectOutOfBand WaitForSystem;
    Plugin PowerOn Reboot Hold Wait Firmware
}

/// The stored name of a move. No request can give it.
pub(super) const fn move_name(network: Network) -> &'static str {
    match network {
        Network::Idle => "switch_to_idle_network",
        Network::Inspection => "switch_to_inspection_network",
        Network::Cleaning => "switch_to_cleaning_network",
        Network::Provisioning => "switch_to_provisioning_network",
        Network::Rescuing => "switch_to_rescuing_network",
        Network::Servicing => "switch_to_servicing_network",
        Network::Tenant => "switch_to_tenant_network",
    }
}

/// The priority and timeout of a move.
pub(super) const fn move_schedule(network: Network) -> (u32, Duration) {
    let priority = match network {
        // Ironic's priority of `switch_to_tenant_network`.
        Network::Tenant => 30,
        Network::Idle => 0,
        Network::Provisioning => 100,
        Network::Inspection | Network::Cleaning | Network::Rescuing | Network::Servicing => 300,
    };
    (priority, MOVE_TIMEOUT)
}

impl Step {
    /// The step of the kind [`StepKind::MoveNetwork`].
    #[must_use]
    pub fn switch_to(network: Network) -> Self {
        let (priority, timeout) = move_schedule(network);
        Self::PowerOff(Box::new(RequestedStep {
            step: move_name(network).to_owned(),
            args: JsonMap::new(),
            priority,
            limit_seconds: Some(timeout.as_secs()),
        }))
    }

    /// The network to which the step moves the ports, if it is a move.
    #[must_use]
    pub fn network(&self) -> Option<Network> {
        if let StepKind::MoveNetwork(network) = self.kind() { Some(network) } else { None }
    }

    /// The step that an operator requests by name: a universal one, the BMC's, or a plug-in's.
    #[must_use]
    pub fn asked_for(step: RequestedStep) -> Self {
        let universal = UniversalStep::named(&step.step);
        let step = Box::new(step);
        match universal {
            Some(UniversalStep::PowerOn) => Self::PowerOn(step),
            Some(UniversalStep::PowerOff) => Self::PowerOff(step),
            Some(UniversalStep::Reboot) => Self::Reboot(step),
            Some(UniversalStep::Hold) => Self::Hold(step),
            Some(UniversalStep::Wait) => Self::Wait(step),
            None if FirmwareStep::is_name(&step.step) => Self::Firmware(step),
            None => Self::Plugin(step),
        }
    }

    /// The operator's request, unless this is a built-in step.
    #[must_use]
    pub fn asked(&self) -> Option<&RequestedStep> {
        use StepKind::{Firmware, Hold, Plugin, PowerOff, PowerOn, Reboot, Wait};
        let (PowerOn(step) | PowerOff(step) | Reboot(step) | Hold(step) | Wait(step)
        | Firmware(step) | Plugin(step)) = self.kind()
        else {
            return None;
        };
        Some(step)
    }
}
