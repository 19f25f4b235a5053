//! A client of Ironic's REST API.

use std::path::PathBuf;
use std::time::Duration;

use bessemer_runtime::proxy::Proxy;
use bessemer_runtime::{chain, http_client, tls};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::commands::import::skip::{ChangeError, Skip};
use crate::failure::Failure;
use crate::files::input;

/// The newest microversion whose fields are known here.
const VERSION_MAX: u32 = 115;

const PAGE_SIZE: usize = 500;

/// The timeout for the first response through the proxy of the environment.
const PROXY_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub(super) struct Source {
    /// Ironic's endpoint, such as https://ironic.example:6385
    #[arg(long)]
    url: url::Url,
    /// User name for Ironic's HTTP basic authentication
    #[arg(long, requires = "password_file")]
    username: Option<String>,
    /// File with its password
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// File with a Keystone token of a system-scoped reader: `openstack token issue -f value -c id`
    #[arg(long, value_name = "FILE", conflicts_with = "username")]
    ironic_token_file: Option<PathBuf>,
    /// The CAs of Ironic's certificate, in place of the system's
    #[arg(long, value_name = "FILE")]
    ironic_ca_file: Option<PathBuf>,
    /// HTTP proxy for requests to Ironic. Default: that of `HTTPS_PROXY` or `HTTP_PROXY`, and a
    /// direct connection if that fails
    #[arg(long, value_name = "URL")]
    ironic_proxy: Option<url::Url>,
}

#[derive(Clone)]
pub(super) struct Ironic {
    http: Client,
    base: String,
    login: Option<(String, String)>,
    token: Option<String>,
    version: u32,
}

impl Source {
    /// Connects through the proxy of the environment if that works, and otherwise directly. The
    /// variables often name a proxy for the internet, which cannot reach Ironic.
    pub(super) async fn connect(&self) -> Result<Ironic, Failure> {
        let unreadable = |path: &PathBuf, error: &dyn std::fmt::Display| {
            Failure::refused(format!("cannot read {}: {error}", path.display()))
        };
        // Each file is read once, because it may be a pipe.
        let text = |path: &PathBuf| input::value(path).map_err(|error| unreadable(path, &error));
        let trusting = |path: &PathBuf| {
            tls::trusting(text(path)?.as_bytes()).map_err(|error| unreadable(path, &error))
        };
        let tls = self.ironic_ca_file.as_ref().map(trusting).transpose()?;
        let build = |mut http: ClientBuilder| {
            if let Some(tls) = &tls {
                http = http.tls_backend_preconfigured(tls.clone());
            }
            let http = http.timeout(Duration::from_secs(120)).redirect(Policy::none());
            http.build().map_err(|error| Failure::failed(chain(&error)))
        };
        let mut configured = http_client();
        if let Some(url) = &self.ironic_proxy {
            let invalid = |_| Failure::refused("--ironic-proxy is not the URL of an HTTP proxy");
            configured = configured.proxy(reqwest::Proxy::all(url.as_str()).map_err(invalid)?);
        }
        let base = self.url.as_str().trim_end_matches('/');
        let password = self.password_file.as_deref().map(input::password).transpose()?;
        let token = self.ironic_token_file.as_ref().map(text).transpose()?;
        let ironic = Ironic {
            http: build(configured)?,
            base: base.strip_suffix("/v1").unwrap_or(base).to_owned(),
            login: self.username.clone().zip(password),
            token: token.map(|token| token.trim().to_owned()),
            version: 1,
        };
        let from_environment =
            Proxy::from_environment(&self.url).filter(|_| self.ironic_proxy.is_none());
        if let Some(proxy) = from_environment {
            let proxied = Ironic { http: build(proxy.apply(http_client()))?, ..ironic.clone() };
            let problem = match timeout(PROXY_TIMEOUT, proxied.negotiate()).await {
                Ok(Ok(proxied)) => return Ok(proxied),
                Ok(Err(failure)) => failure.message().to_owned(),
                Err(_) => format!("no response within {PROXY_TIMEOUT:?}"),
            };
            eprintln!(
                "warning: through the proxy of HTTPS_PROXY, HTTP_PROXY or ALL_PROXY: {problem}; \
                 trying a direct connection, which NO_PROXY selects"
            );
        }
        ironic.negotiate().await
    }
}

