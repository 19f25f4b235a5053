//! Keeps other sites' pages away from the dashboard, whoever is signed in to it.
//!
//! A foreign page can have a browser send requests here. It cannot read the answers, unless it was given this address by
//! DNS: so only known hosts are answered. And it can send forms: so those must say that they come from here.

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

/// Nothing but our own files, no inline script or style, and no frame around it.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Headers of every answer.
const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// Refuses what no page of ours sent, and gives every answer its headers.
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
    // What is shown is old in a moment; files that do not change say so themselves.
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
            "this dashboard is not known as `{host}`; add that name to dashboard_hosts in the member's configuration"
        );
        return Some(Problem::new(StatusCode::MISDIRECTED_REQUEST, "UNKNOWN_HOST", message));
    }
    // Every browser says where a form came from; who does not say is not believed.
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
    fn only_known_hosts_are_answered() {
        for host in ["127.0.0.1:6387", "[::1]:6387", "[::1]", "localhost", "metal.example.org"] {
            assert_eq!(status(&Method::GET, &[("host", host)]), None, "{host}");
        }
        for host in ["evil.example", "localhost.evil.example:6387", "127.0.0.1.evil.example", ""] {
            assert_eq!(status(&Method::GET, &[("host", host)]), Some(421), "{host}");
        }
        assert_eq!(status(&Method::GET, &[]), None, "no browser sent this");
    }

    #[test]
    fn a_form_must_come_from_here() {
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
