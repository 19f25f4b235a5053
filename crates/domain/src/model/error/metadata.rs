//! What programs read of each kind of error: its code and its fields.

use super::{ErrorCode, ErrorKind};

impl ErrorKind {
    /// `None` for another service's error.
    pub(super) fn code(&self) -> Option<ErrorCode> {
        Some(match self {
            Self::Invalid(_) => ErrorCode::InvalidField,
            Self::NotFound { kind, .. } => match kind.as_str() {
                "node" => ErrorCode::NodeNotFound,
                "port" => ErrorCode::PortNotFound,
                _ => ErrorCode::ResourceNotFound,
            },
            Self::AlreadyExists { .. } => ErrorCode::AlreadyExists,
            Self::IllegalTransition { .. } => ErrorCode::IllegalTransition,
            Self::VersionConflict { .. } => ErrorCode::VersionConflict,
            Self::InMaintenance { .. } => ErrorCode::InMaintenance,
            Self::Protected { .. } => ErrorCode::NodeProtected,
            Self::Retired { .. } => ErrorCode::NodeRetired,
            Self::Busy { .. } => ErrorCode::NodeBusy,
            Self::CommandIdReused { .. } => ErrorCode::CommandIdReused,
            Self::OutcomeForgotten { .. } => ErrorCode::OutcomeForgotten,
            Self::NoConductor { .. } => ErrorCode::NoConductorForDriver,
            Self::NoSuccessor { .. } => ErrorCode::NoSuccessor,
            Self::StaleEpoch { .. } => ErrorCode::StaleEpoch,
            Self::NotOwner { .. } => ErrorCode::NotOwner,
            Self::StillClaimed { .. } => ErrorCode::StillClaimed,
            Self::NotRegistered { .. } => ErrorCode::ConductorNotRegistered,
            Self::StepNotInProgress { .. } => ErrorCode::StepNotInProgress,
            Self::RolloutNotRunning { .. } => ErrorCode::RolloutNotRunning,
            Self::NotChecking { .. } => ErrorCode::NodeNotChecking,
            Self::AgentNotExpected { .. } => ErrorCode::AgentNotExpected,
            Self::AgentAlreadyBound { .. } => ErrorCode::AgentAlreadyBound,
            Self::AlreadyInitialised { .. } => ErrorCode::ClusterAlreadyInitialised,
            Self::MemberNotFound { .. } => ErrorCode::MemberNotFound,
            Self::MemberTaken { .. } => ErrorCode::MemberTaken,
            Self::MemberNotReady { .. } => ErrorCode::MemberNotReady,
            Self::QuorumAtRisk { .. } => ErrorCode::QuorumAtRisk,
            Self::ChangeUnfinished { .. } => ErrorCode::ChangeUnfinished,
            Self::Upgrading { .. } => ErrorCode::Upgrading,
            Self::NoLeader => ErrorCode::NoLeader,
            Self::TimedOut { .. } => ErrorCode::TimedOut,
            Self::NoConductorOnline { .. } => ErrorCode::NoConductorOnline,
            Self::NoImageCache { .. } => ErrorCode::NoImageCache,
            Self::ConductorUnreachable { .. } => ErrorCode::ConductorUnreachable,
            Self::ConsoleInUse { .. } => ErrorCode::ConsoleInUse,
            Self::ConsoleClosed { .. } => ErrorCode::ConsoleClosed,
            Self::SessionNotAdmitted { .. } => ErrorCode::SessionNotAdmitted,
            Self::Unauthenticated { .. } => ErrorCode::Unauthenticated,
            Self::PermissionDenied { .. } => ErrorCode::PermissionDenied,
            Self::RateLimited { .. } => ErrorCode::RateLimited,
            Self::EventsDropped { .. } => ErrorCode::EventsDropped,
            Self::Stopping => ErrorCode::Stopping,
            Self::Stored { .. } => ErrorCode::StorageFailed,
            Self::Relayed { .. } => return None,
        })
    }

