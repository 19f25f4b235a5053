//! Authenticates callers, and enforces permissions and rate limits.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bessemer_runtime::tls::Peer;
use bessemer_wire::RequestError;
use parking_lot::RwLock;

use crate::limit::Limits;
use crate::oidc::Provider;
use crate::refusal::{Refusal, Refused};
use crate::table::Need;
use crate::token_error::TokenError;
use crate::{Identity, RateLimits, Role, RuleSource, SiteRules, TokenEntry, Tokens, token_hash};

/// Self-declared names are truncated to this length.
const NAME_CHARACTERS_MAX: usize = 255;

/// The longest delay of a call that must also work without a quorum.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The caller of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Who {
    /// Authentication is off. Holds the caller's self-declared, unverified name.
    Unasked(String),
    /// The caller presented no credentials.
    Nobody,
    /// An authenticated caller.
    Known(Identity),
}

impl Who {
    /// The actor's name in the event history.
    #[must_use]
    pub fn actor(&self) -> String {
        match self {
            Self::Unasked(name) => name.clone(),
            Self::Nobody => "anonymous".to_owned(),
            Self::Known(identity) => identity.actor(),
        }
    }

    /// The project to whose nodes the caller is restricted, if any.
    #[must_use]
    pub fn project(&self) -> Option<&str> {
        match self {
            Self::Known(identity) => identity.project.as_deref(),
            Self::Unasked(_) | Self::Nobody => None,
        }
    }
}

/// The token with which a request was authenticated. An identity provider's does not count, because
/// only its provider can revoke it.
#[derive(Clone)]
pub struct SiteToken(String);

impl SiteToken {
    /// `None` for an identity provider's token.
    #[must_use]
    pub fn new(token: &str) -> Option<Self> {
        (!Provider::is_jwt(token)).then(|| Self(token.to_owned()))
    }

    /// The token's SHA-256, in hexadecimal.
    #[must_use]
    pub fn hash(&self) -> String {
        token_hash(&self.0)
    }
}

impl std::fmt::Debug for SiteToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SiteToken(…)")
    }
}

/// Authenticates, authorizes and rate-limits callers. Clones share their state.
#[derive(Debug, Clone)]
pub struct Guard {
    /// Whether authentication is on. Without TLS it is off, and every call is allowed.
    authenticates: bool,
    tokens: Option<Arc<Tokens>>,
    provider: Option<Arc<Provider>>,
    /// At first `provider`, until the site's settings replace it.
    current_provider: Arc<RwLock<Option<Arc<Provider>>>>,
    limits: Arc<Limits>,
    refused: Refused,
    site: Arc<RwLock<Arc<SiteRules>>>,
    source: Arc<OnceLock<Box<dyn RuleSource>>>,
}

impl Guard {
    /// A guard that allows every call, and accepts self-declared names.
    #[must_use]
    pub fn open() -> Self {
        let limits = Arc::new(Limits::new(RateLimits::default()));
        Self {
            authenticates: false,
            tokens: None,
            provider: None,
            current_provider: Arc::default(),
            limits,
            refused: Refused::default(),
            site: Arc::default(),
            source: Arc::default(),
        }
    }

    /// A guard that enforces permissions. Callers authenticate by certificate, by one of `tokens`,
    /// or by a token of the identity `provider`.
    #[must_use]
    pub fn holding(tokens: Option<Tokens>, provider: Option<Provider>) -> Self {
        let (tokens, provider) = (tokens.map(Arc::new), provider.map(Arc::new));
        let current_provider = Arc::new(RwLock::new(provider.clone()));
        Self { authenticates: true, tokens, provider, current_provider, ..Self::open() }
    }

    /// Sets the rate limits.
    #[must_use]
    pub fn limited(self, limits: RateLimits) -> Self {
        Self { limits: Arc::new(Limits::new(limits)), ..self }
    }

    /// Replaces the site's rules, also in all clones.
    pub fn follow(&self, rules: SiteRules) {
        *self.site.write() = Arc::new(rules);
    }

    /// Sets the source that [`Self::refresh`] asks, also in all clones. Only the first one counts.
    pub fn set_source(&self, source: impl RuleSource + 'static) {
        self.source.set(Box::new(source)).ok();
    }

    /// Brings the rules up to date before a token is checked. A member that was stopped or cut off
    /// would accept a token that has been revoked since, and refuse a new one.
    ///
    /// # Errors
    /// The source's failure, if the call changes something. Any other call gets the known rules.
    pub async fn refresh(
        &self,
        token: Option<&str>,
        need: Option<Need>,
    ) -> Result<(), RequestError> {
        let Some(source) = self.source.get().filter(|_| self.authenticates && token.is_some())
        else {
            return Ok(());
        };
        let is_change = need.is_some_and(|need| {
            need.is_user_only()
                && matches!(need, Need::One { roles, .. } if !roles.contains(&Role::Reader))
        });
        if is_change {
            return source.refresh().await;
        }
        tokio::time::timeout(REFRESH_TIMEOUT, source.refresh()).await.ok();
        Ok(())
    }

    /// The site's rules.
    #[must_use]
    pub fn site(&self) -> Arc<SiteRules> {
        Arc::clone(&self.site.read())
    }

    /// The tokens in the token file, each with its hash.
    #[must_use]
    pub fn file_tokens(&self) -> Vec<(String, TokenEntry)> {
        self.tokens.as_deref().map(Tokens::list).unwrap_or_default()
    }

    /// Replaces the trusted identity provider, also in all clones.
    pub fn trust(&self, provider: Option<Provider>) {
        let mut current = self.current_provider.write();
        *current = provider.map(Arc::new);
    }

