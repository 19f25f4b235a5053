//! The kinds of errors, each with its fields and its sentence. A refused command's kind is stored
//! with its outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Category, Invalid};
use crate::model::Revision;
use crate::model::ids::{CommandId, ConductorId};
use crate::node::{ProvisionState, Verb};

/// What has gone wrong with a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ErrorKind {
    /// A value is invalid, in itself or given the current state.
    #[error("{0}")]
    Invalid(Invalid),
    /// No resource has this id or name.
    #[error("no {kind} `{reference}`")]
    NotFound {
        /// `node`, `port`, `conductor`, ...
        kind: String,
        /// The requested id or name.
        reference: String,
    },
    /// The id, name or address is already in use.
    #[error("{field} `{value}` is already used by {holder}")]
    AlreadyExists {
        /// The field that must be unique.
        field: String,
        /// The duplicate value.
        value: String,
        /// The resource that uses the value.
        holder: String,
    },
    /// The transition table does not allow the verb in the node's state.
    #[error("node {node} is `{state}`, which does not allow `{verb}`; it allows {}", list(allowed))]
    IllegalTransition {
        /// Name or id of the node.
        node: String,
        /// The node's current state.
        state: ProvisionState,
        /// The requested verb.
        verb: String,
        /// The verbs that the state allows.
        allowed: Vec<Verb>,
    },
    /// The node, or another resource, has changed since the caller read it.
    #[error("`{node}` has version {current}, not {expected}; read it again and repeat")]
    VersionConflict {
        /// Name or id of the node; kind and id of another resource.
        node: String,
        /// The version that the caller expected.
        expected: u64,
        /// The current version.
        current: u64,
    },
    /// Maintenance forbids the verb.
    #[error("node {node} is in maintenance ({reason}), which does not allow `{verb}`")]
    InMaintenance {
        /// Name or id of the node.
        node: String,
        /// The maintenance reason.
        reason: String,
        /// The requested verb.
        verb: String,
    },
    /// The node is protected, which forbids the verb.
    #[error(
        "node {node} is protected ({reason}), which does not allow `{verb}`; unset `protected` first"
    )]
    Protected {
        /// Name or id of the node.
        node: String,
        /// The reason for the protection.
        reason: String,
        /// The requested verb.
        verb: String,
    },
    /// The node is retired, which forbids the verb.
    #[error(
        "node {node} is retired ({reason}), which does not allow `{verb}`; unset `retired` first"
    )]
    Retired {
        /// Name or id of the node.
        node: String,
        /// The reason for the retirement.
        reason: String,
        /// The requested verb.
        verb: String,
    },
    /// The node has work in progress, which forbids the verb.
    #[error(
        "node {node} is busy: {work}; `{verb}` must wait for its end{}",
        if verb == "abort" { "" } else { ", or abort it first" }
    )]
    Busy {
        /// Name or id of the node.
        node: String,
        /// The work in progress.
        work: String,
        /// The requested verb.
        verb: String,
    },
    /// The command id was already used for a different request.
    #[error(
        "command id {command_id} was already used for a different request; generate a new command id"
    )]
    CommandIdReused {
        /// The reused id.
        command_id: CommandId,
    },
    /// A retry arrived so late that the original outcome, if any, is no longer stored.
    #[error(
        "command {command_id} was repeated too late: its outcome is no longer known; check whether it took effect, and if not, retry with a new command id"
    )]
    OutcomeForgotten {
        /// The id of the retried command.
        command_id: CommandId,
    },
    /// No registered conductor has the hardware type in that group.
    #[error(
        "no conductor of {} has hardware type `{driver}`; available: {}",
        describe_group(group),
        list(known)
    )]
    NoConductor {
        /// The conductor group of the node, empty for the default one.
        group: String,
        /// The requested hardware type.
        driver: String,
        /// The hardware types that registered conductors have.
        known: Vec<String>,
    },
    /// No other conductor can take over some nodes of the conductor to be drained.
    #[error(
        "no other online conductor can take over {nodes} of the nodes of {conductor}, such as those of {} with \
         hardware type `{driver}`; start one, or drain it with force: the nodes then wait until there is one",
        describe_group(group)
    )]
    NoSuccessor {
        /// The conductor to be drained.
        conductor: ConductorId,
        /// The number of nodes that would have no conductor.
        nodes: u64,
        /// The conductor group of one of those nodes.
        group: String,
        /// The hardware type of that node.
        driver: String,
    },
    /// The claim was lost to another conductor.
    #[error("epoch {given} is stale: the node's claim has epoch {held}")]
    StaleEpoch {
        /// The epoch of the command.
        given: u64,
        /// The epoch of the claim.
        held: u64,
    },
    /// The hash ring assigns the node to another conductor.
    #[error("the ring gives the node to {owner}, not to {conductor}")]
    NotOwner {
        /// The requesting conductor.
        conductor: ConductorId,
        /// The conductor that owns the node, or `nobody`.
        owner: String,
    },
    /// The node's previous conductor has not released it.
    #[error("conductor {conductor} must wait until {holder} has released the node")]
    StillClaimed {
        /// The requesting conductor.
        conductor: ConductorId,
        /// The conductor that holds the claim.
        holder: ConductorId,
    },
    /// The conductor is not registered, or another process registered under its name.
    #[error("conductor {conductor} is not registered with this incarnation")]
    NotRegistered {
        /// The requesting conductor.
        conductor: ConductorId,
    },
    /// The report is about a step that is not in progress.
    #[error("the report is about step {index} of plan {plan}, which is not in progress")]
    StepNotInProgress {
        /// The plan of the report.
        plan: CommandId,
        /// The step's index in the plan.
        index: usize,
    },
    /// The node expects no agent now.
    #[error("node {node} is `{state}` and expects no agent")]
    AgentNotExpected {
        /// Name or id of the node.
        node: String,
        /// The node's current state.
        state: ProvisionState,
    },
    /// The rollout has ended, or has stopped automatically.
    #[error("rollout {rollout} is `{state}`, which does not allow `{verb}`")]
    RolloutNotRunning {
        /// Name or id of the rollout.
        rollout: String,
        /// The rollout's current state.
        state: String,
        /// The requested verb.
        verb: String,
    },
    /// The rollout is not waiting for a health report of this node.
    #[error(
        "node {node} is `{stage}` in rollout {rollout}: its health can be reported only while it is `checking`"
    )]
    NotChecking {
        /// Name or id of the node.
        node: String,
        /// Name or id of the rollout.
        rollout: String,
        /// The node's stage in the rollout.
        stage: String,
    },
    /// Another agent holds the node's token.
    #[error(
        "node {node} already has an agent since its last boot, and the given token is not that agent's"
    )]
    AgentAlreadyBound {
        /// Name or id of the node.
        node: String,
    },
    /// The cluster is already initialised.
    #[error("the site was initialised before (revision {revision})")]
    AlreadyInitialised {
        /// The newest revision.
        revision: Revision,
    },
    /// No such member of the Raft group.
    #[error("{message}")]
    MemberNotFound { id: u64, message: String },
    /// The id or address is another member's.
    #[error("{message}")]
    MemberTaken {
        /// The conflicting member.
        holder: u64,
        address: String,
        message: String,
    },
    /// The member has not caught up, or is not a voter.
    #[error("{message}")]
    MemberNotReady {
        id: u64,
        /// Log entries that it lacks, if they are the reason.
        lag: Option<u64>,
        message: String,
    },
    /// The remaining voters would have no quorum.
    #[error("{message}")]
    QuorumAtRisk {
        /// The remaining voters that are reachable.
        up: Vec<u64>,
        /// The remaining voters that are unreachable.
        down: Vec<u64>,
        message: String,
    },
    /// A membership change timed out.
    #[error("{message}")]
    ChangeUnfinished { message: String },
    /// An upgrade is unfinished.
    #[error("{message}")]
    Upgrading { message: String },
    #[error("no leader is known; the API services are electing one, or too few of them are up")]
    NoLeader,
    #[error("{operation} was not done within {limit:?}; retry with the same command id")]
    TimedOut { operation: String, limit: Duration },
    /// No online conductor can drive the node.
    #[error("no conductor that can drive node {node} is online; try again later")]
    NoConductorOnline {
        /// Name or id of the node.
        node: String,
    },
    /// No image cache answers.
    #[error("none of the {configured} configured image caches answers; last error: {last}")]
    NoImageCache {
        /// How many were tried.
        configured: usize,
        /// The error of the last cache tried.
        last: String,
    },
    /// A member cannot reach a conductor.
    #[error("this API service cannot reach the conductor at {address}: {reason}")]
    ConductorUnreachable {
        /// The conductor's advertised address.
        address: String,
        reason: String,
    },
    /// Another user has the machine's serial console open.
    #[error("{holder} has had the console of node {node} open for {held_for}")]
    ConsoleInUse {
        /// Id of the node.
        node: String,
        holder: String,
        held_for: String,
    },
    /// The serial console could not be opened, or was closed remotely.
    #[error("no console of node {node}: {reason}")]
    ConsoleClosed {
        /// Id of the node.
        node: String,
        /// The cause, with any remedy.
        reason: String,
    },
    /// An agent that came to the wrong conductor, or with the wrong token.
    #[error(
        "this conductor does not hold node {node}, or the token is not the node's; look the node up again"
    )]
    SessionNotAdmitted {
        /// Id of the node.
        node: String,
    },
    /// The caller has no valid credentials.
    #[error("{message}")]
    Unauthenticated { what: String, message: String },
    /// The caller is authenticated, but lacks permission.
    #[error("{message}")]
    PermissionDenied {
        who: String,
        what: String,
        /// Set for a refusal by the rules for projects, which no role lifts.
        project: Option<String>,
        message: String,
    },
    /// The caller has exceeded a rate limit.
    #[error("{message}")]
    RateLimited {
        /// The caller's identity or address.
        who: String,
        what: String,
        /// The time until the next call would be accepted.
        retry_after: Duration,
        message: String,
    },
    /// Retention has dropped the requested events.
    #[error(
        "{what} are no longer retained: by event_retention_days, history begins with revision {first} at this API service"
    )]
    EventsDropped {
        what: String,
        /// The first revision that is kept.
        first: u64,
    },
    /// The member has stopped or is about to.
    #[error("this API service is stopping; use another API service")]
    Stopping,
    /// Stored data is unusable.
    #[error("stored data cannot be used: {what}")]
    Stored {
        /// Describes the problem without quoting the data.
        what: String,
    },
    /// Another service's error, which keeps its category, reason and fields.
    #[error("{message}")]
    Relayed {
        category: Category,
        /// `None` if it comes from the transport.
        reason: Option<String>,
        message: String,
        fields: BTreeMap<String, String>,
        retry_after: Option<Duration>,
    },
}

/// A conductor group for a message. The default group has an empty name.
pub(crate) fn describe_group(group: &str) -> String {
    if group.is_empty() { "the default group".to_owned() } else { format!("group `{group}`") }
}

fn list<T: ToString>(items: &[T]) -> String {
    if items.is_empty() {
        return "none".to_owned();
    }
    items.iter().map(|item| format!("`{}`", item.to_string())).collect::<Vec<_>>().join(", ")
}
