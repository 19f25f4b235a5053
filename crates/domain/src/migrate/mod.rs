//! Reads the snapshots and events of every release, and converts them to today's state.
//!
//! A program has only today's rules, so it cannot decide old commands again. The events record what
//! the old rules decided, and a [`Reader`] folds each of them as its own feature level did.
//!
//! | module | job |
//! |---|---|
//! | `reader` | decodes a snapshot of any level, folds events, and converts the result |
//! | `snapshot`, `command` | the forms that snapshots and commands had up to level 8 |
//! | `level_7` | the records and folds of levels 0 to 7, and their conversion to level 8 |
//! | `level_8` | the conversion to level 9 |
//! | [`log`] | matches a log with its events, and settles the commands whose events were lost |
//! | [`past`] | a node at an earlier revision |
//!
//! No other layer imports this one.

mod command;
#[cfg(test)]
mod fuzz;
mod level_7;
mod level_8;
pub mod log;
pub mod past;
mod reader;
mod snapshot;

pub use self::reader::Reader;
