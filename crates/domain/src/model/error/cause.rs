//! The causes of refusals. `docs/reference/errors.md` is generated from this file.

use serde::{Deserialize, Serialize};

use crate::model::Remedy;

macro_rules! causes {
    ($($(#[doc = $meaning:literal])+ $variant:ident = $name:literal, $remedy:expr;)+) => {
        /// Why a well-formed request was refused, where its released reason does not tell.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Cause {
            $($(#[doc = $meaning])+ #[serde(rename = $name)] $variant,)+
        }

        impl Cause {
            /// The cause with this name, if this version knows it.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$variant),)+
                    _ => None,
                }
            }

            /// The name that is stored and sent. It never changes.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// The request that removes it, if there is one.
            #[must_use]
            pub const fn remedy(self) -> Option<Remedy> {
                match self {
                    $(Self::$variant => $remedy,)+
                }
            }
        }
    };
}

// Outcomes store these, so a cause that `decide` gives changes only with the feature level.
causes! {
    /// The request needs a node without an allocation, and the node has one.
    ///
    /// Remedy: choose another node.
    NodeAllocated = "NODE_ALLOCATED", None;
    /// A selection skips the node, because it is protected.
    ///
    /// Remedy: name the node, or add `protected=any` to the selector.
    NodeProtected = "NODE_PROTECTED", None;
    /// The node has a critical alert, so it is not allocated, and a selection does not deploy to it.
    ///
    /// Remedy: repair it and clear the alert, or name the node in a deployment.
    NodeUnfit = "NODE_UNFIT", None;
    /// A selection skips the node, because its machine has a system that is not adopted.
    ///
    /// Remedy: adopt the system, or name the node.
    SystemNotAdopted = "SYSTEM_NOT_ADOPTED", None;
    /// The operation needs a node without an allocation, and another has deployed this one.
    ///
    /// Remedy: choose another node.
    NodeInUse = "NODE_IN_USE", None;
    /// The operation's allocation exists, but the node is not, or no longer, its node.
    ///
    /// Remedy: read the allocation, and use its node. If that has gone to another project, delete
    /// the allocation.
    AllocationMismatch = "ALLOCATION_MISMATCH", None;
    /// The operation's allocation has expired, was deleted, or never existed.
    ///
    /// Remedy: allocate again.
    AllocationEnded = "ALLOCATION_ENDED", None;
    /// The named node cannot be allocated. `condition` is `available`, `resource_class` or
    /// `traits`.
    ///
    /// Remedy: choose another node.
    NodeNotAllocatable = "NODE_NOT_ALLOCATABLE", None;
    /// Too few nodes are eligible. For an allocation, `condition` leaves `found` of the `needed`.
    ///
    /// Remedy: retry with a new command id when more nodes are free, or relax the request.
    NotEnoughNodes = "NOT_ENOUGH_NODES", None;
    /// The node got another deployment while the request was checked.
    ///
    /// Remedy: read the node, and decide again.
    DeploymentChanged = "DEPLOYMENT_CHANGED", Some(Remedy::ReadAgain);
    /// The request's `expected_facts` no longer hold, or none of them is this node's.
    ///
    /// Remedy: preview the operation again.
    PreviewOutdated = "PREVIEW_OUTDATED", Some(Remedy::PreviewAgain);
    /// The node is held since a restore, or since an upgrade after a crash.
    ///
    /// Remedy: have an operator release it, or choose another node.
    RestoreHold = "RESTORE_HOLD", Some(Remedy::ReleaseHold);
    /// Another system controls the node's machine.
    ///
    /// Remedy: take the node over, or choose another.
    ObserveOnly = "OBSERVE_ONLY", Some(Remedy::TakeOver);
    /// The node's disks may still have an earlier tenant's data.
    ///
    /// Remedy: clean the node as the message says, or choose another.
    NodeNotCleaned = "NODE_NOT_CLEANED", None;
    /// Another node has the same machine. `AcceptMachine` names it in `holder`.
    ///
    /// Remedy: correct the BMC addresses or, if the board was moved, accept the machine with
    /// `force`.
    MachineTaken = "MACHINE_TAKEN", Some(Remedy::TakeMachine);
    /// The change would break the isolation of tenants' networks.
    ///
    /// Remedy: use another VLAN, VIF or switch port.
    NetworkConflict = "NETWORK_CONFLICT", None;
    /// The work would fail with the [reason](#steps-and-images) in `failure_reason`.
    ///
    /// Remedy: apply the remedy of that reason.
    WouldFail = "WOULD_FAIL", None;
    /// The id belongs to a resource that has, or had, its own history. For the command id of a
    /// rollout that was started before, `rollout` names that.
    ///
    /// Remedy: omit the id, or choose a new one.
    IdUsed = "ID_USED", None;
    /// The command id names the kept `operation`, so this request was accepted before.
    ///
    /// Remedy: wait for that operation. For a new one, use a new command id.
    OperationExists = "OPERATION_EXISTS", Some(Remedy::FollowOperation);
    /// The `operation` cannot be stopped now: it is a single request to the BMC, or its work allows
    /// no `abort`.
    ///
    /// Remedy: wait for its end.
    NotCancellable = "NOT_CANCELLABLE", None;
    /// Another host's reboot or retirement must end first.
    ///
    /// Remedy: retry when that host is back, or retired.
    OtherHostBusy = "OTHER_HOST_BUSY", None;
    /// The preparation of the reboot was cancelled, or the host has restarted already.
    ///
    /// Remedy: do not reboot the host without preparing it again.
    RebootEnded = "REBOOT_ENDED", None;
    /// The conductors that could read this BMC are offline.
    ///
    /// Remedy: start a conductor of the group, and retry.
    ConductorOffline = "CONDUCTOR_OFFLINE", Some(Remedy::CheckServices);
}
