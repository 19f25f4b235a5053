//! The cryptography and the protocol version of TLS connections.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::TLS13;
use rustls::{ConfigBuilder, ConfigSide, WantsVerifier, WantsVersions};

/// The provider of every TLS connection. It has no post-quantum key exchange.
#[must_use]
#[expect(deprecated, reason = "ring also seals secrets, and one such library is enough to ship")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Starts a client's or a server's configuration that allows only TLS 1.3.
pub(super) fn tls_1_3<Side: ConfigSide>(
    builder: fn(Arc<CryptoProvider>) -> ConfigBuilder<Side, WantsVersions>,
) -> ConfigBuilder<Side, WantsVerifier> {
    builder(provider().into()).with_protocol_versions(&[&TLS13]).expect("ring supports TLS 1.3")
}
