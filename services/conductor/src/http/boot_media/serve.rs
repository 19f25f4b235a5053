//! Serves boot media to BMCs and iPXE, in ranges. The URL contains a secret token.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bessemer_domain::boot::url_secrets::Purpose;
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_image::permit::masked;
use bessemer_proto::v1::Image;
use bessemer_runtime::chain;
use bessemer_runtime::tls::Transport;
use futures::stream::try_unfold;
use http::{HeaderMap, StatusCode, header};
use reqwest::Client;

use super::{Boot, BootMedia, Medium, size_of};
use crate::cluster::{Directory, Found};
use crate::http::boot_part::Part;
use crate::http::ranges;
use crate::images::http::client;

/// Bytes that are read from a cache in one request.
const PIECE_BYTES: u64 = 2 << 20;

struct Server {
    directory: Directory,
    media: Arc<BootMedia>,
    client: Client,
}

pub(crate) fn router(directory: Directory, media: Arc<BootMedia>, transport: &Transport) -> Router {
    match client(transport) {
        Ok(client) => Router::new()
            .route("/v1/boot-media/{node}/{deployment}/{name}", get(serve))
            .with_state(Arc::new(Server { directory, media, client })),
        Err(error) => {
            tracing::error!(error = chain(&error), "cannot serve boot media");
            Router::new()
        }
    }
}

async fn serve(
    State(server): State<Arc<Server>>,
    Path((node, deployment, name)): Path<(NodeId, String, String)>,
    headers: HeaderMap,
) -> Response {
    let found = match server.directory.node(node).await {
        Ok(found) => found,
        Err(unavailable) => return unavailable.into_response(),
    };
    let Some(boot) = found.and_then(|node| Server::find(&node, &deployment, &name)) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    match server.media.open(&boot).await {
        Ok(medium) => {
            ranges::answer(medium.size_bytes, &headers, |range| body(server, boot, medium, range))
        }
        Err(error) => {
            tracing::warn!(node.id = %node, error = masked(&error.to_string()), "cannot serve a boot medium");
            StatusCode::BAD_GATEWAY.into_response()
        }
    }
}

fn body(server: Arc<Server>, boot: Boot, medium: Arc<Medium>, range: Range<u64>) -> Body {
    let (boot, end) = (Arc::new(boot), range.end);
    Body::from_stream(try_unfold((range.start, medium), move |(at, mut medium)| {
        let (server, boot) = (Arc::clone(&server), Arc::clone(&boot));
        async move {
            if at == end {
                return io::Result::Ok(None);
            }
            let range = at..end.min(at + PIECE_BYTES);
            let piece = match server.read(boot.id, &medium, range.clone()).await {
                Ok(piece) => piece,
                Err(_) => {
                    medium = server.prepare_again(&boot, &medium).await?;
                    server.read(boot.id, &medium, range.clone()).await?
                }
            };
            Ok(Some((piece, (range.end, medium))))
        }
    }))
}

impl Server {
    fn find(
        Found { node, secrets, source_access }: &Found,
        token: &str,
        name: &str,
    ) -> Option<Boot> {
        if token == secrets.agent_token() {
            let plan =
                node.plan.as_ref().filter(|_| node.expects_agent() || node.agent.is_some())?;
            let (_, source) =
                Part::of_agent(node).into_iter().find(|it| it.0.into_str() == name)?;
            return Some(Boot::of_agent(plan.id, source));
        }
        let deployment = node
            .served_deployment()
            .filter(|it| token == secrets.token(it.id, Purpose::BootMedia))?;
        let served = Part::served(&deployment.spec, node.spec.boot_interface());
        Some(Boot::of_instance(
            node,
            deployment,
            served.into_iter().find(|part| part.into_str() == name)?,
            source_access.clone(),
        ))
    }

    /// Finds the files again after their cache was lost or has evicted them. A response cannot
    /// continue with other contents.
    async fn prepare_again(&self, boot: &Boot, before: &Medium) -> io::Result<Arc<Medium>> {
        let medium = self.media.reopen(boot).await.map_err(|error| {
            tracing::warn!(
                error = masked(&error.to_string()),
                "cannot prepare a boot medium again"
            );
            io::Error::other(error)
        })?;
        let digests = |medium: &Medium| -> Vec<_> {
            medium
                .files
                .iter()
                .map(|(_, file)| file.resolved.clone().map(|it| it.raw_hash_value))
                .collect()
        };
        if digests(&medium) == digests(before) {
            Ok(medium)
        } else {
            Err(io::Error::other("the source has changed"))
        }
    }

    async fn read(
        &self,
        deployment: CommandId,
        medium: &Medium,
        range: Range<u64>,
    ) -> io::Result<Bytes> {
        let mut piece = vec![0; (range.end - range.start) as usize];
        if let Some(layout) = &medium.layout {
            layout.read(range.start, &mut piece);
        }
        for (offset, file) in &medium.files {
            let (start, end) = (range.start.max(*offset), range.end.min(offset + size_of(file)));
            if start < end {
                let content =
                    self.read_file(deployment, file, start - offset..end - offset).await?;
                ranges::overlay(&mut piece, range.start, &content, start);
            }
        }
        Ok(piece.into())
    }

    /// Reads from the first cache that answers.
    async fn read_file(
        &self,
        deployment: CommandId,
        file: &Image,
        range: Range<u64>,
    ) -> io::Result<Bytes> {
        for url in self.media.images.urls_for(deployment, file) {
            let request = self.client.get(format!("{url}/raw"));
            let request =
                request.header(header::RANGE, format!("bytes={}-{}", range.start, range.end - 1));
            match async { request.send().await?.error_for_status()?.bytes().await }.await {
                Ok(content) if content.len() as u64 == range.end - range.start => {
                    return Ok(content);
                }
                Ok(_) => tracing::warn!(url = masked(&url), "an image cache sent another range"),
                Err(error) => tracing::warn!(
                    error = masked(&chain(&error)),
                    "cannot read a boot medium from an image cache"
                ),
            }
        }
        Err(io::Error::other("no image cache serves the file"))
    }
}
