//! The way from a requested deployment to a command, for every verb and every front end.
//!
//! | stage | module | applies to |
//! |---|---|---|
//! | complete the source from the previous deployment | [`rebuild`] | a node's rebuild |
//! | resolve names and containers, and check | [`pipeline`] | all |
//! | inherit the rest | [`rebuild`] | rebuilds |
//! | bind to the content | [`pipeline`] | orders and rollouts |
//! | find what would fail | [`preflight`] | all but adoptions |
//! | seal the config drive | [`sealing`] | all, if the site asks for it |

mod changed_source;
pub(crate) mod config_drive;
mod detect;
pub(crate) mod kept;
pub(crate) mod network_data;
pub(crate) mod pipeline;
pub(crate) mod preflight;
pub(crate) mod rebuild;
mod resolve;
pub(crate) mod sealing;
