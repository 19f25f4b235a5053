//! A cache of the provider's signing keys, refreshed when a token names an unknown key.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_runtime::deadline;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use parking_lot::RwLock;
use tokio::sync::Mutex;

use super::issuer::Issuer;
use crate::token_error::TokenError;

/// The minimum interval between fetches, however many tokens name unknown keys.
const FETCH_INTERVAL: Duration = Duration::from_secs(5);

/// Older keys are refreshed in the background, so that a withdrawn key stops working.
const OLD: Duration = Duration::from_secs(600);

/// The maximum age of cached keys while the provider is unreachable.
const TOO_OLD: Duration = Duration::from_secs(24 * 3600);

/// The keys of one provider.
#[derive(Debug, Clone)]
pub(super) struct Keys(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    issuer: Issuer,
    known: RwLock<Option<Known>>,
    /// The end of the last fetch, and whether it succeeded. The lock serializes fetches.
    last_fetch: Mutex<Option<(Instant, bool)>>,
}

#[derive(Debug, Clone)]
struct Known {
    keys: Arc<[Key]>,
    since: Instant,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// `None` allows any algorithm of the key's family.
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl Keys {
    pub(super) fn new(issuer: Issuer) -> Self {
        Self(Arc::new(Inner { issuer, known: RwLock::default(), last_fetch: Mutex::default() }))
    }

    /// The key that a token names, or the only matching one if it names none.
    ///
    /// # Errors
    /// A message for the client if there is no such key.
    pub(super) async fn find(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> Result<DecodingKey, TokenError> {
        if let Some(known) = self.known()
            && let Some(key) = fitting(&known.keys, id, algorithm)
        {
            if known.since.elapsed() > OLD {
                let keys = self.clone();
                tokio::spawn(async move { keys.fetch().await });
            }
            return Ok(key.clone());
        }
        // The fetch outlives a request that gives up, so that the next one finds its result.
        let keys = self.clone();
        let fetch = tokio::spawn(async move { keys.fetch().await });
        let fetched = tokio::time::timeout(deadline::limit(Duration::MAX), fetch).await;
        let issuer = self.0.issuer.url();
        let known = self.known().filter(|_| matches!(fetched, Ok(Ok(true))));
        let known = known.ok_or_else(|| TokenError::NoKeys { issuer: issuer.to_string() })?;
        let key = fitting(&known.keys, id, algorithm);
        key.cloned().ok_or_else(|| match id {
            Some(id) => TokenError::UnknownKey { id: id.to_string(), issuer: issuer.to_string() },
            None => TokenError::NoKeyId { issuer: issuer.to_string() },
        })
    }

    fn known(&self) -> Option<Known> {
        let known = self.0.known.read();
        known.clone().filter(|known| known.since.elapsed() < TOO_OLD)
    }

    /// Fetches the keys, unless that was done recently. Returns whether they are current.
    async fn fetch(&self) -> bool {
        let mut last_fetch = self.0.last_fetch.lock().await;
        if let Some((_, succeeded)) = last_fetch.filter(|it| it.0.elapsed() < FETCH_INTERVAL) {
            return succeeded;
        }
        let issuer = self.0.issuer.url();
        let fetched = self.0.issuer.keys().await;
        match &fetched {
            Ok(set) => {
                let keys: Arc<[_]> = set.keys.iter().filter_map(Key::new).collect();
                tracing::debug!(issuer, count = keys.len(), "the identity provider's keys");
                let known = Known { keys, since: Instant::now() };
                *self.0.known.write() = Some(known);
            }
            Err(reason) => tracing::warn!(
                issuer,
                %reason,
                "cannot fetch the identity provider's keys; keeping the previous ones"
            ),
        }
        *last_fetch = Some((Instant::now(), fetched.is_ok()));
        fetched.is_ok()
    }
}

impl Key {
    /// `None` unless this is a public signing key of a supported type.
    fn new(jwk: &Jwk) -> Option<Self> {
        let common = &jwk.common;
        if common.public_key_use.as_ref().is_some_and(|it| *it != PublicKeyUse::Signature) {
            return None;
        }
        let algorithm = common.key_algorithm.map(Algorithm::try_from).transpose().ok()?;
        let key = DecodingKey::from_jwk(jwk).ok()?;
        let is_public = key.family() != AlgorithmFamily::Hmac;
        is_public.then(|| Self { id: common.key_id.clone(), algorithm, key })
    }
}

fn fitting<'a>(keys: &'a [Key], id: Option<&str>, algorithm: Algorithm) -> Option<&'a DecodingKey> {
    let fits = |key: &&Key| {
        key.key.family() == algorithm.family()
            && key.algorithm.is_none_or(|its| its == algorithm)
            && (id.is_none() || key.id.as_deref() == id)
    };
    let mut found = keys.iter().filter(fits);
    match (found.next(), found.next()) {
        (Some(key), None) => Some(&key.key),
        _ => None,
    }
}
