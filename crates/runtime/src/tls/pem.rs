//! Reads PEM files in every way in which an editor saves them.

use bessemer_text::decode_lossy;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(decode_lossy(pem).as_bytes()).collect()
}

pub(super) fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(decode_lossy(pem).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_hides_no_section() {
        let saved = |label: &str| {
            format!("\u{feff}-----BEGIN {label}-----\r\nAQID\r\n-----END {label}-----\r\n")
        };
        let two = saved("CERTIFICATE").repeat(2);
        assert_eq!(
            certificates(two.as_bytes()).unwrap(),
            vec![CertificateDer::from(vec![1, 2, 3]); 2]
        );
        assert_eq!(key(saved("PRIVATE KEY").as_bytes()).unwrap().secret_der(), [1, 2, 3]);
    }
}
