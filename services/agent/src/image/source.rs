//! Where an image comes from: one or more HTTP servers with the same bytes. They are asked in turn,
//! for ever, as long as one of them may have it some day.

use std::ops::Range;
use std::time::{Duration, Instant};

use bessemer_image::permit::masked;
use bessemer_runtime::Backoff;
use reqwest::header::HeaderValue;
use tokio::sync::watch;

use super::server::{Body, HttpClient, Trouble};
use crate::task::TaskError;

/// First and longest pause after all servers failed in a row. A restarted cache is back within
/// seconds; the longest pause is short beside the minutes that a step may take.
pub(super) const PAUSE_FIRST: Duration = Duration::from_millis(100);
pub(super) const PAUSE_LONGEST: Duration = Duration::from_secs(5);

/// For how long servers may refuse the image before they are believed: one that has just started, or a
/// proxy, may do so by mistake.
pub(super) const REFUSAL_PATIENCE: Duration = Duration::from_secs(60);

/// For how long a pack may be missing, which is as long as a preparation may take: when no cache has it
/// any more, the conductor has it made anew.
pub(super) const MISSING_PACK_PATIENCE: Duration = Duration::from_secs(3600);

/// The longest outage of a server outside the cluster. Caches have no such limit, because the
/// conductor replaces one that fails.
pub(super) const ORIGIN_OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// The servers.
#[derive(Debug)]
pub(super) struct Sources {
    client: HttpClient,
    /// Where the image is, in the order of preference. May change while it is written.
    urls: watch::Receiver<Vec<String>>,
    servers: Vec<Server>,
    current: usize,
    /// In a row, without a byte of use between them.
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
    /// Why it can never serve the image, in its own words.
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

    /// Goes on with the first server of those that are told now. A server that is no longer told is kept: it may be back.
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

    /// How many servers there are.
    pub(super) fn count(&self) -> usize {
        self.servers.len()
    }

    /// The server that is asked now.
    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// The URL of a server.
    pub(super) fn url(&self, server: usize) -> &str {
        self.servers.get(server).map_or("", |server| &server.url)
    }

    /// Asks the current server for `path` below its URL: all of it, or from `range.start` on. With
    /// a `validator`, a server whose content has changed since answers from the beginning.
    pub(super) async fn get(
        &self,
        path: &str,
        range: Option<Range<u64>>,
        validator: Option<&HeaderValue>,
    ) -> Result<Body, Trouble> {
        let url = format!("{}{path}", self.url(self.current));
        self.client.get(&url, range, validator).await
    }

    /// Something of use arrived.
    pub(super) fn progressed(&mut self) {
        self.servers.iter().for_each(|server| self.client.meter.end_retry(&server.url));
        self.failures = 0;
        self.failing_since = None;
        self.refused_since = None;
        self.backoff.reset();
    }

    /// The current server failed: the next one is asked from now on, after a pause when all of them
    /// have failed. An error when trying again is of no use.
    pub(super) async fn failed(&mut self, trouble: Trouble) -> Result<(), TaskError> {
        let url = masked(self.url(self.current));
        let mut retry_after = Duration::ZERO;
        let patience = match trouble {
            Trouble::Missing { .. } => self.missing_patience,
            _ => REFUSAL_PATIENCE,
        };
        match trouble {
            Trouble::Task(error) => return Err(error),
            Trouble::Passing { message, retry_after: asked } => {
                let since = *self.failing_since.get_or_insert_with(Instant::now);
                if since.elapsed() > self.outage_timeout {
                    return Err(TaskError::SourceUnavailable { url, message });
                }
                self.client.meter.note_retry(self.url(self.current), &message);
                self.refused_since = None;
                retry_after = asked;
            }
            Trouble::Missing { message } | Trouble::Refused { message } => {
                self.client.meter.note_retry(self.url(self.current), &message);
                let since = *self.refused_since.get_or_insert_with(Instant::now);
                if since.elapsed() > patience {
                    return Err(TaskError::SourceUnavailable { url, message });
                }
            }
            Trouble::Corrupt { message } => {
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
            // Whoever tells of another server ends the pause.
            if tokio::time::timeout(pause, told(&mut self.urls)).await.is_ok() {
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

/// Waits until other URLs are told; for ever when nobody is left to tell any.
pub(super) async fn told(urls: &mut watch::Receiver<Vec<String>>) {
    if urls.changed().await.is_err() {
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_outage_without_progress_ends_with_its_cause() {
        let (_sender, urls) = watch::channel(vec!["http://127.0.0.1/image".to_owned()]);
        let client = HttpClient::new(&Default::default(), &Default::default()).unwrap();
        let sources = Sources::new(urls, client, REFUSAL_PATIENCE).unwrap();
        let mut sources = sources.with_outage_timeout(ORIGIN_OUTAGE_TIMEOUT);
        sources.failed(Trouble::passing("silent")).await.unwrap();
        sources.progressed();
        assert_eq!(sources.failing_since, None);

        sources.failed(Trouble::passing("silent")).await.unwrap();
        let mut sources = sources.with_outage_timeout(Duration::ZERO);
        let error = sources.failed(Trouble::passing("silent")).await.unwrap_err();
        assert_eq!(error.to_string(), "cannot get http://127.0.0.1/image: silent");
    }
}
