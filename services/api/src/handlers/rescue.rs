//! Hashes rescue passwords before they are stored.

use bessemer_domain::{Invalid, RequestError};
use sha_crypt::{Algorithm, Params, PasswordHasher, ShaCrypt};

/// Rounds of SHA-512 crypt: four times the default of crypt(3), about ten milliseconds.
const ROUNDS: u32 = 20_000;

/// Encodes to the 16 Base64 characters of salt that crypt(3) takes.
const SALT_BYTES: usize = 12;

/// Longer than any password that is typed.
const PASSWORD_BYTES_MAX: usize = 255;

/// Hashes the password in the SHA-512 format of crypt(3).
pub(crate) async fn hash(password: String) -> Result<String, RequestError> {
    // The value is left out of errors: it is the password.
    let refuse = |reason: &str| Err(Invalid::new("rescue_password", "", reason).into());
    if password.trim().is_empty() {
        return refuse("is required: the password of user `rescue`");
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return refuse("is longer than 255 bytes");
    }
    if password.contains(['\0', '\n', '\r']) {
        return refuse("holds a line break or a zero byte, which cannot be typed");
    }
    let hashed = tokio::task::spawn_blocking(move || {
        let params = Params::new(ROUNDS).expect("the number of rounds is valid");
        let random = bessemer_random::bytes::<SALT_BYTES>();
        let hasher = ShaCrypt::new(Algorithm::Sha512Crypt, params);
        let hash = hasher.hash_password_with_salt(password.as_bytes(), &random);
        hash.expect("the salt is valid").to_string()
    });
    Ok(hashed.await.expect("the hashing task completes"))
}

#[cfg(test)]
mod tests {
    use sha_crypt::{PasswordHash, PasswordVerifier};

    use super::*;

    #[tokio::test]
    async fn hashes_password_with_fresh_salt() {
        let first = hash("correct horse".to_owned()).await.unwrap();
        let second = hash("correct horse".to_owned()).await.unwrap();
        assert_ne!(first, second);
        assert!(first.starts_with("$6$rounds=20000$"), "{first}");
        let read = PasswordHash::new(&first).unwrap();
        ShaCrypt::default().verify_password(b"correct horse", &read).unwrap();
        ShaCrypt::default().verify_password(b"correct house", &read).unwrap_err();
    }

    #[tokio::test]
    async fn rejects_invalid_password_without_echoing_it() {
        for password in ["", "  ", "a\nb", &"x".repeat(256)] {
            let error = hash(password.to_owned()).await.unwrap_err().to_string();
            assert!(
                error.starts_with("rescue_password ") && !error.starts_with("rescue_password `"),
                "{error}"
            );
        }
    }
}
