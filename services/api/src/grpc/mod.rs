//! The gRPC front end. Every method calls the operation of the same name; the list comes from the `.proto` files.

use std::future::ready;
use std::sync::Arc;

use bessemer_access::Who;
use bessemer_ledger::RaftServiceServer;
use bessemer_proto::v1::agent_lookup_service_server::SERVICE_NAME as LOOKUP_SERVICE;
use bessemer_proto::{FILE_DESCRIPTOR_SET, REPEAT_METADATA, v1};
use bessemer_runtime::trace::{self, Trace};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use prost::Name;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::redaction::Clearance;

/// Largest message received or sent; clients have the same limit.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Largest lookup request, which needs no authentication.
const LOOKUP_BYTES_MAX: usize = 64 * 1024;

struct Grpc(Arc<Api>);

/// Splits a request that has passed the guard.
fn split<T>(request: Request<T>) -> (Requester, T) {
    let (metadata, mut extensions, message) = request.into_parts();
    let retry_delay = metadata
        .get(REPEAT_METADATA)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let span = metadata.get(trace::HEADER).and_then(|it| Trace::from_header(it.to_str().ok()?));
    (
        Requester {
            retry_delay,
            span,
            ..Requester::new(extensions.remove().unwrap_or(Who::Nobody))
        },
        message,
    )
}

/// Every response and error leaves through here.
fn outgoing<M: Name + Default>(
    clearance: Clearance,
    result: Result<M, impl Into<Status>>,
) -> Result<M, Status> {
    let message = result.map_err(|error| outgoing_error(clearance, error.into()))?;
    Ok(clearance.message(message)?)
}

/// A redacted error loses its details, because they repeat the message.
fn outgoing_error(clearance: Clearance, status: Status) -> Status {
    let code = status.code();
    clearance.error(status.message()).map_or(status, |message| Status::new(code, message))
}

type Responses<M> = BoxStream<'static, Result<M, Status>>;

fn outgoing_stream<M: Name + Default + 'static, E: Into<Status>>(
    requester: &Requester,
    result: Result<impl Stream<Item = Result<M, E>> + Send + 'static, impl Into<Status>>,
) -> Result<Response<Responses<M>>, Status> {
    let clearance = Clearance::of(&requester.who);
    let responses = result.map_err(|error| outgoing_error(clearance, error.into()))?;
    Ok(Response::new(responses.map(move |it| outgoing(clearance, it)).boxed()))
}

macro_rules! serve {
    ($($service:ident($module:ident::$server:ident, $client_module:ident::$client:ident) {
        unary { $(#[$doc:meta] $kind:ident $unary:ident($request:ident) -> $response:ident;)* }
        streaming { $($streaming:ident($streaming_request:ident) -> $item:ident as $stream:ident;)* }
        duplex { $($duplex:ident($duplex_request:ident) -> $duplex_item:ident as $duplex_stream:ident;)* }
    })+) => {
        $(#[tonic::async_trait]
        impl v1::$module::$service for Grpc {
            $(async fn $unary(&self, request: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                let (requester, request) = split(request);
                outgoing(Clearance::of(&requester.who), self.0.$unary(&requester, request).await).map(Response::new)
            })*

            $(type $stream = BoxStream<'static, Result<v1::$item, Status>>;

            async fn $streaming(&self, request: Request<v1::$streaming_request>) -> Result<Response<Self::$stream>, Status> {
                let (requester, request) = split(request);
                outgoing_stream(&requester, self.0.$streaming(&requester, request).await)
            })*

            $(type $duplex_stream = BoxStream<'static, Result<v1::$duplex_item, Status>>;

            async fn $duplex(
                &self,
                request: Request<Streaming<v1::$duplex_request>>,
            ) -> Result<Response<Self::$duplex_stream>, Status> {
                let (requester, requests) = split(request);
                let requests = requests.filter_map(|request| ready(request.ok()));
                outgoing_stream(&requester, self.0.$duplex(&requester, requests).await)
            })*
        })+

        fn add_services(routes: Routes, grpc: &Arc<Grpc>) -> Routes {
            routes$(.add_service(
                v1::$module::$server::from_arc(Arc::clone(grpc))
                    .max_decoding_message_size(request_bytes_max(v1::$module::SERVICE_NAME))
                    .max_encoding_message_size(MESSAGE_BYTES_MAX),
            ))+
        }
    };
}

bessemer_proto::member_api!(serve);

fn request_bytes_max(service: &str) -> usize {
    if service == LOOKUP_SERVICE { LOOKUP_BYTES_MAX } else { MESSAGE_BYTES_MAX }
}

pub(crate) fn routes(api: Arc<Api>, raft: RaftServiceServer) -> Routes {
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors were encoded by our own build");
    add_services(Routes::new(raft).add_service(reflection), &Arc::new(Grpc(api)))
}
