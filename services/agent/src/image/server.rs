//! HTTP requests to one image server, with streamed responses.

use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bessemer_image::permit::masked;
use bessemer_runtime::chain;
use bessemer_runtime::proxy::Proxy;
use bessemer_runtime::tls::{Transport, client_with, is_certificate_error, public_verifier};
use bytes::{Buf, Bytes};
use reqwest::header::{ACCEPT_ENCODING, CONTENT_RANGE, HeaderValue, IF_RANGE, RANGE, RETRY_AFTER};
use reqwest::{ClientBuilder, Response, StatusCode};
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use serde::Deserialize;

use crate::task::{Meter, TaskError};

/// How long a server may take to accept a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// The idle timeout before and during a response. The server may have to repair a chunk.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

/// Largest error body that is read, in bytes.
const ERROR_BODY_LIMIT_BYTES: usize = 4096;

/// A failed request or response. The messages are safe to log.
#[derive(Debug)]
pub(super) enum FetchError {
    /// The server is down or repairing a chunk, or the connection was lost.
    Transient { message: String, retry_after: Duration },
    /// The server does not have the resource.
    Missing { message: String },
    /// The server denied access or sent an invalid response.
    Refused { message: String },
    /// The server has a damaged image that it cannot repair.
    Corrupt { message: String },
    /// Not the source's fault; ends the task.
    Task(TaskError),
}

impl From<TaskError> for FetchError {
    fn from(error: TaskError) -> Self {
        Self::Task(error)
    }
}

impl FetchError {
    fn of_request(error: &reqwest::Error) -> Self {
        let message = masked(&chain(error));
        if !is_certificate_error(error) {
            return Self::transient(message);
        }
        let message = format!(
            "{message}; check the machine's clock. For a server with a private certificate, use \
             image_download_source `local` and the image cache's http.ca_file"
        );
        Self::Refused { message }
    }

    pub(super) fn transient(message: impl Into<String>) -> Self {
        Self::Transient { message: message.into(), retry_after: Duration::ZERO }
    }
}

/// The JSON body of a cache's permanent error.
#[derive(Debug, Deserialize)]
struct ErrorBody {
    reason: String,
    message: String,
}

/// An HTTP client that counts received bytes. Clones share the connections.
#[derive(Debug, Clone)]
pub(super) struct HttpClient {
    http: reqwest::Client,
    pub(super) meter: Arc<Meter>,
}

impl HttpClient {
    pub(super) fn new(transport: &Transport, meter: &Arc<Meter>) -> Result<Self, TaskError> {
        Self::with_proxy(transport, &Proxy::default(), meter)
    }

    /// A client for a server outside the cluster.
    pub(super) fn with_proxy(
        transport: &Transport,
        proxy: &Proxy,
        meter: &Arc<Meter>,
    ) -> Result<Self, TaskError> {
        let http = proxy.apply(http_client(transport)).build();
        let http = http.map_err(|error| TaskError::Internal { message: chain(&error) })?;
        Ok(Self { http, meter: Arc::clone(meter) })
    }

    /// Requests `url`, or a range of it. With a `validator`, a server whose content has changed
    /// responds from the beginning.
    pub(super) async fn get(
        &self,
        url: &str,
        range: Option<Range<u64>>,
        validator: Option<&HeaderValue>,
    ) -> Result<Body, FetchError> {
        // A content encoding would change lengths and offsets.
        let mut request = self.http.get(url).header(ACCEPT_ENCODING, "identity");
        if let Some(Range { start, end }) = range {
            let last = if end == u64::MAX { String::new() } else { (end - 1).to_string() };
            request = request.header(RANGE, format!("bytes={start}-{last}"));
        }
        if let Some(validator) = validator {
            request = request.header(IF_RANGE, validator);
        }
        let response = tokio::time::timeout(IDLE_LIMIT, request.send())
            .await
            .map_err(|_| FetchError::transient(format!("{} does not answer", masked(url))))?
            .map_err(|error| FetchError::of_request(&error))?;
        let (starts_at, total_bytes) = match response.status() {
            StatusCode::OK => (0, response.content_length()),
            StatusCode::PARTIAL_CONTENT => content_range(&response).ok_or_else(|| {
                let message = format!(
                    "{} sent a partial response without a valid Content-Range",
                    masked(url)
                );
                FetchError::Refused { message }
            })?,
            _ => return Err(response_error(url, response).await),
        };
        let meter = Arc::clone(&self.meter);
        Ok(Body { response, starts_at, total_bytes, rest: Bytes::new(), meter })
    }
}

