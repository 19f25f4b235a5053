//! Serves RPCs whose messages are still encoded, so that tonic's server is compiled only once.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request as HttpRequest;
use axum::http::Response as HttpResponse;
use bessemer_access::{SiteToken, Who};
use bessemer_proto::REPEAT_METADATA;
use bessemer_runtime::codec::BytesCodec;
use bessemer_runtime::deadline;
use bessemer_runtime::trace::{self, Trace};
use bessemer_wire::to_status;
use futures::future::{BoxFuture, lazy};
use futures::stream::{BoxStream, TakeUntil, once};
use futures::{FutureExt, StreamExt, TryFutureExt};
use prost::bytes::Bytes;
use prost_reflect::MessageDescriptor;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status, Streaming};
use tower::service_fn;

use super::call::Call;
use super::decoded_size::{self, Unacceptable};
use super::quota::{Charge, Quotas};
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::upstream::REQUEST_TIMEOUT;

/// Largest message received or sent; clients have the same limit.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

pub(super) type Responses = BoxStream<'static, Result<Bytes, Status>>;

/// The requests of a call, until it is ended.
type Requests = TakeUntil<Streaming<Bytes>, Pin<Box<WaitForCancellationFutureOwned>>>;

type Reply<Out> = BoxFuture<'static, Result<Out, Status>>;

type Function<In, Out> = fn(Arc<Api>, Requester, In) -> Reply<Out>;

/// A request up to this size cannot take much memory, whatever it holds.
const UNCHECKED_BYTES: usize = 256;

/// Previews and checks that only gRPC offers. An operation that other front ends call sets its own
/// deadline.
const BRIEF_METHODS: [&str; 4] =
    ["compare_deployment", "create_rollout", "plan_rollout", "preview_rollout_turn"];

/// The methods that a member serves before its data is converted.
const STATUS_METHODS: [&str; 5] =
    ["get_diagnosis", "get_peer_status", "get_status", "get_versions", "list_members"];

/// The time for which any other call waits for the conversion: less than a client's attempt.
const CONVERSION_WAIT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(super) enum Handler {
    Unary(Function<Bytes, Bytes>),
    ServerStreaming(Function<Bytes, Responses>),
    Duplex(Function<Requests, Responses>),
}

pub(super) struct Method {
    pub(super) path: &'static str,
    pub(super) request: MessageDescriptor,
    pub(super) request_bytes_max: usize,
    pub(super) handler: Handler,
    pub(super) name: &'static str,
}

impl Method {
    /// The time for the upstream calls of one request.
    fn time_for(&self, metadata: &MetadataMap) -> Duration {
        let most =
            if BRIEF_METHODS.contains(&self.name) { deadline::BRIEF } else { REQUEST_TIMEOUT };
        deadline::of_call(metadata).map_or(most, |it| it.min(most))
    }
}

/// One method of one member.
struct Route {
    api: Arc<Api>,
    method: Method,
    quotas: Arc<Quotas>,
}

pub(super) fn add_methods(routes: Routes, api: &Arc<Api>, methods: Vec<Method>) -> Routes {
    let mut router = routes.into_axum_router();
    let quotas = Arc::default();
    for method in methods {
        let path = method.path;
        let route = Arc::new(Route { api: Arc::clone(api), method, quotas: Arc::clone(&quotas) });
        router = router.route_service(path, service_fn(move |it| serve(Arc::clone(&route), it)));
    }
    router.into()
}

async fn serve(route: Arc<Route>, request: HttpRequest) -> Result<HttpResponse<Body>, Infallible> {
    if route.api.ledger.is_unconverted()
        && !STATUS_METHODS.contains(&route.method.name)
        && let Err(error) = route.api.await_conversion(CONVERSION_WAIT).await
    {
        return Ok(to_status(error).into_http());
    }
    let call = match route.open(&request) {
        Ok(call) => call,
        Err(status) => return Ok(status.into_http()),
    };
    let mut grpc = Grpc::new(BytesCodec)
        .max_decoding_message_size(route.method.request_bytes_max)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let open = call.as_ref();
    let response = match route.method.handler {
        Handler::Unary(function) => {
            let unary = |request: Request<Bytes>| {
                let time = route.method.time_for(request.metadata());
                deadline::scope(
                    time,
                    respond_once(call.clone(), route.invoke_once(function, open, request)),
                )
            };
            grpc.unary(service_fn(unary), request).await
        }
        Handler::ServerStreaming(function) => {
            let streaming =
                |request| respond(call.clone(), route.invoke_once(function, open, request));
            grpc.server_streaming(service_fn(streaming), request).await
        }
        Handler::Duplex(function) => {
            let duplex = |request: Request<Streaming<Bytes>>| {
                let revoked = open.map(|call| call.revoked().clone()).unwrap_or_default();
                let requests = request.map(|it| it.take_until(Box::pin(revoked.cancelled_owned())));
                respond(call.clone(), route.invoke(function, requests))
            };
            grpc.streaming(service_fn(duplex), request).await
        }
    };
    Ok(match call {
        Some(call) => response.map(|body| call.sending(body)),
        None => response,
    })
}