impl Ironic {
    /// Negotiates the microversion.
    async fn negotiate(self) -> Result<Self, Failure> {
        let root = self.get("/").await?;
        let newest = root["default_version"]["version"]
            .as_str()
            .and_then(|version| version.strip_prefix("1.")?.parse::<u32>().ok())
            .ok_or_else(|| Failure::refused("--url is not the root of an Ironic API"))?;
        Ok(Self { version: newest.min(VERSION_MAX), ..self })
    }

    /// Every item of a collection; none if this Ironic is older than microversion `since`.
    pub(super) async fn list(
        &self,
        path: &str,
        key: &str,
        since: u32,
    ) -> Result<Vec<Value>, Failure> {
        let (mut all, mut marker) = (Vec::new(), String::new());
        let mut has_more = self.version >= since;
        while has_more {
            // The `next` link may name a host that resolves only in Ironic's own network.
            let separator = if path.contains('?') { '&' } else { '?' };
            let mut page =
                self.get(&format!("/v1/{path}{separator}limit={PAGE_SIZE}{marker}")).await?;
            let Value::Array(items) = page[key].take() else {
                return Err(Failure::failed(format!(
                    "Ironic's answer to /v1/{path} has no list `{key}`"
                )));
            };
            let next = items
                .last()
                .and_then(|last| last["uuid"].as_str())
                .map(|id| format!("&marker={id}"))
                .filter(|next| *next != marker);
            has_more = next.is_some() && page["next"].is_string();
            marker = next.unwrap_or_default();
            all.extend(items);
        }
        Ok(all)
    }

    /// Lists all nodes, including child nodes, which Ironic omits by default.
    pub(super) async fn nodes(&self) -> Result<Vec<Value>, Failure> {
        self.list(
            if self.version >= 83 { "nodes/detail?include_children=true" } else { "nodes/detail" },
            "nodes",
            1,
        )
        .await
    }

    pub(super) async fn node(&self, id: &str) -> Result<Value, Skip> {
        self.get(&format!("/v1/nodes/{id}")).await.map_err(Skip::Failed)
    }

    /// Stops Ironic's power sync for a node, and keeps it from being scheduled.
    pub(super) async fn set_maintenance(&self, node: &str, reason: &str) -> Result<(), Skip> {
        let path = format!("/v1/nodes/{node}/maintenance");
        let sent = self.change(Method::PUT, &path, json!({ "reason": reason })).await;
        sent.map_err(|cause| Skip::Maintenance { cause })
    }

    pub(super) async fn set_extra(&self, node: &str, key: &str, value: &str) -> Result<(), Skip> {
        let patch = json!([{"op": "add", "path": format!("/extra/{key}"), "value": value}]);
        let sent = self.change(Method::PATCH, &format!("/v1/nodes/{node}"), patch).await;
        sent.map_err(|cause| Skip::Extra { key: key.to_string(), cause })
    }

    async fn change(&self, method: Method, path: &str, body: Value) -> Result<(), ChangeError> {
        let request = self.request(method, path).header("content-type", "application/json");
        match request.body(body.to_string()).send().await.map(|it| it.status()) {
            Ok(status) if status.is_success() => Ok(()),
            Ok(StatusCode::CONFLICT) => Err(ChangeError::Locked),
            Ok(StatusCode::FORBIDDEN) => Err(ChangeError::ReadOnly),
            Ok(status) => Err(ChangeError::Status(status)),
            Err(error) => Err(ChangeError::Connection(error.without_url())),
        }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let mut request = self
            .http
            .request(method, format!("{}{path}", self.base))
            .header("x-openstack-ironic-api-version", format!("1.{}", self.version));
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(token) = &self.token {
            request = request.header("x-auth-token", token);
        }
        request
    }

    async fn get(&self, path: &str) -> Result<Value, Failure> {
        let failed = |reason: &dyn std::fmt::Display| {
            Failure::failed(format!("cannot read {path} from Ironic: {reason}"))
        };
        let request = self.request(Method::GET, path);
        let response =
            request.send().await.map_err(|error| failed(&chain(&error.without_url())))?;
        match response.status() {
            StatusCode::OK => {}
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                return Err(failed(&status)
                    .hint("give --username and --password-file, or --ironic-token-file"));
            }
            status => return Err(failed(&status)),
        }
        let body = response.bytes().await.map_err(|error| failed(&chain(&error.without_url())))?;
        serde_json::from_slice(&body)
            .ok()
            .filter(Value::is_object)
            .ok_or_else(|| failed(&"the answer is not a JSON object"))
    }
}
