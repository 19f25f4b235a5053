//! Failover between HTTP servers with the same image. They are retried in turn while any of them
//! may still recover.

use std::ops::Range;
use std::time::{Duration, Instant};

use bessemer_image::permit::masked;
use bessemer_runtime::Backoff;
use reqwest::header::HeaderValue;
use tokio::sync::watch;

use super::server::{Body, FetchError, HttpClient};
use crate::task::TaskError;

/// The initial and maximum backoff after all servers have failed. A cache restarts within seconds,
/// and a step may take minutes.
pub(super) const PAUSE_FIRST: Duration = Duration::from_millis(100);
pub(super) const PAUSE_LONGEST: Duration = Duration::from_secs(5);

/// How long refusals are retried. A proxy or a server that has just started may refuse spuriously.
pub(super) const REFUSAL_PATIENCE: Duration = Duration::from_secs(60);

/// How long a pack may be missing. This covers a whole preparation, which the conductor repeats
/// when no cache has the pack.
pub(super) const MISSING_PACK_PATIENCE: Duration = Duration::from_secs(3600);

/// The longest outage of a server outside the cluster. Caches have no such limit, because the
/// conductor replaces one that fails.
pub(super) const ORIGIN_OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct Sources {
    client: HttpClient,
    /// The image's URLs in order of preference. May change during the write.
    urls: watch::Receiver<Vec<String>>,
    servers: Vec<Server>,
    current: usize,
    /// Consecutive failures without progress.
    failures: usize,
    refused_since: Option<Instant>,
    missing_patience: Duration,
    failing_since: Option<Instant>,
    outage_timeout: Duration,
    backoff: Backoff,
}

#[derive(Debug)]
struct Server {
    url: String,
    /// The server's message, if it reported permanent corruption.
    corrupt: Option<String>,
}

impl Sources {
    /// Servers at `urls`, all of which have the same image, or will have it within `missing_patience`.
    pub(super) fn new(
        urls: watch::Receiver<Vec<String>>,
        client: HttpClient,
        missing_patience: Duration,
    ) -> Result<Self, TaskError> {
        let mut sources = Self {
            client,
            urls,
            servers: Vec::new(),
            current: 0,
            failures: 0,
            refused_since: None,
            missing_patience,
            failing_since: None,
            outage_timeout: Duration::MAX,
            backoff: Backoff::new(PAUSE_FIRST, PAUSE_LONGEST),
        };
        sources.take_urls()?;
        Ok(sources)
    }

    /// Gives up on transient failures after `outage_timeout` without progress.
    pub(super) fn with_outage_timeout(self, outage_timeout: Duration) -> Self {
        Self { outage_timeout, ..self }
    }

    /// Switches to the first of the current URLs. Servers that are no longer listed are kept,
    /// because they may return.
    fn take_urls(&mut self) -> Result<(), TaskError> {
        let urls = self.urls.borrow_and_update().clone();
        if urls.is_empty() {
            return Err(TaskError::invalid("urls", "", "is empty"));
        }
        for url in urls.iter().rev() {
            if let Err(error) = reqwest::Url::parse(url) {
                return Err(TaskError::invalid("urls", url, format!("is not a URL: {error}")));
            }
            self.current = match self.servers.iter().position(|server| server.url == *url) {
                Some(known) => known,
                None => {
                    self.servers.push(Server { url: url.clone(), corrupt: None });
                    self.servers.len() - 1
                }
            };
        }
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.servers.len()
    }

    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// The URL of a server.
    pub(super) fn url(&self, server: usize) -> &str {
        self.servers.get(server).map_or("", |server| &server.url)
    }

    /// Requests `path`, or a range of it, from the current server. With a `validator`, a server
    /// whose content has changed responds from the beginning.
    pub(super) async fn get(
        &self,
        path: &str,
        range: Option<Range<u64>>,
        validator: Option<&HeaderValue>,
    ) -> Result<Body, FetchError> {
        let url = format!("{}{path}", self.url(self.current));
        self.client.get(&url, range, validator).await
    }

