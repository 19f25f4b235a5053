//! Downloads a container's blob from the image caches, and resumes it at another cache if one fails.

use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::ContainerBlob;
use bessemer_runtime::tls::Transport;
use bytes::Bytes;
use tokio::sync::watch;

use super::server::{Body, FetchError, HttpClient};
use super::source::Sources;
use crate::task::{Meter, TaskError};

/// How long the blob may be missing from all caches. It is not prepared again during the task.
const MISSING_TIMEOUT: Duration = Duration::from_secs(60);

/// A download in progress.
#[derive(Debug)]
pub(crate) struct BlobReader {
    sources: Sources,
    body: Option<Body>,
    position_bytes: u64,
    size_bytes: u64,
}

impl BlobReader {
    pub(crate) fn new(
        transport: &Transport,
        blob: &ContainerBlob,
        meter: &Arc<Meter>,
    ) -> Result<Self, TaskError> {
        let (_, urls) = watch::channel(blob.urls.clone());
        let sources = Sources::new(urls, HttpClient::new(transport, meter)?, MISSING_TIMEOUT)?;
        Ok(Self { sources, body: None, position_bytes: 0, size_bytes: blob.size_bytes })
    }

    /// The next piece; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, TaskError> {
        while self.position_bytes < self.size_bytes {
            match self.read().await {
                Ok(piece) => {
                    self.sources.progressed();
                    self.position_bytes += piece.len() as u64;
                    return Ok(Some(piece));
                }
                Err(trouble) => self.sources.failed(trouble).await?,
            }
        }
        Ok(None)
    }

    async fn read(&mut self) -> Result<Bytes, FetchError> {
        let range = self.position_bytes..self.size_bytes;
        let mut body = match self.body.take() {
            Some(body) => body,
            None => {
                let body = self.sources.get("/raw", Some(range.clone()), None).await?;
                if body.starts_at != range.start {
                    return Err(FetchError::Refused { message: "it ignores ranges".to_owned() });
                }
                body
            }
        };
        let piece =
            body.next_part(usize::try_from(range.end - range.start).unwrap_or(usize::MAX)).await?;
        self.body = Some(body);
        Ok(piece)
    }
}
