//! Config drives, read back by this crate and by other programs.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cloud_init;
mod oracle;
mod round_trip;
