//! The reasons that callers see, each with its category. The error reference is generated from
//! their doc comments.

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::Remedy;

/// The canonical codes of `google.rpc.Code`, with their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, VariantArray)]
pub enum Category {
    Ok,
    Cancelled,
    Unknown,
    InvalidArgument,
    DeadlineExceeded,
    NotFound,
    AlreadyExists,
    PermissionDenied,
    ResourceExhausted,
    FailedPrecondition,
    Aborted,
    OutOfRange,
    Unimplemented,
    Internal,
    Unavailable,
    DataLoss,
    Unauthenticated,
}

impl Category {
    /// The usual HTTP status.
    #[must_use]
    pub const fn http_status(self) -> u16 {
        match self {
            Self::InvalidArgument => 400,
            Self::Unauthenticated => 401,
            Self::PermissionDenied => 403,
            Self::NotFound => 404,
            Self::FailedPrecondition | Self::Aborted | Self::AlreadyExists => 409,
            Self::ResourceExhausted => 429,
            Self::Unavailable | Self::DeadlineExceeded => 503,
            Self::Ok
            | Self::Cancelled
            | Self::Unknown
            | Self::OutOfRange
            | Self::Unimplemented
            | Self::Internal
            | Self::DataLoss => 500,
        }
    }
}

macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $reason:literal, $code:ident;)+) => {
        /// Every reason that a caller may see. Names are a contract: never rename or reuse one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ErrorCode { $($(#[$doc])* $variant),+ }

        impl ErrorCode {
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The `reason` of `google.rpc.ErrorInfo`.
            #[must_use]
            pub const fn reason(self) -> &'static str {
                match self { $(Self::$variant => $reason),+ }
            }

            /// The gRPC code it comes with.
            #[must_use]
            pub const fn category(self) -> Category {
                match self { $(Self::$variant => Category::$code),+ }
            }
        }
    };
}

