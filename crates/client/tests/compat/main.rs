//! Programs that were written against a release still compile and run.

mod mock_server;

/// Uses the whole API that this crate and the proto crate had in 0.4.0. Compiling it is the test.
#[allow(unused, deprecated, clippy::all, reason = "generated and frozen")]
mod last_release {
    include!("../../../../tests/release/compat/frozen/2ab018ff/api.rs");
}
