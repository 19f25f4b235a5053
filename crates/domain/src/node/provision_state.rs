//! Ironic's provision states and the table of transitions between them.
//!
//! `decide` consults [`TRANSITIONS`], the only definition of the legal transitions. The strings are
//! Ironic's.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use crate::model::{Invalid, choice};

/// A node's state in the provisioning lifecycle.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    Display,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum ProvisionState {
    /// Registered, but not yet verified as reachable.
    Enroll,
    /// Power control is being verified.
    Verifying,
    /// Managed, but not available for deployment.
    Manageable,
    /// Being inspected; a conductor is working.
    Inspecting,
    /// Being inspected; waiting for the agent.
    #[serde(rename = "inspect wait")]
    #[strum(serialize = "inspect wait")]
    InspectWait,
    /// Inspection failed.
    #[serde(rename = "inspect failed")]
    #[strum(serialize = "inspect failed")]
    InspectFailed,
    /// Being taken over with its existing workload.
    Adopting,
    /// Adoption failed.
    #[serde(rename = "adopt failed")]
    #[strum(serialize = "adopt failed")]
    AdoptFailed,
    /// Being cleaned; a conductor is working.
    Cleaning,
    /// Being cleaned; waiting for the agent.
    #[serde(rename = "clean wait")]
    #[strum(serialize = "clean wait")]
    CleanWait,
    /// Cleaning is paused until `unhold` is requested.
    #[serde(rename = "clean hold")]
    #[strum(serialize = "clean hold")]
    CleanHold,
    /// Cleaning failed.
    #[serde(rename = "clean failed")]
    #[strum(serialize = "clean failed")]
    CleanFailed,
    /// Clean and available for deployment.
    Available,
    /// Being deployed; a conductor is working.
    Deploying,
    /// Being deployed; waiting for the agent.
    #[serde(rename = "wait call-back")]
    #[strum(serialize = "wait call-back")]
    WaitCallBack,
    /// Deployment is paused until `unhold` is requested.
    #[serde(rename = "deploy hold")]
    #[strum(serialize = "deploy hold")]
    DeployHold,
    /// Deployment failed.
    #[serde(rename = "deploy failed")]
    #[strum(serialize = "deploy failed")]
    DeployFailed,
    /// Deployed and running.
    Active,
    /// The deployment is being torn down.
    Deleting,
    /// Tearing down the deployment failed.
    Error,
    /// Booting the rescue ramdisk; a conductor is working.
    Rescuing,
    /// Booting the rescue ramdisk; waiting for the agent.
    #[serde(rename = "rescue wait")]
    #[strum(serialize = "rescue wait")]
    RescueWait,
    /// Running the rescue ramdisk, which a user can log in to.
    Rescue,
    /// Booting the rescue ramdisk failed.
    #[serde(rename = "rescue failed")]
    #[strum(serialize = "rescue failed")]
    RescueFailed,
    /// Booting the deployed system again.
    Unrescuing,
    /// Booting the deployed system again failed.
    #[serde(rename = "unrescue failed")]
    #[strum(serialize = "unrescue failed")]
    UnrescueFailed,
    /// Being serviced; a conductor is working.
    Servicing,
    /// Being serviced; waiting for the agent.
    #[serde(rename = "service wait")]
    #[strum(serialize = "service wait")]
    ServiceWait,
    /// Servicing is paused until `unhold` is requested.
    #[serde(rename = "service hold")]
    #[strum(serialize = "service hold")]
    ServiceHold,
    /// Servicing failed.
    #[serde(rename = "service failed")]
    #[strum(serialize = "service failed")]
    ServiceFailed,
}

impl FromStr for ProvisionState {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("provision_state", text)
    }
}

