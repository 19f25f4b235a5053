//! An authority that signs with ECDSA on P-256, which every TLS library supports.

use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use bessemer_access::{Identity, Role};
use bessemer_runtime::tls::Fingerprint;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, SerialNumber,
};
use sha2::{Digest, Sha256};

use super::{CA_FILE, CA_KEY_FILE, Certificate};
use crate::Error;

/// The start of the authority's name. A digest of its key follows.
const AUTHORITY_NAME: &str = "Bessemer authority";
const NAME_DIGITS: usize = 16;

/// A certificate is backdated by this much, because clocks differ.
const BACKDATING: Duration = Duration::from_secs(300);

/// More than any error from a hardware clock in the wrong time zone.
const SITE_BACKDATING: Duration = Duration::from_hours(24);
const SITE_VALIDITY: Duration = Duration::from_hours(3650 * 24);

#[derive(Debug)]
pub struct Authority {
    certificate: Certificate,
    key: KeyPair,
}

/// A new certificate with its key.
#[expect(missing_debug_implementations, reason = "it holds a private key")]
pub struct Issued {
    /// Ends with the authority's certificate, for machines that know only its fingerprint.
    pub chain_pem: String,
    pub key_pem: String,
}

fn from_now(valid_for: Duration) -> Range<SystemTime> {
    let now = SystemTime::now();
    now - BACKDATING..now + valid_for
}

fn params(validity: &Range<SystemTime>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = validity.start.into();
    params.not_after = validity.end.into();
    params.serial_number = Some(SerialNumber::from_slice(&bessemer_random::bytes::<16>()));
    params.distinguished_name = rcgen::DistinguishedName::new();
    params
}

fn authority_params(key: &KeyPair, validity: &Range<SystemTime>) -> CertificateParams {
    let mut params = params(validity);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, common_name(key));
    params
}

fn common_name(key: &KeyPair) -> String {
    let digest = hex::encode(Sha256::digest(key.public_key_raw()));
    format!("{AUTHORITY_NAME} {}", &digest[..NAME_DIGITS])
}

impl Authority {
    pub fn make(valid_for: Duration) -> Result<Self, Error> {
        Self::make_for(&from_now(valid_for))
    }

    pub(crate) fn for_site() -> Result<Self, Error> {
        let now = bessemer_runtime::clock::now();
        Self::make_for(&(now - SITE_BACKDATING..now + SITE_VALIDITY))
    }

    pub(crate) fn make_for(validity: &Range<SystemTime>) -> Result<Self, Error> {
        let key = KeyPair::generate().map_err(Error::Signing)?;
        let signed = authority_params(&key, validity).self_signed(&key).map_err(Error::Signing)?;
        Self::read(&signed.pem(), &key.serialize_pem())
    }

    /// During a rotation, `certificates` also holds other authorities.
    pub(crate) fn read(certificates: &str, key_pem: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem(key_pem).map_err(|error| {
            Error::invalid(CA_KEY_FILE, format!("holds no usable key: {error}"))
        })?;
        let subject = format!("CN={}", common_name(&key));
        let own = Certificate::all(certificates).find(|it| it.subject == subject);
        let reason = "has no certificate that `bessemer` made for ca-key.pem";
        Ok(Self { certificate: own.ok_or_else(|| Error::invalid(CA_FILE, reason))?, key })
    }

    /// Whether this program has made the authority with this name.
    pub(crate) fn is_own_kind(name: &str) -> bool {
        name.contains(AUTHORITY_NAME)
    }

    pub(crate) fn has_issued(&self, certificate: &Certificate) -> bool {
        certificate.issuer == self.certificate.subject
    }

    pub(crate) const fn validity(&self) -> Range<SystemTime> {
        self.certificate.starts_at..self.certificate.expires_at
    }

    pub fn certificate_pem(&self) -> &str {
        &self.certificate.pem
    }

    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    pub const fn fingerprint(&self) -> Fingerprint {
        self.certificate.fingerprint
    }

    /// Issues a certificate for an identity, and for the hosts by which a service is reached.
    pub fn issue(
        &self,
        identity: &Identity,
        hosts: &[String],
        valid_for: Duration,
    ) -> Result<Issued, Error> {
        self.issue_with(identity, hosts, None, &from_now(valid_for))
    }

    /// As [`Self::issue`], with a further URI after that of the identity.
    pub(crate) fn issue_with(
        &self,
        identity: &Identity,
        hosts: &[String],
        uri: Option<&str>,
        validity: &Range<SystemTime>,
    ) -> Result<Issued, Error> {
        let key = KeyPair::generate().map_err(Error::Signing)?;
        let mut params = params(validity);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(identity.role, Role::Member | Role::Conductor | Role::ImageCache) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.distinguished_name.push(DnType::CommonName, identity.actor());
        let name = |text: &str| {
            let refused = |error: rcgen::Error| {
                Error::invalid(format!("`{text}`"), format!("is not a valid name: {error}"))
            };
            text.try_into().map_err(refused)
        };
        params.subject_alt_names.push(SanType::URI(name(&identity.uri())?));
        params.subject_alt_names.extend(uri.map(name).transpose()?.map(SanType::URI));
        for host in hosts {
            params.subject_alt_names.push(match host.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(name(host)?),
            });
        }
        let issuer = Issuer::new(authority_params(&self.key, validity), &self.key);
        let certificate = params.signed_by(&key, &issuer).map_err(Error::Signing)?;
        Ok(Issued {
            chain_pem: format!("{}{}", certificate.pem(), self.certificate.pem),
            key_pem: key.serialize_pem(),
        })
    }
}
