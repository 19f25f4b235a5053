//! The one definition of a failed node, for diagnoses, filters, counts, metrics and pages.

use super::{Node, ProvisionState};

impl ProvisionState {
    /// Whether a node is in this state only after a failure.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(
            self,
            Self::InspectFailed
                | Self::AdoptFailed
                | Self::CleanFailed
                | Self::DeployFailed
                | Self::Error
                | Self::RescueFailed
                | Self::UnrescueFailed
                | Self::ServiceFailed
        )
    }
}

impl Node {
    /// Whether the node needs an operator. A failure can also leave it in `enroll`, `manageable`,
    /// `available` or `active`, with an error or a fault.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let has_error = self.last_error.is_some() || self.fault.is_some();
        self.provision.state.is_failure() || (has_error && self.current_step().is_none())
    }
}
