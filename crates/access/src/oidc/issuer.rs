//! The HTTPS client for a provider, with discovery (OpenID Connect Discovery 1.0).

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use jsonwebtoken::jwk::JwkSet;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, RequestBuilder, Response, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::InvalidOidc;

/// The timeout of a request to the provider.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// A failed request to the provider.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IssuerError {
    #[error("{url} belongs to another issuer, `{issuer}`")]
    OtherIssuer { url: String, issuer: String },
    #[error("{url} returned an unexpected response ({status}): {error}")]
    Response { url: String, status: reqwest::StatusCode, error: serde_json::Error },
    #[error("{}", bessemer_runtime::chain(.0))]
    Request(reqwest::Error),
}

#[derive(Debug, Clone)]
pub(super) struct Issuer {
    http: Client,
    url: String,
}

/// The fields of the discovery document that are used.
#[derive(Debug, Deserialize)]
pub(super) struct Discovered {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
}

impl Issuer {
    pub(super) fn new(
        issuer: &str,
        ca_file: Option<&Path>,
        proxy: Option<&str>,
    ) -> Result<Self, InvalidOidc> {
        let wrong = |reason: &str| InvalidOidc {
            field: "issuer",
            value: issuer.to_owned(),
            reason: reason.to_owned(),
        };
        let url: Url = issuer.parse().map_err(|_| wrong("is not a URL"))?;
        let is_secure = url.scheme() == "https";
        let is_near = url.scheme() == "http" && is_loopback(&url);
        if !is_secure && !is_near {
            return Err(wrong(
                "does not begin with https://: without TLS its signing keys could be forged",
            ));
        }
        let mut http = bessemer_runtime::http_client().timeout(ANSWER_LIMIT).https_only(is_secure);
        if let Some(url) = proxy {
            // The URL may hold a password.
            let value = url.rsplit_once('@').map_or(url, |(_, host)| host).to_owned();
            http = http.proxy(reqwest::Proxy::all(url).map_err(|_| InvalidOidc {
                field: "proxy",
                value,
                reason: "is not a proxy URL".to_owned(),
            })?);
        }
        if let Some(path) = ca_file {
            let failed = |error: &dyn std::fmt::Display| InvalidOidc {
                field: "ca_file",
                value: path.display().to_string(),
                reason: format!("cannot be used: {error}"),
            };
            let pem = std::fs::read(path).map_err(|error| failed(&error))?;
            let tls = bessemer_runtime::tls::trusting(&pem).map_err(|error| failed(&error))?;
            http = http.tls_backend_preconfigured(tls);
        }
        let http = http.build().map_err(|error| wrong(&format!("cannot be reached: {error}")))?;
        Ok(Self { http, url: issuer.to_owned() })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) async fn discover(&self) -> Result<Discovered, IssuerError> {
        let url = format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/'));
        let discovered: Discovered = read(self.http.get(&url)).await?;
        if discovered.issuer != self.url {
            return Err(IssuerError::OtherIssuer { url, issuer: discovered.issuer });
        }
        Ok(discovered)
    }

    pub(super) async fn keys(&self) -> Result<JwkSet, IssuerError> {
        let discovered = self.discover().await?;
        read(self.http.get(discovered.jwks_uri)).await
    }

    /// Posts a form. The body is parsed for any status, because it describes errors too.
    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        url: &str,
        form: &[(&str, &str)],
        credentials: Option<&HeaderValue>,
    ) -> Result<T, IssuerError> {
        let request = self.http.post(url).form(form);
        let request = match credentials {
            Some(credentials) => request.header(AUTHORIZATION, credentials),
            None => request,
        };
        body(request.send().await.map_err(IssuerError::Request)?).await
    }
}

async fn read<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, IssuerError> {
    let answer =
        request.send().await.and_then(Response::error_for_status).map_err(IssuerError::Request)?;
    body(answer).await
}

async fn body<T: DeserializeOwned>(answer: Response) -> Result<T, IssuerError> {
    let (url, status) = (answer.url().clone(), answer.status());
    let body = answer.bytes().await.map_err(IssuerError::Request)?;
    serde_json::from_slice(&body).map_err(|error| IssuerError::Response {
        url: url.into(),
        status,
        error,
    })
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_insecure_issuer_url() {
        bessemer_runtime::install_tls_provider();
        for issuer in [
            "https://id.example.org/realms/metal",
            "http://127.0.0.1:80",
            "http://[::1]",
            "http://localhost",
        ] {
            Issuer::new(issuer, None, None).unwrap();
        }
        for issuer in [
            "",
            "id.example.org",
            "http://id.example.org",
            "http://localhost.example.org",
            "file:///etc",
        ] {
            assert_eq!(Issuer::new(issuer, None, None).unwrap_err().field, "issuer", "{issuer}");
        }
        let missing = Issuer::new("https://id.example.org", Some(Path::new("/no/such/file")), None);
        assert_eq!(missing.unwrap_err().field, "ca_file");
    }

    #[tokio::test]
    async fn requests_go_through_the_proxy() {
        use std::io::BufRead;

        let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", proxy.local_addr().unwrap());
        let request = std::thread::spawn(move || {
            std::io::BufReader::new(proxy.accept().unwrap().0).lines().next().unwrap().unwrap()
        });
        bessemer_runtime::install_tls_provider();
        let issuer = Issuer::new("https://id.invalid", None, Some(&url)).unwrap();
        assert!(issuer.discover().await.is_err());
        assert_eq!(request.join().unwrap(), "CONNECT id.invalid:443 HTTP/1.1");
    }
}
