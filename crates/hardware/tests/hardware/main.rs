//! Hardware types against simulated and third-party BMCs.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod conformance;
mod redfish;
