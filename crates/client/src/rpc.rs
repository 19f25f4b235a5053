//! One method for each unary call of the API, generated from the `.proto` files.

use bessemer_proto::{Mutation, member_paths, v1};
use bessemer_runtime::codec::BytesCodec;
use futures::future::BoxFuture;
use prost::Message;
use prost::bytes::Bytes;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use uuid::Uuid;

use crate::retry::attempt_timeout;
use crate::{Client, Error};

/// Largest message taken or sent: a page of 1,000 nodes with their inventories, and a slice of state with room to spare.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Refuses a request that is too large to send, which would otherwise look like a broken connection.
fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the request has {bytes} bytes, and the limit is {MESSAGE_BYTES_MAX}");
    Err(Status::invalid_argument(message).into())
}

/// A service's generated client on a channel, with our limits.
macro_rules! service {
    ($($service:ident)::+ on $channel:expr) => {
        $($service)::+::new($channel)
            .max_decoding_message_size($crate::rpc::MESSAGE_BYTES_MAX)
            .max_encoding_message_size($crate::rpc::MESSAGE_BYTES_MAX)
    };
}
pub(crate) use service;

/// Gives a mutation its command id before it is first sent, so that retries are idempotent.
fn with_command_id<M: Mutation>(mut request: M) -> M {
    if request.command_id().is_empty() {
        *request.command_id() = Uuid::new_v4().to_string();
    }
    request
}

impl Client {
    /// Makes a unary call with an encoded message. It is not generic and returns a boxed future,
    /// so that tonic's client is compiled once, and not for each RPC in each calling crate.
    fn call_encoded(
        &self,
        operation: &'static str,
        path: &'static str,
        request: Vec<u8>,
    ) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            check_size(request.len())?;
            self.call(operation, Bytes::from(request), |channel, mut request| async move {
                request.set_timeout(attempt_timeout(operation));
                let mut grpc = service!(tonic::client::Grpc on channel);
                let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
                grpc.ready().await.map_err(not_ready)?;
                grpc.unary(request, PathAndQuery::from_static(path), BytesCodec).await
            })
            .await
        })
    }
}

fn decode<M: Message + Default>(response: Bytes) -> Result<M, Error> {
    M::decode(response).map_err(|error| Status::internal(error.to_string()).into())
}

macro_rules! method {
    (custom $($rest:tt)*) => {};
    (read $($rest:tt)*) => { method!(@ (std::convert::identity) $($rest)*); };
    (mutation $($rest:tt)*) => { method!(@ (with_command_id) $($rest)*); };
    (@ ($prepare:path) #[$doc:meta] $name:ident $request:ident $response:ident) => {
        #[$doc]
        ///
        /// # Errors
        /// [`Error`] when it was refused, or no member answered in time.
        pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
            let request = $prepare(request).encode_to_vec();
            decode(self.call_encoded(stringify!($name), member_paths::$name, request).await?)
        }
    };
}

macro_rules! methods {
    ($($service:ident($server_module:ident::$server:ident, $module:ident::$client:ident) {
        unary { $(#[$doc:meta] $kind:ident $name:ident($request:ident) -> $response:ident;)* }
        streaming $streaming:tt
        duplex $duplex:tt
    })+) => {
        impl Client {
            $($(method!($kind #[$doc] $name $request $response);)*)+
        }
    };
}

bessemer_proto::member_api!(methods);
