//! HTTP requests to the image caches: the client, and the check that they accept signed URLs.

use std::time::Duration;

use bessemer_runtime::tls::Transport;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use reqwest::{Client, StatusCode, header};
use serde::Deserialize;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The URLs are meant for machines, so a conductor may have no route to them.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a cache's error response.
#[derive(Deserialize)]
struct Problem {
    reason: String,
    message: String,
}

enum Response {
    Accepted,
    Refused(String),
    Unknown,
}

/// A client for reading from image caches.
pub(crate) fn client(transport: &Transport) -> reqwest::Result<Client> {
    let client =
        bessemer_runtime::http_client().connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT);
    match transport.http_client() {
        Some(tls) => client.tls_backend_preconfigured(tls).build(),
        None => client.build(),
    }
}

/// Returns a cache's refusal, unless another cache accepts its URL. Unreachable caches count as
/// neither.
pub(super) async fn find_refusal(client: &Client, urls: &[String]) -> Option<String> {
    let mut responses: FuturesUnordered<_> = urls.iter().map(|url| probe(client, url)).collect();
    let mut refusal = None;
    while let Some(response) = responses.next().await {
        match response {
            Response::Accepted => return None,
            Response::Refused(message) => refusal = Some(message),
            Response::Unknown => {}
        }
    }
    refusal
}

/// Requests an empty range, so that the cache checks the signature and sends no data.
async fn probe(client: &Client, url: &str) -> Response {
    let request = client.get(format!("{url}/raw")).header(header::RANGE, "bytes=-0");
    let Ok(response) = request.timeout(PROBE_TIMEOUT).send().await else {
        return Response::Unknown;
    };
    if response.status() != StatusCode::FORBIDDEN {
        return Response::Accepted;
    }
    let cache = response.url().origin().ascii_serialization();
    let body = response.bytes().await.unwrap_or_default();
    // A 403 without such a body comes from a proxy, which may treat machines differently.
    serde_json::from_slice(&body).map_or(Response::Unknown, |Problem { reason, message }| {
        Response::Refused(format!(
            "image cache {cache} refuses this conductor's URLs: {reason}: {message}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::Uri;

    use super::*;

    #[tokio::test]
    async fn only_a_cache_refuses_and_only_if_none_accepts() {
        let problem = r#"{"reason": "URL_EXPIRED", "message": "too old"}"#;
        let router = Router::new().fallback(async move |uri: Uri| match uri.path() {
            "/accepts/raw" => (StatusCode::RANGE_NOT_SATISFIABLE, ""),
            "/refuses/raw" => (StatusCode::FORBIDDEN, problem),
            "/proxy/raw" => (StatusCode::FORBIDDEN, "denied"),
            _ => std::future::pending().await,
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, router).into_future());
        let client = client(&Transport::plain()).unwrap();
        let refusal =
            format!("image cache {base} refuses this conductor's URLs: URL_EXPIRED: too old");
        for (caches, expected) in [
            (["refuses", "silent"], Some(refusal)),
            (["refuses", "accepts"], None),
            (["proxy", "silent"], None),
        ] {
            let urls = caches.map(|cache| format!("{base}/{cache}"));
            assert_eq!(find_refusal(&client, &urls).await, expected, "{caches:?}");
        }
    }
}
