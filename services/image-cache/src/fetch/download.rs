//! A resumable HTTP download.

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bessemer_image::permit::masked;
use bessemer_runtime::deadline;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use tokio_util::sync::CancellationToken;
use url::Url;

use super::{FetchError, Origins, refusal};
use crate::error::PrepareError;

/// The limit of consecutive attempts without progress. With the backoff below they take about eight
/// seconds, which covers a server restart.
const MAX_ATTEMPTS: u32 = 6;
/// Pause before the second attempt; doubles with each.
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// The longest `Retry-After` that is waited for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// The minimum throughput, below which a source counts as unreachable. At this rate a GiB takes
/// most of a day, while other preparations are queued.
const SLOWEST_BYTES: u64 = 1 << 20;
const SLOWEST_WAIT: Duration = Duration::from_secs(60);

/// How long a file without checksum, ETag and date is reused, in seconds.
const UNVERSIONED_SECONDS: u64 = 60;

/// A source that is downloaded from some position to its end.
pub(crate) struct Download {
    origins: Arc<Origins>,
    url: Url,
    accept: Option<&'static str>,
    limit_bytes: u64,
    etag: Option<String>,
    last_modified: Option<String>,
    /// Whether the server sent `Content-Encoding: gzip`, as object stores do for files that were
    /// uploaded so.
    is_gzip_encoded: bool,
    total_bytes: Option<u64>,
    position_bytes: u64,
    /// Bytes to discard from a server that ignores ranges.
    skip_bytes: u64,
    /// Requests since the last new byte.
    attempts: u32,
    /// The pause that the server has asked for with `Retry-After`.
    retry_after: Duration,
    pace: Pace,
    cancelled: CancellationToken,
    body: Option<BoxStream<'static, reqwest::Result<Bytes>>>,
}

/// Why one attempt failed.
enum AttemptError {
    /// A retry may succeed.
    Transient(PrepareError),
    Permanent(PrepareError),
}

/// Measures a source's throughput, counting only the time spent waiting for it.
#[derive(Debug, Default)]
struct Pace {
    waited: Duration,
    bytes: u64,
}

impl Pace {
    /// Records a read, and returns whether the source is fast enough.
    fn note(&mut self, waited: Duration, bytes: u64) -> bool {
        self.waited += waited;
        self.bytes += bytes;
        self.waited < SLOWEST_WAIT || std::mem::take(self).bytes >= SLOWEST_BYTES
    }
}

impl Download {
    /// Starts a download of at most `limit_bytes`. `resume` is the stored length and its ETag;
    /// [`Self::position_bytes`] shows whether the server resumed there.
    pub(crate) async fn start(
        origins: &Arc<Origins>,
        url: &Url,
        limit_bytes: u64,
        resume: Option<(u64, String)>,
    ) -> Result<Self, PrepareError> {
        let begin = || Self::new(origins, url, limit_bytes);
        if let Some((position_bytes, etag)) = resume {
            let mut resumed = Self { position_bytes, etag: Some(etag), ..begin() };
            match resumed.reconnect().await {
                Ok(()) if resumed.skip_bytes == 0 => return Ok(resumed),
                // Keep the partial download for a later attempt.
                Err(error @ PrepareError::SourceUnreachable { .. }) => return Err(error),
                // The content has changed or ranges are unsupported, so restart.
                Ok(()) | Err(_) => {}
            }
        }
        let mut download = begin();
        download.reconnect().await?;
        Ok(download)
    }

    fn new(origins: &Arc<Origins>, url: &Url, limit_bytes: u64) -> Self {
        Self {
            origins: Arc::clone(origins),
            url: url.clone(),
            accept: None,
            limit_bytes,
            etag: None,
            last_modified: None,
            is_gzip_encoded: false,
            total_bytes: None,
            position_bytes: 0,
            skip_bytes: 0,
            attempts: 0,
            retry_after: Duration::ZERO,
            pace: Pace::default(),
            cancelled: CancellationToken::new(),
            body: None,
        }
    }

    /// Bytes before the next piece.
    pub(crate) fn position_bytes(&self) -> u64 {
        self.position_bytes
    }

    /// Length of the source, if the server reports it.
    pub(crate) fn total_bytes(&self) -> Option<u64> {
        self.total_bytes
    }

