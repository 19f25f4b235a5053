//! `node logs`.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_proto::message;
use bessemer_proto::v1::{GetConsoleLogRequest, GetNodeLogsRequest};
use bessemer_wire::logs::{SOURCES, to_text};

use crate::failure::Failure;
use crate::output::{json, print};
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Logs {
    /// Name or id
    node: String,
    /// The operation's id, from `operation list`. Default: the latest that has run a step.
    #[arg(long, value_name = "ID")]
    operation: Option<String>,
    /// Show only the lines of these sources.
    #[arg(long, value_delimiter = ',', value_parser = SOURCES)]
    source: Vec<String>,
    /// Show the serial console of the deployed system, which `node console --record on` keeps.
    #[arg(long, conflicts_with_all = ["operation", "source"])]
    console: bool,
    /// Print new lines until the operation or the recording ends.
    #[arg(long, short)]
    follow: bool,
}

impl Logs {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let operation = self.operation.unwrap_or_default();
        let mut request = message!(GetNodeLogsRequest { node: self.node, operation });
        let mut reported = BTreeSet::new();
        let mut has_lines = false;
        loop {
            let mut logs = if self.console {
                let GetNodeLogsRequest { node, cursor, .. } = request.clone();
                session
                    .client
                    .get_console_log(message!(GetConsoleLogRequest { node, cursor }))
                    .await?
            } else {
                session.client.get_node_logs(request.clone()).await?
            };
            logs.lines.retain(|line| self.source.is_empty() || self.source.contains(&line.source));
            has_lines |= !logs.lines.is_empty();
            let is_last = !(self.follow && logs.is_running);
            if !session.format.is_data() {
                print(&to_text(&logs.lines))?;
            } else if is_last || !logs.lines.is_empty() {
                session.format.data(&json(&logs))?;
            }
            for missing in logs.missing.iter().filter(|it| reported.insert((*it).clone())) {
                eprintln!("lines may be missing from conductor {missing}");
            }
            if is_last {
                if !has_lines {
                    eprintln!("no conductor has such lines for node {}", request.node);
                }
                return Ok(());
            }
            request.cursor = logs.cursor;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
