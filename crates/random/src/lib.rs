//! The source of all tokens, keys, salts and nonces.
//!
//! This crate is internal, and may change in any release.

use ring::rand::{SecureRandom, SystemRandom};

/// `N` bytes from the operating system's random source.
///
/// # Panics
/// If the system has no such source. Neither TLS nor a command id works then.
#[must_use]
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system's random source has failed");
    bytes
}

/// [`bytes`] as `2 * N` hexadecimal digits.
#[must_use]
pub fn hex<const N: usize>() -> String {
    hex::encode(bytes::<N>())
}