    /// The strong ETag, if any. Required for resuming later.
    pub(crate) fn etag(&self) -> Option<&str> {
        self.etag.as_deref()
    }

    pub(crate) fn is_gzip_encoded(&self) -> bool {
        self.is_gzip_encoded
    }

    /// The same download, which fails once `cancelled` is.
    pub(crate) fn until(self, cancelled: CancellationToken) -> Self {
        Self { cancelled, ..self }
    }

    /// The next piece; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, PrepareError> {
        let cancelled = self.cancelled.clone();
        cancelled.run_until_cancelled(self.receive()).await.unwrap_or(Err(PrepareError::Lost))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, PrepareError> {
        loop {
            let Some(body) = &mut self.body else {
                self.reconnect().await?;
                continue;
            };
            let asked = Instant::now();
            let limit = deadline::limit(self.origins.timeout());
            let next = tokio::time::timeout(limit, body.next()).await;
            if next.is_err() && !self.may_retry() {
                return Err(self.origins.timed_out().of_source(&self.url));
            }
            match next.map_or(Some(Err(())), |next| next.map(|piece| piece.map_err(drop))) {
                Some(Ok(piece)) => {
                    if !self.pace.note(asked.elapsed(), piece.len() as u64) {
                        let message = format!(
                            "it sends less than {SLOWEST_BYTES} bytes in {} s",
                            SLOWEST_WAIT.as_secs()
                        );
                        return Err(unreachable(&self.url, message));
                    }
                    let piece = self.without_skipped(piece);
                    if piece.is_empty() {
                        continue;
                    }
                    self.attempts = 0;
                    self.position_bytes += piece.len() as u64;
                    self.check_limit(self.position_bytes)?;
                    return Ok(Some(piece));
                }
                None if self.total_bytes.is_none_or(|total| total == self.position_bytes) => {
                    return Ok(None);
                }
                None | Some(Err(_)) if !self.may_retry() => return Err(self.cut()),
                None | Some(Err(_)) => {
                    let position_bytes = self.position_bytes;
                    let url = masked(self.url.as_str());
                    tracing::info!(url, position_bytes, "download interrupted, resuming");
                    self.body = None;
                }
            }
        }
    }

    fn without_skipped(&mut self, mut piece: Bytes) -> Bytes {
        let skipped = self.skip_bytes.min(piece.len() as u64);
        self.skip_bytes -= skipped;
        piece.split_off(skipped as usize)
    }

    /// The pause after a failed attempt.
    fn pause(&self) -> Duration {
        (FIRST_PAUSE * 2_u32.pow(self.attempts.saturating_sub(1))).max(self.retry_after)
    }

    fn may_retry(&self) -> bool {
        self.attempts < MAX_ATTEMPTS && deadline::allows(self.pause())
    }

    /// Requests the remaining bytes, with retries.
    async fn reconnect(&mut self) -> Result<(), PrepareError> {
        loop {
            if self.attempts > 0 {
                tokio::time::sleep(self.pause()).await;
                self.retry_after = Duration::ZERO;
            }
            self.attempts += 1;
            match self.request().await {
                Ok(()) => return Ok(()),
                Err(AttemptError::Permanent(error)) => return Err(error),
                Err(AttemptError::Transient(error)) if !self.may_retry() => {
                    return Err(error);
                }
                Err(AttemptError::Transient(error)) => {
                    let (attempt, error) = (self.attempts, masked(&error.to_string()));
                    tracing::info!(error, attempt, "download attempt failed");
                }
            }
        }
    }

    fn cut(&self) -> PrepareError {
        let length = match self.total_bytes {
            Some(total) => format!("of {total} bytes"),
            None => "of unknown length".to_owned(),
        };
        PrepareError::Truncated {
            source_url: self.url.to_string(),
            message: format!("the transfer {length} ends at byte {}", self.position_bytes),
        }
    }

