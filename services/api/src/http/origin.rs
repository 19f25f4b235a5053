//! Where a request comes from, as browsers tell it: any site's page can have one sent here, in the name of who looks at it.

use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Uri};

/// Whether no other site's page had a browser send this. None where nothing says who did, as with programs.
pub(crate) fn is_own(headers: &HeaderMap) -> Option<bool> {
    if let Some(site) = text(headers, &HeaderName::from_static("sec-fetch-site")) {
        // `none` is what a person did without a page.
        return Some(matches!(site, "same-origin" | "none"));
    }
    let origin = text(headers, &ORIGIN)?.parse::<Uri>().ok();
    // The scheme may be another one: a proxy in front of us may speak TLS.
    let authority = origin.as_ref().and_then(Uri::authority).map(|it| it.as_str());
    Some(authority.is_some() && authority == text(headers, &HOST))
}

/// The host that a request is for, unless it is an address, `localhost` or one of `known`. A site can have its own name mean this
/// computer by DNS: to browsers we are that site then, and its pages may read what is answered.
pub(crate) fn unknown_host<'a>(known: &[String], headers: &'a HeaderMap) -> Option<&'a str> {
    // Every browser names one. Programs that speak HTTP/1.0 may not, such as the health checks of proxies.
    let host = host_of(headers.get(HOST)?.to_str().unwrap_or_default());
    // No foreign page has an address as its host: only names can be made to mean another computer.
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
    fn other_sites_are_told_from_ours_and_from_programs() {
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
