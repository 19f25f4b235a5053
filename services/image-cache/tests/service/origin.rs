//! A web server with files, ranges and ETags, that can cut, stall and change.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode, header};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::Notify;

/// A file of the origin and its injected faults.
#[derive(Clone, Default)]
pub(crate) struct Served {
    pub(crate) content: Bytes,
    pub(crate) etag: Option<&'static str>,
    /// Connections break after this many bytes, each time.
    pub(crate) cut_after: Option<usize>,
    /// Connections stall for ever after this many bytes.
    pub(crate) stall_after: Option<usize>,
    /// A false length to announce. Connections break where the content ends.
    pub(crate) announced_bytes: Option<u64>,
    /// No `Content-Length`, no ranges.
    pub(crate) chunked: bool,
    /// Answers a range with 400, as Glance does on Ceph. Only the first response is cut.
    pub(crate) refuses_ranges: bool,
    /// The required `Authorization` header.
    pub(crate) authorization: Option<&'static str>,
    /// Requires URLs presigned with this S3 key.
    pub(crate) signed_with: Option<&'static str>,
    pub(crate) content_encoding: Option<&'static str>,
    /// Redirects to this URL.
    pub(crate) location: Option<String>,
}

#[derive(Default)]
struct Files {
    served: Mutex<HashMap<String, Served>>,
    /// `path range` of every request.
    requests: Mutex<Vec<String>>,
    /// Breaks stalled connections.
    breaking: Notify,
}

/// A running origin.
#[derive(Clone)]
pub(crate) struct Origin {
    files: Arc<Files>,
    url: String,
}

impl Origin {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let files = Arc::new(Files::default());
        let router = Router::new()
            .route("/{name}", get(serve))
            .route("/bucket/{name}", get(serve))
            .with_state(Arc::clone(&files));
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { files, url }
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// The address as `host:port`.
    pub(crate) fn host(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// Serves a file and returns its URL.
    pub(crate) fn put(&self, name: &str, served: Served) -> String {
        self.files.served.lock().insert(name.to_owned(), served);
        format!("{}/{name}", self.url)
    }

    pub(crate) fn put_bytes(&self, name: &str, content: &[u8]) -> String {
        let content = Bytes::copy_from_slice(content);
        self.put(name, Served { content, etag: Some("\"1\""), ..Served::default() })
    }

    /// Breaks the connections that have stalled.
    pub(crate) fn break_connections(&self) {
        self.files.breaking.notify_waiters();
    }

    pub(crate) fn remove(&self, name: &str) {
        self.files.served.lock().remove(name);
    }

    /// The requested ranges of a file. An empty string stands for the whole file.
    pub(crate) fn requests(&self, name: &str) -> Vec<String> {
        let all = self.files.requests.lock();
        let prefix = format!("{name} ");
        all.iter().filter_map(|request| request.strip_prefix(&prefix)).map(str::to_owned).collect()
    }
}

async fn serve(
    State(files): State<Arc<Files>>,
    Path(name): Path<String>,
    uri: http::Uri,
    headers: HeaderMap,
) -> Response {
    let text = |name| headers.get(name).and_then(|value: &http::HeaderValue| value.to_str().ok());
    let range = text(header::RANGE).unwrap_or_default();
    files.requests.lock().push(format!("{name} {range}"));
    let Some(served) = files.served.lock().get(&name).cloned() else {
        return StatusCode::NOT_FOUND.into_response();
    };
    if let Some(location) = served.location {
        return (StatusCode::FOUND, [(header::LOCATION, location)]).into_response();
    }
    let query = uri.query().unwrap_or_default();
    if let Some(key) = served.signed_with
        && !(query.contains(&format!("X-Amz-Credential={key}%2F"))
            && query.contains("X-Amz-Signature="))
    {
        return StatusCode::FORBIDDEN.into_response();
    }
    if served.authorization.is_some() && text(header::AUTHORIZATION) != served.authorization {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if served.refuses_ranges && !range.is_empty() {
        files.served.lock().insert(name, Served { cut_after: None, ..served });
        return StatusCode::BAD_REQUEST.into_response();
    }
    let total = served.content.len();
    let announced_bytes = served.announced_bytes.unwrap_or(total as u64);
    let is_same = text(header::IF_RANGE).is_none_or(|etag| Some(etag) == served.etag);
    let start = range
        .strip_prefix("bytes=")
        .and_then(|range| range.strip_suffix('-'))
        .map(|start| start.parse::<usize>().unwrap())
        .filter(|_| is_same && !served.chunked);
    let mut response = Response::builder();
    if let Some(encoding) = served.content_encoding {
        response = response.header(header::CONTENT_ENCODING, encoding);
    }
    if let Some(etag) = served.etag {
        response = response.header(header::ETAG, etag);
    }
    if let Some(start) = start {
        if start >= total {
            return response
                .status(StatusCode::RANGE_NOT_SATISFIABLE)
                .header(header::CONTENT_RANGE, format!("bytes */{announced_bytes}"))
                .body(Body::from("there is no more"))
                .unwrap();
        }
        let last = announced_bytes - 1;
        let content_range = format!("bytes {start}-{last}/{announced_bytes}");
        response = response
            .status(StatusCode::PARTIAL_CONTENT)
            .header(header::CONTENT_RANGE, content_range);
    }
    let start = start.unwrap_or(0);
    let content = served.content.slice(start..);
    if !served.chunked {
        response = response.header(header::CONTENT_LENGTH, announced_bytes - start as u64);
    }
    response.body(body(files, &served, content)).unwrap()
}

fn body(files: Arc<Files>, served: &Served, content: Bytes) -> Body {
    let limit = served.cut_after.or(served.stall_after).unwrap_or(content.len());
    let sent = content.slice(..limit.min(content.len()));
    let is_whole = sent.len() == content.len() && served.announced_bytes.is_none();
    let pieces: Vec<_> =
        sent.chunks(64 << 10).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let pieces = futures::stream::iter(pieces);
    if is_whole {
        return Body::from_stream(pieces);
    }
    if served.stall_after.is_some() {
        let broken = futures::stream::once(async move {
            files.breaking.notified().await;
            Err(std::io::Error::other("broken"))
        });
        return Body::from_stream(pieces.chain(broken));
    }
    let cut = futures::stream::once(async {
        // Lets hyper send what it has before the connection breaks.
        tokio::task::yield_now().await;
        Err(std::io::Error::other("cut"))
    });
    Body::from_stream(pieces.chain(cut))
}
