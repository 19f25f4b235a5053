//! Programs that were written against a release still compile and run.

mod mock_server;

/// Uses the whole API of this crate and of the proto crate. Compiling it is the test.
#[allow(unused, deprecated, clippy::all, reason = "generated and frozen")]
mod release_a985217 {
    include!("../../../../tests/compat/frozen/a985217/api.rs");
}

/// The same for release 0.2.0.
#[allow(unused, deprecated, clippy::all, reason = "generated and frozen")]
mod release_93a28b3b {
    include!("../../../../tests/compat/frozen/93a28b3b/api.rs");
}

/// The same for release 0.3.0.
#[allow(unused, deprecated, clippy::all, reason = "generated and frozen")]
mod release_37c133d1 {
    include!("../../../../tests/compat/frozen/37c133d1/api.rs");
}
