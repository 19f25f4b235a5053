//! Validates Keystone tokens and maps them to identities.

mod config;
mod remembered;
mod service;
mod token;

use std::path::PathBuf;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use bessemer_access::{Guard, Identity, Refusal, Who};
use bessemer_domain::{ErrorCode, RequestError};
use bessemer_runtime::tls::Peer;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::config::KeystoneConfig;
use self::remembered::TokenCache;
use self::service::{KeystoneError, Service};
use self::token::Mapping;
use super::answer;
use super::fault::Fault;
use crate::handlers::api::now;

/// The most concurrent validations. Other requests wait, and may then find their token in the
/// cache.
const VALIDATIONS_MAX: usize = 16;

/// The time for a request's tokens, including its wait behind other requests. It allows a
/// validation, a new login and the repeated validation their 10 seconds each.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// A token that Keystone has examined, and that is not accepted.
#[derive(Debug, thiserror::Error)]
enum TokenError {
    #[error(
        "X-Service-Token is not a valid service token: Keystone must accept it, and it needs a \
         role in rest_keystone.service_token_roles"
    )]
    NoService,
    #[error(
        "Keystone does not know the token, or it has expired, or it is of an application \
         credential with access rules, which are not supported"
    )]
    Unknown,
}

/// An unusable `[rest_keystone]`. The text follows its name.
#[derive(Debug, thiserror::Error)]
pub(super) enum SetupError {
    #[error("has auth_url `{url}`, which is not an http:// or https:// URL")]
    Url { url: String },
    #[error("has ca_file {path}: {error}")]
    Authority { path: PathBuf, error: String },
    #[error("cannot be used: {error}")]
    Client { error: reqwest::Error },
    #[error("needs a secret: {cause}")]
    Secret { cause: String },
    #[error(
        "needs either username and password_file, or application_credential_id and \
         application_credential_secret_file: this service must authenticate to validate tokens"
    )]
    NoLogin,
    #[error("maps role `{theirs}` to `{ours}`; use admin, operator or reader")]
    Role { theirs: String, ours: String },
}

/// The result of validating a token.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TokenInfo {
    /// The identity, or the user's name if the token maps to none.
    who: Result<Identity, String>,
    /// Whether it is a service token, which may accompany a user's expired token.
    is_service: bool,
}

/// Authenticates requests by Keystone token.
#[derive(Debug)]
pub(super) struct Keystone {
    service: Service,
    mapping: Mapping,
    remembered: TokenCache,
    asking: Semaphore,
    /// Where clients obtain tokens.
    uri: String,
}

impl Keystone {
    /// # Errors
    /// If the configuration is invalid. Keystone need not be reachable yet.
    pub(super) fn try_new(config: &KeystoneConfig) -> Result<Self, SetupError> {
        Ok(Self {
            service: Service::try_new(config)?,
            mapping: Mapping::try_new(config)?,
            remembered: TokenCache::new(Duration::from_secs(config.token_cache_seconds.into())),
            asking: Semaphore::new(VALIDATIONS_MAX),
            uri: config.www_authenticate_uri.as_ref().unwrap_or(&config.auth_url).clone(),
        })
    }

    /// Authenticates a call to `what` by the user's token and an optional service token.
    pub(super) async fn who(
        &self,
        guard: &Guard,
        what: &str,
        peer: &Peer,
        token: Option<&str>,
        service_token: Option<&str>,
    ) -> Result<Who, Fault> {
        let Some(token) = token else { return Ok(Who::Nobody) };
        let what = what.to_owned();
        let refusal = match self.checked(token, service_token).await {
            Ok(Ok(TokenInfo { who: Ok(identity), .. })) => return Ok(Who::Known(identity)),
            Ok(Ok(TokenInfo { who: Err(who), .. })) => {
                let needed = "a role that rest_keystone.roles names, for a project or the system";
                Refusal::Denied { who, what, needed: needed.to_owned() }
            }
            Ok(Err(why)) => {
                guard.attempt(&what, Some(peer.address)).map_err(RequestError::from)?;
                Refusal::Unauthenticated { what, why: why.to_string() }
            }
            Err(unanswered) => {
                tracing::error!(
                    error = bessemer_runtime::chain(&unanswered),
                    "a token cannot be checked"
                );
                let message =
                    "the token cannot be checked now: Keystone did not validate it; retry later";
                return Err(Fault::new(StatusCode::SERVICE_UNAVAILABLE, "NO_KEYSTONE", message));
            }
        };
        guard.note(&refusal);
        Err(RequestError::from(refusal).into())
    }

