//! The keys whose values are secrets.

const WORDS: [&str; 6] = ["password", "passwd", "secret", "token", "key", "credential"];

/// Whether the value under this key of `driver_info`, `instance_info` or a step's arguments is a
/// secret.
#[must_use]
pub fn is_secret_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    WORDS.iter().any(|word| key.contains(word))
}
