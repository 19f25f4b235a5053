//! Logs a service in to Keystone (Identity API v3).

use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Response, StatusCode};
use serde_json::{Value, json};

/// The account of a service, without its secret.
#[derive(Debug, Clone)]
pub enum Account {
    /// A user with a password, scoped to a project.
    User {
        /// The user's name.
        name: String,
        /// The name of the user's domain.
        domain: String,
        /// The project's name.
        project: String,
        /// The name of the project's domain.
        project_domain: String,
    },
    /// The id of an application credential.
    Application(String),
}

/// A failed login.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The request failed.
    #[error("Keystone does not answer")]
    Unreachable(#[from] reqwest::Error),
    /// The response has an error status.
    #[error(
        "Keystone answers {0} when this service signs in: user, project and secret must be right"
    )]
    Rejected(StatusCode),
    /// The response has no token.
    #[error("auth_url is not Keystone: it sent no token")]
    NoToken,
}

/// The URL at which tokens are issued and validated. `auth_url` may end in `/v3`.
#[must_use]
pub fn tokens_url(auth_url: &str) -> String {
    format!("{}/v3/auth/tokens", auth_url.trim_end_matches('/').trim_end_matches("/v3"))
}

impl Account {
    /// Returns a token, and the response whose body describes it.
    ///
    /// # Errors
    /// [`LoginError`] if no token is issued.
    pub async fn log_in(
        &self,
        http: &Client,
        tokens_url: &str,
        secret: &str,
    ) -> Result<(String, Response), LoginError> {
        let body = json!({"auth": self.auth(secret)}).to_string();
        let response = http
            .post(tokens_url)
            .header(CONTENT_TYPE, "application/json")
            .body(body)
            .send()
            .await?;
        if !response.status().is_success() {
            return Err(LoginError::Rejected(response.status()));
        }
        let token = response.headers().get("x-subject-token").and_then(|it| it.to_str().ok());
        Ok((token.ok_or(LoginError::NoToken)?.to_owned(), response))
    }

    fn auth(&self, secret: &str) -> Value {
        match self {
            Self::User { name, domain, project, project_domain } => {
                let user = json!({"name": name, "domain": {"name": domain}, "password": secret});
                json!({
                    "identity": {"methods": ["password"], "password": {"user": user}},
                    "scope": {"project": {"name": project, "domain": {"name": project_domain}}},
                })
            }
            Self::Application(id) => json!({"identity": {
                "methods": ["application_credential"],
                "application_credential": {"id": id, "secret": secret},
            }}),
        }
    }
}
