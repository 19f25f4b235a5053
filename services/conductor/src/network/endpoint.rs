//! HTTP requests to a network service.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bessemer_runtime::{config, tls};
use parking_lot::Mutex;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode, redirect};
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Call, NetworkError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A service tries to reach a switch for a minute before it reports an error.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);

/// Events store the message, and the switch service's can list 4094 VLANs.
const MESSAGE_CHARACTERS_MAX: usize = 400;

pub(super) struct Response {
    pub(super) status: StatusCode,
    /// Null if the body is not JSON.
    pub(super) body: Value,
}

pub(super) fn trusting(ca_file: &Path) -> Result<impl std::any::Any, NetworkError> {
    let unusable = |error| NetworkError::CaFile { path: ca_file.to_owned(), error };
    let pem = std::fs::read(ca_file).map_err(|error| unusable(error.into()))?;
    tls::trusting(&pem).map_err(|error| unusable(error.into()))
}

/// Made for each call, so that a renewed CA file needs no restart.
pub(super) fn client(url: &str, ca_file: Option<&Path>) -> Result<Client, NetworkError> {
    let builder = bessemer_runtime::http_client()
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT)
        .redirect(redirect::Policy::none());
    let builder = match ca_file {
        _ if url.starts_with("http://") => builder.tls_certs_only([]),
        Some(file) => builder.tls_backend_preconfigured(trusting(file)?),
        None => builder,
    };
    builder.build().map_err(NetworkError::Client)
}

pub(super) fn password(file: &Path) -> Result<String, NetworkError> {
    config::secret(file).map_err(|error| NetworkError::Password(Box::new(error)))
}

pub(super) fn with_json(request: RequestBuilder, body: &Value) -> RequestBuilder {
    request.header(CONTENT_TYPE, "application/json").body(body.to_string())
}

/// A service's error message, cut to a length that can be stored.
pub(super) fn message(text: &Value) -> String {
    let text = text.as_str().unwrap_or("no message");
    text.chars().take(MESSAGE_CHARACTERS_MAX).collect()
}

pub(super) async fn send(
    service: &'static str,
    request: RequestBuilder,
) -> Result<Response, NetworkError> {
    let unreachable = |error| NetworkError::Unreachable { service, error };
    let response = request.send().await.map_err(unreachable)?;
    let status = response.status();
    let body = response.bytes().await.map_err(unreachable)?;
    Ok(Response { status, body: serde_json::from_slice(&body).unwrap_or_default() })
}

/// The changes that are under way, by node and by switch.
#[derive(Clone, Default)]
pub(super) struct InFlight(Arc<Mutex<HashMap<String, Weak<Semaphore>>>>);

impl InFlight {
    /// Waits for one of `limit` places. A new limit applies once no call holds a place.
    async fn enter(&self, key: String, limit: usize) -> Option<OwnedSemaphorePermit> {
        let places = {
            let mut all = self.0.lock();
            all.retain(|_, places| places.strong_count() > 0);
            let places = all.get(&key).and_then(Weak::upgrade);
            let places = places.unwrap_or_else(|| Arc::new(Semaphore::new(limit)));
            all.insert(key, Arc::downgrade(&places));
            places
        };
        places.acquire_owned().await.ok()
    }

    /// Sends a request that changes a port, under the node's claim.
    ///
    /// A service completes a call whose client has gone away. So the request outlives a cancelled
    /// step, and the node's next change waits for it.
    pub(super) async fn change(
        &self,
        service: &'static str,
        call: &Call<'_>,
        switch: Option<(&str, usize)>,
        request: RequestBuilder,
    ) -> Result<Response, NetworkError> {
        let mut places = vec![self.enter(format!("node {}", call.node.id), 1).await];
        if let Some((id, limit)) = switch {
            places.push(self.enter(format!("switch {id}"), limit).await);
        }
        call.cluster.entitled(call.node.id, call.epoch).await;
        call.cluster.check_controlled(call.node.id).map_err(NetworkError::ObserveOnly)?;
        let sent = tokio::spawn(async move {
            let response = send(service, request).await;
            drop(places);
            response
        });
        sent.await.map_err(NetworkError::Task)?
    }
}
