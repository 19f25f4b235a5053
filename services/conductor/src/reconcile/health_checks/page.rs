//! HTTP health checks of deployed systems.

use std::time::Duration;

use bessemer_runtime::chain;
use bessemer_runtime::proxy::Proxy;
use reqwest::Client;
use reqwest::redirect::Policy;
use tokio::sync::Semaphore;

use super::error::Unhealthy;

/// Request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 64;

pub(super) struct HttpChecker {
    /// The client, or the error from building it.
    client: reqwest::Result<Client>,
    places: Semaphore,
}

impl HttpChecker {
    pub(super) fn new(proxy: &Proxy) -> Self {
        // A redirect does not count as healthy. Connections are not reused, because connecting is
        // part of the check.
        let client =
            bessemer_runtime::http_client().timeout(REQUEST_TIMEOUT).redirect(Policy::none());
        let client = proxy.apply(client).pool_max_idle_per_host(0).build();
        Self { client, places: Semaphore::new(AT_ONCE) }
    }

    /// Sends one request.
    ///
    /// # Errors
    /// A message with the unsuccessful status or the transport error.
    pub(super) async fn ask(&self, url: &str) -> Result<(), Unhealthy> {
        let _place = self.places.acquire().await;
        let client = self
            .client
            .as_ref()
            .map_err(|error| Unhealthy::NoClient { url: url.to_string(), error: chain(error) })?;
        match client.get(url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(Unhealthy::Status { url: url.to_string(), status: answer.status() }),
            Err(error) => {
                Err(Unhealthy::Unreachable { url: url.to_string(), cause: chain(&error) })
            }
        }
    }
}
