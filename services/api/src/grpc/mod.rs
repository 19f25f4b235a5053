//! The gRPC front end. Every method calls the operation of the same name; the list comes from the
//! `.proto` files.

mod call;
mod decoded_size;
mod dispatch;
mod quota;
pub(crate) mod wrong_port;

use std::future::ready;
use std::sync::Arc;

use bessemer_domain::RequestError;
use bessemer_ledger::RaftServiceServer;
use bessemer_proto::v1::agent_lookup_service_server::SERVICE_NAME as LOOKUP_SERVICE;
use bessemer_proto::{FILE_DESCRIPTOR_SET, member_paths, v1};
use bessemer_wire::to_status;
use futures::{Stream, StreamExt};
use prost::bytes::Bytes;
use prost::{Message, Name};
use tonic::Status;
use tonic::service::Routes;
use tonic_types::{ErrorDetails, StatusExt};

use self::dispatch::{Handler, MESSAGE_BYTES_MAX, Method, Responses};
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::redaction::{Clearance, MESSAGES};

/// Largest lookup request, which needs no authentication.
const LOOKUP_BYTES_MAX: usize = 64 * 1024;

/// Errors travel as metadata, of which clients accept little.
const ERROR_BYTES_MAX: usize = 16 * 1024;

/// gRPC prescribes `INTERNAL` for a message that cannot be parsed.
fn incoming<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Every response and error leaves through here.
fn outgoing<M: Name + Default>(
    clearance: Clearance,
    result: Result<M, impl Into<RequestError>>,
) -> Result<Bytes, Status> {
    let message = result.map_err(|error| outgoing_error(clearance, to_status(error)))?;
    Ok(clearance.message(message).map_err(to_status)?.encode_to_vec().into())
}

/// A redacted or shortened error loses the values in its details, because they repeat the message.
fn outgoing_error(clearance: Clearance, status: Status) -> Status {
    let redacted = clearance.error(status.message());
    let message = redacted.as_deref().unwrap_or_else(|| status.message());
    let is_too_long = message.len().max(status.details().len()) > ERROR_BYTES_MAX;
    if redacted.is_none() && !is_too_long {
        return status;
    }
    let message = if is_too_long { shortened(message) } else { message.to_owned() };
    let Some(mut info) = status.get_details_error_info() else {
        return Status::new(status.code(), message);
    };
    info.metadata.retain(|key, _| ["cause", "remedy", "failure_reason"].contains(&key.as_str()));
    let details = ErrorDetails::with_error_info(info.reason, info.domain, info.metadata);
    Status::with_error_details(status.code(), message, details)
}

/// An error can quote a value of any size. Its field comes first and its reason last.
fn shortened(message: &str) -> String {
    const KEPT_BYTES: usize = 500;
    if message.len() <= 2 * KEPT_BYTES {
        return message.to_owned();
    }
    let head = &message[..message.floor_char_boundary(KEPT_BYTES)];
    format!("{head}…{}", &message[message.ceil_char_boundary(message.len() - KEPT_BYTES)..])
}

fn outgoing_stream<M: Name + Default + 'static, E: Into<RequestError>>(
    requester: &Requester,
    result: Result<impl Stream<Item = Result<M, E>> + Send + 'static, impl Into<RequestError>>,
) -> Result<Responses, Status> {
    let clearance = Clearance::of(&requester.who);
    let responses = result.map_err(|error| outgoing_error(clearance, to_status(error)))?;
    Ok(responses.map(move |it| outgoing(clearance, it)).boxed())
}

macro_rules! methods {
    ($($service:ident($module:ident::$server:ident, $client_module:ident::$client:ident) {
        unary { $(#[$doc:meta] $kind:ident $unary:ident($request:ident) -> $response:ident;)* }
        streaming { $($streaming:ident($streaming_request:ident) -> $item:ident as $stream:ident;)* }
        duplex { $($duplex:ident($duplex_request:ident) -> $duplex_item:ident as $duplex_stream:ident;)* }
    })+) => {
        fn methods() -> Vec<Method> {
            vec![$(
                $(method(v1::$module::SERVICE_NAME, stringify!($unary), member_paths::$unary, Handler::Unary(
                    |api, requester, request| Box::pin(async move {
                        let result = api.$unary(&requester, incoming::<v1::$request>(request)?).await;
                        outgoing::<v1::$response>(Clearance::of(&requester.who), result)
                    }),
                )),)*
                $(method(v1::$module::SERVICE_NAME, stringify!($streaming), member_paths::$streaming, Handler::ServerStreaming(
                    |api, requester, request| Box::pin(async move {
                        let request = incoming::<v1::$streaming_request>(request)?;
                        outgoing_stream::<v1::$item, _>(&requester, api.$streaming(&requester, request).await)
                    }),
                )),)*
                $(method(v1::$module::SERVICE_NAME, stringify!($duplex), member_paths::$duplex, Handler::Duplex(
                    |api, requester, requests| Box::pin(async move {
                        let requests = requests
                            .scan((), |(), it| ready(it.and_then(incoming::<v1::$duplex_request>).ok()));
                        outgoing_stream::<v1::$duplex_item, _>(&requester, api.$duplex(&requester, requests).await)
                    }),
                )),)*
            )+]
        }
    };
}

bessemer_proto::member_api!(methods);

fn method(service: &str, name: &'static str, path: &'static str, handler: Handler) -> Method {
    let request_bytes_max =
        if service == LOOKUP_SERVICE { LOOKUP_BYTES_MAX } else { MESSAGE_BYTES_MAX };
    let request = MESSAGES
        .get_service_by_name(service)
        .and_then(|it| it.methods().find(|it| path.rsplit('/').next() == Some(it.name())))
        .expect("the methods are generated from the descriptors")
        .input();
    Method { path, request, request_bytes_max, handler, name }
}

pub(crate) fn routes(api: Arc<Api>, raft: RaftServiceServer) -> Routes {
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors were encoded by our own build");
    dispatch::add_methods(Routes::new(raft).add_service(reflection), &api, methods())
}
