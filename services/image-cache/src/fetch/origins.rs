//! HTTP clients and authentication for source servers.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_runtime::deadline;
use bessemer_runtime::tls::{client_with, public_verifier};
use http::{HeaderMap, StatusCode, header};
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Proxy, RequestBuilder, Response};
use serde::{Deserialize, Serialize};
use url::Url;

use super::FetchError;
use super::refusal::{FromTokenServer, read_start};
use super::s3::{S3Config, Store};
use crate::access::Access;
use crate::glance::{self, Glance, GlanceConfig};
use crate::registry::{Challenge, DOCKER_HUB, Reference, Token};

pub(crate) const S3_SCHEME: &str = "s3";

/// How long a server may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default idle timeout for image servers.
const TIMEOUT_SECONDS: u64 = 30;
/// The size limit of a token server's response.
const TOKEN_ANSWER_BYTES_MAX: usize = 1 << 20;
/// The user name of a login whose password is an identity token.
const TOKEN_USER: &str = "<token>";

const REDIRECTS_MAX: usize = 10;

/// How sources are fetched over HTTP. The environment's proxy settings are ignored.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct HttpConfig {
    /// The proxy for all sources, as Ironic's `image_http_proxy`.
    pub proxy: Option<String>,
    /// Hosts, domains (with subdomains), addresses and networks that bypass the proxy, as Ironic's `image_no_proxy`.
    pub no_proxy: Vec<String>,
    /// CA certificates (PEM) to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// Credentials for servers that require authentication.
    pub credentials: Vec<CredentialsConfig>,
    /// Registries (`host` or `host:port`) that `oci://` sources reach by HTTP instead of HTTPS. Any server listed here
    /// receives the cache's credentials even without TLS.
    pub insecure_registries: Vec<String>,
}

/// Basic authentication credentials for one server. They are sent only to that server and its token
/// server, and only over TLS unless `insecure_registries` names the server.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct CredentialsConfig {
    /// `host`, or `host:port` for a port that is not the scheme's own.
    pub host: String,
    /// The user name.
    pub username: String,
    /// File with the password; trailing white space is ignored.
    pub password_file: PathBuf,
}

/// Sends requests to source servers.
pub(crate) struct Origins {
    client: Client,
    /// Follows no redirects.
    direct_client: Client,
    /// Set if the logins serve only the URLs that are granted to a project.
    grantee: Option<Access>,
    timeout_seconds: AtomicU64,
    /// The store for `s3://` URLs.
    s3: Option<Store>,
    glance: Option<Glance>,
    /// Whether the logins are withheld from a project.
    pub(super) is_anonymous: bool,
    credentials: Vec<Credentials>,
    insecure_registries: Vec<String>,
    /// Registry tokens by scope, with their renewal times.
    tokens: Mutex<BTreeMap<String, (String, Instant)>>,
}

#[derive(Clone)]
struct Credentials {
    /// `None` matches any server.
    host: Option<String>,
    username: String,
    password: String,
}

impl Origins {
    /// `tls`, if given, replaces verification by the system's CAs.
    pub(crate) fn new(
        config: &HttpConfig,
        s3: Option<&S3Config>,
        tls: Option<rustls::ClientConfig>,
    ) -> io::Result<Self> {
        let client = |redirects| {
            let mut client = client_builder(config)?.redirect(redirects);
            if let Some(tls) = tls.clone() {
                client = client.tls_backend_preconfigured(tls);
            }
            client.build().map_err(io::Error::other)
        };
        let credentials = config.credentials.iter().map(Credentials::read);
        Ok(Self {
            client: client(Policy::limited(REDIRECTS_MAX))?,
            direct_client: client(Policy::none())?,
            grantee: None,
            timeout_seconds: TIMEOUT_SECONDS.into(),
            s3: s3.map(Store::new).transpose()?,
            glance: None,
            is_anonymous: false,
            credentials: credentials.collect::<io::Result<_>>()?,
            insecure_registries: config.insecure_registries.clone(),
            tokens: Mutex::default(),
        })
    }

    /// Adds access to Glance, if configured.
    pub(crate) fn with_glance(
        self,
        http: &HttpConfig,
        glance: Option<&GlanceConfig>,
    ) -> io::Result<Self> {
        let Some(glance) = glance else { return Ok(self) };
        let client =
            client_builder(http)?.redirect(Policy::none()).build().map_err(io::Error::other)?;
        Ok(Self { glance: Some(Glance::new(client, glance)?), ..self })
    }

    /// The client for `glance://` sources.
    pub(crate) fn glance(&self) -> Result<&Glance, FetchError> {
        let missing = || {
            FetchError::Permanent("the image cache has no [glance] in its configuration".to_owned())
        };
        self.glance.as_ref().ok_or_else(missing)
    }

