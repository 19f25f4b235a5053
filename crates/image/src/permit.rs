//! Signed, expiring permits to read an image from a cache.
//!
//! A permit is part of an image's URL. It holds a deployment, an expiry time, and a keyed BLAKE3 of
//! both and the image id. Conductors sign and caches verify with a shared secret. Every read thus
//! requires a deployment and is attributed to it, and a permit is valid for one image only.

use std::fmt;

use uuid::Uuid;

use crate::pack::ManifestDigest;

/// Shortest secret, in bytes: as long as the key that is derived from it.
pub const SECRET_BYTES_MIN: usize = 32;

/// The key derivation context. Part of the format.
const PURPOSE: &str = "Bessemer 2026-11 permit to read an image";

/// The URL path prefixes without and with a permit.
const PLAIN: &str = "/v1/images/";
const PERMITTED: &str = "/v1/permits/";

/// Signs and checks permits.
#[derive(Clone)]
pub struct PermitKey([u8; 32]);

impl PermitKey {
    /// Derives a key from a secret.
    ///
    /// # Errors
    ///
    /// When the secret is shorter than [`SECRET_BYTES_MIN`].
    pub fn derive(secret: &[u8]) -> Result<Self, WeakSecret> {
        match secret.len() {
            SECRET_BYTES_MIN.. => Ok(Self(blake3::derive_key(PURPOSE, secret))),
            secret_bytes => Err(WeakSecret { secret_bytes }),
        }
    }
}

impl fmt::Debug for PermitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PermitKey")
    }
}

/// The secret is too short.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error("a secret of {secret_bytes} bytes is too short, the minimum is {SECRET_BYTES_MIN}")]
pub struct WeakSecret {
    pub secret_bytes: usize,
}

/// Permission to read one image.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Permit {
    pub deployment: Uuid,
    /// The expiry time, in seconds since the Unix epoch.
    pub expires_unix_seconds: u64,
}

/// An error from verifying a permit.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub enum PermitRefused {
    #[error("it is not a signed URL")]
    Malformed,
    /// It was not signed with any of the keys, or not for this image.
    #[error("its signature is invalid")]
    Signature,
    #[error("it expired {seconds} s ago")]
    Expired {
        /// The time since expiry.
        seconds: u64,
    },
}

impl Permit {
    /// Signs the permit and encodes it as `DEPLOYMENT.EXPIRY.SIGNATURE`.
    pub fn sign(&self, image: ManifestDigest, key: &PermitKey) -> String {
        let signature = self.signature(image, key).to_hex();
        format!("{}.{}.{signature}", self.deployment.simple(), self.expires_unix_seconds)
    }

    /// Reads a permit for an image that was signed with one of the keys.
    ///
    /// # Errors
    ///
    /// When it is malformed, is not signed for this image, or has expired at `now_unix_seconds`.
    pub fn check(
        text: &str,
        image: ManifestDigest,
        keys: &[PermitKey],
        now_unix_seconds: u64,
    ) -> Result<Self, PermitRefused> {
        let mut parts = text.split('.');
        let mut part = || parts.next().ok_or(PermitRefused::Malformed);
        let (deployment, expiry, signature) = (part()?, part()?, part()?);
        let deployment = Uuid::try_parse(deployment).map_err(|_| PermitRefused::Malformed)?;
        let expires_unix_seconds = expiry.parse().map_err(|_| PermitRefused::Malformed)?;
        let signature = blake3::Hash::from_hex(signature).map_err(|_| PermitRefused::Malformed)?;
        let permit = Self { deployment, expires_unix_seconds };
        // `Hash` compares in constant time.
        if !keys.iter().any(|key| permit.signature(image, key) == signature) {
            return Err(PermitRefused::Signature);
        }
        match now_unix_seconds.checked_sub(expires_unix_seconds) {
            None => Ok(permit),
            Some(seconds) => Err(PermitRefused::Expired { seconds }),
        }
    }

    fn signature(&self, image: ManifestDigest, key: &PermitKey) -> blake3::Hash {
        let mut signed = [0; 56];
        signed[..32].copy_from_slice(image.as_bytes());
        signed[32..48].copy_from_slice(self.deployment.as_bytes());
        signed[48..].copy_from_slice(&self.expires_unix_seconds.to_be_bytes());
        blake3::keyed_hash(&key.0, &signed)
    }

