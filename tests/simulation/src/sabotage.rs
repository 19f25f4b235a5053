//! Defects built in on purpose, by tests only: each must be found by an invariant, or that invariant proves nothing.

/// What is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sabotage {
    /// An agent that is asked again for a task it has ended begins it again.
    AgentForgetsAnswers,
    /// Agents write the partition table first.
    TableFirst,
    /// Publishers publish without expecting anything of the stream.
    PublisherSkipsFence,
    /// Publishers never look whether the stream was emptied.
    PublisherSkipsAudit,
    /// A conductor acts on as if it were always heard.
    ConductorIgnoresLease,
    /// Conductors miss some of the changes that they must look at.
    ConductorMissesChanges,
    /// A member's snapshot holds no outcomes.
    SnapshotWithoutOutcomes,
    /// A member that comes back has lost an event.
    MemberLosesEvent,
    /// A member whose log has lost acknowledged entries starts and votes.
    MemberVotesWithShortLog,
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
}
