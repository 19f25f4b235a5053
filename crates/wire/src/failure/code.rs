//! The reasons that callers see, each with its gRPC code.

use tonic::Code;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $reason:literal, $code:ident;)+) => {
        /// Every reason that a caller may see. Names are a contract: never rename or reuse one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ErrorCode { $($(#[$doc])* $variant),+ }

        impl ErrorCode {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The `reason` of `google.rpc.ErrorInfo`.
            #[must_use]
            pub const fn reason(self) -> &'static str {
                match self { $(Self::$variant => $reason),+ }
            }

            /// The gRPC code it comes with.
            #[must_use]
            pub const fn grpc(self) -> Code {
                match self { $(Self::$variant => Code::$code),+ }
            }
        }
    };
}

error_codes! {
    /// A field's value cannot be accepted, whatever the state.
    InvalidField = "INVALID_FIELD", InvalidArgument;
    /// No such node.
    NodeNotFound = "NODE_NOT_FOUND", NotFound;
    /// No such port.
    PortNotFound = "PORT_NOT_FOUND", NotFound;
    /// No such resource of another kind.
    ResourceNotFound = "RESOURCE_NOT_FOUND", NotFound;
    /// An identity, name or address is taken.
    AlreadyExists = "ALREADY_EXISTS", AlreadyExists;
    /// The node's provision state does not allow the verb.
    IllegalTransition = "ILLEGAL_TRANSITION", FailedPrecondition;
    /// The node moved on since the caller read it.
    VersionConflict = "VERSION_CONFLICT", Aborted;
    /// Maintenance does not allow the verb.
    InMaintenance = "IN_MAINTENANCE", FailedPrecondition;
    /// The node is protected.
    NodeProtected = "NODE_PROTECTED", FailedPrecondition;
    /// The node is retired.
    NodeRetired = "NODE_RETIRED", FailedPrecondition;
    /// The node is working.
    NodeBusy = "NODE_BUSY", FailedPrecondition;
    /// The command id was used for something else.
    CommandIdReused = "COMMAND_ID_REUSED", InvalidArgument;
    /// A repeat came too late to tell whether what was asked has happened; it is not done now.
    OutcomeForgotten = "OUTCOME_FORGOTTEN", Aborted;
    /// No registered conductor has the hardware type in that group.
    NoConductorForDriver = "NO_CONDUCTOR_FOR_DRIVER", FailedPrecondition;
    /// Nobody could take over a conductor's nodes.
    NoSuccessor = "NO_SUCCESSOR", FailedPrecondition;
    /// The claim was lost.
    StaleEpoch = "STALE_EPOCH", FailedPrecondition;
    /// The ring gives the node to another conductor.
    NotOwner = "NOT_OWNER", FailedPrecondition;
    /// The conductor that held the node before has not let go of it.
    StillClaimed = "STILL_CLAIMED", FailedPrecondition;
    /// The conductor must register first.
    ConductorNotRegistered = "CONDUCTOR_NOT_REGISTERED", FailedPrecondition;
    /// The report came too late, or twice.
    StepNotInProgress = "STEP_NOT_IN_PROGRESS", FailedPrecondition;
    /// The rollout has ended, or has stopped by itself.
    RolloutNotRunning = "ROLLOUT_NOT_RUNNING", FailedPrecondition;
    /// Whether the node is well is not waited for: not yet, no more, or never.
    NodeNotChecking = "NODE_NOT_CHECKING", FailedPrecondition;
    /// No agent is expected on the node now.
    AgentNotExpected = "AGENT_NOT_EXPECTED", FailedPrecondition;
    /// Another agent speaks for the node.
    AgentAlreadyBound = "AGENT_ALREADY_BOUND", PermissionDenied;
    /// The cluster has its identity already.
    ClusterAlreadyInitialised = "CLUSTER_ALREADY_INITIALISED", FailedPrecondition;
    /// No such member of the Raft group.
    MemberNotFound = "MEMBER_NOT_FOUND", NotFound;
    /// The id or address is another member's.
    MemberTaken = "MEMBER_TAKEN", AlreadyExists;
    /// The member does not hold the log, or does not vote.
    MemberNotReady = "MEMBER_NOT_READY", FailedPrecondition;
    /// Too few voters would be left to decide anything.
    QuorumAtRisk = "QUORUM_AT_RISK", FailedPrecondition;
    /// A change of members is under way.
    ChangeUnfinished = "CHANGE_UNFINISHED", DeadlineExceeded;
    /// Some member runs a version that does not know what was asked.
    NotYetSupported = "NOT_YET_SUPPORTED", FailedPrecondition;
    /// No member can be asked to commit now.
    NoLeader = "NO_LEADER", Unavailable;
    /// It took too long; what was asked may or may not have happened.
    TimedOut = "TIMED_OUT", DeadlineExceeded;
    /// No online conductor can drive the node.
    NoConductorOnline = "NO_CONDUCTOR_ONLINE", Unavailable;
    /// No image cache answers.
    NoImageCache = "NO_IMAGE_CACHE", Unavailable;
    /// A member cannot reach the conductor that drives the node.
    ConductorUnreachable = "CONDUCTOR_UNREACHABLE", Unavailable;
    /// Somebody else has the machine's serial console.
    ConsoleInUse = "CONSOLE_IN_USE", FailedPrecondition;
    /// The machine's serial console cannot be opened, or was ended by something else than the caller.
    ConsoleClosed = "CONSOLE_CLOSED", Unavailable;
    /// The agent's session belongs with another conductor, or its token is not the node's.
    SessionNotAdmitted = "SESSION_NOT_ADMITTED", FailedPrecondition;
    /// The caller showed nothing that says who it is, or something that is not believed.
    Unauthenticated = "UNAUTHENTICATED", Unauthenticated;
    /// The caller is known and may not.
    PermissionDenied = "PERMISSION_DENIED", PermissionDenied;
    /// The caller asks too much at once; `google.rpc.RetryInfo` says when to ask again.
    RateLimited = "RATE_LIMITED", ResourceExhausted;
    /// Events that were asked for are kept no more.
    EventsDropped = "EVENTS_DROPPED", OutOfRange;
    /// The member has stopped or is about to; another one answers.
    Stopping = "STOPPING", Unavailable;
    /// The disk, or a defect of ours: what is stored cannot be used.
    StorageFailed = "STORAGE_FAILED", Internal;
}
