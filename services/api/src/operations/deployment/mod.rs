//! The way from a requested deployment to a command, for every verb and every front end.

mod config_drive;
pub(crate) mod preflight;
pub(crate) mod rebuild;
pub(crate) mod resolve;
