//! HTTP clients, which hold the open connections to BMCs.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bessemer_runtime::tls::{pinning, trusting, trusting_system};
use parking_lot::Mutex;
use reqwest::Client;
use reqwest::redirect::Policy;
use serde_json::{Map, Value};

use super::trust::Trust;
use crate::HardwareError;
use crate::driver_info::{number, wrong};

/// The longest timeout that a node can set.
const TIMEOUT_SECONDS_MAX: u64 = 3600;

/// How long a BMC may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timeouts {
    /// For the connection and its TLS handshake.
    pub connect: Duration,
    /// For a whole request.
    pub request: Duration,
}

impl Default for Timeouts {
    /// The same as Ironic's.
    fn default() -> Self {
        Self { connect: Duration::from_secs(30), request: Duration::from_secs(60) }
    }
}

impl Timeouts {
    /// Applies the node's overrides.
    pub(super) fn of_node(self, info: &Map<String, Value>) -> Result<Self, HardwareError> {
        let read = |key, default| match number(info, key, TIMEOUT_SECONDS_MAX)? {
            Some(0) => Err(wrong(key, &info[key], "is less than 1 second")),
            seconds => Ok(seconds.map_or(default, Duration::from_secs)),
        };
        Ok(Self {
            connect: read("redfish_connect_timeout", self.connect)?,
            request: read("redfish_request_timeout", self.request)?,
        })
    }
}

/// BMCs close idle connections themselves, some within 15 s; one that is closed while a request is
/// sent costs an attempt.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// HTTP clients, one for each [`Trust`]: they hold the open connections.
#[derive(Clone, Default)]
pub(super) struct Clients(Arc<Mutex<HashMap<(Trust, Timeouts), Client>>>);

impl Clients {
    pub(super) fn get(&self, trust: &Trust, timeouts: Timeouts) -> Result<Client, HardwareError> {
        let mut clients = self.0.lock();
        let key = (trust.clone(), timeouts);
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = build(trust, timeouts)?;
        clients.insert(key, client.clone());
        Ok(client)
    }
}

fn build(trust: &Trust, timeouts: Timeouts) -> Result<Client, HardwareError> {
    let failed = |path: &Path, error: &dyn std::error::Error| HardwareError::Io {
        action: "use the certificates of",
        path: path.to_owned(),
        source: std::io::Error::other(error.to_string()),
    };
    let client = bessemer_runtime::http_client()
        .connect_timeout(timeouts.connect)
        .timeout(timeouts.request)
        .pool_idle_timeout(IDLE_LIMIT)
        .tcp_nodelay(true)
        // The library would repeat a POST as a GET.
        .redirect(Policy::none());
    match trust {
        Trust::System => {
            let unusable = |error: &dyn std::error::Error| failed(Path::new("the system"), error);
            let tls = trusting_system().map_err(|error| unusable(&error))?;
            client.tls_backend_preconfigured(tls).build().map_err(|error| unusable(&error))
        }
        Trust::Unverified => client
            .tls_danger_accept_invalid_certs(true)
            .tls_info(true)
            .build()
            .map_err(|error| failed(Path::new("nobody"), &error)),
        Trust::Pinned(fingerprint) => {
            let unusable =
                |error: &dyn std::error::Error| failed(Path::new("the fingerprint"), error);
            let tls = pinning(*fingerprint).map_err(|error| unusable(&error))?;
            client.tls_backend_preconfigured(tls).build().map_err(|error| unusable(&error))
        }
        Trust::CaFile { path, pem } => {
            let tls = trusting(pem).map_err(|error| failed(path, &error))?;
            client.tls_backend_preconfigured(tls).build().map_err(|error| failed(path, &error))
        }
    }
}