/// A user request that changes the provision state.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    Display,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Verb {
    /// Make the node manageable.
    Manage,
    /// Discover the machine's hardware.
    Inspect,
    /// Take over the machine with its existing workload.
    Adopt,
    /// Run the given clean steps.
    Clean,
    /// Make the node available.
    Provide,
    /// Deploy an image.
    Deploy,
    /// Deploy an image again.
    Rebuild,
    /// Tear down the deployment.
    Undeploy,
    /// Stop the operation in progress.
    Abort,
    /// Boot a ramdisk that a user can log in to.
    Rescue,
    /// Boot the deployed system again.
    Unrescue,
    /// Run steps on a deployed machine, keeping the deployment.
    Service,
    /// Resume after a hold.
    Unhold,
}

impl FromStr for Verb {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("verb", text)
    }
}

/// The cause of a transition: a verb, or the progress of a plan. The names are Ironic's event
/// names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// A user request.
    Verb(Verb),
    /// The plan is done.
    Done,
    /// A step failed.
    Fail,
    /// The plan waits for the agent.
    Wait,
    /// The conductor resumes the plan.
    Resume,
    /// The plan waits for an operator.
    Hold,
    /// The deployment is torn down; cleaning follows.
    Clean,
    /// Manual cleaning is done; the node returns to `manageable`.
    Manage,
    /// Staging of an image starts. Not a verb, because the list of a state's verbs is part of
    /// stored rejections.
    Stage,
    /// Staging failed or was aborted, or a deployment was reverted. The node is as usable as
    /// before.
    Revert,
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Verb(verb) => verb.into_str(),
            Self::Done => "done",
            Self::Fail => "fail",
            Self::Wait => "wait",
            Self::Resume => "resume",
            Self::Hold => "hold",
            Self::Clean => "clean",
            Self::Manage => "manage",
            Self::Stage => "stage",
            Self::Revert => "revert",
        })
    }
}

/// A row of [`TRANSITIONS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transition {
    /// The source state.
    pub from: ProvisionState,
    /// The cause of the transition.
    pub trigger: Trigger,
    /// The destination state.
    pub to: ProvisionState,
}

const fn row(from: ProvisionState, trigger: Trigger, to: ProvisionState) -> Transition {
    Transition { from, trigger, to }
}

