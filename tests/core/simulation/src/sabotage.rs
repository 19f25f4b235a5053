//! Deliberate defects, with which tests prove that the invariants can fail.

/// A deliberate defect in the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    /// An agent reruns a finished task when the request is repeated.
    AgentForgetsAnswers,
    /// Agents write the partition table first.
    TableFirst,
    /// Publishers omit the expected stream sequence.
    PublisherSkipsFence,
    /// Publishers never check whether the stream was emptied.
    PublisherSkipsAudit,
    /// A conductor keeps working after its lease has expired.
    ConductorIgnoresLease,
    /// Conductors miss some change notifications.
    ConductorMissesChanges,
    /// A member's snapshot holds no outcomes.
    SnapshotWithoutOutcomes,
    /// A member loses an event when it restarts.
    MemberLosesEvent,
    /// A member whose log has lost acknowledged entries starts and votes.
    MemberVotesWithShortLog,
    /// The nodes that a conductor gains are sent without their private parts.
    GainedNodesLackPrivateParts,
    /// A job asks for the nodes of its group one at a time.
    JobAllocatesSingly,
    /// In the search: an agent writes and erases protected disks.
    AgentIgnoresProtection,
    /// In the search: an agent chooses a rebuild's disk by the request's hints alone.
    AgentIgnoresRootDisk,
    /// In the search: every agent erases a disk, also that of an inspection or a rescue.
    EveryAgentErases,
    /// In the search: an agent reports a write that has not happened.
    WriteIsLost,
    /// In the search: an agent reports a disk as erased, and leaves its data.
    CleaningSkipsDisk,
    /// In the search: the switch ignores some calls.
    SwitchDropsCalls,
    /// A rollout limits its nodes by their serial numbers, and not by their racks.
    RolloutIgnoresRacks,
}
