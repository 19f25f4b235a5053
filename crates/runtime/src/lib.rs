//! Code that all Bessemer binaries share: configuration, telemetry, TLS, monitoring and shutdown.
//! It has no domain logic.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod backoff;
pub mod clock;
pub mod codec;
pub mod config;
pub mod contacts;
pub mod deadline;
pub mod disk;
pub mod monitor;
#[cfg(feature = "http-client")]
pub mod private_file;
pub mod proxy;
pub mod server;
mod shutdown;
pub mod site_files;
pub mod telemetry;
pub mod tls;
pub mod trace;

use std::error::Error;
use std::iter::successors;

pub use backoff::Backoff;
pub use bessemer_text as text;
pub use bessemer_text::without_value;
pub use shutdown::on_signal;

/// An error with its causes, in one line.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    let causes = successors(Some(error), |&error| error.source());
    text::mark_empty(&causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}

/// Makes ring the process's TLS provider. Call first thing in `main`: clients panic without one, even for plain http.
pub fn install_tls_provider() {
    // Fails only if a provider is already installed.
    tls::provider().install_default().ok();
}

/// The builder of every HTTP client.
///
/// Proxy environment variables are ignored: most peers are BMCs and machines that a proxy cannot
/// reach, and requests carry their credentials. A caller with a proxy setting applies a
/// [`proxy::Proxy`].
#[cfg(feature = "http-client")]
pub fn http_client() -> reqwest::ClientBuilder {
    install_tls_provider();
    reqwest::Client::builder().no_proxy()
}