    /// A copy that uses only this login, for every server. Use it only for one registry and its
    /// token server.
    pub(crate) fn logged_in(&self, username: String, password: String) -> Self {
        let credentials = vec![Credentials { host: None, username, password }];
        Self { credentials, is_anonymous: false, ..self.anonymous() }
    }

    /// The same without any of the cache's logins, or the tokens that those have earned.
    pub(crate) fn anonymous(&self) -> Self {
        Self {
            is_anonymous: true,
            client: self.client.clone(),
            direct_client: self.direct_client.clone(),
            grantee: None,
            timeout_seconds: self.timeout().as_secs().into(),
            s3: None,
            glance: None,
            credentials: Vec::new(),
            insecure_registries: self.insecure_registries.clone(),
            tokens: Mutex::default(),
        }
    }

    /// The same for a project's HTTP source. A redirect out of the grant loses the logins.
    pub(crate) fn granted_to(&self, access: Access) -> Self {
        let credentials = self.credentials.clone();
        Self { credentials, grantee: Some(access), is_anonymous: false, ..self.anonymous() }
    }

    pub(crate) fn has_login_for(&self, url: &Url) -> bool {
        ["http", "https"].contains(&url.scheme())
            && self.credentials.iter().any(|it| it.are_for(url))
    }

    /// Whether a registry is reached by HTTP.
    pub(crate) fn is_insecure(&self, Reference { host, .. }: &Reference) -> bool {
        self.insecure_registries.iter().any(|it| it.eq_ignore_ascii_case(host))
    }

    /// The URL of a manifest or blob.
    pub(crate) fn registry_url(&self, reference: &Reference, kind: &str, version: &str) -> Url {
        let (host, repository) = reference.endpoint();
        let scheme = if self.is_insecure(reference) { "http" } else { "https" };
        format!("{scheme}://{host}/v2/{repository}/{kind}/{version}")
            .parse()
            .expect("a checked reference makes a URL")
    }

    /// A URL on the registry's server.
    pub(crate) fn registry_root(&self, reference: &Reference) -> Url {
        self.registry_url(reference, "manifests", "")
    }

    /// Whether an object store is configured.
    pub(crate) fn has_s3(&self) -> bool {
        self.s3.is_some()
    }

