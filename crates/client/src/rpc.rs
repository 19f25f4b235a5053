//! One method for each unary call of the API, generated from the `.proto` files.

use bessemer_proto::{Mutation, v1};
use uuid::Uuid;

use crate::{Client, Error};

/// Largest message taken or sent: a page of 1,000 nodes with their inventories, and a slice of state with room to spare.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Refuses a request that is too large to send, which would otherwise look like a broken connection.
fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the request has {bytes} bytes, and the limit is {MESSAGE_BYTES_MAX}");
    Err(tonic::Status::invalid_argument(message).into())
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

macro_rules! method {
    (custom $($rest:tt)*) => {};
    (read $($rest:tt)*) => { method!(@ (std::convert::identity) $($rest)*); };
    (mutation $($rest:tt)*) => { method!(@ (with_command_id) $($rest)*); };
    (@ ($prepare:path) #[$doc:meta] $module:ident $client:ident $name:ident $request:ident $response:ident) => {
        #[$doc]
        ///
        /// # Errors
        /// [`Error`] when it was refused, or no member answered in time.
        pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, Error> {
            let request = $prepare(request);
            check_size(prost::Message::encoded_len(&request))?;
            self.call(stringify!($name), request, |channel, request| async move {
                service!(v1::$module::$client on channel).$name(request).await
            })
            .await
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
            $($(method!($kind #[$doc] $module $client $name $request $response);)*)+
        }
    };
}

bessemer_proto::member_api!(methods);
