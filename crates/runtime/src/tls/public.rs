//! Trust in servers outside the cluster: the system's authorities, and those of a file.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_platform_verifier::Verifier;

use super::provider;
use super::trust::signatures_by_ring;

/// Also accepts a trusted certificate as the server's own, as OpenSSL does. `openssl req -x509`
/// marks its output as an authority, and by default names the host only in the common name.
#[derive(Debug)]
struct Public {
    chains: Verifier,
    listed: Vec<CertificateDer<'static>>,
}

/// A verifier that trusts the system's certificates, and those in `pem`.
///
/// # Errors
/// If `pem` is malformed, or there is no certificate at all.
pub fn public_verifier(pem: &[u8]) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let listed = super::pem::certificates(pem);
    let listed = listed
        .ok()
        .filter(|listed| !listed.is_empty() || pem.trim_ascii().is_empty())
        .ok_or_else(|| Error::General("it has no valid certificate in PEM format".to_owned()))?;
    let chains = Verifier::new_with_extra_roots(listed.clone(), provider().into())?;
    Ok(Arc::new(Public { chains, listed }))
}

/// TLS for a client that trusts the system's certificates. They are read once, because that is slow.
///
/// # Errors
/// If the system has no certificate.
pub fn trusting_system() -> Result<ClientConfig, Error> {
    static VERIFIER: OnceLock<Result<Arc<dyn ServerCertVerifier>, Error>> = OnceLock::new();
    client_with(VERIFIER.get_or_init(|| public_verifier(b"")).clone()?)
}

/// TLS for a client without a certificate.
///
/// # Errors
/// If the cryptography provider supports no TLS version.
pub fn client_with(verifier: Arc<dyn ServerCertVerifier>) -> Result<ClientConfig, Error> {
    Ok(ClientConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Whether a request failed because of the server's certificate.
#[must_use]
pub fn is_certificate_error(error: &(dyn std::error::Error + 'static)) -> bool {
    // The TLS error is inside an I/O error that does not give it as its source.
    crate::chain(error).contains("invalid peer certificate")
}

impl ServerCertVerifier for Public {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.chains.verify_server_cert(certificate, intermediates, name, ocsp, now);
        // webpki checks the validity period before either of these.
        let refusal = match &verdict {
            Err(Error::InvalidCertificate(CertificateError::Other(other)))
                if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
            {
                CertificateError::UnknownIssuer.into()
            }
            Err(
                error @ Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                    ..
                }),
            ) => error.clone(),
            _ => return verdict,
        };
        let has = |all: &[CertificateDer<'_>]| all.iter().any(|it| it[..] == certificate[..]);
        if !has(&self.listed) && !has(&rustls_native_certs::load_native_certs().certs) {
            return Err(refusal);
        }
        if !has_common_name(certificate, &name.to_str()) {
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures_by_ring!();
}

fn has_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(parsed) = webpki::EndEntityCert::try_from(certificate) else { return false };
    // In DER: the identifier 2.5.4.3, the type of the string, its length, and its bytes.
    parsed.subject().windows(7 + name.len()).any(|bytes| {
        bytes.starts_with(&[0x06, 0x03, 0x55, 0x04, 0x03])
            && usize::from(bytes[6]) == name.len()
            && bytes[7..].eq_ignore_ascii_case(name.as_bytes())
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use super::*;

    fn self_signed(options: &str) -> Vec<u8> {
        let fixed = "req -x509 -newkey ed25519 -nodes -keyout /dev/null -days 1";
        let output =
            Command::new("openssl").args(fixed.split(' ')).args(options.split(' ')).output();
        output.unwrap().stdout
    }

    #[test]
    fn a_self_signed_certificate_must_be_listed_current_and_for_the_host() {
        for options in
            ["-subj /CN=images.test", "-subj /CN=x -addext subjectAltName=DNS:images.test"]
        {
            let pem = self_signed(options);
            let verifier = public_verifier(&pem).unwrap();
            let accepts = |pem: &[u8], name: &str, days: u64| {
                let at = Duration::from_secs(UnixTime::now().as_secs() + days * 86_400);
                let shown = crate::tls::pem::certificates(pem).unwrap().remove(0);
                let name = name.try_into().unwrap();
                verifier
                    .verify_server_cert(&shown, &[], &name, &[], UnixTime::since_unix_epoch(at))
                    .is_ok()
            };
            assert!(accepts(&pem, "images.test", 0), "{options}");
            assert!(!accepts(&pem, "images", 0), "{options}");
            assert!(!accepts(&pem, "images.test", 2), "{options}");
            assert!(!accepts(&self_signed(options), "images.test", 0), "{options}");
        }
    }
}
