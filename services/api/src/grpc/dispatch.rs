//! Serves RPCs whose messages are still encoded, so that tonic's server is compiled only once.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::Request as HttpRequest;
use axum::http::Response as HttpResponse;
use bessemer_access::Who;
use bessemer_proto::REPEAT_METADATA;
use bessemer_runtime::codec::BytesCodec;
use bessemer_runtime::trace::{self, Trace};
use futures::TryFutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prost::bytes::Bytes;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

use crate::operations::api::Api;
use crate::operations::caller::Requester;

/// Largest message received or sent; clients have the same limit.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

pub(super) type Responses = BoxStream<'static, Result<Bytes, Status>>;

type Call<In, Out> = fn(Arc<Api>, Requester, In) -> BoxFuture<'static, Result<Out, Status>>;

#[derive(Clone, Copy)]
pub(super) enum Handler {
    Unary(Call<Bytes, Bytes>),
    ServerStreaming(Call<Bytes, Responses>),
    Duplex(Call<Streaming<Bytes>, Responses>),
}

#[derive(Clone, Copy)]
pub(super) struct Method {
    pub(super) path: &'static str,
    pub(super) request_bytes_max: usize,
    pub(super) handler: Handler,
}

pub(super) fn add_methods(routes: Routes, api: &Arc<Api>, methods: &[Method]) -> Routes {
    let mut router = routes.into_axum_router();
    for &method in methods {
        let api = Arc::clone(api);
        let service = service_fn(move |request| serve(Arc::clone(&api), method, request));
        router = router.route_service(method.path, service);
    }
    router.into()
}

async fn serve(
    api: Arc<Api>,
    method: Method,
    request: HttpRequest,
) -> Result<HttpResponse<Body>, Infallible> {
    let mut grpc = Grpc::new(BytesCodec::default())
        .max_decoding_message_size(method.request_bytes_max)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    Ok(match method.handler {
        Handler::Unary(call) => grpc.unary(service_fn(|it| invoke(call, &api, it)), request).await,
        Handler::ServerStreaming(call) => {
            grpc.server_streaming(service_fn(|it| invoke(call, &api, it)), request).await
        }
        Handler::Duplex(call) => {
            grpc.streaming(service_fn(|it| invoke(call, &api, it)), request).await
        }
    })
}

/// Calls a handler with a request that has passed the guard.
fn invoke<In, Out>(
    call: Call<In, Out>,
    api: &Arc<Api>,
    request: Request<In>,
) -> impl Future<Output = Result<Response<Out>, Status>> + use<In, Out> {
    let (metadata, mut extensions, message) = request.into_parts();
    let retry_delay = metadata
        .get(REPEAT_METADATA)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let span = metadata.get(trace::HEADER).and_then(|it| Trace::from_header(it.to_str().ok()?));
    let who = extensions.remove().unwrap_or(Who::Nobody);
    let requester = Requester { retry_delay, span, ..Requester::new(who) };
    call(Arc::clone(api), requester, message).map_ok(Response::new)
}
