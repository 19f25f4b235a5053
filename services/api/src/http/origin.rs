//! Origin and host checks. Any site's page can make a browser send a request here on behalf of its
//! user.

use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Uri};

/// Whether the request is same-origin. `None` if no header gives the origin, as with non-browser
/// clients.
pub(crate) fn is_own(headers: &HeaderMap) -> Option<bool> {
    if let Some(site) = text(headers, &HeaderName::from_static("sec-fetch-site")) {
        // `none` means that the user navigated directly.
        return Some(matches!(site, "same-origin" | "none"));
    }
    let origin = text(headers, &ORIGIN)?.parse::<Uri>().ok();
    // Ignore the scheme, because a reverse proxy may terminate TLS.
    let authority = origin.as_ref().and_then(Uri::authority).map(|it| it.as_str());
    Some(authority.is_some() && authority == text(headers, &HOST))
}

/// The request's host, unless it is an IP address, `localhost` or in `known`. With DNS rebinding, a
/// site points its own name at this server, and its pages can then read the responses.
pub(crate) fn unknown_host<'a>(known: &[String], headers: &'a HeaderMap) -> Option<&'a str> {
    // Every browser sends `Host`. HTTP/1.0 clients, such as proxies' health checks, may not.
    let host = host_of(headers.get(HOST)?.to_str().unwrap_or_default());
    // Only names can be rebound, so an IP address is safe.
    let address = host.trim_start_matches('[').trim_end_matches(']');
    let is_known = address.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || known.iter().any(|known| known.eq_ignore_ascii_case(host));
    (!is_known).then_some(host)
}

/// A host without its port.
fn host_of(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => host,
        Some(_) | None => authority,
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_cross_site_same_origin_and_non_browser_requests() {
        let told = |headers: &[(&'static str, &str)]| {
            let headers = headers.iter().chain(&[("host", "10.0.0.1:6380")]);
            let headers: HeaderMap = headers
                .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()))
                .collect();
            is_own(&headers)
        };
        assert_eq!(told(&[]), None);
        for own in [
            &[("sec-fetch-site", "same-origin")][..],
            &[("sec-fetch-site", "none")],
            &[("origin", "http://10.0.0.1:6380")],
            &[("origin", "https://10.0.0.1:6380")],
        ] {
            assert_eq!(told(own), Some(true), "{own:?}");
        }
        for foreign in [
            &[("sec-fetch-site", "cross-site")][..],
            &[("sec-fetch-site", "same-site"), ("origin", "http://10.0.0.1:6380")],
            &[("origin", "http://10.0.0.1:80")],
            &[("origin", "http://evil.example")],
            &[("origin", "null")],
        ] {
            assert_eq!(told(foreign), Some(false), "{foreign:?}");
        }
    }
}
