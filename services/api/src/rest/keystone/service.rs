//! This service as a client of Keystone's: it signs in, and asks what others' tokens stand for.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, StatusCode};
use bessemer_access::keystone::{Account, LoginError, tokens_url};
use bessemer_runtime::config::{ConfigError, secret};
use bessemer_runtime::tls::trusting;
use reqwest::{Client, Response, Url};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::config::KeystoneConfig;
use super::token::Token;

/// Whose token it is that asks, and the one that is asked about.
const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
const SUBJECT_TOKEN: HeaderName = HeaderName::from_static("x-subject-token");

/// How long Keystone may take for an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// This service as a client of Keystone's.
#[derive(Debug)]
pub(super) struct Service {
    http: Client,
    /// Where tokens are, both those that are asked for and those that are asked about.
    tokens: Url,
    credentials: Credentials,
    /// Its own token, from when it is needed first.
    own: Mutex<Option<HeaderValue>>,
}

/// How it proves who it is. Secrets stay in their files.
#[derive(Debug)]
struct Credentials {
    account: Account,
    secret_file: PathBuf,
}

/// Why nothing can be said of a token.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unanswered {
    #[error("Keystone does not answer")]
    Silent(#[from] reqwest::Error),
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
    /// What is wrong with the table.
    pub(super) fn try_new(config: &KeystoneConfig) -> Result<Self, String> {
        let tokens = Url::parse(&format!("{}?nocatalog", tokens_url(&config.auth_url)));
        let tokens = tokens.ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let tokens = tokens.ok_or_else(|| {
            format!("has auth_url `{}`, which is not an http:// or https:// URL", config.auth_url)
        })?;
        let mut http = bessemer_runtime::http_client()
            .timeout(ANSWER_LIMIT)
            .redirect(reqwest::redirect::Policy::none());
        if let Some(file) = &config.ca_file {
            let wrong = |error: String| format!("has ca_file {}: {error}", file.display());
            let pem = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
            let tls = trusting(&pem).map_err(|error| wrong(error.to_string()))?;
            http = http.tls_backend_preconfigured(tls);
        }
        let http = http.build().map_err(|error| format!("cannot be used: {error}"))?;
        Ok(Self { http, tokens, credentials: Credentials::try_new(config)?, own: Mutex::default() })
    }

    /// What a token stands for; nothing where Keystone does not know it. One that ended not long ago it tells of only if that is asked.
    pub(super) async fn look_up(
        &self,
        token: &str,
        may_have_ended: bool,
    ) -> Result<Option<Token>, Unanswered> {
        let own = self.own_token(None).await?;
        let mut answer = self.ask(&own, token, may_have_ended).await?;
        if answer.status() == StatusCode::UNAUTHORIZED {
            // Ours has ended; of the other one it would be 404.
            let next = self.own_token(Some(own)).await?;
            answer = self.ask(&next, token, may_have_ended).await?;
        }
        match answer.status() {
            StatusCode::OK => {
                #[derive(Deserialize)]
                struct Told {
                    token: Token,
                }
                let told: Told = serde_json::from_slice(&answer.bytes().await?)?;
                Ok(Some(told.token))
            }
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(Unanswered::NotTold(status)),
        }
    }

    async fn ask(
        &self,
        own: &HeaderValue,
        token: &str,
        may_have_ended: bool,
    ) -> Result<Response, Unanswered> {
        let mut url = self.tokens.clone();
        if may_have_ended {
            url.query_pairs_mut().append_pair("allow_expired", "1");
        }
        let request = self.http.get(url).header(AUTH_TOKEN, own);
        Ok(request.header(SUBJECT_TOKEN, token).send().await?)
    }

    /// The token of this service: the one that it has, unless that is the one that has `ended`. Who comes meanwhile waits.
    async fn own_token(&self, ended: Option<HeaderValue>) -> Result<HeaderValue, Unanswered> {
        let mut own = self.own.lock().await;
        if let Some(token) = own.as_ref().filter(|own| Some(*own) != ended.as_ref()) {
            return Ok(token.clone());
        }
        let token = self.sign_in().await?;
        *own = Some(token.clone());
        Ok(token)
    }

    async fn sign_in(&self) -> Result<HeaderValue, Unanswered> {
        let Credentials { account, secret_file } = &self.credentials;
        let secret = String::from_utf8_lossy(&secret(secret_file)?).into_owned();
        let (token, _) = account.log_in(&self.http, self.tokens.as_str(), &secret).await?;
        let mut token = HeaderValue::try_from(token).map_err(|_| LoginError::NoToken)?;
        token.set_sensitive(true);
        Ok(token)
    }
}

impl Credentials {
    fn try_new(config: &KeystoneConfig) -> Result<Self, String> {
        let readable = |file: &Path| match secret(file) {
            Ok(_) => Ok(file.to_owned()),
            Err(error) => Err(format!("needs a secret: {}", bessemer_runtime::chain(&error))),
        };
        let KeystoneConfig { username, application_credential_id, .. } = config;
        let files = (&config.password_file, &config.application_credential_secret_file);
        match (username, application_credential_id, files) {
            (Some(name), None, (Some(file), None)) => Ok(Self { account: Account::User { name: name.clone(), domain: config.user_domain_name.clone(), project: config.project_name.clone(), project_domain: config.project_domain_name.clone() }, secret_file: readable(file)?,
            }),
            (None, Some(id), (None, Some(file))) => {
                Ok(Self { account: Account::Application(id.clone()), secret_file: readable(file)? })
            }
            _ => Err("needs either username and password_file, or application_credential_id and \
                      application_credential_secret_file: this service must authenticate to validate tokens"
                .to_owned()),
        }
    }
}
