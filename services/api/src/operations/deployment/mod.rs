//! The way from a requested deployment to a command, for every verb and every front end.

mod config_drive;
mod preflight;
pub(crate) mod rebuild;
pub(crate) mod resolve;
