//! Serial consoles, over a bidirectional stream.

use std::future::ready;

use bessemer_proto::v1::console_request::Request as ConsoleInput;
use bessemer_proto::v1::console_service_client::ConsoleServiceClient;
use bessemer_proto::v1::{ConsoleRequest, ConsoleResponse, OpenConsole};
use futures::StreamExt;
use futures::stream::{once, unfold};
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::rpc::service;
use crate::{Client, Error};

/// The capacity of the input channel.
const INPUT_CAPACITY: usize = 4;

/// A machine's serial console.
#[derive(Debug)]
pub struct Console {
    /// Sends input to the machine. Dropping it closes the console once all input is delivered.
    pub typed: mpsc::Sender<Vec<u8>>,
    /// A confirmation that the console is open, then the machine's output. Dropping both fields
    /// closes the console.
    pub responses: Streaming<ConsoleResponse>,
}

impl Client {
    /// Opens a machine's serial console. A broken stream is not reconnected, because input and
    /// output could be lost silently.
    ///
    /// # Errors
    /// [`Error`] if the request is refused, or no member responds in time. BMC errors arrive in
    /// `responses`.
    pub async fn open_console(&self, request: OpenConsole) -> Result<Console, Error> {
        self.call("open_console", request, |channel, request| async move {
            let (sender, typed) = mpsc::channel(INPUT_CAPACITY);
            let typed = unfold(typed, |mut typed| async move {
                let bytes = typed.recv().await?;
                Some((ConsoleRequest { request: Some(ConsoleInput::Typed(bytes)) }, typed))
            });
            let first = |open| ConsoleRequest { request: Some(ConsoleInput::Open(open)) };
            let requests = request.map(|open| once(ready(first(open))).chain(typed));
            let response = service!(ConsoleServiceClient on channel).open_console(requests).await?;
            Ok(response.map(|responses| Console { typed: sender, responses }))
        })
        .await
    }
}
