//! Reads certificates.

use std::net::IpAddr;
use std::time::SystemTime;

use bessemer_runtime::tls::Fingerprint;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

/// The parts of a certificate that a renewal needs.
#[derive(Debug)]
pub struct Certificate {
    pub pem: String,
    pub fingerprint: Fingerprint,
    public_key: Vec<u8>,
    pub subject: String,
    pub issuer: String,
    pub starts_at: SystemTime,
    pub expires_at: SystemTime,
    /// Its DNS names and IP addresses.
    pub hosts: Vec<String>,
    pub uris: Vec<String>,
}

impl Certificate {
    /// The valid certificates in a PEM text, in order.
    pub fn all(text: &str) -> impl Iterator<Item = Self> {
        text.split_inclusive("-----END CERTIFICATE-----").filter_map(|it| Self::parse(it.trim()))
    }

    pub(crate) fn has_key(&self, key_pem: &str) -> bool {
        rcgen::KeyPair::from_pem(key_pem).is_ok_and(|key| key.public_key_raw() == self.public_key)
    }

    fn parse(text: &str) -> Option<Self> {
        let pem = Pem::iter_from_buffer(text.as_bytes()).next()?.ok()?;
        let parsed = pem.parse_x509().ok()?;
        let mut certificate = Self {
            pem: format!("{text}\n"),
            fingerprint: Fingerprint::of(&pem.contents),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
            starts_at: parsed.validity().not_before.to_datetime().into(),
            expires_at: parsed.validity().not_after.to_datetime().into(),
            hosts: Vec::new(),
            uris: Vec::new(),
        };
        for name in
            parsed.subject_alternative_name().ok()?.iter().flat_map(|it| &it.value.general_names)
        {
            match name {
                GeneralName::URI(uri) => certificate.uris.push((*uri).to_owned()),
                GeneralName::DNSName(name) => certificate.hosts.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => {
                    let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                    let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                    certificate.hosts.push(address.ok()?.to_string());
                }
                _ => {}
            }
        }
        Some(certificate)
    }
}
