//! Trust in individual certificates. BMCs and third-party agents use self-signed certificates,
//! which often are marked as a CA or lack the host's name. Chain validation rejects them, but the
//! key of that exact certificate still authenticates the peer.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use super::{Fingerprint, provider};

/// The usual check of a handshake parses the certificate, and refuses one of X.509 version 1.
macro_rules! signatures_by_public_key {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_with_key(message, &public_key(certificate)?, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = provider().signature_verification_algorithms;
            let key = public_key(certificate)?;
            verify_tls13_signature_with_raw_key(message, &key, signed, &algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            provider().signature_verification_algorithms.supported_schemes()
        }
    };
}

fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    const SEQUENCE: u8 = 0x30;
    // Trust anchors may have any version. Their key lacks the header of its DER sequence.
    let anchor =
        webpki::anchor_from_trusted_cert(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let content = anchor.subject_public_key_info.as_ref();
    let length = u16::try_from(content.len()).map_err(|_| CertificateError::BadEncoding)?;
    let header = match length.to_be_bytes() {
        [0, low @ ..0x80] => vec![SEQUENCE, low],
        [0, low] => vec![SEQUENCE, 0x81, low],
        [high, low] => vec![SEQUENCE, 0x82, high, low],
    };
    Ok([&header, content].concat().into())
}

/// A scheme of TLS 1.2 does not name the curve, so it can stand for several algorithms.
fn verify_tls12_with_key(
    message: &[u8],
    key: &SubjectPublicKeyInfoDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key =
        webpki::RawPublicKeyEntity::try_from(key).map_err(|_| CertificateError::BadEncoding)?;
    let schemes = provider().signature_verification_algorithms.mapping.iter();
    let mut algorithms = schemes.filter(|it| it.0 == signed.scheme).flat_map(|it| it.1);
    if algorithms.any(|it| key.verify_signature(*it, message, signed.signature()).is_ok()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Accepts a certificate that is listed, or is signed by a listed one.
#[derive(Debug)]
struct OneOfThese {
    certificates: Vec<CertificateDer<'static>>,
    as_authorities: Arc<WebPkiServerVerifier>,
}

/// A client configuration that trusts only the certificates in `pem`, and those signed by them.
///
/// # Errors
/// If `pem` has no certificate.
pub fn trusting(pem: &[u8]) -> Result<ClientConfig, Error> {
    let certificates = super::pem::certificates(pem);
    let certificates = certificates
        .ok()
        .filter(|found| !found.is_empty())
        .ok_or(Error::InvalidCertificate(CertificateError::BadEncoding))?;
    let mut roots = RootCertStore::empty();
    for certificate in &certificates {
        roots.add(certificate.clone())?;
    }
    let as_authorities =
        WebPkiServerVerifier::builder_with_provider(roots.into(), provider().into())
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
    super::client_with(Arc::new(OneOfThese { certificates, as_authorities }))
}

impl ServerCertVerifier for OneOfThese {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.certificates.iter().any(|one| one == end_entity) {
            return Ok(ServerCertVerified::assertion());
        }
        let others = &self.as_authorities;
        others.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    signatures_by_public_key!();
}

/// Accepts only the certificate with a fingerprint, whatever its names and dates.
#[derive(Debug)]
struct Pinned(Fingerprint);

/// TLS for a server whose certificate has this fingerprint.
///
/// # Errors
/// When the cryptography provider supports no TLS version.
pub fn pinning(fingerprint: Fingerprint) -> Result<ClientConfig, Error> {
    super::client_with(Arc::new(Pinned(fingerprint)))
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match Fingerprint::of(end_entity) {
            found if found == self.0 => Ok(ServerCertVerified::assertion()),
            found => Err(Error::General(format!(
                "the certificate has the fingerprint sha256:{found}, not the pinned one"
            ))),
        }
    }

    signatures_by_public_key!();
}