fn respond_once(call: Option<Arc<Call>>, message: Reply<Bytes>) -> Reply<Response<Bytes>> {
    Box::pin(async move {
        let message = message.await?;
        Ok(Response::new(match call {
            Some(call) => call.charge_response(message)?,
            None => message,
        }))
    })
}

fn respond(call: Option<Arc<Call>>, responses: Reply<Responses>) -> Reply<Response<Responses>> {
    Box::pin(responses.map_ok(|responses| match call {
        Some(call) => Response::new(limited(call, responses)),
        None => Response::new(responses),
    }))
}

fn limited(call: Arc<Call>, responses: Responses) -> Responses {
    let revoked = call.revoked().clone();
    let responses = responses.map(move |it| call.charge_response(it?));
    let responses = responses.take_until(revoked.clone().cancelled_owned());
    let refusal = once(lazy(move |_| {
        let message = "the token has been revoked, or has expired";
        revoked.is_cancelled().then(|| Err(Status::unauthenticated(message)))
    }));
    responses.chain(refusal.filter_map(ready)).boxed()
}

impl Route {
    /// `None` for a caller that is no authenticated user.
    fn open(&self, request: &HttpRequest) -> Result<Option<Arc<Call>>, Status> {
        let Some(Who::Known(user)) = request.extensions().get() else { return Ok(None) };
        if !user.role.is_of_a_person() {
            return Ok(None);
        }
        let is_stream = !matches!(self.method.handler, Handler::Unary(_));
        let disconnect = request.extensions().get().cloned().unwrap_or_default();
        let call = Call::open(self.quotas.of(user), is_stream, disconnect)?;
        if let Some(token) = request.extensions().get().filter(|_| is_stream) {
            call.end_with(self.api.guard.clone(), SiteToken::clone(token));
        }
        Ok(Some(call))
    }

    /// [`Self::invoke`] for a request of one message, whose decoded size is checked first.
    fn invoke_once<Out: Send + 'static>(
        &self,
        function: Function<Bytes, Out>,
        call: Option<&Arc<Call>>,
        request: Request<Bytes>,
    ) -> Reply<Out> {
        match self.admit(call, request.get_ref()) {
            Ok(charge) => Box::pin(self.invoke(function, request).inspect(move |_| drop(charge))),
            Err(status) => Box::pin(ready(Err(status))),
        }
    }

    fn admit(&self, call: Option<&Arc<Call>>, message: &[u8]) -> Result<Option<Charge>, Status> {
        let mut bytes = 0;
        if message.len() > UNCHECKED_BYTES {
            bytes = decoded_size::estimate(&self.method.request, message).map_err(|error| {
                let is_too_large = matches!(error, Unacceptable::TooLarge(_));
                let code = if is_too_large { Code::InvalidArgument } else { Code::Internal };
                Status::new(code, error.to_string())
            })?;
        }
        call.map(|call| call.charge_request(bytes)).transpose()
    }

    /// Calls a handler with a request that has passed the guard.
    fn invoke<In, Out>(&self, function: Function<In, Out>, request: Request<In>) -> Reply<Out> {
        let (metadata, mut extensions, message) = request.into_parts();
        let retry_delay = metadata
            .get(REPEAT_METADATA)
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let span = metadata.get(trace::HEADER).and_then(|it| Trace::from_header(it.to_str().ok()?));
        let who = extensions.remove().unwrap_or(Who::Nobody);
        let requester =
            Requester { retry_delay, span, token: extensions.remove(), ..Requester::new(who) };
        function(Arc::clone(&self.api), requester, message)
    }
}
