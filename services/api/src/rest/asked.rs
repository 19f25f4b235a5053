//! The context of every request: microversion, caller, request id and base URL.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::header::{HOST, HeaderName, IF_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use bessemer_access::Who;
use bessemer_domain::{Accepted, ErrorCode, State};
use bessemer_runtime::trace::{self, Trace};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::Rest;
use super::fault::Fault;
use super::path::LiteralPath;
use super::version::Microversion;
use crate::handlers::caller::{Caller, Requester};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The namespace of command ids that are derived from request ids.
const COMMAND_IDS: Uuid = Uuid::from_u128(0x8d1c_7a4e_52f0_4b6f_9c7e_0f3a_61d9_b2e5);

#[derive(Debug, Clone)]
pub(super) struct RequestContext {
    pub(super) version: Microversion,
    /// The base URL of links.
    pub(super) base: String,
    pub(super) who: Who,
    /// The keys that open a node's URLs for the response.
    pub(super) keys: Option<bessemer_secrets::KeyRing>,
    method: Method,
    path: String,
    request_id: Option<String>,
    if_match: Option<u64>,
    span: Option<Trace>,
}

impl FromRequestParts<Arc<Rest>> for RequestContext {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, rest: &Arc<Rest>) -> Result<Self, Fault> {
        Ok(Self {
            version: parts.extensions.get().copied().unwrap_or(Microversion::MIN),
            base: rest.base(text(&parts.headers, &HOST)),
            who: parts.extensions.get().cloned().unwrap_or(Who::Nobody),
            keys: rest.api.keys.clone(),
            method: parts.method.clone(),
            path: parts
                .extensions
                .get::<LiteralPath>()
                .map_or_else(|| parts.uri.path(), |path| &path.0)
                .to_owned(),
            request_id: text(&parts.headers, &REQUEST_ID).map(str::to_owned),
            span: text(&parts.headers, &HeaderName::from_static(trace::HEADER))
                .and_then(Trace::from_header),
            if_match: if_match(text(&parts.headers, &IF_MATCH))?,
        })
    }
}

impl RequestContext {
    /// The project that the caller is restricted to, if any.
    pub(super) fn project(&self) -> Option<&str> {
        self.who.project()
    }

    /// Refuses a resource below its version as Ironic does for its newer ones: reads with 404, and
    /// writes with 405.
    pub(super) fn require(&self, what: &str, since: u16) -> Result<(), Fault> {
        let refused = self.version.has(what, since);
        if self.method.is_safe() {
            return refused;
        }
        refused.map_err(|fault| {
            fault.with_status(ErrorCode::ResourceNotFound, StatusCode::METHOD_NOT_ALLOWED)
        })
    }

    pub(super) fn requester(&self) -> Requester {
        Requester { has_derived_id: true, span: self.span, ..Requester::new(self.who.clone()) }
    }

    /// Derives the command id, which is the same for a retry with the same request id, and empty
    /// without a request id. `part` distinguishes several commands of one request.
    pub(super) fn command_id(&self, body: &[u8], part: &str) -> String {
        let Some(id) = &self.request_id else { return String::new() };
        let mut digest = Sha256::new();
        for piece in [self.method.as_str(), &self.path, part, id] {
            digest.update(piece);
            digest.update([0]);
        }
        digest.update(body);
        Uuid::new_v5(&COMMAND_IDS, &digest.finalize()).to_string()
    }

    /// The caller, with the command id of this request or of a `part` of it.
    pub(super) fn caller(&self, body: &[u8], part: &str) -> Result<Caller, Fault> {
        Ok(Caller::of(&self.who, &self.command_id(body, part))?)
    }

    /// The first attempt's outcome, if this is a retry. Call it before using the state, which may
    /// have changed since. `state` should be the live state; a copy would scan all outcomes.
    ///
    /// # Errors
    /// The first attempt's rejection.
    pub(super) fn first_outcome(
        &self,
        state: &State,
        body: &[u8],
        part: &str,
    ) -> Result<Option<Accepted>, Fault> {
        let caller = self.caller(body, part)?;
        let first = state.first_outcome(caller.command_id, caller.fingerprint);
        Ok(first.transpose()?)
    }

    /// The version that the node must still have; 0 for any.
    pub(super) fn expected_version(&self) -> u64 {
        self.if_match.unwrap_or_default()
    }

    /// A link, as Ironic writes them.
    pub(super) fn link(&self, path: &str) -> String {
        format!("{}/v1/{path}", self.base)
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// A node's version, as its `ETag` gave it.
fn if_match(header: Option<&str>) -> Result<Option<u64>, Fault> {
    match header.map(str::trim) {
        None | Some("*") => Ok(None),
        Some(tag) => {
            let version = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"'));
            let version = version.and_then(|version| version.parse().ok()).filter(|it| *it != 0);
            version.map(Some).ok_or_else(|| {
                Fault::bad_request(format!(
                    "If-Match `{tag}` is not a single ETag returned by this API"
                ))
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(request_id: Option<&str>) -> RequestContext {
        RequestContext {
            version: Microversion::MAX,
            base: "http://api:6385".to_owned(),
            who: Who::Unasked("x".to_owned()),
            keys: None,
            method: Method::PUT,
            path: "/v1/nodes/n/states/power".to_owned(),
            request_id: request_id.map(str::to_owned),
            if_match: None,
            span: None,
        }
    }

    #[test]
    fn command_id_matches_only_for_a_retry() {
        let first = asked(Some("req-1")).command_id(b"{}", "");
        assert_eq!(asked(Some("req-1")).command_id(b"{}", ""), first);
        assert_ne!(asked(Some("req-2")).command_id(b"{}", ""), first);
        assert_ne!(asked(Some("req-1")).command_id(b"{ }", ""), first);
        assert_ne!(asked(Some("req-1")).command_id(b"{}", "maintenance"), first);
        assert_eq!(asked(None).command_id(b"{}", ""), "");
    }

    #[test]
    fn etags_are_versions() {
        assert_eq!(if_match(None).unwrap(), None);
        assert_eq!(if_match(Some("*")).unwrap(), None);
        assert_eq!(if_match(Some(" \"7\" ")).unwrap(), Some(7));
        for wrong in ["7", "\"x\"", "\"1\", \"2\"", "W/\"1\"", "\"0\""] {
            if_match(Some(wrong)).unwrap_err();
        }
    }
}
