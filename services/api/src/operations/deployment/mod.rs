//! The way from a requested deployment to a command, for every verb and every front end.

mod changed_source;
pub(crate) mod config_drive;
mod detect;
pub(crate) mod kept;
pub(crate) mod preflight;
pub(crate) mod rebuild;
pub(crate) mod resolve;