    async fn request(&mut self) -> Result<(), AttemptError> {
        let mut response = self.origins.get(&self.url, self.headers(true)).await;
        // Glance refuses a range if its store, such as Ceph or Swift, has none.
        let refusals = [StatusCode::BAD_REQUEST, StatusCode::NOT_IMPLEMENTED];
        if self.position_bytes > 0
            && response.as_ref().is_ok_and(|it| refusals.contains(&it.status()))
        {
            response = self.origins.get(&self.url, self.headers(false)).await;
        }
        let response = response.map_err(|error| self.failed(error))?;
        if let Some(pause) = retry_after(&response) {
            if pause > RETRY_AFTER_MAX {
                let (status, seconds) = (response.status(), pause.as_secs());
                let server = refusal::sender(&response);
                let message = format!(
                    "{server} returned {status} and asks to retry after {seconds} s; wait, or log in for a higher rate limit"
                );
                return Err(AttemptError::Permanent(PrepareError::SourceRefused {
                    source_url: self.url.to_string(),
                    message,
                }));
            }
            self.retry_after = pause;
        }
        let is_rest = self.position_bytes > 0
            && [StatusCode::PARTIAL_CONTENT, StatusCode::RANGE_NOT_SATISFIABLE]
                .contains(&response.status());
        if response.status() != StatusCode::OK && !is_rest {
            let error = refusal::explain(&self.origins, &self.url, response).await;
            return Err(self.failed(error));
        }
        self.check_same(&response)?;
        self.skip_bytes = if response.status() == StatusCode::OK { self.position_bytes } else { 0 };
        self.body = Some(match response.status() {
            // The body is an error message, not source data.
            StatusCode::RANGE_NOT_SATISFIABLE => stream::empty().boxed(),
            _ => response.bytes_stream().boxed(),
        });
        Ok(())
    }

    fn headers(&self, with_range: bool) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(accept) = self.accept {
            headers.insert(header::ACCEPT, HeaderValue::from_static(accept));
        }
        if with_range
            && self.position_bytes > 0
            && let Ok(range) = format!("bytes={}-", self.position_bytes).try_into()
        {
            headers.insert(header::RANGE, range);
            if let Some(etag) = self.etag.as_ref().and_then(|etag| etag.parse().ok()) {
                headers.insert(header::IF_RANGE, etag);
            }
        }
        headers
    }

    fn failed(&self, error: FetchError) -> AttemptError {
        match error {
            FetchError::Transient(_) => AttemptError::Transient(error.of_source(&self.url)),
            FetchError::Permanent(_) => AttemptError::Permanent(error.of_source(&self.url)),
        }
    }

    /// Records the first response's validators and length, and checks later responses against them.
    fn check_same(&mut self, response: &reqwest::Response) -> Result<(), AttemptError> {
        let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
        // Weak ETags do not promise the same bytes.
        let etag = header(header::ETAG).filter(|etag| !etag.starts_with("W/")).map(str::to_owned);
        let total_bytes = match response.status() {
            StatusCode::PARTIAL_CONTENT => {
                let (start, total) = header(header::CONTENT_RANGE).and_then(content_range).unzip();
                if start != Some(self.position_bytes) {
                    return Err(AttemptError::Transient(self.cut()));
                }
                total.flatten()
            }
            // The download is already complete if the source ends here. Another version would be
            // sent whole, because of `If-Range`.
            StatusCode::RANGE_NOT_SATISFIABLE => {
                let total = header(header::CONTENT_RANGE)
                    .and_then(|value| value.strip_prefix("bytes */")?.parse::<u64>().ok());
                if total != Some(self.position_bytes) {
                    return Err(AttemptError::Permanent(self.cut()));
                }
                total
            }
            _ => response.content_length(),
        };
        let changed = |known: bool, same: bool| known && !same;
        if changed(self.etag.is_some() && etag.is_some(), self.etag == etag)
            || changed(
                self.total_bytes.is_some() && total_bytes.is_some(),
                self.total_bytes == total_bytes,
            )
        {
            let source_url = self.url.to_string();
            return Err(AttemptError::Permanent(PrepareError::SourceChanged { source_url }));
        }
        self.etag = self.etag.take().or(etag);
        self.last_modified = header(header::LAST_MODIFIED).map(str::to_owned);
        self.is_gzip_encoded |= header(header::CONTENT_ENCODING)
            .is_some_and(|name| name.to_ascii_lowercase().ends_with("gzip"));
        self.total_bytes = self.total_bytes.or(total_bytes);
        self.check_limit(self.total_bytes.unwrap_or_default()).map_err(AttemptError::Permanent)
    }

    fn check_limit(&self, bytes: u64) -> Result<(), PrepareError> {
        if bytes <= self.limit_bytes {
            return Ok(());
        }
        Err(PrepareError::TooLarge {
            source_url: self.url.to_string(),
            image_bytes: bytes,
            limit_bytes: self.limit_bytes,
        })
    }
}