    /// The idle timeout for image servers.
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_seconds.load(Ordering::Relaxed))
    }

    /// 0 restores the default.
    pub(crate) fn set_timeout(&self, seconds: u32) {
        let seconds = if seconds == 0 { TIMEOUT_SECONDS } else { seconds.into() };
        self.timeout_seconds.store(seconds, Ordering::Relaxed);
    }

    /// Applies the timeout to a request. The clients have none of their own, because it can change.
    pub(crate) async fn in_time<T>(
        &self,
        request: impl Future<Output = Result<T, FetchError>>,
    ) -> Result<T, FetchError> {
        tokio::time::timeout(deadline::limit(self.timeout()), request)
            .await
            .map_err(|_| self.timed_out())?
    }

    pub(crate) fn timed_out(&self) -> FetchError {
        if !deadline::allows(Duration::ZERO) {
            return FetchError::past_deadline();
        }
        FetchError::Transient(format!(
            "no response within {} s, which is the site setting image_source_timeout_seconds",
            self.timeout().as_secs()
        ))
    }

    /// Requests a source.
    pub(crate) async fn get(&self, url: &Url, headers: HeaderMap) -> Result<Response, FetchError> {
        self.in_time(Box::pin(async {
            match glance::image_id(url) {
                Some(image) => self.glance()?.download(image, headers).await,
                None => self.get_http(url, headers).await,
            }
        }))
        .await
    }

    async fn get_http(&self, url: &Url, headers: HeaderMap) -> Result<Response, FetchError> {
        let Some(access) = &self.grantee else { return self.send(url, headers).await };
        let mut next = url.clone();
        for _ in 0..REDIRECTS_MAX {
            let response = self.send(&next, headers.clone()).await?;
            let location = response.headers().get(header::LOCATION);
            let location = location.and_then(|it| next.join(it.to_str().ok()?).ok());
            let Some(location) = location.filter(|_| response.status().is_redirection()) else {
                return Ok(response);
            };
            next = location;
            if next.origin() != url.origin() || !access.grants(next.as_str()) {
                break;
            }
        }
        self.anonymous().send(&next, headers).await
    }

    const fn source_client(&self) -> &Client {
        if self.grantee.is_some() { &self.direct_client } else { &self.client }
    }

    /// Sends a request, and repeats it with a token if the server asks for one. If the token
    /// server fails, its response is returned.
    async fn send(&self, url: &Url, headers: HeaderMap) -> Result<Response, FetchError> {
        let response = self.request(url).headers(headers.clone()).send().await?;
        // Ignore a challenge from another origin after a redirect.
        let is_asked = response.url().origin() == url.origin();
        if response.status() != StatusCode::UNAUTHORIZED || !is_asked {
            return Ok(response);
        }
        let challenge = response.headers().get(header::WWW_AUTHENTICATE);
        let challenge = challenge.and_then(|value| Challenge::parse(value.to_str().ok()?));
        let Some(challenge) = challenge else { return Ok(response) };
        let Some(request) = self.token_request(url, &challenge) else { return Ok(response) };
        let mut granted = request.send().await?;
        if !granted.status().is_success() {
            granted.extensions_mut().insert(FromTokenServer);
            return Ok(granted);
        }
        let body = read_start(granted, TOKEN_ANSWER_BYTES_MAX).await?;
        let token = serde_json::from_slice(&body).ok().and_then(Token::into_text_and_lifetime);
        let (token, lifetime) = token.ok_or_else(|| {
            FetchError::Transient("the response of its token server has no token".to_owned())
        })?;
        self.tokens.lock().insert(token_scope(url), (token.clone(), Instant::now() + lifetime));
        Ok(self.source_client().get(url.clone()).bearer_auth(token).headers(headers).send().await?)
    }

    /// Builds the token request for `asked`. Credentials are chosen by that server and not by the
    /// realm, because any server can name a realm for which the cache has credentials.
    fn token_request(&self, asked: &Url, challenge: &Challenge) -> Option<RequestBuilder> {
        let url = challenge.token_url();
        if !is_private(&url) && !self.is_named_insecure(asked) {
            tracing::info!(%url, "requesting a token requires TLS");
            return None;
        }
        let Some(token) = self.login_for(asked).filter(|it| it.username == TOKEN_USER) else {
            return Some(self.with_credentials(self.client.get(url), asked));
        };
        // A redirect would take the form along.
        let (url, form) = challenge.exchange(&token.password);
        let request = self.direct_client.post(url).body(form);
        Some(request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded"))
    }

    /// A request for a URL, with the token or the credentials for its server. They are not
    /// forwarded on a redirect to another server.
    fn request(&self, url: &Url) -> RequestBuilder {
        if let Some(signed) = self.s3.as_ref().filter(|_| url.scheme() == S3_SCHEME) {
            // An unsignable URL keeps its `s3` scheme, which the client rejects.
            return self.client.get(signed.signed(url).unwrap_or_else(|| url.clone()));
        }
        let request = self.source_client().get(url.clone());
        // Some registries answer 400, and no challenge, to an expired token.
        if let Some((token, _)) =
            self.tokens.lock().get(&token_scope(url)).filter(|(_, until)| Instant::now() < *until)
        {
            return request.bearer_auth(token);
        }
        self.with_credentials(request, url)
    }

    /// Adds the credentials for the server of `url`, if any.
    fn with_credentials(&self, request: RequestBuilder, url: &Url) -> RequestBuilder {
        match self.login_for(url).filter(|it| it.username != TOKEN_USER) {
            Some(login) => request.basic_auth(&login.username, Some(&login.password)),
            None => request,
        }
    }

    fn login_for(&self, url: &Url) -> Option<&Credentials> {
        let is_safe = is_private(url) || self.is_named_insecure(url);
        self.credentials.iter().find(|it| is_safe && it.are_for(url))
    }

    /// Tells which login a refused request had, and what to do about it.
    pub(super) fn login_advice(&self, url: &Url) -> &'static str {
        match self.login_for(url) {
            Some(Credentials { host: None, .. }) => {
                "the login of image_pull_secret was sent; check it and its rights"
            }
            Some(_) => {
                "the login in the cache's [[http.credentials]] was sent; check it and its rights"
            }
            None if self.has_login_for(url) => {
                "the login in [[http.credentials]] was not sent, because the server has no TLS and \
                 http.insecure_registries does not name it"
            }
            None => {
                "no login was sent; set credentials in [[http.credentials]] of the cache's \
                 configuration or, for a registry, in image_pull_secret"
            }
        }
    }

    /// The secrets that a server may repeat in its response to a request for `url`.
    pub(super) fn secrets_sent(&self, url: &Url) -> Vec<String> {
        let mut secrets = Vec::new();
        if let Some(Credentials { username, password, .. }) = self.login_for(url) {
            secrets.extend([BASE64.encode(format!("{username}:{password}")), password.clone()]);
        }
        secrets.extend(self.tokens.lock().get(&token_scope(url)).map(|(token, _)| token.clone()));
        secrets
    }

    fn is_named_insecure(&self, url: &Url) -> bool {
        self.insecure_registries.iter().any(|server| is_at(server, url))
    }
}

