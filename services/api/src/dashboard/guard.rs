//! Protects the dashboard from cross-site requests.
//!
//! Another site's page can make a browser send requests here. It could read the responses through
//! DNS rebinding, so only known host names are served. It could submit forms, so those must be
//! same-origin.

use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;

use super::Dashboard;
use super::problem::Problem;
use crate::http::origin::{is_own, unknown_host};

/// Allows only our own files, and no inline script, inline style or framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Headers of every response.
const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// Rejects cross-site requests, and adds the security headers to every response.
pub(super) async fn guard(
    State(dashboard): State<Arc<Dashboard>>,
    request: Request,
    next: Next,
) -> Response {
    let hosts = &dashboard.api.config.dashboard_hosts;
    let mut response = match refusal(hosts, request.method(), request.headers()) {
        Some(problem) => problem.into_response(),
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    // Pages are stale at once. Immutable files set their own header.
    let no_store = HeaderValue::from_static("no-store");
    response.headers_mut().entry(header::CACHE_CONTROL).or_insert(no_store);
    response
}

/// Redacts a page for every viewer. Each part of a stream is a whole event or line.
pub(super) async fn redact(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    parts.headers.remove(header::CONTENT_LENGTH);
    let redacted = |bytes: Bytes| bessemer_wire::redact::markup(&String::from_utf8_lossy(&bytes));
    let body = match body.size_hint().exact() {
        Some(_) => redacted(to_bytes(body, usize::MAX).await.unwrap_or_default()).into(),
        None => Body::from_stream(body.into_data_stream().map_ok(redacted)),
    };
    Response::from_parts(parts, body)
}

fn refusal(hosts: &[String], method: &Method, headers: &HeaderMap) -> Option<Problem> {
    if let Some(host) = unknown_host(hosts, headers) {
        let message = format!(
            "this dashboard is not known as `{host}`; add that name to dashboard_hosts in the API service's configuration"
        );
        return Some(Problem::new(StatusCode::MISDIRECTED_REQUEST, "UNKNOWN_HOST", message));
    }
    // Every browser sends a form's origin, so a form without one is rejected.
    if method.is_safe() || is_own(headers) == Some(true) {
        return None;
    }
    let message = "this was not sent by a page of the dashboard, and nothing was done; programs use the gRPC API";
    Some(Problem::new(StatusCode::FORBIDDEN, "CROSS_ORIGIN", message.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(method: &Method, headers: &[(&'static str, &str)]) -> Option<u16> {
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()))
            .collect();
        let hosts = ["Metal.example.org".to_owned()];
        refusal(&hosts, method, &headers).map(|problem| problem.status().as_u16())
    }

    #[test]
    fn rejects_unknown_hosts() {
        for host in ["127.0.0.1:6387", "[::1]:6387", "[::1]", "localhost", "metal.example.org"] {
            assert_eq!(status(&Method::GET, &[("host", host)]), None, "{host}");
        }
        for host in ["evil.example", "localhost.evil.example:6387", "127.0.0.1.evil.example", ""] {
            assert_eq!(status(&Method::GET, &[("host", host)]), Some(421), "{host}");
        }
        assert_eq!(status(&Method::GET, &[]), None, "no browser sent this");
    }

    #[test]
    fn rejects_cross_site_forms() {
        let post = |headers: &[(&'static str, &str)]| {
            let host = [("host", "10.0.0.1:6387")];
            status(&Method::POST, &[&host, headers].concat())
        };
        assert_eq!(post(&[("sec-fetch-site", "same-origin")]), None);
        for foreign in [&[] as &[_], &[("sec-fetch-site", "cross-site")]] {
            assert_eq!(post(foreign), Some(403), "{foreign:?}");
        }
    }
}