/// Retries a request after transient errors, with the backoff of a download.
pub(crate) async fn with_retries<T, F: Future<Output = Result<T, FetchError>>>(
    request: impl Fn() -> F,
) -> Result<T, FetchError> {
    for attempt in 0..MAX_ATTEMPTS - 1 {
        let pause = FIRST_PAUSE * 2_u32.pow(attempt);
        match request().await {
            Err(FetchError::Transient(error)) if deadline::allows(pause) => {
                tracing::info!(error, "request failed, retrying")
            }
            result => return result,
        }
        tokio::time::sleep(pause).await;
    }
    request().await
}

/// Fetches a small file whole, at most `limit_bytes` of it; `accept` lists the acceptable media
/// types.
pub(crate) async fn fetch_small(
    origins: &Arc<Origins>,
    url: &Url,
    limit_bytes: u64,
    accept: Option<&'static str>,
) -> Result<Vec<u8>, PrepareError> {
    let mut download = Download { accept, ..Download::new(origins, url, limit_bytes) };
    download.reconnect().await?;
    let mut content = Vec::new();
    while let Some(piece) = download.next().await? {
        content.extend_from_slice(&piece);
    }
    Ok(content)
}

/// A text that changes when the content at `url` does, from the headers of a download that is abandoned at once. If the server
/// sends no validator, it changes every [`UNVERSIONED_SECONDS`].
pub(crate) async fn remote_version(
    origins: &Arc<Origins>,
    url: &Url,
) -> Result<String, PrepareError> {
    let Download { etag, last_modified, total_bytes, .. } =
        Download::start(origins, url, u64::MAX, None).await?;
    let period = || UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / UNVERSIONED_SECONDS;
    let validator = etag.or(last_modified).unwrap_or_else(|| period().to_string());
    Ok(format!("{validator}/{}", total_bytes.unwrap_or_default()))
}

/// The pause that an overloaded server asks for, in seconds or as a date (RFC 9110, 10.2.3).
fn retry_after(response: &reqwest::Response) -> Option<Duration> {
    let is_overloaded = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE]
        .contains(&response.status());
    let value = response
        .headers()
        .get(header::RETRY_AFTER)
        .filter(|_| is_overloaded)?
        .to_str()
        .ok()?
        .trim();
    let until_date =
        || httpdate::parse_http_date(value).ok()?.duration_since(std::time::SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(until_date)
}

/// First byte and length of the whole in a `Content-Range: bytes 5-9/10`.
pub(crate) fn content_range(value: &str) -> Option<(u64, Option<u64>)> {
    let (range, total) = value.strip_prefix("bytes ")?.split_once('/')?;
    Some((range.split_once('-')?.0.parse().ok()?, total.parse().ok()))
}

fn unreachable(url: &Url, message: String) -> PrepareError {
    PrepareError::SourceUnreachable { source_url: url.to_string(), message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_slow_source_from_pause() {
        let second = Duration::from_secs(1);
        let mut dripping = Pace::default();
        assert!((1..60).all(|_| dripping.note(second, 1000)));
        assert!(!dripping.note(second, 1000));
        let mut pausing = Pace::default();
        assert!((0..10).all(|_| pausing.note(second * 29, SLOWEST_BYTES)));
    }

    #[tokio::test]
    async fn stall_error_names_timeout_setting() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        bessemer_runtime::install_tls_provider();
        let origins = Arc::new(Origins::new(&Default::default(), None, None).unwrap());
        origins.set_timeout(1);
        for sent in ["", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n"] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
            let serve = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                socket.read_u8().await.unwrap();
                socket.write_all(sent.as_bytes()).await.unwrap();
                socket
            };
            let mut download = Download::new(&origins, &url, 9);
            download.attempts = MAX_ATTEMPTS - 1;
            let (next, _socket) = tokio::join!(download.next(), serve);
            let error = next.unwrap_err().to_string();
            assert!(error.contains("1 s, which is the site setting image_source_"), "{error}");
        }
    }
}
