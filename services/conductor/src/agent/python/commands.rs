//! A client for the HTTP API of ironic-python-agent, which runs one command at a time and is polled
//! for the result.

use std::time::Duration;

use bessemer_domain::Invalid;
use bessemer_proto::v1::RelayHeartbeatRequest;
use bessemer_runtime::tls::trusting;
use reqwest::{Client, Method, Response, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};

/// Request timeout. The agent probes all hardware before it lists its steps.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Poll interval for a command's result.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum response size.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, Clone)]
pub(super) struct Commands {
    http: Client,
    url: Url,
    token: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    /// The request failed; the agent may be gone.
    #[error("the agent does not answer")]
    Silent(#[from] reqwest::Error),
    /// The agent's error message.
    #[error("the agent reports: {0}")]
    Refused(String),
}

#[derive(Debug, Deserialize)]
struct Answer {
    id: String,
    command_status: String,
    #[serde(default)]
    command_result: Value,
    #[serde(default)]
    command_error: Value,
}

impl Commands {
    pub(super) fn new(heartbeat: &RelayHeartbeatRequest) -> Result<Self, Invalid> {
        let url = Url::parse(&heartbeat.callback_url).ok().filter(|url| url.has_host());
        let url = url.ok_or_else(|| {
            Invalid::new(
                "callback_url",
                &heartbeat.callback_url,
                "is not an http:// or https:// URL",
            )
        })?;
        // Trust only the certificate from the heartbeat, which the agent token has authenticated.
        let mut http = bessemer_runtime::http_client()
            .timeout(REQUEST_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none());
        if let Some(certificate) = &heartbeat.agent_verify_ca {
            let wrong = |_| Invalid::new("agent_verify_ca", "", "is not a certificate in PEM");
            http = http.tls_backend_preconfigured(trusting(certificate.as_bytes()).map_err(wrong)?);
        }
        let http = http.build().map_err(|error| {
            Invalid::new("agent_verify_ca", "", format!("cannot be used: {error}"))
        })?;
        Ok(Self { http, url, token: heartbeat.agent_token.clone() })
    }

    /// Checks that the agent responds.
    pub(super) async fn look(&self) -> Result<(), CommandError> {
        let asked = self.http.get(self.at("v1/status")).send().await;
        asked.and_then(Response::error_for_status).map_err(reqwest::Error::without_url)?;
        Ok(())
    }

    /// Runs a command to completion. First waits for any running command, which another conductor
    /// may have started.
    pub(super) async fn run(&self, name: &str, params: Value) -> Result<Value, CommandError> {
        let body = json!({ "name": name, "params": params });
        let mut answer = loop {
            match self.ask(Method::POST, "v1/commands/", Some(&body)).await? {
                (StatusCode::CONFLICT, _) => tokio::time::sleep(POLL_INTERVAL).await,
                (status, said) => break answer_of(status, said)?,
            }
        };
        loop {
            match answer.command_status.as_str() {
                "RUNNING" => tokio::time::sleep(POLL_INTERVAL).await,
                "SUCCEEDED" => return Ok(answer.command_result),
                _ => return Err(CommandError::Refused(words(&answer.command_error))),
            }
            let path = format!("v1/commands/{}", answer.id);
            let (status, said) = self.ask(Method::GET, &path, None).await?;
            answer = answer_of(status, said)?;
        }
    }

    /// Retries until the agent responds, if the request is safe to repeat. Liveness is checked
    /// separately.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Vec<u8>), CommandError> {
        let mut response = loop {
            let mut request = self.http.request(method.clone(), self.at(path));
            if let Some(body) = body {
                request = request.body(body.to_string());
            }
            match request.send().await {
                Ok(response) => break response,
                Err(error) if method == Method::GET || error.is_connect() => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(error.without_url().into()),
            }
        };
        let mut said = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
            if said.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(CommandError::Refused("more than 4 MiB".to_owned()));
            }
            said.extend_from_slice(&chunk);
        }
        Ok((response.status(), said))
    }

    /// The URL of `path`, with the agent token.
    fn at(&self, path: &str) -> Url {
        let mut url = self.url.clone();
        url.set_path(path);
        url.query_pairs_mut().clear().append_pair("agent_token", &self.token);
        url
    }
}

fn answer_of(status: StatusCode, said: Vec<u8>) -> Result<Answer, CommandError> {
    if status.is_success()
        && let Ok(answer) = serde_json::from_slice(&said)
    {
        return Ok(answer);
    }
    let said: Value = serde_json::from_slice(&said).unwrap_or_default();
    Err(CommandError::Refused(format!("{status} {}", words(&said))))
}

/// Extracts the human-readable message from an agent error.
fn words(error: &Value) -> String {
    let said = ["details", "message", "faultstring"].map(|key| error[key].as_str());
    said.into_iter().flatten().next().map_or_else(|| error.to_string(), str::to_owned)
}