/// Every legal transition.
///
/// Additions to Ironic's table:
/// - `abort` also stops `deploying`, `cleaning`, `inspecting`, `rescuing`, `unrescuing` and
///   `servicing`, and leaves `verifying` and `adopting`.
/// - `undeploy` leaves every hold state of a node with a deployment.
/// - Every hold can fail, because it has a deadline.
/// - `unhold` leads directly to the state in which the conductor works.
/// - `abort` after failed servicing returns to `active` through `servicing`, which boots the
///   deployed system.
/// - Staging passes through the cleaning states.
pub const TRANSITIONS: &[Transition] = {
    use ProvisionState::{
        Active, AdoptFailed, Adopting, Available, CleanFailed, CleanHold, CleanWait, Cleaning,
        Deleting, DeployFailed, DeployHold, Deploying, Enroll, Error, InspectFailed, InspectWait,
        Inspecting, Manageable, Rescue, RescueFailed, RescueWait, Rescuing, ServiceFailed,
        ServiceHold, ServiceWait, Servicing, UnrescueFailed, Unrescuing, Verifying, WaitCallBack,
    };
    use Trigger::{Clean, Done, Fail, Hold, Resume, Wait};
    use Verb::{
        Abort, Adopt, Deploy, Inspect, Manage, Provide, Rebuild, Service, Undeploy, Unhold,
        Unrescue,
    };
    &[
        row(Enroll, Trigger::Verb(Manage), Verifying),
        row(Verifying, Done, Manageable),
        row(Verifying, Fail, Enroll),
        row(Verifying, Trigger::Verb(Abort), Enroll),
        row(Manageable, Trigger::Verb(Provide), Cleaning),
        row(Manageable, Trigger::Verb(Verb::Clean), Cleaning),
        row(Manageable, Trigger::Verb(Inspect), Inspecting),
        row(Manageable, Trigger::Verb(Adopt), Adopting),
        row(Inspecting, Done, Manageable),
        row(Inspecting, Fail, InspectFailed),
        row(Inspecting, Wait, InspectWait),
        row(Inspecting, Trigger::Verb(Abort), InspectFailed),
        row(InspectWait, Resume, Inspecting),
        row(InspectWait, Fail, InspectFailed),
        row(InspectWait, Trigger::Verb(Abort), InspectFailed),
        row(InspectFailed, Trigger::Verb(Manage), Manageable),
        row(InspectFailed, Trigger::Verb(Inspect), Inspecting),
        row(Adopting, Done, Active),
        row(Adopting, Fail, AdoptFailed),
        row(Adopting, Trigger::Verb(Abort), AdoptFailed),
        row(AdoptFailed, Trigger::Verb(Adopt), Adopting),
        row(AdoptFailed, Trigger::Verb(Manage), Manageable),
        row(Available, Trigger::Verb(Manage), Manageable),
        row(Available, Trigger::Verb(Deploy), Deploying),
        row(Available, Trigger::Stage, Cleaning),
        row(Cleaning, Trigger::Revert, Available),
        row(CleanWait, Trigger::Revert, Available),
        row(Cleaning, Done, Available),
        row(Cleaning, Trigger::Manage, Manageable),
        row(Cleaning, Fail, CleanFailed),
        row(Cleaning, Wait, CleanWait),
        row(Cleaning, Trigger::Verb(Abort), CleanFailed),
        row(CleanWait, Resume, Cleaning),
        row(CleanWait, Fail, CleanFailed),
        row(CleanWait, Trigger::Verb(Abort), CleanFailed),
        row(Cleaning, Hold, CleanHold),
        row(CleanHold, Trigger::Verb(Unhold), Cleaning),
        row(CleanHold, Fail, CleanFailed),
        row(CleanHold, Trigger::Verb(Abort), CleanFailed),
        row(CleanFailed, Trigger::Verb(Manage), Manageable),
        row(Deploying, Done, Active),
        row(Deploying, Fail, DeployFailed),
        row(Deploying, Wait, WaitCallBack),
        row(Deploying, Trigger::Verb(Abort), DeployFailed),
        row(WaitCallBack, Resume, Deploying),
        row(WaitCallBack, Fail, DeployFailed),
        row(WaitCallBack, Trigger::Verb(Abort), DeployFailed),
        row(WaitCallBack, Trigger::Verb(Undeploy), Deleting),
        row(Deploying, Hold, DeployHold),
        row(DeployHold, Trigger::Verb(Unhold), Deploying),
        row(DeployHold, Fail, DeployFailed),
        row(DeployHold, Trigger::Verb(Abort), DeployFailed),
        row(DeployHold, Trigger::Verb(Undeploy), Deleting),
        row(DeployFailed, Trigger::Verb(Deploy), Deploying),
        row(DeployFailed, Trigger::Verb(Rebuild), Deploying),
        row(DeployFailed, Trigger::Verb(Undeploy), Deleting),
        row(DeployFailed, Trigger::Revert, Active),
        row(Error, Trigger::Revert, Active),
        row(Active, Trigger::Verb(Rebuild), Deploying),
        row(Active, Trigger::Verb(Undeploy), Deleting),
        row(Active, Trigger::Verb(Verb::Rescue), Rescuing),
        row(Active, Trigger::Verb(Service), Servicing),
        row(Deleting, Clean, Cleaning),
        row(Deleting, Fail, Error),
        row(Deleting, Trigger::Verb(Abort), Error),
        row(Error, Trigger::Verb(Rebuild), Deploying),
        row(Error, Trigger::Verb(Undeploy), Deleting),
        row(Rescuing, Done, Rescue),
        row(Rescuing, Fail, RescueFailed),
        row(Rescuing, Wait, RescueWait),
        row(Rescuing, Trigger::Verb(Abort), RescueFailed),
        row(RescueWait, Resume, Rescuing),
        row(RescueWait, Fail, RescueFailed),
        row(RescueWait, Trigger::Verb(Abort), RescueFailed),
        row(RescueWait, Trigger::Verb(Undeploy), Deleting),
        row(Rescue, Trigger::Verb(Verb::Rescue), Rescuing),
        row(Rescue, Trigger::Verb(Unrescue), Unrescuing),
        row(Rescue, Trigger::Verb(Undeploy), Deleting),
        row(RescueFailed, Trigger::Verb(Verb::Rescue), Rescuing),
        row(RescueFailed, Trigger::Verb(Unrescue), Unrescuing),
        row(RescueFailed, Trigger::Verb(Undeploy), Deleting),
        row(Unrescuing, Done, Active),
        row(Unrescuing, Fail, UnrescueFailed),
        row(Unrescuing, Trigger::Verb(Abort), UnrescueFailed),
        row(UnrescueFailed, Trigger::Verb(Verb::Rescue), Rescuing),
        row(UnrescueFailed, Trigger::Verb(Unrescue), Unrescuing),
        row(UnrescueFailed, Trigger::Verb(Undeploy), Deleting),
        row(Servicing, Done, Active),
        row(Servicing, Fail, ServiceFailed),
        row(Servicing, Wait, ServiceWait),
        row(Servicing, Hold, ServiceHold),
        row(Servicing, Trigger::Verb(Abort), ServiceFailed),
        row(ServiceWait, Resume, Servicing),
        row(ServiceWait, Fail, ServiceFailed),
        row(ServiceWait, Trigger::Verb(Abort), ServiceFailed),
        row(ServiceWait, Trigger::Verb(Undeploy), Deleting),
        row(ServiceHold, Trigger::Verb(Unhold), Servicing),
        row(ServiceHold, Fail, ServiceFailed),
        row(ServiceHold, Trigger::Verb(Service), Servicing),
        row(ServiceHold, Trigger::Verb(Abort), ServiceFailed),
        row(ServiceHold, Trigger::Verb(Undeploy), Deleting),
        row(ServiceFailed, Trigger::Verb(Service), Servicing),
        row(ServiceFailed, Trigger::Verb(Verb::Rescue), Rescuing),
        row(ServiceFailed, Trigger::Verb(Undeploy), Deleting),
        row(ServiceFailed, Trigger::Verb(Abort), Servicing),
    ]
};

