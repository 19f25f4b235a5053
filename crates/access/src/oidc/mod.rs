//! People who come with a token of an OpenID Connect provider: whether it is one, for us and of now, and whom it stands for.
//!
//! The provider is asked for its keys, and seldom: what it has signed is checked here. People with a browser can fetch their token
//! there by signing in.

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
use self::issuer::{Discovered, Issuer};
use self::keys::Keys;
use crate::Identity;

/// By how much the clocks of the provider and of this computer may differ.
const LEEWAY_SECONDS: u64 = 30;

/// Signatures that only the provider can make. What is signed by a secret could be made by whoever checks it.
const ALGORITHMS: [Algorithm; 9] = [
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

/// The `[oidc]` table: whose tokens are believed, and what they say of people.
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
    /// Which field.
    pub field: &'static str,
    /// What it holds.
    pub value: String,
    /// What is wrong with it; reads on from the value.
    pub reason: String,
}

/// An OpenID Connect provider whose tokens are believed.
#[derive(Debug)]
pub struct Provider {
    issuer: Issuer,
    audience: String,
    /// What proves to the provider that a code is shown by us.
    credentials: Option<HeaderValue>,
    scopes: String,
    claims: Claims,
    keys: Keys,
    /// Where its pages are, once somebody needed them.
    discovered: OnceCell<Discovered>,
}

impl Provider {
    /// The one that is configured. It is not asked for anything before somebody comes with a token.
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

    async fn discovered(&self) -> Result<&Discovered, String> {
        self.discovered.get_or_try_init(|| self.issuer.discover()).await
    }

    /// Whether it may be a token of a provider's at all: three parts with dots between them.
    pub(crate) fn could_be(token: &str) -> bool {
        token.split('.').count() == 3
    }

    /// Whom a token stands for now.
    ///
    /// # Errors
    /// Why for nobody, for the caller to read.
    pub(crate) async fn identity(&self, token: &str) -> Result<Identity, String> {
        let header = decode_header(token).map_err(|_| {
            match authorization::unverified_part(token, 0)["alg"].as_str() {
                Some(name @ ("ES512" | "ES256K" | "Ed448")) => format!(
                    "the token is signed by {name}, which is not supported; set the provider to \
                     one of {ALGORITHMS:?}"
                ),
                _ => "the token is not a JSON Web Token with a verifiable signature".to_owned(),
            }
        })?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(format!(
                "the token is signed by {:?}, with a secret instead of the provider's key",
                header.alg
            ));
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

    fn why(&self, error: &Error) -> String {
        match error.kind() {
            ErrorKind::ExpiredSignature => "the token has expired".to_owned(),
            ErrorKind::ImmatureSignature => "the token is not valid yet".to_owned(),
            ErrorKind::InvalidIssuer => format!("the token is not from {}", self.issuer.url()),
            ErrorKind::InvalidAudience => {
                format!(
                    "the token is for another audience: its `aud` does not contain `{}`",
                    self.audience
                )
            }
            ErrorKind::InvalidSignature => {
                "the token's signature was not made with the provider's key".to_owned()
            }
            ErrorKind::MissingRequiredClaim(claim) => format!("the token has no `{claim}`"),
            _ => format!("the token cannot be used: {error}"),
        }
    }
}
