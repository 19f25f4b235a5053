//! Caches validated tokens, to avoid a call to Keystone for every request.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::TokenInfo;

/// The cache's capacity.
const TOKENS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct TokenCache {
    /// Keyed by salted digest, so that no token can be recovered from the cache.
    known: Mutex<HashMap<[u8; 32], CacheEntry>>,
    salt: [u8; 16],
    longest: Duration,
}

#[derive(Debug)]
struct CacheEntry {
    token_info: TokenInfo,
    /// The token's expiry, if earlier than `until`.
    good_until: Instant,
    until: Instant,
}

impl TokenCache {
    /// `longest` is the maximum lifetime of an entry.
    pub(super) fn new(longest: Duration) -> Self {
        Self { known: Mutex::default(), salt: bessemer_random::bytes(), longest }
    }

    /// The token's cached result, if it is still valid.
    pub(super) fn of(&self, token: &str, allow_expired: bool, now: Instant) -> Option<TokenInfo> {
        let known = self.known.lock();
        let found = known.get(&self.digest(token))?;
        let until = if allow_expired { found.until } else { found.good_until };
        (now < until).then(|| found.token_info.clone())
    }

    /// Caches the result for a token that expires in `good_for`.
    pub(super) fn keep(
        &self,
        token: &str,
        token_info: TokenInfo,
        good_for: Duration,
        now: Instant,
    ) {
        let mut known = self.known.lock();
        if known.len() >= TOKENS_MAX {
            known.retain(|_, known| now < known.until);
        }
        // Clearing the cache avoids searching for an entry to evict at every insertion.
        if known.len() >= TOKENS_MAX {
            known.clear();
        }
        let (good_until, until) = (now + good_for.min(self.longest), now + self.longest);
        known.insert(self.digest(token), CacheEntry { token_info, good_until, until });
    }

    fn digest(&self, token: &str) -> [u8; 32] {
        Sha256::new().chain_update(self.salt).chain_update(token).finalize().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn token_info(name: &str) -> TokenInfo {
        TokenInfo { who: Err(name.to_owned()), is_service: false }
    }

    #[test]
    fn expires_cached_tokens() {
        let (remembered, now) = (TokenCache::new(10 * SECOND), Instant::now());
        remembered.keep("short", token_info("a"), 3 * SECOND, now);
        remembered.keep("long", token_info("b"), 1000 * SECOND, now);
        let of = |token, allow_expired, seconds: u32| {
            let found = remembered.of(token, allow_expired, now + seconds * SECOND);
            found.map(|token_info| token_info.who.unwrap_err())
        };
        assert_eq!(of("short", false, 2).as_deref(), Some("a"));
        assert_eq!(of("short", false, 3), None);
        assert_eq!(of("short", true, 9).as_deref(), Some("a"), "a service calls for them");
        assert_eq!(of("short", true, 10), None);
        assert_eq!(of("long", false, 9).as_deref(), Some("b"));
        assert_eq!(of("long", false, 10), None);
        assert_eq!(of("other", true, 0), None);
    }

    #[test]
    fn bounds_cache_size() {
        let (remembered, now) = (TokenCache::new(10 * SECOND), Instant::now());
        for number in 0..TOKENS_MAX + 5 {
            remembered.keep(&number.to_string(), token_info("a"), SECOND, now);
        }
        assert_eq!(remembered.known.lock().len(), 5);
        assert!(remembered.of(&(TOKENS_MAX + 4).to_string(), false, now).is_some());
    }
}
