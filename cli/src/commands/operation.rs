//! `bessemer operation`: the orders that nodes have accepted, and their results.

use std::time::Duration;

use bessemer_client::PAGE_SIZE;
use bessemer_proto::message;
use bessemer_proto::v1::{GetOperationRequest, ListOperationsRequest, Operation, OperationFilter};
use clap::Subcommand;

use crate::arguments::Wait;
use crate::failure::{Exit, Failure};
use crate::output::{Column, View, quantity};
use crate::session::Session;

pub(crate) const OPERATIONS: View<Operation> = View {
    columns: &[
        Column { title: "OPERATION", wide: false, cell: |it, _| it.id.clone() },
        Column { title: "NODE", wide: false, cell: |it, _| node_label(it).to_owned() },
        Column { title: "KIND", wide: false, cell: |it, _| it.kind.clone() },
        Column { title: "STATE", wide: false, cell: |it, _| it.state.clone() },
        Column {
            title: "AGE",
            wide: false,
            cell: |it, now| quantity::age(it.started_at.as_ref(), now),
        },
        Column { title: "BY", wide: false, cell: |it, _| it.actor.clone() },
        Column { title: "REASON", wide: false, cell: |it, _| it.reason.clone() },
        Column { title: "MESSAGE", wide: true, cell: |it, _| it.message.clone() },
    ],
    name: |it| it.id.clone(),
    fields: |it, _| {
        vec![
            ("Operation", it.id.clone()),
            ("Node", node_label(it).to_owned()),
            ("Kind", it.kind.clone()),
            ("State", it.state.clone()),
            ("Reason", it.reason.clone()),
            ("Message", it.message.clone()),
            ("Notes", it.notes.join("; ")),
            ("Ended by", it.ended_by.clone()),
            ("Requested by", it.actor.clone()),
            ("Rollout", it.rollout_id.clone()),
            ("Deployment", it.deployment_id.clone()),
            ("Replaces", it.replaces_deployment_id.clone()),
            ("Started", quantity::instant(it.started_at.as_ref())),
            ("Ended", quantity::instant(it.ended_at.as_ref())),
            ("Left the node", it.provision_state.clone()),
        ]
    },
};

fn node_label(operation: &Operation) -> &str {
    if operation.node_name.is_empty() { &operation.node_id } else { &operation.node_name }
}

/// `operation`.
#[derive(Debug, Subcommand)]
pub(crate) enum OperationCommand {
    /// List running and recent operations, newest first.
    List {
        /// Filter by node name or id.
        #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
        node: Option<String>,
        /// Filter by state; repeatable.
        #[arg(long, value_parser = bessemer_wire::operation::STATES)]
        state: Vec<String>,
        /// The number of operations to list; 0 lists all.
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: usize,
    },
    /// Show an operation. With --wait, exit with code 1 unless it succeeds.
    Show {
        /// Id of the operation, which is the --command-id that started it.
        operation: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Abort an operation, and never a later one on its node. One that has ended stays as it is.
    Cancel {
        /// Id of the operation.
        operation: String,
    },
}

impl OperationCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List { node, state, limit } => {
                let filter =
                    message!(OperationFilter { node: node.unwrap_or_default(), states: state });
                let limit = if limit == 0 { usize::MAX } else { limit };
                session.format.list(&list(session, filter, limit).await?, &OPERATIONS)
            }
            Self::Show { operation, wait } if wait.wait => {
                let ended = until_ended(session, operation, wait.timeout).await?;
                session.format.show(&ended, &OPERATIONS)?;
                if ended.state == "succeeded" {
                    return Ok(());
                }
                Err(Failure::failed(format!("node {}: {}", node_label(&ended), ended.message)))
            }
            Self::Cancel { operation } => {
                let request = message!(GetOperationRequest { operation });
                session.format.show(&session.client.cancel_operation(request).await?, &OPERATIONS)
            }
            Self::Show { operation, .. } => {
                let request = message!(GetOperationRequest { operation });
                session.format.show(&session.client.get_operation(request).await?, &OPERATIONS)
            }
        }
    }
}

pub(crate) async fn list(
    session: &Session,
    filter: OperationFilter,
    limit: usize,
) -> Result<Vec<Operation>, Failure> {
    let page_size = u32::try_from(limit).unwrap_or(u32::MAX).min(PAGE_SIZE);
    let mut request = message!(ListOperationsRequest { page_size, filter: Some(filter) });
    let mut operations = Vec::new();
    loop {
        let page = session.client.list_operations(request.clone()).await?;
        operations.extend(page.operations);
        let has_more = !page.next_page_token.is_empty() || operations.len() > limit;
        if !has_more {
            return Ok(operations);
        }
        if operations.len() >= limit {
            eprintln!("note: these are the newest {limit}; --limit 0 lists all");
            operations.truncate(limit);
            return Ok(operations);
        }
        request.page_token = page.next_page_token;
    }
}

async fn until_ended(
    session: &Session,
    operation: String,
    timeout: Option<Duration>,
) -> Result<Operation, Failure> {
    let request = message!(GetOperationRequest { operation });
    let operation = session.client.get_operation(request).await?;
    if operation.ended_at.is_some() {
        return Ok(operation);
    }
    let timeout = timeout.unwrap_or(Duration::MAX);
    if let Ok(ended) =
        tokio::time::timeout(timeout, session.client.wait_for_operation(&operation.id)).await
    {
        return Ok(ended?);
    }
    let message =
        format!("operation {} still runs after {}", operation.id, quantity::duration(timeout));
    let hint = format!("`bessemer node show {}` shows its progress", node_label(&operation));
    Err(Failure::new(Exit::TimedOut, message).hint(hint))
}
