//! The Keystone client, which signs in as the service and validates callers' tokens.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, StatusCode};
use bessemer_access::keystone::{Account, LoginError, tokens_url};
use bessemer_runtime::config::{ConfigError, secret};
use bessemer_runtime::tls::trusting;
use reqwest::{Client, Response, Url};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::SetupError;
use super::config::KeystoneConfig;
use super::token::Token;

/// The headers for the service's own token and for the token to validate.
const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
const SUBJECT_TOKEN: HeaderName = HeaderName::from_static("x-subject-token");

/// The timeout of a request to Keystone.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Service {
    http: Client,
    /// The endpoint that issues and validates tokens.
    tokens: Url,
    credentials: Credentials,
    /// The service's own token, obtained on first use.
    own: Mutex<Option<HeaderValue>>,
}

/// The service's credentials. Secrets stay in their files.
#[derive(Debug)]
struct Credentials {
    account: Account,
    secret_file: PathBuf,
}

/// A failure to get a validation result from Keystone.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeystoneError {
    #[error("Keystone does not answer")]
    Silent(#[from] reqwest::Error),
    #[error("Keystone has not validated the token in time")]
    TimedOut,
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(
        "Keystone answers {0} to a token validation request: this service's user needs the role `service` or `admin`"
    )]
    NotTold(StatusCode),
    #[error("this service's Keystone secret cannot be read")]
    NoSecret(#[from] ConfigError),
    #[error("cannot parse Keystone's description of the token")]
    Garbled(#[from] serde_json::Error),
}

impl Service {
    /// # Errors
    /// If the configuration is invalid.
    pub(super) fn try_new(config: &KeystoneConfig) -> Result<Self, SetupError> {
        let tokens = Url::parse(&format!("{}?nocatalog", tokens_url(&config.auth_url)));
        let tokens = tokens.ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let tokens = tokens.ok_or_else(|| SetupError::Url { url: config.auth_url.to_string() })?;
        let mut http = bessemer_runtime::http_client()
            .timeout(REQUEST_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none());
        if let Some(file) = &config.ca_file {
            let wrong = |error: String| SetupError::Authority { path: file.to_path_buf(), error };
            let pem = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
            let tls = trusting(&pem).map_err(|error| wrong(error.to_string()))?;
            http = http.tls_backend_preconfigured(tls);
        }
        let http = http.build().map_err(|error| SetupError::Client { error })?;
        Ok(Self { http, tokens, credentials: Credentials::try_new(config)?, own: Mutex::default() })
    }

    /// Validates a token; `None` if Keystone does not know it. A recently expired token is returned
    /// only with `allow_expired`.
    pub(super) async fn look_up(
        &self,
        token: &str,
        allow_expired: bool,
    ) -> Result<Option<Token>, KeystoneError> {
        let own = self.own_token(None).await?;
        let mut answer = self.ask(&own, token, allow_expired).await?;
        if answer.status() == StatusCode::UNAUTHORIZED {
            // The service's token has expired; an invalid subject token would give 404.
            let next = self.own_token(Some(own)).await?;
            answer = self.ask(&next, token, allow_expired).await?;
        }
        match answer.status() {
            StatusCode::OK => {
                #[derive(Deserialize)]
                struct TokenResponse {
                    token: Token,
                }
                let told: TokenResponse = serde_json::from_slice(&answer.bytes().await?)?;
                Ok(Some(told.token))
            }
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(KeystoneError::NotTold(status)),
        }
    }

    async fn ask(
        &self,
        own: &HeaderValue,
        token: &str,
        allow_expired: bool,
    ) -> Result<Response, KeystoneError> {
        let mut url = self.tokens.clone();
        if allow_expired {
            url.query_pairs_mut().append_pair("allow_expired", "1");
        }
        let request = self.http.get(url).header(AUTH_TOKEN, own);
        Ok(request.header(SUBJECT_TOKEN, token).send().await?)
    }

    /// The service's cached token, renewed if it equals `ended`. Concurrent callers wait for the
    /// renewal.
    async fn own_token(&self, ended: Option<HeaderValue>) -> Result<HeaderValue, KeystoneError> {
        let mut own = self.own.lock().await;
        if let Some(token) = own.as_ref().filter(|own| Some(*own) != ended.as_ref()) {
            return Ok(token.clone());
        }
        let token = self.sign_in().await?;
        *own = Some(token.clone());
        Ok(token)
    }

    async fn sign_in(&self) -> Result<HeaderValue, KeystoneError> {
        let Credentials { account, secret_file } = &self.credentials;
        let secret = secret(secret_file)?;
        let (token, _) = account.log_in(&self.http, self.tokens.as_str(), &secret).await?;
        let mut token = HeaderValue::try_from(token).map_err(|_| LoginError::NoToken)?;
        token.set_sensitive(true);
        Ok(token)
    }
}

impl Credentials {
    fn try_new(config: &KeystoneConfig) -> Result<Self, SetupError> {
        let readable = |file: &Path| match secret(file) {
            Ok(_) => Ok(file.to_owned()),
            Err(error) => Err(SetupError::Secret { cause: bessemer_runtime::chain(&error) }),
        };
        let KeystoneConfig { username, application_credential_id, .. } = config;
        let files = (&config.password_file, &config.application_credential_secret_file);
        match (username, application_credential_id, files) {
            (Some(name), None, (Some(file), None)) => Ok(Self {
                account: Account::User {
                    name: name.clone(),
                    domain: config.user_domain_name.clone(),
                    project: config.project_name.clone(),
                    project_domain: config.project_domain_name.clone(),
                },
                secret_file: readable(file)?,
            }),
            (None, Some(id), (None, Some(file))) => {
                Ok(Self { account: Account::Application(id.clone()), secret_file: readable(file)? })
            }
            _ => Err(SetupError::NoLogin),
        }
    }
}
