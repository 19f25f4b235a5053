//! rustls certificate resolvers and verifiers that use the current files in each handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, WebPkiServerVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::files::{Files, Fingerprint};
use super::provider;

/// The handshake signature checks that the client and server verifier traits both require.
macro_rules! signatures_by_ring {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = provider().signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signed, &algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = provider().signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, &algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            provider().signature_verification_algorithms.supported_schemes()
        }
    };
}

pub(super) use signatures_by_ring;

/// A step of this host's clock must not make the cluster's certificates invalid.
fn cluster_time() -> UnixTime {
    let since = crate::clock::now().duration_since(std::time::UNIX_EPOCH);
    UnixTime::since_unix_epoch(since.unwrap_or_default())
}

/// Accepts every server.
#[derive(Debug)]
pub(super) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _own: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    signatures_by_ring!();
}

/// Our own certificate.
#[derive(Debug)]
pub(super) struct Own(pub(super) Arc<Files>);

impl ResolvesClientCert for Own {
    fn resolve(&self, _hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.now().own.clone()
    }

    fn has_certs(&self) -> bool {
        self.0.now().own.is_some()
    }
}

impl ResolvesServerCert for Own {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.now().own.clone()
    }
}

/// Verifies server certificates.
#[derive(Debug, Clone)]
pub(super) struct Servers {
    files: Arc<Files>,
    /// The fallback for servers that the cluster's CAs did not sign.
    others: Option<Arc<dyn ServerCertVerifier>>,
}

impl Servers {
    pub(super) fn of(files: Arc<Files>) -> Self {
        Self { files, others: None }
    }

    pub(super) fn beside(&self, others: Option<Arc<dyn ServerCertVerifier>>) -> Self {
        Self { files: Arc::clone(&self.files), others }
    }

    fn verify_own(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
    ) -> Result<ServerCertVerified, Error> {
        let credentials = self.files.now();
        let pinned;
        let verifier: &dyn ServerCertVerifier = match (&credentials.servers, credentials.pinned) {
            (Some(verifier), _) => verifier.as_ref(),
            (None, Some(fingerprint)) => {
                pinned = pinned_authority(fingerprint, intermediates)?;
                pinned.as_ref()
            }
            (None, None) => return Err(CertificateError::UnknownIssuer.into()),
        };
        verifier.verify_server_cert(own, intermediates, name, ocsp, cluster_time())
    }
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match (self.verify_own(own, intermediates, name, ocsp), &self.others) {
            (Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)), Some(others)) => {
                others.verify_server_cert(own, intermediates, name, ocsp, now)
            }
            (verdict, _) => verdict,
        }
    }

    signatures_by_ring!();
}

/// A verifier that trusts only the CA with this fingerprint, which must be in the server's chain.
fn pinned_authority(
    pinned: Fingerprint,
    sent: &[CertificateDer<'_>],
) -> Result<Arc<WebPkiServerVerifier>, Error> {
    let unknown = || Error::from(CertificateError::UnknownIssuer);
    let authority = sent
        .iter()
        .find(|certificate| Fingerprint::of(certificate) == pinned)
        .ok_or_else(unknown)?;
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone().into_owned())?;
    WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::new(provider()))
        .build()
        .map_err(|_| unknown())
}

/// Verifies client certificates. Clients without one connect anonymously; authorization happens
/// later.
#[derive(Debug)]
pub(super) struct Callers(pub(super) Arc<Files>);

impl ClientCertVerifier for Callers {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match &self.0.now().callers {
            Some(verifier) => verifier.verify_client_cert(own, others, cluster_time()),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    signatures_by_ring!();
}