impl ProvisionState {
    /// The state that `trigger` leads to from here, if the table has it.
    #[must_use]
    pub fn after(self, trigger: Trigger) -> Option<Self> {
        TRANSITIONS.iter().find(|row| row.from == self && row.trigger == trigger).map(|row| row.to)
    }

    /// The verbs that the table allows here.
    #[must_use]
    pub fn verbs(self) -> Vec<Verb> {
        Verb::VARIANTS
            .iter()
            .copied()
            .filter(|verb| self.after(Trigger::Verb(*verb)).is_some())
            .collect()
    }

    /// The state that a node in this state is moving towards; `None` for a stable state.
    #[must_use]
    pub const fn target(self) -> Option<Self> {
        match self {
            Self::Verifying | Self::Inspecting | Self::InspectWait => Some(Self::Manageable),
            Self::Cleaning | Self::CleanWait | Self::CleanHold | Self::Deleting => {
                Some(Self::Available)
            }
            Self::Deploying
            | Self::WaitCallBack
            | Self::DeployHold
            | Self::Adopting
            | Self::Unrescuing
            | Self::Servicing
            | Self::ServiceWait
            | Self::ServiceHold => Some(Self::Active),
            Self::Rescuing | Self::RescueWait => Some(Self::Rescue),
            Self::Enroll
            | Self::Manageable
            | Self::InspectFailed
            | Self::AdoptFailed
            | Self::CleanFailed
            | Self::Available
            | Self::DeployFailed
            | Self::Active
            | Self::Error
            | Self::Rescue
            | Self::RescueFailed
            | Self::UnrescueFailed
            | Self::ServiceFailed => None,
        }
    }

