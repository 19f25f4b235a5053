//! The way from a requested deployment to a command, for every verb and every front end.
//!
//! | stage | module | applies to |
//! |---|---|---|
//! | complete the source from the previous deployment | [`rebuild`] | a node's rebuild |
//! | resolve names and containers, and check | [`pipeline`] | all |
//! | inherit the rest | [`rebuild`] | rebuilds |
//! | bind to the content | [`pipeline`] | orders and rollouts |
//! | find what would fail | [`preflight`] | all but adoptions |

mod changed_source;
pub(crate) mod config_drive;
mod detect;
pub(crate) mod kept;
pub(crate) mod pipeline;
pub(crate) mod preflight;
pub(crate) mod rebuild;
mod resolve;
