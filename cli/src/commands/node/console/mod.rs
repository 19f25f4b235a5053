//! `node console`: a machine's serial console in this terminal.

mod escape;
mod terminal;

use std::io::{Read, Write, stdin, stdout};
use std::pin::pin;
use std::time::Duration;

use bessemer_client::{Console as Line, Error};
use bessemer_domain::bmc::console::RECORD_KEY;
use bessemer_domain::model::JsonMap;
use bessemer_proto::v1::console_response::Response;
use bessemer_proto::v1::{ConsoleResponse, NodeSpec, OpenConsole, UpdateNodeRequest};
use prost_types::FieldMask;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Streaming;

use self::escape::Escapes;
use self::terminal::RawTerminal;
use crate::arguments::to_struct;
use crate::commands::node::columns::answer;
use crate::failure::Failure;
use crate::session::Session;

/// The output of `~?`.
const HELP: &str = "\r\n~.  end the console\r\n~~  type ~\r\n~?  show this help\r\n\
    Only at the beginning of a line.\r\n";

/// Timeout for the BMC to close the console after the user exits.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Capacity of the input channel, in chunks.
const INPUT_CAPACITY: usize = 4;

/// `node console`.
#[derive(Debug, clap::Args)]
pub(crate) struct Console {
    /// Name or id
    node: String,
    /// Disconnect the current user of the console.
    #[arg(long)]
    take_over: bool,
    /// Do not attach, but start or stop keeping the deployed system's console for `node logs --console`.
    #[arg(long, value_name = "on|off", value_parser = ["on", "off"], conflicts_with = "take_over")]
    record: Option<String>,
}

impl Console {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let Self { node, take_over, record } = self;
        if let Some(record) = record {
            return set_recording(session, node, record == "on").await;
        }
        let actor = String::new();
        let request =
            OpenConsole { node: node.clone(), take_over, actor, ..OpenConsole::default() };
        let Line { typed, mut responses } = session.client.open_console(request).await?;
        eprintln!("waiting for the BMC of {node}");
        // The first response confirms that the console is open.
        if responses.message().await.map_err(Error::from)?.is_none() {
            return Ok(());
        }
        eprintln!("the console of {node} is open; `~.` ends it, `~?` shows more");
        let broken =
            |error: std::io::Error| Failure::failed(format!("cannot use this terminal: {error}"));
        let stop = bessemer_runtime::on_signal().map_err(broken)?;
        let terminal = RawTerminal::enter().map_err(broken)?;
        let ended = stop.run_until_cancelled(stay(typed, responses)).await;
        if terminal.is_some() {
            eprint!("\r\n");
        }
        drop(terminal);
        ended.unwrap_or_else(|| Err(Failure::failed("a signal has ended the console")))
    }
}

async fn set_recording(session: &Session, node: String, is_on: bool) -> Result<(), Failure> {
    let instance_info = JsonMap::from_iter(is_on.then(|| (RECORD_KEY.to_owned(), true.into())));
    let request = UpdateNodeRequest {
        node,
        spec: Some(NodeSpec {
            instance_info: Some(to_struct(&instance_info)),
            ..NodeSpec::default()
        }),
        update_mask: Some(FieldMask { paths: vec![format!("spec.instance_info.{RECORD_KEY}")] }),
        ..UpdateNodeRequest::default()
    };
    let node = session.client.update_node(request).await?;
    let sentence = if is_on {
        "keeps the console of its deployed system"
    } else {
        "keeps its console no longer"
    };
    answer(session.format, &node, sentence)
}

/// Relays input and output until either side closes.
async fn stay(
    typed: mpsc::Sender<Vec<u8>>,
    responses: Streaming<ConsoleResponse>,
) -> Result<(), Failure> {
    let mut show = pin!(show(responses));
    let is_left = tokio::select! {
        shown = &mut show => return shown,
        is_left = forward_input(typed) => is_left,
    };
    // All input has been queued.
    if is_left { timeout(CLOSE_TIMEOUT, show).await.unwrap_or(Ok(())) } else { show.await }
}

/// Forwards input until it ends. Returns whether the user typed `~.`.
async fn forward_input(typed: mpsc::Sender<Vec<u8>>) -> bool {
    let (mut keys, mut escapes) = (keys(), Escapes::default());
    while let Some(next) = keys.recv().await {
        let next = escapes.read(&next);
        if next.wants_help {
            eprint!("{HELP}");
        }
        // If the server has closed the stream, `show` reports that.
        if typed.send(next.for_machine).await.is_err() || next.is_end {
            return next.is_end;
        }
    }
    false
}

/// Reads standard input on a detached thread, because a terminal read cannot be cancelled.
fn keys() -> mpsc::Receiver<Vec<u8>> {
    let (sender, keys) = mpsc::channel(INPUT_CAPACITY);
    std::thread::spawn(move || {
        let mut input = stdin().lock();
        let mut bytes = [0; 4096];
        while let Ok(count @ 1..) = input.read(&mut bytes)
            && sender.blocking_send(bytes[..count].to_vec()).is_ok()
        {}
    });
    keys
}

async fn show(mut responses: Streaming<ConsoleResponse>) -> Result<(), Failure> {
    while let Some(next) = responses.message().await.map_err(Error::from)? {
        if let Some(Response::Printed(bytes)) = next.response {
            let mut out = stdout().lock();
            out.write_all(&bytes).and_then(|()| out.flush()).map_err(Failure::from_output)?;
        }
    }
    Ok(())
}