    /// Whether a node in this state can be deleted.
    #[must_use]
    pub const fn allows_delete(self, is_in_maintenance: bool) -> bool {
        use ProvisionState::{
            Active, AdoptFailed, Adopting, Available, CleanFailed, CleanHold, CleanWait, Cleaning,
            Deleting, DeployFailed, DeployHold, Deploying, Enroll, Error, InspectFailed,
            InspectWait, Inspecting, Manageable, Rescue, RescueFailed, RescueWait, Rescuing,
            ServiceFailed, ServiceHold, ServiceWait, Servicing, UnrescueFailed, Unrescuing,
            Verifying, WaitCallBack,
        };
        match self {
            Enroll | Manageable | Available | CleanFailed | InspectFailed | AdoptFailed => true,
            DeployFailed | Active | Error | Rescue | RescueFailed | UnrescueFailed
            | ServiceFailed => is_in_maintenance,
            Verifying | Cleaning | CleanWait | CleanHold | Inspecting | InspectWait | Adopting
            | Deploying | WaitCallBack | DeployHold | Deleting | Rescuing | RescueWait
            | Unrescuing | Servicing | ServiceWait | ServiceHold => false,
        }
    }

    /// Whether the deployment of a node in this state is complete, and on its machine.
    pub(crate) const fn has_system(self) -> bool {
        matches!(
            self,
            Self::Adopting
                | Self::AdoptFailed
                | Self::Active
                | Self::Rescuing
                | Self::RescueWait
                | Self::Rescue
                | Self::RescueFailed
                | Self::Unrescuing
                | Self::UnrescueFailed
                | Self::Servicing
                | Self::ServiceWait
                | Self::ServiceHold
                | Self::ServiceFailed
        )
    }

    /// Whether work is in progress: such a state has a plan.
    #[must_use]
    pub const fn is_transient(self) -> bool {
        self.target().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transitions_have_no_duplicates() {
        for (place, row) in TRANSITIONS.iter().enumerate() {
            let again = TRANSITIONS[place + 1..]
                .iter()
                .find(|other| other.from == row.from && other.trigger == row.trigger);
            assert_eq!(again, None, "{} on {} is duplicated", row.from, row.trigger);
        }
    }

    #[test]
    fn transitions_enter_and_leave_every_state() {
        for state in ProvisionState::VARIANTS {
            assert!(TRANSITIONS.iter().any(|row| row.from == *state), "{state} is a dead end");
            if *state != ProvisionState::Enroll {
                assert!(
                    TRANSITIONS.iter().any(|row| row.to == *state),
                    "{state} cannot be reached"
                );
            }
        }
    }

    #[test]
    fn transitions_fail_only_transient_states_and_leave_stable_ones_on_request() {
        for state in ProvisionState::VARIANTS {
            assert_eq!(state.after(Trigger::Fail).is_some(), state.is_transient(), "{state}");
            if !state.is_transient() {
                assert!(
                    TRANSITIONS.iter().filter(|row| row.from == *state).all(|row| matches!(
                        row.trigger,
                        Trigger::Verb(_) | Trigger::Stage | Trigger::Revert
                    )),
                    "{state}"
                );
            }
        }
    }

    #[test]
    fn state_count_matches_ironic() {
        assert_eq!(ProvisionState::VARIANTS.len(), 30);
    }

    #[test]
    fn parse_round_trips_state_names() {
        for state in ProvisionState::VARIANTS {
            assert_eq!(state.into_str().parse(), Ok(*state));
        }
        let error = "deployed".parse::<ProvisionState>().unwrap_err();
        assert!(error.to_string().starts_with("provision_state `deployed` is not one of: enroll,"));
    }
}