    /// The names are a contract.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind")]
    pub(super) fn fields(&self) -> Vec<(&str, String)> {
        match self {
            Self::Invalid(invalid) => {
                vec![("field", invalid.field.clone()), ("value", invalid.value.clone())]
            }
            Self::NotFound { kind, reference } => {
                vec![("kind", kind.clone()), ("reference", reference.clone())]
            }
            Self::AlreadyExists { field, value, holder } => {
                vec![("field", field.clone()), ("value", value.clone()), ("holder", holder.clone())]
            }
            Self::IllegalTransition { node, state, verb, allowed } => vec![
                ("node", node.clone()),
                ("state", state.to_string()),
                ("verb", verb.clone()),
                ("allowed", joined(allowed)),
            ],
            Self::VersionConflict { node, expected, current } => vec![
                ("node", node.clone()),
                ("expected", expected.to_string()),
                ("current", current.to_string()),
            ],
            Self::InMaintenance { node, reason, verb }
            | Self::Protected { node, reason, verb }
            | Self::Retired { node, reason, verb } => {
                vec![("node", node.clone()), ("reason", reason.clone()), ("verb", verb.clone())]
            }
            Self::Busy { node, work, verb } => {
                vec![("node", node.clone()), ("work", work.clone()), ("verb", verb.clone())]
            }
            Self::CommandIdReused { command_id } | Self::OutcomeForgotten { command_id } => {
                vec![("command_id", command_id.to_string())]
            }
            Self::NoConductor { group, driver, known } => vec![
                ("conductor_group", group.clone()),
                ("driver", driver.clone()),
                ("known", joined(known)),
            ],
            Self::NoSuccessor { conductor, nodes, group, driver } => vec![
                ("conductor", conductor.to_string()),
                ("nodes", nodes.to_string()),
                ("conductor_group", group.clone()),
                ("driver", driver.clone()),
            ],
            Self::StaleEpoch { given, held } => {
                vec![("given", given.to_string()), ("held", held.to_string())]
            }
            Self::NotOwner { conductor, owner } => {
                vec![("conductor", conductor.to_string()), ("owner", owner.clone())]
            }
            Self::StillClaimed { conductor, holder } => {
                vec![("conductor", conductor.to_string()), ("holder", holder.to_string())]
            }
            Self::NotRegistered { conductor } => vec![("conductor", conductor.to_string())],
            Self::StepNotInProgress { plan, index } => {
                vec![("plan", plan.to_string()), ("index", index.to_string())]
            }
            Self::RolloutNotRunning { rollout, state, verb } => {
                vec![("rollout", rollout.clone()), ("state", state.clone()), ("verb", verb.clone())]
            }
            Self::NotChecking { node, rollout, stage } => {
                vec![("node", node.clone()), ("rollout", rollout.clone()), ("state", stage.clone())]
            }
            Self::AgentNotExpected { node, state } => {
                vec![("node", node.clone()), ("state", state.to_string())]
            }
            Self::AgentAlreadyBound { node } => vec![("node", node.clone())],
            Self::AlreadyInitialised { revision } => vec![("revision", revision.to_string())],
            Self::TimedOut { operation, limit } => vec![
                ("operation", operation.clone()),
                ("limit_milliseconds", limit.as_millis().to_string()),
            ],
            Self::NoConductorOnline { node }
            | Self::SessionNotAdmitted { node }
            | Self::ConsoleClosed { node, .. } => vec![("node", node.clone())],
            Self::ConsoleInUse { node, holder, .. } => {
                vec![("node", node.clone()), ("holder", holder.clone())]
            }
            Self::ConductorUnreachable { address, .. } => vec![("address", address.clone())],
            Self::NoImageCache { configured, .. } => vec![("configured", configured.to_string())],
            Self::MemberNotFound { id, .. } => vec![("member", id.to_string())],
            Self::MemberTaken { holder, address, .. } => {
                vec![("member", holder.to_string()), ("address", address.clone())]
            }
            Self::MemberNotReady { id, lag, .. } => {
                let lag = lag.map(|lag| ("lag", lag.to_string()));
                std::iter::once(("member", id.to_string())).chain(lag).collect()
            }
            Self::QuorumAtRisk { up, down, .. } => {
                vec![("up", joined(up)), ("down", joined(down))]
            }
            Self::Unauthenticated { what, .. } => vec![("call", what.clone())],
            Self::PermissionDenied { who, what, project, .. } => {
                let project = project.clone().map(|it| ("project", it));
                [("caller", who.clone()), ("call", what.clone())]
                    .into_iter()
                    .chain(project)
                    .collect()
            }
            Self::RateLimited { who, what, .. } => {
                vec![("caller", who.clone()), ("call", what.clone())]
            }
            Self::EventsDropped { first, .. } => vec![("first_revision", first.to_string())],
            Self::Relayed { fields, .. } => {
                fields.iter().map(|it| (it.0.as_str(), it.1.clone())).collect()
            }
            Self::ChangeUnfinished { .. }
            | Self::Upgrading { .. }
            | Self::NoLeader
            | Self::Stopping
            | Self::Stored { .. } => Vec::new(),
        }
    }
}

fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
