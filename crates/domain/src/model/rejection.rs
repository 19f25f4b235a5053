//! Why a command was not accepted. Part of the replicated outcome, so every member words it alike.

use serde::{Deserialize, Serialize};

use crate::model::ids::{CommandId, ConductorId};
use crate::model::node::{ProvisionState, Verb};
use crate::model::{Invalid, Revision};

/// A command that was understood and refused. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Rejection {
    /// A value that only the state can judge.
    #[error("{0}")]
    Invalid(Invalid),
    /// Nothing of that identity or name.
    #[error("no {kind} `{reference}`")]
    NotFound {
        /// `node`, `port`, `conductor`, ...
        kind: String,
        /// What was asked for.
        reference: String,
    },
    /// The identity, name or address is taken.
    #[error("{field} `{value}` is already used by {holder}")]
    AlreadyExists {
        /// The field that must be unique.
        field: String,
        /// Its value.
        value: String,
        /// What holds it.
        holder: String,
    },
    /// The verb is not in the table for the node's state.
    #[error("node {node} is `{state}`, which does not allow `{verb}`; it allows {}", list(allowed))]
    IllegalTransition {
        /// Name or id of the node.
        node: String,
        /// The state it is in.
        state: ProvisionState,
        /// What was asked.
        verb: String,
        /// What could be asked instead.
        allowed: Vec<Verb>,
    },
    /// The node, or another resource, moved on since the caller read it.
    #[error("`{node}` has version {current}, not {expected}; read it again and repeat")]
    VersionConflict {
        /// Name or id of the node; kind and id of another resource.
        node: String,
        /// The version the caller had.
        expected: u64,
        /// The version it has.
        current: u64,
    },
    /// Maintenance forbids the verb.
    #[error("node {node} is in maintenance ({reason}), which does not allow `{verb}`")]
    InMaintenance {
        /// Name or id of the node.
        node: String,
        /// Why it is in maintenance.
        reason: String,
        /// What was asked.
        verb: String,
    },
    /// The node is protected, which forbids the verb.
    #[error(
        "node {node} is protected ({reason}), which does not allow `{verb}`; unset `protected` first"
    )]
    Protected {
        /// Name or id of the node.
        node: String,
        /// Why it is protected.
        reason: String,
        /// What was asked.
        verb: String,
    },
    /// The node is retired, which forbids the verb.
    #[error(
        "node {node} is retired ({reason}), which does not allow `{verb}`; unset `retired` first"
    )]
    Retired {
        /// Name or id of the node.
        node: String,
        /// Why it is retired.
        reason: String,
        /// What was asked.
        verb: String,
    },
    /// The node is working and cannot be asked that now.
    #[error(
        "node {node} is busy: {work}; `{verb}` must wait for its end{}",
        if verb == "abort" { "" } else { ", or abort it first" }
    )]
    Busy {
        /// Name or id of the node.
        node: String,
        /// What it is doing.
        work: String,
        /// What was asked.
        verb: String,
    },
    /// The same command id was used for something else.
    #[error(
        "command id {command_id} was already used for a different request; generate a new command id"
    )]
    CommandIdReused {
        /// The id.
        command_id: CommandId,
    },
    /// A repeat came so late that the first outcome, if there was one, is forgotten.
    #[error(
        "command {command_id} was repeated too late: its outcome is no longer known; check whether it took effect, and if not, retry with a new command id"
    )]
    OutcomeForgotten {
        /// The id.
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
        /// The hardware type that was asked for.
        driver: String,
        /// The hardware types that registered conductors have.
        known: Vec<String>,
    },
    /// Nobody could take over what the conductor is to hand over.
    #[error(
        "no other online conductor can take over {nodes} of the nodes of {conductor}, such as those of {} with \
         hardware type `{driver}`; start one, or drain it with force: the nodes then wait until there is one",
        describe_group(group)
    )]
    NoSuccessor {
        /// Who was to be drained.
        conductor: ConductorId,
        /// How many nodes would be left alone.
        nodes: u64,
        /// Conductor group of one of them.
        group: String,
        /// Its hardware type.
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
    /// The ring gives the node to another conductor.
    #[error("the ring gives the node to {owner}, not to {conductor}")]
    NotOwner {
        /// Who asked.
        conductor: ConductorId,
        /// Who owns it, or `nobody`.
        owner: String,
    },
    /// The conductor that held the node before has not let go of it.
    #[error("conductor {conductor} must wait until {holder} has released the node")]
    StillClaimed {
        /// Who asked.
        conductor: ConductorId,
        /// Who holds it.
        holder: ConductorId,
    },
    /// The conductor is not registered, or another process registered under its name.
    #[error("conductor {conductor} is not registered with this incarnation")]
    NotRegistered {
        /// Who asked.
        conductor: ConductorId,
    },
    /// The report is about a step that is not in progress.
    #[error("the report is about step {index} of plan {plan}, which is not in progress")]
    StepNotInProgress {
        /// The plan of the report.
        plan: CommandId,
        /// The step's place in it.
        index: usize,
    },
    /// The node expects no agent now.
    #[error("node {node} is `{state}` and expects no agent")]
    AgentNotExpected {
        /// Name or id of the node.
        node: String,
        /// The state it is in.
        state: ProvisionState,
    },
    /// The rollout has ended, or has stopped by itself.
    #[error("rollout {rollout} is `{state}`, which does not allow `{verb}`")]
    RolloutNotRunning {
        /// Name or id of the rollout.
        rollout: String,
        /// How it stands.
        state: String,
        /// What was asked.
        verb: String,
    },
    /// Whether the node is well is not waited for: not yet, no more, or never.
    #[error(
        "node {node} is `{stage}` in rollout {rollout}: its health can be reported only while it is `checking`"
    )]
    NotChecking {
        /// Name or id of the node.
        node: String,
        /// Name or id of the rollout.
        rollout: String,
        /// How far the rollout is with the node.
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
    /// The cluster was initialised before.
    #[error("the cluster was initialised before (revision {revision})")]
    AlreadyInitialised {
        /// The newest revision.
        revision: Revision,
    },
}

impl From<Invalid> for Rejection {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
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
