//! What Keystone said of tokens, kept for a while, so that it is not asked at every request.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::Standing;

/// Most tokens that are remembered.
const TOKENS_MAX: usize = 10_000;

/// What Keystone said of tokens.
#[derive(Debug)]
pub(super) struct Remembered {
    /// By salted digests: nobody can take a token out of this.
    known: Mutex<HashMap<[u8; 32], Known>>,
    salt: [u8; 16],
    longest: Duration,
}

#[derive(Debug)]
struct Known {
    standing: Standing,
    /// When the token ends, if that comes before `until`.
    good_until: Instant,
    until: Instant,
}

impl Remembered {
    /// Nothing is kept for longer than `longest`.
    pub(super) fn new(longest: Duration) -> Self {
        Self { known: Mutex::default(), salt: bessemer_random::bytes(), longest }
    }

    /// What the token is, if that was said not long ago.
    pub(super) fn of(&self, token: &str, may_have_ended: bool, now: Instant) -> Option<Standing> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let found = known.get(&self.digest(token))?;
        let until = if may_have_ended { found.until } else { found.good_until };
        (now < until).then(|| found.standing.clone())
    }

    /// Keeps what was said of a token that is good for so much longer.
    pub(super) fn keep(&self, token: &str, standing: Standing, good_for: Duration, now: Instant) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= TOKENS_MAX {
            known.retain(|_, known| now < known.until);
        }
        // Rather all are asked for again than that one is sought out each time.
        if known.len() >= TOKENS_MAX {
            known.clear();
        }
        let (good_until, until) = (now + good_for.min(self.longest), now + self.longest);
        known.insert(self.digest(token), Known { standing, good_until, until });
    }

    fn digest(&self, token: &str) -> [u8; 32] {
        Sha256::new().chain_update(self.salt).chain_update(token).finalize().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn standing(name: &str) -> Standing {
        Standing { who: Err(name.to_owned()), is_service: false }
    }

    #[test]
    fn nothing_is_kept_longer_than_it_is_good() {
        let (remembered, now) = (Remembered::new(10 * SECOND), Instant::now());
        remembered.keep("short", standing("a"), 3 * SECOND, now);
        remembered.keep("long", standing("b"), 1000 * SECOND, now);
        let of = |token, may_have_ended, seconds: u32| {
            let found = remembered.of(token, may_have_ended, now + seconds * SECOND);
            found.map(|standing| standing.who.unwrap_err())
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
    fn it_does_not_grow_without_end() {
        let (remembered, now) = (Remembered::new(10 * SECOND), Instant::now());
        for number in 0..TOKENS_MAX + 5 {
            remembered.keep(&number.to_string(), standing("a"), SECOND, now);
        }
        assert_eq!(remembered.known.lock().unwrap().len(), 5);
        assert!(remembered.of(&(TOKENS_MAX + 4).to_string(), false, now).is_some());
    }
}
