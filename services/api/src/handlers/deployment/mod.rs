//! What a member adds to the core's `resolve` for a requested deployment, for every verb and every
//! front end.
//!
//! | module | job |
//! |---|---|
//! | [`facts`] | asks the image caches about the source, before `resolve` |
//! | [`config_drive`] | checks user data and keys, and finds those that will have no effect |
//! | [`kept`], `changed_source` | warn of what a rebuild repeats |
//! | [`preflight`] | finds what would fail |
//! | [`sealing`] | seals the config drive, if the site asks for it |

mod changed_source;
pub(crate) mod config_drive;
pub(crate) mod facts;
pub(crate) mod kept;
pub(crate) mod preflight;
pub(crate) mod sealing;
