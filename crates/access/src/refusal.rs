//! Refused calls: their errors, metrics and audit log.

use std::net::SocketAddr;
use std::time::Duration;

use bessemer_wire::{ErrorKind, RequestError};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Why a call was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The caller has no valid credentials.
    #[error("{what} requires authentication: {why}; present a client certificate or a token")]
    Unauthenticated { what: String, why: String },
    /// The caller is authenticated, but lacks permission.
    #[error("{who} may not call {what}: it requires {needed}")]
    Denied {
        who: String,
        what: String,
        /// The required role or scope.
        needed: String,
    },
    /// The caller has exceeded a rate limit.
    #[error("too many requests from {who}: {allowed}; retry in {:.1} s", retry_after.as_secs_f64())]
    TooMany {
        /// The caller's identity or address.
        who: String,
        what: String,
        /// The limit.
        allowed: String,
        /// The time until the next call would be accepted.
        retry_after: Duration,
    },
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> Self {
        let message = refusal.to_string();
        Self::from(match refusal {
            Refusal::Unauthenticated { what, .. } => ErrorKind::Unauthenticated { what, message },
            Refusal::Denied { who, what, .. } => {
                ErrorKind::PermissionDenied { who, what, project: None, message }
            }
            Refusal::TooMany { who, what, retry_after, .. } => {
                ErrorKind::RateLimited { who, what, retry_after, message }
            }
        })
    }
}

/// Counts and logs refusals.
#[derive(Debug, Clone, Default)]
pub struct Refused(Family<Labels, Counter>);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    call: String,
    reason: &'static str,
}

impl Refused {
    /// Registers the counter as `access_refused_total`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "access_refused",
            "Calls refused by access control, by method and reason",
            self.0.clone(),
        );
    }

    /// Notes a refusal of a call that came from `address`.
    pub(crate) fn note(&self, refusal: &Refusal, address: Option<SocketAddr>) {
        let (call, reason, who) = match refusal {
            Refusal::Unauthenticated { what, .. } => (what, "unauthenticated", "nobody"),
            Refusal::Denied { who, what, .. } => (what, "permission_denied", who.as_str()),
            Refusal::TooMany { who, what, .. } => (what, "rate_limited", who.as_str()),
        };
        self.0.get_or_create(&Labels { call: call.clone(), reason }).inc();
        // Not logged, so that a flood of requests cannot fill the disk.
        if matches!(refusal, Refusal::TooMany { .. }) {
            return;
        }
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        tracing::warn!(
            audit.what = %call, audit.who = who, audit.reason = reason, peer.address = address,
            "refused: {refusal}"
        );
    }
}