/// A client with the configured proxy and authorities.
fn client_builder(config: &HttpConfig) -> io::Result<ClientBuilder> {
    let mut client = bessemer_runtime::http_client()
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .user_agent(concat!("bessemer-image-cache/", env!("CARGO_PKG_VERSION")))
        .default_headers(HeaderMap::from_iter([(
            header::ACCEPT_ENCODING,
            http::HeaderValue::from_static("identity"),
        )]));
    if let Some(url) = &config.proxy {
        let exceptions = bessemer_runtime::proxy::no_proxy(&config.no_proxy);
        let proxy =
            Proxy::all(url).map_err(|error| named("http.proxy", without_secrets(url), &error))?;
        client = client.proxy(proxy.no_proxy(exceptions));
    }
    let verifier = match &config.ca_file {
        Some(path) => {
            let failed =
                |error: &dyn std::fmt::Display| named("http.ca_file", path.display(), error);
            let pem = bessemer_runtime::text::read(path).map_err(|error| failed(&error))?;
            Some(public_verifier(pem.as_bytes()).map_err(|error| failed(&error))?)
        }
        None => public_verifier(&[]).ok(),
    };
    if let Some(verifier) = verifier {
        client = client.tls_backend_preconfigured(client_with(verifier).map_err(io::Error::other)?);
    }
    Ok(client)
}

/// Whether requests to `url` are encrypted.
fn is_private(url: &Url) -> bool {
    url.scheme() == "https"
}

/// Whether `server`, which is `host` or `host:port`, is the one of a URL.
fn is_at(server: &str, url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let server = if DOCKER_HUB.contains(&server) { DOCKER_HUB[0] } else { server };
    let port = url.port_or_known_default().unwrap_or_default();
    server.eq_ignore_ascii_case(&format!("{host}:{port}"))
        || (url.port().is_none() && server.eq_ignore_ascii_case(host))
}

/// The scope of a token: the repository of a manifest or blob URL.
fn token_scope(url: &Url) -> String {
    let path = url.path();
    let end = ["/manifests/", "/blobs/"].iter().find_map(|kind| path.rfind(kind));
    let server = url.origin().ascii_serialization();
    format!("{server} {}", end.map_or(path, |end| &path[..end]))
}

impl Credentials {
    fn read(config: &CredentialsConfig) -> io::Result<Self> {
        let path = &config.password_file;
        let password = bessemer_runtime::text::read(path)
            .map_err(|error| named("password_file", path.display(), &error))?;
        Ok(Self {
            host: Some(config.host.clone()),
            username: config.username.clone(),
            password: password.trim_end().to_owned(),
        })
    }

    fn are_for(&self, url: &Url) -> bool {
        self.host.as_ref().is_none_or(|own| is_at(own, url))
    }
}

/// Strips credentials from a URL, for messages.
fn without_secrets(url: &str) -> &str {
    url.rsplit_once('@').map_or(url, |(_, host)| host)
}

fn named(field: &str, value: impl std::fmt::Display, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("{field} `{value}`: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_credentials_to_one_server() {
        let credentials = |host: &str| Credentials {
            host: Some(host.to_owned()),
            username: String::new(),
            password: String::new(),
        };
        for (host, url, expected) in [
            ("images.example", "https://images.example/a", true),
            ("images.example", "http://Images.Example:80/a", true),
            ("images.example:443", "https://images.example/a", true),
            ("images.example", "https://images.example:8443/a", false),
            ("images.example:8443", "https://images.example:8443/a", true),
            ("images.example", "https://images.example.evil/a", false),
            ("images.example", "https://other/images.example", false),
        ] {
            let found = credentials(host).are_for(&url.parse().unwrap());
            assert_eq!(found, expected, "{host} {url}");
        }
    }

    #[test]
    fn credentials_go_over_tls_unless_the_server_is_named_insecure() {
        bessemer_runtime::install_tls_provider();
        let insecure_registries = vec!["lab:5000".to_owned()];
        let config = HttpConfig { insecure_registries, ..HttpConfig::default() };
        let origins = Origins::new(&config, None, None).unwrap();
        let origins = origins.logged_in("me".to_owned(), "word".to_owned());
        for (url, is_told) in [
            ("https://images.example/a", true),
            ("http://images.example/a", false),
            ("http://lab:5000/a", true),
            ("http://lab/a", false),
        ] {
            let request = origins.request(&url.parse().unwrap()).build().unwrap();
            assert_eq!(request.headers().contains_key(header::AUTHORIZATION), is_told, "{url}");
        }
    }
}