    /// The identity provider that is trusted now.
    #[must_use]
    pub fn current_provider(&self) -> Option<Arc<Provider>> {
        self.current_provider.read().clone()
    }

    /// The identity provider with which the guard was created.
    #[must_use]
    pub fn provider(&self) -> Option<&Provider> {
        self.provider.as_deref()
    }

    /// Whether authorization or rate limiting needs a call's permission.
    pub(crate) fn needs_permission(&self) -> bool {
        self.authenticates || self.limits.count_requests()
    }

    /// The counters of refused calls.
    #[must_use]
    pub const fn refused(&self) -> &Refused {
        &self.refused
    }

    /// Authenticates a caller by token, or else by certificate. `named` is its self-declared name.
    /// Waits for the identity provider if the token's signing key is not cached.
    ///
    /// # Errors
    /// [`Refusal::Unauthenticated`] for an invalid token, or [`Refusal::TooMany`] after repeated
    /// failures.
    pub async fn who(
        &self,
        what: &str,
        peer: Option<&Peer>,
        token: Option<&str>,
        named: Option<&str>,
    ) -> Result<Who, Refusal> {
        if !self.authenticates {
            let name = named.filter(|name| !name.is_empty()).unwrap_or("anonymous");
            return Ok(Who::Unasked(name.chars().take(NAME_CHARACTERS_MAX).collect()));
        }
        let Some(token) = token else {
            if peer
                .and_then(|peer| peer.uris.last())
                .is_some_and(|uri| self.site().refused_certificates.contains(uri))
            {
                let why = "the certificate has the name of one on a retired host".to_owned();
                let refusal = Refusal::Unauthenticated { what: what.to_owned(), why };
                self.refused.note(&refusal, peer.map(|peer| peer.address));
                return Err(refusal);
            }
            let identity = peer.and_then(|peer| Identity::of_uris(&peer.uris));
            return Ok(identity.map_or(Who::Nobody, Who::Known));
        };
        match self.holder(token).await {
            Ok(identity) => Ok(Who::Known(identity)),
            Err(why) => {
                let address = peer.map(|peer| peer.address);
                self.attempt(what, address)?;
                let refusal =
                    Refusal::Unauthenticated { what: what.to_owned(), why: why.to_string() };
                self.refused.note(&refusal, address);
                Err(refusal)
            }
        }
    }

    async fn holder(&self, token: &str) -> Result<Identity, TokenError> {
        let site = self.site();
        let hash = token_hash(token);
        if site.revoked_tokens.contains(&hash) {
            return Err(TokenError::Revoked);
        }
        let in_file = self.tokens.as_ref().and_then(|tokens| tokens.identity(token));
        if let Some(identity) = in_file.or_else(|| site.tokens.get(&hash)?.holder_now()) {
            return Ok(identity);
        }
        match self.current_provider() {
            Some(provider) if Provider::is_jwt(token) => provider.identity(token).await,
            _ => Err(TokenError::Unknown),
        }
    }

    /// Whether a token that was accepted has since been revoked, removed from its file, or expired.
    pub async fn has_ended(&self, token: &SiteToken) -> bool {
        self.authenticates && self.holder(&token.0).await.is_err()
    }

    /// Counts a failed sign-in, or an attempt whose password is yet to be checked.
    ///
    /// # Errors
    /// [`Refusal::TooMany`], already recorded, if the address has exceeded its limit.
    pub fn attempt(&self, what: &str, address: Option<SocketAddr>) -> Result<(), Refusal> {
        let counted = self.limits.sign_in(what, address.map(|address| address.ip()));
        counted.inspect_err(|refusal| self.refused.note(refusal, address))
    }

    /// Rate-limits and authorizes a call. A call without a permission is denied, unless
    /// authentication is off.
    ///
    /// # Errors
    /// A [`Refusal`], already recorded.
    pub fn check(
        &self,
        who: &Who,
        what: &str,
        need: Option<Need>,
        address: Option<SocketAddr>,
    ) -> Result<(), Refusal> {
        let counted = self.limits.request(who, what, need, address.map(|address| address.ip()));
        let checked = counted.and_then(|()| may(who, what, need));
        checked.inspect_err(|refusal| self.refused.note(refusal, address))
    }

    /// Records a refusal that a handler made after resolving the node.
    pub fn note(&self, refusal: &Refusal) {
        self.refused.note(refusal, None);
    }
}

fn may(who: &Who, what: &str, need: Option<Need>) -> Result<(), Refusal> {
    let roles = match need {
        Some(Need::Nothing) => return Ok(()),
        Some(Need::One { roles, .. }) => roles,
        None => &[],
    };
    let identity = match who {
        Who::Known(identity) => identity,
        Who::Unasked(_) => return Ok(()),
        Who::Nobody => {
            return Err(Refusal::Unauthenticated {
                what: what.to_owned(),
                why: "the caller presented neither".to_owned(),
            });
        }
    };
    let denied =
        |needed| Refusal::Denied { who: identity.to_string(), what: what.to_owned(), needed };
    if !roles.contains(&identity.role.calls_as()) {
        let roles: Vec<_> = roles.iter().map(|role| role.into_str()).collect();
        return Err(denied(match roles.as_slice() {
            [] => "a role that does not exist".to_owned(),
            roles => format!("the role {}", roles.join(" or ")),
        }));
    }
    let may_have_grant =
        identity.role == crate::Role::Admin && crate::table::GRANTED.contains(&what);
    if identity.project.is_some()
        && !may_have_grant
        && !matches!(need, Some(Need::One { by_project: true, .. }))
    {
        return Err(denied("a caller who is not limited to a project".to_owned()));
    }
    Ok(())
}
