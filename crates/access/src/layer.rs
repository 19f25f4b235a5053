//! A tower layer that applies the guard to every call of a gRPC server.

use std::task::{Context, Poll};

use bessemer_proto::{CLUSTER_METADATA, VERSION_METADATA};
use bessemer_runtime::deadline;
use bessemer_runtime::tls::Peer;
use bessemer_wire::to_status;
use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tower::{Layer, Service};

use crate::oidc::Provider;
use crate::{Guard, Refusal, SiteToken, Who, table};

/// The metadata key of the caller's self-declared name, used when authentication is off.
const ACTOR_METADATA: &str = "x-bessemer-actor";

/// Its response has the server's version, except for callers that have not authenticated.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// Applies the guard to a gRPC server. Accepted requests get a [`Who`] extension.
#[derive(Debug, Clone)]
pub struct GuardLayer(pub Guard);

impl<S> Layer<S> for GuardLayer {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { guard: self.0.clone(), inner }
    }
}

/// A gRPC server behind the guard.
#[derive(Debug, Clone)]
pub struct Guarded<S> {
    guard: Guard,
    inner: S,
}

impl<S, B> Service<Request<B>> for Guarded<S>
where
    S: Service<Request<B>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        // Call the instance that `poll_ready` was called on, and keep the clone.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        let guard = self.guard.clone();
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            if let Some(wanted) = text(&parts.headers, CLUSTER_METADATA)
                && let Some(own) = guard.site().cluster_id.as_ref().filter(|own| *own != wanted)
            {
                // Unavailable, so that the client tries its next address.
                let message = format!("this server belongs to site {own}, not to {wanted}");
                return Ok(Status::unavailable(message).into_http());
            }
            let token = text(&parts.headers, AUTHORIZATION.as_str()).and_then(bearer);
            let need = token.and_then(|_| table::rpc(parts.uri.path().trim_start_matches('/')));
            if let Err(failure) = guard.refresh(token, need).await {
                return Ok(to_status(failure).into_http());
            }
            match admitted(&guard, &parts).await {
                Ok(who) => {
                    let reports_version = who != Who::Nobody && parts.uri.path() == HEALTH_CHECK;
                    if let Some(token) = token.and_then(SiteToken::new) {
                        parts.extensions.insert(token);
                    }
                    parts.extensions.insert(who);
                    let mut response = inner.call(Request::from_parts(parts, body)).await?;
                    if reports_version {
                        let version = HeaderValue::from_static(env!("CARGO_PKG_VERSION"));
                        response.headers_mut().insert(VERSION_METADATA, version);
                    }
                    Ok(response)
                }
                Err(refusal) => Ok(to_status(refusal).into_http()),
            }
        })
    }
}

async fn admitted(guard: &Guard, request: &Parts) -> Result<Who, Refusal> {
    let path = request.uri.path().trim_start_matches('/');
    let need = guard.needs_permission().then(|| table::rpc(path)).flatten();
    // Unknown paths share one metric label, or a client could create unbounded series.
    let what = if need.is_some() { path } else { "an RPC that is not served" };
    let peer = request.extensions.get::<Peer>();
    let token = text(&request.headers, AUTHORIZATION.as_str()).and_then(bearer);
    let named = text(&request.headers, ACTOR_METADATA);
    let who = guard.who(what, peer, token, named);
    // Only an identity provider's token can need an upstream call.
    let time = token
        .filter(|it| Provider::is_jwt(it))
        .and_then(|_| deadline::of_call(&MetadataMap::from_headers(request.headers.clone())));
    let who = match time {
        Some(time) => deadline::scope(time, who).await?,
        None => who.await?,
    };
    guard.check(&who, what, need, peer.map(|peer| peer.address))?;
    Ok(who)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// The token of `Bearer TOKEN`.
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn health_check_hides_the_version_from_anonymous_callers() {
        let version = async |guard| {
            let server = tower::service_fn(async |_| Ok::<_, ()>(Response::new(Body::empty())));
            let request = Request::post(HEALTH_CHECK).body(()).unwrap();
            let response = GuardLayer(guard).layer(server).call(request).await.unwrap();
            response.headers().get(VERSION_METADATA).cloned()
        };
        assert_eq!(version(Guard::open()).await.unwrap(), env!("CARGO_PKG_VERSION"));
        assert_eq!(version(Guard::holding(None, None)).await, None);
    }

    #[tokio::test]
    async fn refusal_omits_unknown_rpc_name() {
        let refused = async |path: &str| {
            let (parts, ()) = Request::get(path).body(()).unwrap().into_parts();
            let Err(Refusal::Unauthenticated { what, .. }) =
                admitted(&Guard::holding(None, None), &parts).await
            else {
                panic!("{path} was let in");
            };
            what
        };
        let listing = "/bessemer.v1.NodeService/ListNodes";
        assert_eq!(refused(listing).await, listing.trim_start_matches('/'));
        assert_eq!(refused("/made/up").await, "an RPC that is not served");
    }
}
