//! Pages of deployed systems that answer when these are well.

use std::time::Duration;

use bessemer_runtime::chain;
use bessemer_runtime::proxy::Proxy;
use reqwest::Client;
use reqwest::redirect::Policy;
use tokio::sync::Semaphore;

/// How long a machine has for one answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Machines that are asked at once; the others wait in line.
const AT_ONCE: usize = 64;

/// What it takes to ask for them.
pub(super) struct Pages {
    /// Or why there is none.
    client: Result<Client, String>,
    places: Semaphore,
}

impl Pages {
    pub(super) fn new(proxy: &Proxy) -> Self {
        // Who is sent to another page has not been told that the machine is well. A connection is opened for each question: that
        // it can be is a part of the answer.
        let client = bessemer_runtime::http_client().timeout(ANSWER_LIMIT).redirect(Policy::none());
        let client = proxy.apply(client).pool_max_idle_per_host(0).build();
        Self { client: client.map_err(|error| chain(&error)), places: Semaphore::new(AT_ONCE) }
    }

    /// Asks once.
    ///
    /// # Errors
    /// For a person: what it says in the place of being well.
    pub(super) async fn ask(&self, url: &str) -> Result<(), String> {
        let _place = self.places.acquire().await;
        let client =
            self.client.as_ref().map_err(|error| format!("{url} cannot be requested: {error}"))?;
        match client.get(url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(format!("{url} answers {}", answer.status())),
            Err(error) => Err(format!("{url} does not answer: {}", chain(&error))),
        }
    }
}
