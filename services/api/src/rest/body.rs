//! Request bodies, whose size and depth are checked before parsing.

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use serde_json::{Map, Value};

use super::fault::Fault;

/// Largest body of a request; as in Ironic.
pub(super) const BYTES_MAX: usize = 1024 * 1024;

/// Largest body of a provision request, which may bring a config drive; as in Ironic.
pub(super) const PROVISION_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Largest body of inspection data, which includes the agent's logs; as in Ironic.
const INSPECTION_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Deepest nesting of objects and lists; as in Ironic.
pub(super) const DEPTH_MAX: usize = 25;

/// The most values in a body: as many as fit into the default size limit. Larger bodies are for
/// long strings; a parsed value takes about forty times its encoded length.
const VALUES_MAX: usize = BYTES_MAX / 2;

/// The body of a request, in bytes.
#[derive(Debug)]
pub(super) struct Body(pub(super) Bytes);

impl<S: Send + Sync> FromRequest<S> for Body {
    type Rejection = Fault;

    async fn from_request(mut request: Request, state: &S) -> Result<Self, Fault> {
        let bytes_max = match request.uri().path().trim_end_matches('/') {
            "/v1/continue_inspection" => INSPECTION_BYTES_MAX,
            path if path.ends_with("/states/provision") => PROVISION_BYTES_MAX,
            _ => BYTES_MAX,
        };
        // Reject an excessive `Content-Length` without reading the body.
        let length = request.headers().get(CONTENT_LENGTH).and_then(|it| it.to_str().ok());
        if length
            .and_then(|it| it.parse().ok())
            .is_some_and(|length: u64| length > bytes_max as u64)
        {
            return Err(Fault::too_large(bytes_max));
        }
        DefaultBodyLimit::max(bytes_max).apply(&mut request);
        Bytes::from_request(request, state).await.map(Self).map_err(|rejection| {
            if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
                return Fault::too_large(bytes_max);
            }
            Fault::bad_request(format!("cannot read the body: {rejection}"))
        })
    }
}

impl Body {
    /// Parses the body, after checking its depth and number of values.
    pub(super) fn json(&self) -> Result<Value, Fault> {
        check_shape(&self.0)?;
        serde_json::from_slice(&self.0)
            .map_err(|error| Fault::bad_request(format!("the body is not JSON: {error}")))
    }

    /// Parses the body as a JSON object.
    pub(super) fn object(&self) -> Result<Map<String, Value>, Fault> {
        match self.json()? {
            Value::Object(object) => Ok(object),
            _ => Err(Fault::bad_request("the body is not a JSON object")),
        }
    }

    /// Like [`Self::object`], but an empty body is an empty object.
    pub(super) fn optional_object(&self) -> Result<Map<String, Value>, Fault> {
        if self.0.is_empty() { Ok(Map::new()) } else { self.object() }
    }
}

fn check_shape(json: &[u8]) -> Result<(), Fault> {
    let (mut depth, mut values, mut in_text, mut escaped) = (0_usize, 0, false, false);
    for byte in json {
        match (in_text, byte) {
            (true, _) if escaped => escaped = false,
            (true, b'\\') => escaped = true,
            (true, b'"') => in_text = false,
            (true, _) => {}
            (false, b'"') => in_text = true,
            (false, b'{' | b'[') => (depth, values) = (depth + 1, values + 1),
            (false, b',') => values += 1,
            (false, b'}' | b']') => depth = depth.saturating_sub(1),
            (false, _) => {}
        }
        if depth > DEPTH_MAX {
            let message = format!("the body is nested deeper than {DEPTH_MAX} levels");
            return Err(Fault::bad_request(message));
        }
        if values > VALUES_MAX {
            return Err(Fault::bad_request(format!("the body has more than {VALUES_MAX} values")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(text: &str) -> Body {
        Body(Bytes::copy_from_slice(text.as_bytes()))
    }

    #[test]
    fn rejects_deep_nesting_before_parsing() {
        let nested = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        body(&nested(DEPTH_MAX)).json().unwrap();
        for levels in [DEPTH_MAX + 1, 10_000] {
            assert!(body(&nested(levels)).json().unwrap_err().message().contains("deeper"));
        }
        // Brackets in a string do not count as nesting.
        body(&format!(r#"{{"a": "\"{}"}}"#, "[".repeat(100))).json().unwrap();
    }

    #[test]
    fn accepts_long_strings_but_limits_value_count() {
        body(&format!(r#"["{}"]"#, ",".repeat(4 * BYTES_MAX))).json().unwrap();
        let many = format!("[{}0]", "0,".repeat(VALUES_MAX));
        assert!(body(&many).json().unwrap_err().message().contains("values"));
    }

    #[test]
    fn rejects_non_object_body() {
        for text in ["", "[]", "7", "{", "{\"a\": }", "\u{0}"] {
            body(text).object().unwrap_err();
        }
        assert!(body("").optional_object().unwrap().is_empty());
    }
}
