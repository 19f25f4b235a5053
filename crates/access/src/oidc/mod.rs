//! Authentication by OpenID Connect tokens: validates their signature, audience and lifetime, and
//! maps them to identities.
//!
//! Tokens are verified locally with the provider's cached keys. Browser users obtain a token by
//! signing in at the provider.

mod authorization;
mod claims;
mod issuer;
mod keys;
mod signature;

use std::collections::BTreeMap;
use std::path::PathBuf;

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};
use reqwest::header::HeaderValue;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::OnceCell;

pub use self::authorization::Authorization;
use self::claims::Claims;
use self::issuer::{Discovered, Issuer, IssuerError};
use self::keys::Keys;
use crate::Identity;
use crate::token_error::TokenError;

/// The tolerated clock skew between the provider and this host.
const LEEWAY_SECONDS: u64 = 30;

/// Asymmetric algorithms only: with a shared secret, any verifier could forge tokens.
pub(crate) const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The `[oidc]` table: the trusted provider, and the mapping of its claims.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The provider's URL, as in the `iss` claim.
    pub issuer: String,
    /// The required `aud` claim; also the client id for browser sign-in.
    pub audience: String,
    /// File with the client secret, for providers that require one in the code exchange.
    #[serde(default)]
    pub client_secret_file: Option<PathBuf>,
    /// Scopes for browser sign-in. Some providers return groups only with the scope `groups`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// CA certificates (PEM) for the provider. If unset, the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The URL of an HTTP proxy for requests to the provider. The environment's proxy settings do not apply.
    #[serde(default)]
    pub proxy: Option<String>,
    /// Maps groups to `admin`, `operator`, `auditor` or `reader`. The first of these applies; a
    /// user in none of the groups is refused.
    pub roles: BTreeMap<String, String>,
    /// The claim that holds the groups.
    #[serde(default = "default_groups_claim")]
    pub groups_claim: String,
    /// The claim that holds the user name for the event history.
    #[serde(default = "default_name_claim")]
    pub name_claim: String,
    /// The claim that limits a user to a project's nodes. If set, users without it are refused, except admins. If unset,
    /// all users see all nodes.
    #[serde(default)]
    pub project_claim: Option<String>,
}

fn default_scopes() -> Vec<String> {
    vec!["openid".to_owned(), "profile".to_owned()]
}

fn default_groups_claim() -> String {
    "groups".to_owned()
}

fn default_name_claim() -> String {
    "preferred_username".to_owned()
}

/// An `[oidc]` table that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("oidc.{field}{} {reason}", if value.is_empty() { String::new() } else { format!(" `{value}`") })]
pub struct InvalidOidc {
    pub field: &'static str,
    pub value: String,
    /// The rest of the message, after the value.
    pub reason: String,
}

/// A trusted OpenID Connect provider.
#[derive(Debug)]
pub struct Provider {
    issuer: Issuer,
    audience: String,
    /// The client's credentials for the code exchange.
    credentials: Option<HeaderValue>,
    scopes: String,
    claims: Claims,
    keys: Keys,
    /// The discovery document, fetched on first use.
    discovered: OnceCell<Discovered>,
}

impl Provider {
    /// Creates the provider without contacting it.
    ///
    /// # Errors
    /// [`InvalidOidc`] naming the field.
    pub fn new(config: &Config) -> Result<Self, InvalidOidc> {
        signature::install();
        let issuer =
            Issuer::new(&config.issuer, config.ca_file.as_deref(), config.proxy.as_deref())?;
        Ok(Self {
            claims: Claims::new(config)?,
            keys: Keys::new(issuer.clone()),
            issuer,
            audience: config.audience.clone(),
            credentials: authorization::credentials(config)?,
            scopes: config.scopes.join(" "),
            discovered: OnceCell::new(),
        })
    }

    async fn discovered(&self) -> Result<&Discovered, IssuerError> {
        self.discovered.get_or_try_init(|| self.issuer.discover()).await
    }

    /// Whether the token has the shape of a JWT: three parts separated by dots.
    pub(crate) fn is_jwt(token: &str) -> bool {
        token.split('.').count() == 3
    }

    /// Validates a token, and returns its identity.
    ///
    /// # Errors
    /// A message for the client if the token is rejected.
    pub(crate) async fn identity(&self, token: &str) -> Result<Identity, TokenError> {
        let header =
            decode_header(token).map_err(
                |_| match authorization::unverified_part(token, 0)["alg"].as_str() {
                    Some(name @ ("ES512" | "ES256K" | "Ed448")) => {
                        TokenError::Algorithm { name: name.to_string() }
                    }
                    _ => TokenError::Malformed,
                },
            )?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(TokenError::SharedSecret { algorithm: header.alg });
        }
        let key = self.keys.find(header.kid.as_deref(), header.alg).await?;
        let mut validation = Validation::new(header.alg);
        validation.leeway = LEEWAY_SECONDS;
        validation.validate_nbf = true;
        validation.set_issuer(&[self.issuer.url()]);
        validation.set_audience(&[&self.audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        let token = decode::<Value>(token, &key, &validation).map_err(|error| self.why(&error))?;
        self.claims.identity(&token.claims)
    }

    fn why(&self, error: &Error) -> TokenError {
        match error.kind() {
            ErrorKind::ExpiredSignature => TokenError::Expired,
            ErrorKind::ImmatureSignature => TokenError::NotYetValid,
            ErrorKind::InvalidIssuer => {
                TokenError::OtherIssuer { issuer: self.issuer.url().to_string() }
            }
            ErrorKind::InvalidAudience => {
                TokenError::OtherAudience { audience: self.audience.to_string() }
            }
            ErrorKind::InvalidSignature => TokenError::Signature,
            ErrorKind::MissingRequiredClaim(claim) => {
                TokenError::MissingClaim { claim: claim.to_string() }
            }
            _ => TokenError::Other { error: error.clone() },
        }
    }
}
