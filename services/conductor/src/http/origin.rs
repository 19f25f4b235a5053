//! Examines a URL that a machine is going to download by itself.

use std::time::Duration;

use http::StatusCode;
use http::header::{CONTENT_TYPE, RANGE};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Enough to recognize every image format.
const START_BYTES: usize = 64 << 10;

/// The start of a response.
pub(crate) struct Start {
    pub(crate) content: Vec<u8>,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) is_directory: bool,
}

pub(crate) async fn peek(url: &str) -> reqwest::Result<Start> {
    let mut response =
        bessemer_runtime::http_client().timeout(TIMEOUT).build()?.get(url).send().await?;
    // A server adds the slash to a directory, even if it then refuses to list it.
    let has_slash = response.url().path().ends_with('/');
    if !has_slash {
        response.error_for_status_ref()?;
    }
    let is_page = response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
    let mut start = Start {
        content: Vec::new(),
        size_bytes: response.content_length(),
        is_directory: has_slash || is_page,
    };
    while start.content.len() < START_BYTES
        && let Some(chunk) = response.chunk().await?
    {
        start.content.extend_from_slice(&chunk);
    }
    Ok(start)
}

/// Whether the server sends a whole file when one byte is requested. False if it cannot be asked.
pub(crate) async fn ignores_ranges(url: &str) -> bool {
    let ask = async {
        let client = bessemer_runtime::http_client().timeout(TIMEOUT).build()?;
        client.get(url).header(RANGE, "bytes=0-0").send().await
    };
    ask.await.is_ok_and(|response| response.status() == StatusCode::OK)
}