    /// Resets the retry state after progress.
    pub(super) fn progressed(&mut self) {
        self.servers.iter().for_each(|server| self.client.meter.end_retry(&server.url));
        self.failures = 0;
        self.failing_since = None;
        self.refused_since = None;
        self.backoff.reset();
    }

    /// Fails over to the next server, backing off once all have failed. Returns an error if
    /// retrying cannot help.
    pub(super) async fn failed(&mut self, trouble: FetchError) -> Result<(), TaskError> {
        let url = masked(self.url(self.current));
        let mut retry_after = Duration::ZERO;
        let patience = match trouble {
            FetchError::Missing { .. } => self.missing_patience,
            _ => REFUSAL_PATIENCE,
        };
        match trouble {
            FetchError::Task(error) => return Err(error),
            FetchError::Transient { message, retry_after: asked } => {
                let since = *self.failing_since.get_or_insert_with(Instant::now);
                if since.elapsed() > self.outage_timeout {
                    return Err(TaskError::SourceUnavailable { url, message });
                }
                self.client.meter.note_retry(self.url(self.current), &message);
                self.refused_since = None;
                retry_after = asked;
            }
            FetchError::Missing { message } | FetchError::Refused { message } => {
                self.client.meter.note_retry(self.url(self.current), &message);
                let since = *self.refused_since.get_or_insert_with(Instant::now);
                if since.elapsed() > patience {
                    return Err(TaskError::SourceUnavailable { url, message });
                }
            }
            FetchError::Corrupt { message } => {
                tracing::warn!(url, message, "source cannot serve this image");
                self.servers[self.current].corrupt = Some(message);
            }
        }

        if self.urls.has_changed().unwrap_or(false) {
            self.refused_since = None;
            return self.take_urls();
        }
        let Some(next) = self.next_usable() else {
            let message = self.servers[self.current].corrupt.clone().unwrap_or_default();
            return Err(TaskError::SourceCorrupt { url, message });
        };
        self.current = next;
        self.failures += 1;
        if self.failures.is_multiple_of(self.usable_count()) {
            let pause = self.backoff.next_delay().max(retry_after.min(PAUSE_LONGEST));
            // A URL update ends the backoff.
            if tokio::time::timeout(pause, urls_changed(&mut self.urls)).await.is_ok() {
                return self.take_urls();
            }
        }
        Ok(())
    }

    fn usable_count(&self) -> usize {
        self.servers.iter().filter(|server| server.corrupt.is_none()).count().max(1)
    }

    fn next_usable(&self) -> Option<usize> {
        let count = self.servers.len();
        (1..=count)
            .map(|step| (self.current + step) % count)
            .find(|server| self.servers[*server].corrupt.is_none())
    }
}

/// Waits for a URL update. Stays pending if the sender is gone.
pub(super) async fn urls_changed(urls: &mut watch::Receiver<Vec<String>>) {
    if urls.changed().await.is_err() {
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn outage_times_out_with_cause() {
        let (_sender, urls) = watch::channel(vec!["http://127.0.0.1/image".to_owned()]);
        let client = HttpClient::new(&Default::default(), &Default::default()).unwrap();
        let sources = Sources::new(urls, client, REFUSAL_PATIENCE).unwrap();
        let mut sources = sources.with_outage_timeout(ORIGIN_OUTAGE_TIMEOUT);
        sources.failed(FetchError::transient("silent")).await.unwrap();
        sources.progressed();
        assert_eq!(sources.failing_since, None);

        sources.failed(FetchError::transient("silent")).await.unwrap();
        let mut sources = sources.with_outage_timeout(Duration::ZERO);
        let error = sources.failed(FetchError::transient("silent")).await.unwrap_err();
        assert_eq!(error.to_string(), "cannot get http://127.0.0.1/image: silent");
    }
}
