//! Groups the provision states into a few phases for display.

use bessemer_domain::node::{Node, ProvisionState};
use strum::IntoStaticStr;

/// A group of states. Each has a colour and, for colour-blind users, a symbol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(super) enum Phase {
    /// Not available for deployment.
    Idle,
    /// Available for deployment.
    Ready,
    /// Work is in progress.
    Busy,
    /// Holds a deployment.
    Active,
    /// Needs an operator.
    Failed,
}

impl Phase {
    /// In the order of charts.
    pub(super) const ALL: [Self; 5] =
        [Self::Active, Self::Ready, Self::Busy, Self::Idle, Self::Failed];

    pub(super) const fn of(state: ProvisionState) -> Self {
        match state {
            ProvisionState::Enroll | ProvisionState::Manageable => Self::Idle,
            ProvisionState::Available => Self::Ready,
            ProvisionState::Active | ProvisionState::Rescue => Self::Active,
            ProvisionState::InspectFailed
            | ProvisionState::AdoptFailed
            | ProvisionState::CleanFailed
            | ProvisionState::DeployFailed
            | ProvisionState::Error
            | ProvisionState::RescueFailed
            | ProvisionState::UnrescueFailed
            | ProvisionState::ServiceFailed => Self::Failed,
            ProvisionState::Verifying
            | ProvisionState::Inspecting
            | ProvisionState::InspectWait
            | ProvisionState::Adopting
            | ProvisionState::Cleaning
            | ProvisionState::CleanWait
            | ProvisionState::Deploying
            | ProvisionState::WaitCallBack
            | ProvisionState::Deleting
            | ProvisionState::DeployHold
            | ProvisionState::CleanHold
            | ProvisionState::Rescuing
            | ProvisionState::RescueWait
            | ProvisionState::Unrescuing
            | ProvisionState::Servicing
            | ProvisionState::ServiceWait
            | ProvisionState::ServiceHold => Self::Busy,
        }
    }

    pub(super) fn of_node(node: &Node) -> Self {
        if node.has_failed() { Self::Failed } else { Self::of(node.provision.state) }
    }

    /// The provision states that it stands for, in a chart's legend.
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Idle => "enroll or manageable",
            Self::Ready => "available",
            Self::Busy => "in progress",
            Self::Active | Self::Failed => self.into_str(),
        }
    }

    /// A symbol that identifies the phase without colour.
    pub(super) const fn mark(self) -> &'static str {
        match self {
            Self::Idle => "·",
            Self::Ready => "○",
            Self::Busy => "◐",
            Self::Active => "●",
            Self::Failed => "✕",
        }
    }
}

#[cfg(test)]
mod tests {
    use strum::VariantArray;

    use super::*;

    #[test]
    fn failed_states_are_those_of_the_core() {
        for state in ProvisionState::VARIANTS {
            assert_eq!(Phase::of(*state) == Phase::Failed, state.is_failure(), "{state}");
        }
    }
}