    /// Inserts the permit into an image's URL. Returns `None` for any other URL.
    pub fn sign_url(&self, url: &str, key: &PermitKey) -> Option<String> {
        let (base, id) = url.rsplit_once(PLAIN)?;
        let permit = self.sign(id.parse().ok()?, key);
        Some(format!("{base}{PERMITTED}{permit}/images/{id}"))
    }
}

/// Redacts credentials from the URLs in `text`: permits, and query strings, which carry the
/// signatures of object stores.
#[must_use]
pub fn masked(text: &str) -> String {
    without_permits(text).split_inclusive(char::is_whitespace).map(without_query).collect()
}

fn without_permits(text: &str) -> String {
    let mut parts = text.split(PERMITTED);
    let before = parts.next().unwrap_or_default().to_owned();
    parts.fold(before, |shown, part| {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_hexdigit() || it == '.');
        shown + PERMITTED + "******" + rest
    })
}

/// `word` may be a URL surrounded by punctuation.
fn without_query(word: &str) -> String {
    match word.split_once('?') {
        Some((place, query)) if place.contains("://") => {
            let secret = query.trim_end_matches(|it: char| !it.is_alphanumeric());
            format!("{place}?******{}", &query[secret.len()..])
        }
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> PermitKey {
        PermitKey::derive(&[byte; SECRET_BYTES_MIN]).unwrap()
    }

    #[test]
    fn check_validates_image_expiry_and_key() {
        let image = ManifestDigest::of(b"image");
        let permit = Permit { deployment: Uuid::from_u128(7), expires_unix_seconds: 1000 };
        let text = permit.sign(image, &key(1));
        let check =
            |text: &str, image, keys: &[PermitKey], now| Permit::check(text, image, keys, now);
        assert_eq!(check(&text, image, &[key(1)], 999), Ok(permit));
        // During key rotation.
        assert_eq!(check(&text, image, &[key(2), key(1)], 999), Ok(permit));
        assert_eq!(
            check(&text, image, &[key(1)], 1005),
            Err(PermitRefused::Expired { seconds: 5 })
        );

        let forged = Err(PermitRefused::Signature);
        assert_eq!(check(&text, ManifestDigest::of(b"other"), &[key(1)], 0), forged);
        assert_eq!(check(&text, image, &[key(2)], 0), forged);
        assert_eq!(check(&text, image, &[], 0), forged);
        assert_eq!(check(&text.replace(".1000.", ".2000."), image, &[key(1)], 0), forged);
        let other = Permit { deployment: Uuid::from_u128(8), ..permit };
        let stolen = text.replace(
            &permit.deployment.simple().to_string(),
            &other.deployment.simple().to_string(),
        );
        assert_eq!(check(&stolen, image, &[key(1)], 0), forged);
        for malformed in ["", "..", &text[1..], &text[..text.len() - 1], "x.1.y"] {
            let refused = check(malformed, image, &[key(1)], 0);
            assert_eq!(refused, Err(PermitRefused::Malformed), "{malformed}");
        }
    }

    #[test]
    fn signs_only_image_urls() {
        let id = ManifestDigest::of(b"image");
        let permit = Permit { deployment: Uuid::from_u128(7), expires_unix_seconds: 1000 };
        let signed = permit.sign_url(&format!("http://c:1/x/v1/images/{id}"), &key(1)).unwrap();
        let expected = permit.sign(id, &key(1));
        assert_eq!(signed, format!("http://c:1/x/v1/permits/{expected}/images/{id}"));
        let told = masked(&format!("no answer from {signed} nor {signed}/pack"));
        let shown = format!("http://c:1/x/v1/permits/******/images/{id}");
        assert_eq!(told, format!("no answer from {shown} nor {shown}/pack"));
        let told = masked("why? source `https://s3/b/i?X-Amz-Date=1&X-Amz-Signature=ab12`: 403");
        assert_eq!(told, "why? source `https://s3/b/i?******`: 403");
        assert_eq!(permit.sign_url("http://c/v1/images/x", &key(1)), None);
        assert_eq!(permit.sign_url("http://c/disk.img", &key(1)), None);
    }

    #[test]
    fn rejects_short_key() {
        assert_eq!(PermitKey::derive(b"secret").unwrap_err(), WeakSecret { secret_bytes: 6 });
    }
}
