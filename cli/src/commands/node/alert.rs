//! `node alert`.

use bessemer_proto::message;
use bessemer_proto::v1::{Node, SetNodeAlertRequest};

use super::columns::answer;
use crate::arguments::Mutation;
use crate::failure::Failure;
use crate::session::Session;

/// `node alert`.
#[derive(Debug, clap::Args)]
pub(crate) struct Alert {
    /// Name or id
    node: String,
    /// The fault, such as "Xid 79 on GPU 3"
    #[arg(required_unless_present = "clear")]
    message: Option<String>,
    /// Who reports it, such as `dcgm`. A node has one alert from each source; a lessee uses `tenant`
    #[arg(long)]
    source: String,
    /// A `critical` alert, which is the default, keeps the node from allocations
    #[arg(long, value_parser = ["warning", "critical"])]
    severity: Option<String>,
    /// End the source's alert
    #[arg(long, conflicts_with_all = ["message", "severity"])]
    clear: bool,
    #[command(flatten)]
    mutation: Mutation,
}

impl Alert {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let request = message!(SetNodeAlertRequest {
            command_id: self.mutation.command_id(),
            node: self.node,
            source: self.source.clone(),
            severity: self.severity.unwrap_or_default(),
            message: self.message.unwrap_or_default(),
            clear: self.clear,
        });
        let node = session.client.set_node_alert(request).await?;
        answer(session.format, &node, &sentence(&node, &self.source))
    }
}

fn sentence(node: &Node, source: &str) -> String {
    let alerts = node.status.iter().flat_map(|status| &status.alerts);
    let (own, others): (Vec<_>, Vec<_>) = alerts.partition(|alert| alert.source == source);
    let others = Vec::from_iter(others.iter().map(|alert| alert.source.as_str())).join(", ");
    match own.first() {
        Some(alert) => format!("has a {} alert from {source}", alert.severity),
        None if others.is_empty() => "has no alert".to_owned(),
        None => format!("has no alert from {source}, but from {others}"),
    }
}