    /// Validates the tokens. As in keystonemiddleware, a service token must have a service role,
    /// and the user's token may then be expired, because an operation can outlast it.
    async fn checked(
        &self,
        token: &str,
        service_token: Option<&str>,
    ) -> Result<Result<TokenInfo, TokenError>, KeystoneError> {
        let check = async {
            if let Some(service_token) = service_token
                && !self.token_info(service_token, false).await?.is_some_and(|it| it.is_service)
            {
                return Ok(Err(TokenError::NoService));
            }
            let token_info = self.token_info(token, service_token.is_some()).await?;
            Ok(token_info.ok_or(TokenError::Unknown))
        };
        tokio::time::timeout(CHECK_TIMEOUT, check).await.unwrap_or(Err(KeystoneError::TimedOut))
    }

    async fn token_info(
        &self,
        token: &str,
        allow_expired: bool,
    ) -> Result<Option<TokenInfo>, KeystoneError> {
        if let Some(token_info) = self.remembered.of(token, allow_expired, Instant::now()) {
            return Ok(Some(token_info));
        }
        let _permit = self.asking.acquire().await;
        if let Some(token_info) = self.remembered.of(token, allow_expired, Instant::now()) {
            return Ok(Some(token_info));
        }
        let told = self.service.look_up(token, allow_expired).await?;
        let Some(told) = told else { return Ok(None) };
        let token_info = TokenInfo {
            who: self.mapping.identity(&told).ok_or_else(|| told.user.name.clone()),
            is_service: self.mapping.is_service(&told),
        };
        if let Some(end) = told.expires_at() {
            let good_for = end.as_micros().saturating_sub(now().as_micros());
            let good_for = Duration::from_micros(good_for);
            self.remembered.keep(token, token_info.clone(), good_for, Instant::now());
        }
        Ok(Some(token_info))
    }

    /// A 401 response with Keystone's URL.
    pub(super) fn unauthorized(&self) -> Response {
        let message = format!(
            "X-Auth-Token must hold a valid token issued by {}; X-Service-Token, if sent, must hold a service token",
            self.uri
        );
        let reason = ErrorCode::Unauthenticated.reason();
        let fault = Fault::new(StatusCode::UNAUTHORIZED, reason, message).before_resource();
        let mut response = fault.into_response();
        answer::set(&mut response, WWW_AUTHENTICATE, &format!("Keystone uri=\"{}\"", self.uri));
        response
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use serde_json::json;

    use super::*;
    use crate::upstream::tests::{BEHAVIOURS, peer};

    #[tokio::test(start_paused = true)]
    async fn requests_do_not_queue_behind_a_failed_keystone() {
        bessemer_runtime::install_tls_provider();
        let password = tempfile::NamedTempFile::new().unwrap();
        for behaviour in BEHAVIOURS {
            let url = format!("http://{}", peer(behaviour).await);
            let table =
                json!({"auth_url": url, "username": "ironic", "password_file": password.path()});
            let keystone = Keystone::try_new(&serde_json::from_value(table).unwrap()).unwrap();
            let started = Instant::now();
            for result in join_all((0..20).map(|_| keystone.checked("token", None))).await {
                let error = result.unwrap_err();
                let is_named = matches!(error, KeystoneError::Login(_) | KeystoneError::TimedOut);
                assert!(is_named, "{behaviour}: {error}");
            }
            // The clock is virtual. Each login that times out takes 10 of its seconds.
            assert!(started.elapsed() < CHECK_TIMEOUT + Duration::from_secs(1), "{behaviour}");
        }
    }
}
