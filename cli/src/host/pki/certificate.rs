//! Reads certificates.

use std::net::IpAddr;
use std::time::SystemTime;

use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

/// The parts of a certificate that a renewal needs.
pub(crate) struct Certificate {
    pub(crate) pem: String,
    pub(crate) subject: String,
    pub(crate) issuer: String,
    pub(crate) expires_at: SystemTime,
    /// Its DNS names and IP addresses.
    pub(crate) hosts: Vec<String>,
    pub(crate) uris: Vec<String>,
}

impl Certificate {
    /// The valid certificates in a PEM text, in order.
    pub(crate) fn all(text: &str) -> impl Iterator<Item = Self> {
        text.split_inclusive("-----END CERTIFICATE-----").filter_map(|it| Self::parse(it.trim()))
    }

    fn parse(text: &str) -> Option<Self> {
        let pem = Pem::iter_from_buffer(text.as_bytes()).next()?.ok()?;
        let parsed = pem.parse_x509().ok()?;
        let mut certificate = Self {
            pem: format!("{text}\n"),
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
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
