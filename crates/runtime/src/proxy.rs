//! The HTTP proxy for downloads from servers outside the cluster.

use std::net::IpAddr;

use hyper_util::client::proxy::matcher::Matcher;
use ipnet::IpNet;
use reqwest::{ClientBuilder, NoProxy, Url};

use crate::site_files::SiteFiles;

/// The values of the settings `proxy` and `no_proxy`. The default connects directly.
#[derive(Debug, Clone, Default)]
pub struct Proxy(Option<Box<reqwest::Proxy>>);

/// An unusable proxy setting. The value is not quoted, because it can contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProxy {
    /// The value of `proxy` is not the URL of an HTTP proxy.
    #[error(
        "must be a URL such as http://HOST:3128 or https://USER:PASSWORD@HOST:3128, with \
             the login percent-encoded"
    )]
    Url,
    /// Only `no_proxy` is set.
    #[error("is not set, so no_proxy has no effect; set both, or remove no_proxy")]
    Missing,
    /// An entry of `no_proxy` that could match no host.
    #[error(
        "has `{0}` in no_proxy; give a host, a domain such as example.org, an address or a network"
    )]
    Exception(String),
}

impl Proxy {
    /// A proxy for all hosts except `exceptions`, which are hosts, domains, addresses or networks.
    ///
    /// # Errors
    /// [`InvalidProxy`], whose text follows the name of the setting `proxy`.
    pub fn new(url: Option<&str>, exceptions: &[String]) -> Result<Self, InvalidProxy> {
        let Some(url) = url else {
            return exceptions.is_empty().then(Self::default).ok_or(InvalidProxy::Missing);
        };
        if let Some(invalid) = exceptions.iter().find(|it| !is_exception(it)) {
            return Err(InvalidProxy::Exception(invalid.clone()));
        }
        // The parser would accept missing slashes, and take a password with a slash for a path.
        let has_scheme = url.starts_with("http://") || url.starts_with("https://");
        let is_server =
            |url: &Url| url.path() == "/" && url.query().is_none() && url.fragment().is_none();
        let url = Url::parse(url).ok().filter(|url| has_scheme && is_server(url));
        let url = url.ok_or(InvalidProxy::Url)?;
        let proxy = reqwest::Proxy::all(url).map_err(|_| InvalidProxy::Url)?;
        Ok(Self(Some(Box::new(proxy.no_proxy(no_proxy(exceptions))))))
    }

    /// The proxy that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name for `url`.
    #[must_use]
    pub fn from_environment(url: &Url) -> Option<Self> {
        let exceptions = ["NO_PROXY", "no_proxy"].map(|it| std::env::var(it).unwrap_or_default());
        if is_excepted(url.as_str(), &exceptions) {
            return None;
        }
        let found = Matcher::from_env().intercept(&url.as_str().parse().ok()?)?;
        let mut proxy = reqwest::Proxy::all(found.uri().to_string()).ok()?;
        if let Some(login) = found.basic_auth() {
            proxy = proxy.custom_http_auth(login.clone());
        }
        Some(Self(Some(Box::new(proxy))))
    }

    /// Sends the requests of a client from [`crate::http_client`] through the proxy.
    pub fn apply(&self, client: ClientBuilder) -> ClientBuilder {
        match &self.0 {
            Some(proxy) => client.proxy(reqwest::Proxy::clone(proxy)),
            None => client,
        }
    }
}

/// The proxy of a service: the site's, if that has the setting, and else that of its own file.
#[derive(Debug, Clone, Default)]
pub struct ProxyChoice {
    own: Proxy,
    files: SiteFiles,
}

impl ProxyChoice {
    /// `files` may have the login for the site's proxy.
    #[must_use]
    pub const fn new(own: Proxy, files: SiteFiles) -> Self {
        Self { own, files }
    }

    /// `site` has the values of the settings `proxy` and `no_proxy`.
    #[must_use]
    pub fn choose(&self, site: Option<(&str, &str)>) -> Proxy {
        let of_site = site.and_then(|values| {
            let (url, exceptions) = self.files.proxy(values);
            // Members refuse invalid values, so only a damaged login gets here.
            let proxy = Proxy::new(url.as_deref(), &exceptions);
            proxy.inspect_err(|error| tracing::warn!("the site's proxy {error}")).ok()
        });
        of_site.unwrap_or_else(|| self.own.clone())
    }
}

/// Whether a request for `url` bypasses a proxy with these exceptions.
#[must_use]
pub fn is_excepted(url: &str, exceptions: &[String]) -> bool {
    let matcher = Matcher::builder().all("http://proxy").no(joined(exceptions)).build_lossy();
    url.parse().is_ok_and(|url| matcher.intercept(&url).is_none())
}

/// These exceptions for a [`reqwest::Proxy`].
#[must_use]
pub fn no_proxy(exceptions: &[String]) -> Option<NoProxy> {
    NoProxy::from_string(&joined(exceptions))
}

/// hyper-util applies `*` only to names. In curl, Go and Python it also covers addresses.
fn joined(exceptions: &[String]) -> String {
    let entries = exceptions.iter().flat_map(|it| it.split(',')).map(str::trim);
    let entries = entries.map(|it| if it == "*" { "*,0.0.0.0/0,::/0" } else { it });
    entries.collect::<Vec<_>>().join(",")
}

fn is_exception(entry: &str) -> bool {
    let is_name = entry.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
    let is_address = entry.parse::<IpAddr>().is_ok() || entry.parse::<IpNet>().is_ok();
    entry == "*" || is_address || (is_name && !entry.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_accepts_only_urls_of_http_proxies() {
        for url in ["http://proxy:3128", "https://user:word@[fd00::1]"] {
            assert!(Proxy::new(Some(url), &[]).is_ok(), "{url}");
        }
        for url in [
            "",
            "proxy:3128",
            "10.0.0.1:3128",
            "socks5://proxy:1080",
            "http://",
            "http:user:word@proxy",
            "http://user:1/word@proxy",
        ] {
            assert_eq!(Proxy::new(Some(url), &[]).unwrap_err(), InvalidProxy::Url, "{url}");
        }
    }

    #[test]
    fn new_rejects_exceptions_that_match_nothing() {
        let new = |entry: &str| Proxy::new(Some("http://proxy"), &[entry.to_owned()]).err();
        for entry in ["*", ".example.org", "bmc-1", "10.0.0.0/8", "fd00::/8", "fd00::1"] {
            assert_eq!(new(entry), None, "{entry}");
        }
        for entry in ["", "*.example.org", "10.0.0.0/99", "host:80", "http://host"] {
            assert_eq!(new(entry), Some(InvalidProxy::Exception(entry.to_owned())));
        }
    }

    #[test]
    fn star_excepts_names_and_addresses() {
        for url in ["http://ironic:6385", "https://10.0.7.1/v1", "http://[fd00::1]:80"] {
            assert!(is_excepted(url, &["*".to_owned()]), "{url}");
            assert!(is_excepted(url, &["example.org, *".to_owned()]), "{url}");
            assert!(!is_excepted(url, &["example.org".to_owned()]), "{url}");
        }
    }

    #[test]
    fn new_rejects_exceptions_without_a_proxy() {
        let error = Proxy::new(None, &["example.org".to_owned()]).unwrap_err();
        assert_eq!(error, InvalidProxy::Missing);
    }
}