error_codes! {
    /// A field has an invalid value.
    ///
    /// Remedy: correct the field named in the metadata.
    InvalidField = "INVALID_FIELD", InvalidArgument;
    /// Too few nodes meet the request, and none was allocated.
    ///
    /// Remedy: retry with a new command id when more nodes are free, or relax the `condition` that the
    /// metadata names.
    NotEnoughNodes = "NOT_ENOUGH_NODES", FailedPrecondition;
    /// The node does not exist, or the caller may not see it.
    ///
    /// Remedy: check the name or id with `bessemer node list`.
    NodeNotFound = "NODE_NOT_FOUND", NotFound;
    /// The port does not exist.
    ///
    /// Remedy: check the address, name or id with `bessemer port list`.
    PortNotFound = "PORT_NOT_FOUND", NotFound;
    /// A resource of another kind does not exist.
    ///
    /// Remedy: check the name or id with the resource's `list` command.
    ResourceNotFound = "RESOURCE_NOT_FOUND", NotFound;
    /// An id, name or address is already in use.
    ///
    /// Remedy: choose another, or change the resource that holds it.
    AlreadyExists = "ALREADY_EXISTS", AlreadyExists;
    /// The node's provision state does not allow the operation.
    ///
    /// Remedy: use one of the verbs in `allowed`.
    IllegalTransition = "ILLEGAL_TRANSITION", FailedPrecondition;
    /// The resource changed after the caller read it.
    ///
    /// Remedy: read it again and retry.
    VersionConflict = "VERSION_CONFLICT", Aborted;
    /// The operation is not allowed in maintenance mode.
    ///
    /// Remedy: run `bessemer node maintenance off NODE`.
    InMaintenance = "IN_MAINTENANCE", FailedPrecondition;
    /// The node is protected.
    ///
    /// Remedy: unset `protected`.
    NodeProtected = "NODE_PROTECTED", FailedPrecondition;
    /// The node is retired.
    ///
    /// Remedy: unset `retired`.
    NodeRetired = "NODE_RETIRED", FailedPrecondition;
    /// Another operation is running on the node.
    ///
    /// Remedy: wait for it, or abort it.
    NodeBusy = "NODE_BUSY", FailedPrecondition;
    /// The command id was already used for a different request.
    ///
    /// Remedy: generate a new command id.
    CommandIdReused = "COMMAND_ID_REUSED", InvalidArgument;
    /// A retry came after the first outcome had expired, and was not executed.
    ///
    /// Remedy: check whether the change took effect. If not, send it with a new command id.
    OutcomeForgotten = "OUTCOME_FORGOTTEN", Aborted;
    /// No conductor of the node's group has its hardware type.
    ///
    /// Remedy: correct `driver` or `conductor_group`, or start such a conductor.
    NoConductorForDriver = "NO_CONDUCTOR_FOR_DRIVER", FailedPrecondition;
    /// No other conductor can take over the nodes of the one to drain.
    ///
    /// Remedy: start another conductor, or drain with `--force`.
    NoSuccessor = "NO_SUCCESSOR", FailedPrecondition;
    /// The conductor's claim on the node was superseded.
    ///
    /// Remedy: none: the conductor stops work on the node.
    StaleEpoch = "STALE_EPOCH", FailedPrecondition;
    /// The hash ring assigns the node to another conductor.
    ///
    /// Remedy: none: that conductor claims the node.
    NotOwner = "NOT_OWNER", FailedPrecondition;
    /// The previous conductor has not released the node.
    ///
    /// Remedy: none: the new conductor retries.
    StillClaimed = "STILL_CLAIMED", FailedPrecondition;
    /// This incarnation of the conductor is not registered.
    ///
    /// Remedy: if it recurs, check that no two conductors share an `id`.
    ConductorNotRegistered = "CONDUCTOR_NOT_REGISTERED", FailedPrecondition;
    /// A step report is late or a duplicate.
    ///
    /// Remedy: none: the report is ignored.
    StepNotInProgress = "STEP_NOT_IN_PROGRESS", FailedPrecondition;
    /// The rollout's state does not allow the request.
    ///
    /// Remedy: check `bessemer rollout status`.
    RolloutNotRunning = "ROLLOUT_NOT_RUNNING", FailedPrecondition;
    /// The rollout is not waiting for a health report of this node.
    ///
    /// Remedy: report while the node is `checking`, in a rollout with `--health-call-back`.
    NodeNotChecking = "NODE_NOT_CHECKING", FailedPrecondition;
    /// The node's current state needs no agent.
    ///
    /// Remedy: if the machine should boot its disk, check its boot order.
    AgentNotExpected = "AGENT_NOT_EXPECTED", FailedPrecondition;
    /// Another agent holds the node's token.
    ///
    /// Remedy: check that no two machines share a MAC address. Abort and repeat the operation.
    AgentAlreadyBound = "AGENT_ALREADY_BOUND", PermissionDenied;
    /// The site already has an id.
    ///
    /// Remedy: none: the site keeps its id.
    ClusterAlreadyInitialised = "CLUSTER_ALREADY_INITIALISED", FailedPrecondition;
    /// No API service has this id.
    ///
    /// Remedy: check the id with `bessemer cluster status`.
    MemberNotFound = "MEMBER_NOT_FOUND", NotFound;
    /// Another API service has this id or address.
    ///
    /// Remedy: remove that one first, or choose another id and address.
    MemberTaken = "MEMBER_TAKEN", AlreadyExists;
    /// The API service has not caught up, or is not a voter.
    ///
    /// Remedy: wait until it has caught up, and promote it.
    MemberNotReady = "MEMBER_NOT_READY", FailedPrecondition;
    /// Too few reachable voters would remain for a quorum.
    ///
    /// Remedy: start the stopped voters, or remove dead ones first.
    QuorumAtRisk = "QUORUM_AT_RISK", FailedPrecondition;
    /// A change to the list of API services did not finish in time.
    ///
    /// Remedy: retry; the change is idempotent.
    ChangeUnfinished = "CHANGE_UNFINISHED", DeadlineExceeded;
    /// An upgrade is unfinished: the API service waits for the conversion of its data, or the
    /// calling conductor has another version.
    ///
    /// Remedy: retry. If it persists, `bessemer cluster status` names the next step.
    Upgrading = "UPGRADING", Unavailable;
    /// The site has no leader.
    ///
    /// Remedy: retry. If it persists, start enough voters for a quorum.
    NoLeader = "NO_LEADER", Unavailable;
    /// The request timed out, and may or may not have taken effect.
    ///
    /// Remedy: retry with the same command id.
    TimedOut = "TIMED_OUT", DeadlineExceeded;
    /// No online conductor can manage the node.
    ///
    /// Remedy: start a conductor of the node's group, and retry.
    NoConductorOnline = "NO_CONDUCTOR_ONLINE", Unavailable;
    /// No image cache answers.
    ///
    /// Remedy: start one, and check the API's `image_caches`.
    NoImageCache = "NO_IMAGE_CACHE", Unavailable;
    /// The API service cannot reach the node's conductor.
    ///
    /// Remedy: check the conductor's `advertised_address` and the network.
    ConductorUnreachable = "CONDUCTOR_UNREACHABLE", Unavailable;
    /// Another user has the serial console open.
    ///
    /// Remedy: wait, or take the console over.
    ConsoleInUse = "CONSOLE_IN_USE", FailedPrecondition;
    /// The serial console cannot be opened, or was closed from the other side.
    ///
    /// Remedy: fix the cause in the message, and open it again.
    ConsoleClosed = "CONSOLE_CLOSED", Unavailable;
    /// The agent contacted the wrong conductor, or with the wrong token.
    ///
    /// Remedy: none: the agent repeats its lookup.
    SessionNotAdmitted = "SESSION_NOT_ADMITTED", FailedPrecondition;
    /// The request has no valid credentials.
    ///
    /// Remedy: present a client certificate or a token.
    Unauthenticated = "UNAUTHENTICATED", Unauthenticated;
    /// The caller's role or project does not allow the request.
    ///
    /// Remedy: use credentials with the role named in the message.
    PermissionDenied = "PERMISSION_DENIED", PermissionDenied;
    /// The caller exceeded its rate limit.
    ///
    /// Remedy: retry after the delay in `google.rpc.RetryInfo`.
    RateLimited = "RATE_LIMITED", ResourceExhausted;
    /// The requested events are no longer retained.
    ///
    /// Remedy: start at `first_revision`, or read an export.
    EventsDropped = "EVENTS_DROPPED", OutOfRange;
    /// The API service is shutting down.
    ///
    /// Remedy: retry at another host.
    Stopping = "STOPPING", Unavailable;
    /// Stored data cannot be read or written.
    ///
    /// Remedy: check the service's disk and log.
    StorageFailed = "STORAGE_FAILED", Internal;
}

impl ErrorCode {
    /// The remedy that follows from this reason alone.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "most reasons have none")]
    pub const fn remedy(self) -> Option<Remedy> {
        match self {
            Self::VersionConflict => Some(Remedy::ReadAgain),
            Self::NodeProtected => Some(Remedy::Unprotect),
            Self::NodeRetired => Some(Remedy::Unretire),
            Self::InMaintenance => Some(Remedy::EndMaintenance),
            Self::NoImageCache | Self::NoConductorOnline | Self::ConductorUnreachable => {
                Some(Remedy::CheckServices)
            }
            _ => None,
        }
    }
}