/// A client that verifies the cluster's servers with `transport`, and other servers with the
/// system's CAs.
pub(crate) fn http_client(transport: &Transport) -> ClientBuilder {
    let http = bessemer_runtime::http_client().connect_timeout(CONNECT_LIMIT).tcp_nodelay(true);
    match transport.http_client_beside(PUBLIC_AUTHORITIES.clone()).or_else(public_only) {
        Some(tls) => http.tls_backend_preconfigured(tls),
        None => http,
    }
}

/// The system's authorities, if it has any. Loaded once: parsing them takes longer than writing a small image.
static PUBLIC_AUTHORITIES: LazyLock<Option<Arc<dyn ServerCertVerifier>>> =
    LazyLock::new(|| public_verifier(&[]).ok());

/// For a cluster without TLS. reqwest's own default would load the authorities again.
fn public_only() -> Option<ClientConfig> {
    client_with(PUBLIC_AUTHORITIES.clone()?).ok()
}

/// A streamed response body.
#[derive(Debug)]
pub(super) struct Body {
    response: Response,
    /// The body's offset in the resource.
    pub(super) starts_at: u64,
    /// The resource's length, if the server reported it.
    pub(super) total_bytes: Option<u64>,
    rest: Bytes,
    meter: Arc<Meter>,
}

impl Body {
    /// The next bytes, at most `limit_bytes` and at least one.
    pub(super) async fn next_part(&mut self, limit_bytes: usize) -> Result<Bytes, FetchError> {
        while self.rest.is_empty() {
            let part = tokio::time::timeout(IDLE_LIMIT, self.response.chunk())
                .await
                .map_err(|_| FetchError::transient("the server stopped sending"))?
                .map_err(|error| FetchError::transient(chain(&error)))?
                .ok_or_else(|| FetchError::transient("the body ended early"))?;
            self.meter.add_wire(part.len() as u64);
            self.rest = part;
        }
        Ok(self.rest.split_to(limit_bytes.min(self.rest.len())))
    }

    /// Replaces `into` by the next `length_bytes`.
    pub(super) async fn read(
        &mut self,
        length_bytes: usize,
        into: &mut Vec<u8>,
    ) -> Result<(), FetchError> {
        into.clear();
        while into.len() < length_bytes {
            let part = self.next_part(length_bytes - into.len()).await?;
            into.extend_from_slice(&part);
        }
        Ok(())
    }

    /// Discards the next `length_bytes`.
    pub(super) async fn skip(&mut self, mut length_bytes: usize) -> Result<(), FetchError> {
        while length_bytes > 0 {
            length_bytes -= self.next_part(length_bytes).await?.remaining();
        }
        Ok(())
    }

    /// The entity tag or modification date that identifies this version of the content.
    pub(super) fn validator(&self) -> Option<HeaderValue> {
        use reqwest::header::{ETAG, LAST_MODIFIED};
        let headers = self.response.headers();
        // A weak entity tag is not valid for range requests.
        let strong = |tag: &&HeaderValue| !tag.as_bytes().starts_with(b"W/");
        headers.get(ETAG).filter(strong).or_else(|| headers.get(LAST_MODIFIED)).cloned()
    }
}

/// First byte and total of `bytes 0-99/1000`.
fn content_range(response: &Response) -> Option<(u64, Option<u64>)> {
    let value = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
    let (range, total) = value.strip_prefix("bytes ")?.split_once('/')?;
    let (first, _) = range.split_once('-')?;
    Some((first.parse().ok()?, total.parse().ok()))
}

/// Classifies an error response.
async fn response_error(url: &str, mut response: Response) -> FetchError {
    let status = response.status();
    let after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
    let seconds: u64 = after.and_then(|value| value.parse().ok()).unwrap_or_default();
    let retry_after = Duration::from_secs(seconds);
    let mut body = Vec::new();
    while body.len() < ERROR_BODY_LIMIT_BYTES
        && let Ok(Ok(Some(part))) = tokio::time::timeout(IDLE_LIMIT, response.chunk()).await
    {
        body.extend_from_slice(&part);
    }
    let verdict = serde_json::from_slice::<ErrorBody>(&body).ok();
    let message = masked(&match &verdict {
        Some(ErrorBody { reason, message }) => {
            format!("{url} answered {status}: {reason}: {message}")
        }
        None => format!("{url} answered {status}"),
    });
    match verdict {
        Some(_) if matches!(status, StatusCode::GONE | StatusCode::BAD_GATEWAY) => {
            FetchError::Corrupt { message }
        }
        _ if status == StatusCode::NOT_FOUND => FetchError::Missing { message },
        _ if status.is_client_error()
            && !matches!(
                status,
                StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS | StatusCode::TOO_EARLY
            ) =>
        {
            FetchError::Refused { message }
        }
        _ => FetchError::Transient { message, retry_after },
    }
}
