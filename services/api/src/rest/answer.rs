//! JSON responses.

use axum::Extension;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bessemer_access::Who;
use serde::Serialize;

use crate::handlers::redaction::{self, Clearance};

pub(super) fn ok(body: &impl Serialize) -> Response {
    with(StatusCode::OK, body)
}

pub(super) fn with(status: StatusCode, body: &impl Serialize) -> Response {
    written(status, serde_json::to_string(body).expect("keys are strings"))
}

/// A response whose body is already serialized.
pub(super) fn written(status: StatusCode, body: impl Into<Body>) -> Response {
    (status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body.into())
        .into_response()
}

/// Adds a header, unless the value is invalid.
pub(super) fn set(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = value.parse() {
        response.headers_mut().insert(name, value);
    }
}

/// Every response to an authenticated request leaves through here.
pub(super) async fn redact(
    Extension(who): Extension<Who>,
    request: Request,
    next: Next,
) -> Response {
    let response = next.run(request).await;
    if !Clearance::of(&who).is_redacted() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let Ok(bytes) = axum::body::to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let body = match serde_json::from_slice(&bytes) {
        Ok(mut json) => {
            redaction::redact_json(&mut json);
            json.to_string()
        }
        Err(_) => bessemer_wire::redact::markup(&String::from_utf8_lossy(&bytes)),
    };
    parts.headers.remove(CONTENT_LENGTH);
    Response::from_parts(parts, body.into())
}
