//! HTTP health checks of deployed systems.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::site::Site;
use bessemer_runtime::chain;
use bessemer_runtime::proxy::ProxyChoice;
use parking_lot::Mutex;
use reqwest::Client;
use reqwest::redirect::Policy;
use tokio::sync::Semaphore;

use super::error::Unhealthy;

/// Request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 64;

pub(super) struct HttpChecker {
    proxy: ProxyChoice,
    /// The client for the site's proxy as it last was. Building one reads the system's CAs.
    client: Mutex<Option<(Arc<Site>, Client)>>,
    places: Semaphore,
}

impl HttpChecker {
    pub(super) fn new(proxy: ProxyChoice) -> Self {
        Self { proxy, client: Mutex::default(), places: Semaphore::new(AT_ONCE) }
    }

    fn client(&self, site: &Arc<Site>) -> reqwest::Result<Client> {
        let mut kept = self.client.lock();
        if let Some((_, client)) = kept.as_ref().filter(|it| Arc::ptr_eq(&it.0, site)) {
            return Ok(client.clone());
        }
        // A redirect does not count as healthy. Connections are not reused, because connecting is
        // part of the check.
        let client =
            bessemer_runtime::http_client().timeout(REQUEST_TIMEOUT).redirect(Policy::none());
        let proxy = self.proxy.choose(site.proxy());
        let client = proxy.apply(client).pool_max_idle_per_host(0).build()?;
        *kept = Some((Arc::clone(site), client.clone()));
        Ok(client)
    }

    /// Sends one request.
    ///
    /// # Errors
    /// A message with the unsuccessful status or the transport error.
    pub(super) async fn ask(&self, url: &str, site: &Arc<Site>) -> Result<(), Unhealthy> {
        let _place = self.places.acquire().await;
        let client = self
            .client(site)
            .map_err(|error| Unhealthy::NoClient { url: url.to_string(), error: chain(&error) })?;
        match client.get(url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(Unhealthy::Status { url: url.to_string(), status: answer.status() }),
            Err(error) => {
                Err(Unhealthy::Unreachable { url: url.to_string(), cause: chain(&error) })
            }
        }
    }
}
