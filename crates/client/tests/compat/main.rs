//! Programs that were written against a release still compile and run.

mod mock_server;

/// Uses the whole API of this crate and of the proto crate. Compiling it is the test.
#[allow(unused, deprecated, clippy::all, reason = "generated and frozen")]
mod release_a985217 {
    include!("../../../../tests/compat/frozen/a985217/api.rs");
}
