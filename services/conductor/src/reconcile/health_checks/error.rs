//! The ways in which one health check fails.

use std::io;

#[derive(Debug, thiserror::Error)]
pub(super) enum Unhealthy {
    #[error("no `rollout report` has arrived")]
    NoReport,
    #[error("{url} cannot be requested: {error}")]
    NoClient { url: String, error: String },
    #[error("{url} answers {status}")]
    Status { url: String, status: reqwest::StatusCode },
    #[error("{url} does not answer: {cause}")]
    Unreachable { url: String, cause: String },
    #[error(
        "conductor {conductor} has no health commands: its configuration has no [health_checks]"
    )]
    NoCommands { conductor: String },
    #[error("the node was deleted")]
    Deleted,
    #[error("health command `{name}` cannot be run: {error}")]
    Spawn { name: String, error: io::Error },
    #[error("health command `{name}` cannot be waited for: {error}")]
    Wait { name: String, error: String },
    #[error("health command `{name}` {how}{said}")]
    Failed { name: String, how: String, said: String },
}
