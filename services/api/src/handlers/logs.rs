//! Collects an operation's or a console's log from the conductors. A takeover leaves parts of it on several.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bessemer_domain::bmc::console::RECORD_KEY;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::order::operation::{Operation, OperationKind};
use bessemer_domain::{Invalid, RequestError, State, Timestamp};
use bessemer_proto::{message, v1};
use bessemer_wire::time;
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::reference::NodeReference;
use crate::handlers::{operation, project};
use crate::upstream::conductors;

/// Keeps a response below the 4 MiB that gRPC clients accept by default.
const RESPONSE_BYTES_MAX: usize = 3 << 20;

/// The size of a line in a response, beside its text.
const LINE_OVERHEAD_BYTES: usize = 40;

/// The operation that is being read, and how far each conductor's lines were returned.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Cursor {
    /// A time at which the operation was running.
    during: Option<Timestamp>,
    positions: BTreeMap<String, u64>,
}

impl Cursor {
    fn parse(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let parsed =
            URL_SAFE_NO_PAD.decode(text).ok().and_then(|it| serde_json::from_slice(&it).ok());
        parsed.ok_or_else(|| Invalid::new("cursor", text, "is not from an earlier response"))
    }

    fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }
}

type LogResponses = Vec<(String, Result<v1::ReadLogsResponse, RequestError>)>;

impl Api {
    pub(crate) async fn get_node_logs(
        &self,
        _requester: &Requester,
        request: v1::GetNodeLogsRequest,
    ) -> Result<v1::NodeLogs, RequestError> {
        let mut cursor = Cursor::parse(&request.cursor)?;
        let state = self.state(Freshness::Latest).await?;
        let (node, named) = subject(&state, &request)?;
        let mut read = message!(v1::ReadLogsRequest { node_id: node.to_string() });
        cursor.during = cursor.during.or_else(|| running_since(&state, node));
        if named.is_none() && cursor.during.is_none() {
            let answers = self.read_logs(&state, &read, &cursor).await;
            let latest = answers.into_iter().filter_map(|(_, answer)| answer.ok()?.latest);
            // The conductor that has the latest log may be offline, or have lost it.
            let recorded = state.operations().of(node).filter(|it| has_steps(it) && took_time(it));
            let recorded = recorded.map(|it| it.started_at);
            cursor.during = latest.map(|it| time::from_proto(&it)).chain(recorded).max();
        }
        let operation = named.or_else(|| operation_at(&state, node, cursor.during?));
        let since = operation.map(|it| it.started_at).or(cursor.during);
        let until = operation.and_then(|it| it.end.as_ref()).map(|end| end.at);
        read.since = since.map(time::to_proto);
        read.until = until.map(time::to_proto);
        let mut logs = message!(v1::NodeLogs {
            node_id: node.to_string(),
            operation: operation.map(|it| it.order.id.to_string()).unwrap_or_default(),
            is_running: since.is_some() && is_running(&state, node, until),
        });
        self.collect_lines(&state, &read, &mut cursor, &mut logs).await;
        // Without any line, the node may have been in another group.
        let is_found = !logs.lines.is_empty() || !request.cursor.is_empty();
        let group = state.node(node).filter(|_| is_found).map(|it| &it.spec.conductor_group);
        let offline = state.conductors().filter(|it| {
            let is_of_group = group.is_none_or(|group| *group == it.registration.conductor_group);
            !it.online && is_of_group && since.is_none_or(|at| it.since >= at)
        });
        logs.missing.extend(offline.map(|it| format!("{}: it is offline", it.id)));
        Ok(logs)
    }

    pub(crate) async fn get_console_log(
        &self,
        requester: &Requester,
        request: v1::GetConsoleLogRequest,
    ) -> Result<v1::NodeLogs, RequestError> {
        let mut cursor = Cursor::parse(&request.cursor)?;
        let state = self.state(Freshness::Latest).await?;
        let caller = requester.who.project();
        let node = request.node.parse::<NodeReference>()?.find_for(caller, &state)?;
        project::check_console(caller, &state, node)?;
        let Some(since) = state.console_log_since(node.id) else {
            let reason = format!(
                "has no console log; a deployed node gets one with `bessemer node console --record on`, \
                 which sets instance_info.{RECORD_KEY}"
            );
            return Err(Invalid::new("node", &node.label(), reason).into());
        };
        let read = message!(v1::ReadLogsRequest {
            node_id: node.id.to_string(),
            since: Some(time::to_proto(since)),
            is_console: true,
        });
        let mut logs = message!(v1::NodeLogs {
            node_id: node.id.to_string(),
            is_running: node.asks_for_console_log()
        });
        self.collect_lines(&state, &read, &mut cursor, &mut logs).await;
        let offline = state.conductors().filter(|it| {
            !it.online
                && it.since >= since
                && it.registration.conductor_group == node.spec.conductor_group
        });
        logs.missing.extend(offline.map(|it| format!("{}: it is offline", it.id)));
        if caller.is_some() {
            // A project does not see the site's conductors.
            logs.missing.truncate(1);
            logs.missing.fill("of this node: it cannot be asked".to_owned());
        }
        Ok(logs)
    }

    /// Adds the lines of all conductors, and the cursor that follows them.
    async fn collect_lines(
        &self,
        state: &State,
        request: &v1::ReadLogsRequest,
        cursor: &mut Cursor,
        logs: &mut v1::NodeLogs,
    ) {
        for (conductor, answer) in self.read_logs(state, request, cursor).await {
            match answer {
                Ok(answer) => {
                    logs.lines.extend(answer.lines);
                    cursor.positions.insert(conductor, answer.position);
                }
                Err(failure) => logs.missing.push(format!("{conductor}: {failure}")),
            }
        }
        logs.lines.sort_by_key(|line| line.at.as_ref().map(time::from_proto));
        keep_latest(&mut logs.lines);
        logs.cursor = cursor.encode();
    }

    async fn read_logs(
        &self,
        state: &State,
        request: &v1::ReadLogsRequest,
        cursor: &Cursor,
    ) -> LogResponses {
        let asked = state.conductors().filter(|it| it.online).map(|conductor| {
            let id = conductor.id.to_string();
            let mut request = request.clone();
            request.after = cursor.positions.get(&id).copied().unwrap_or_default();
            let address = &conductor.registration.address;
            async move { (id, conductors::read_logs(&self.transport, address, request).await) }
        });
        join_all(asked).await
    }
}

/// The node, and the operation if the request names one. A deleted node is named by its id.
fn subject<'a>(
    state: &'a State,
    request: &v1::GetNodeLogsRequest,
) -> Result<(NodeId, Option<&'a Operation>), RequestError> {
    let named = Some(&request.operation).filter(|id| !id.is_empty());
    let named = named.map(|id| operation::find(None, state, id)).transpose()?;
    let node = match (named, request.node.parse::<NodeReference>()) {
        (Some(operation), _) if request.node.is_empty() => operation.node,
        (_, Ok(NodeReference::Id(id))) if state.operations().of(id).next().is_some() => id,
        (_, reference) => reference?.find(state)?.id,
    };
    if named.is_some_and(|it| it.node != node) {
        let reason = format!("is not an operation of node {}", request.node);
        return Err(Invalid::new("operation", &request.operation, reason).into());
    }
    Ok((node, named))
}

/// The time of the node's running plan. That may not have a log yet.
fn running_since(state: &State, node: NodeId) -> Option<Timestamp> {
    state.node(node).filter(|it| it.current_step().is_some()).map(|it| it.provision.since)
}

/// The latest operation that was running at a time. One with steps is preferred.
fn operation_at(state: &State, node: NodeId, at: Timestamp) -> Option<&Operation> {
    let operations = state.operations().of(node);
    let running = operations
        .filter(|it| it.started_at <= at && it.end.as_ref().is_none_or(|end| at <= end.at));
    running.max_by_key(|it| (has_steps(it), it.revision))
}

const fn has_steps(operation: &Operation) -> bool {
    !matches!(operation.order.kind, OperationKind::Power { .. } | OperationKind::Management(_))
}

/// A verb that needs no step ends with the command that starts it.
fn took_time(operation: &Operation) -> bool {
    operation.end.as_ref().is_none_or(|end| end.at > operation.started_at)
}

/// An operation that has failed is followed by a power-off, whose requests are part of its log.
fn is_running(state: &State, node: NodeId, ended_at: Option<Timestamp>) -> bool {
    state.node(node).is_some_and(|node| match ended_at {
        Some(end) => node.power.request.as_ref().is_some_and(|it| it.since == end),
        None => node.current_step().is_some() || node.power.request.is_some(),
    })
}

fn keep_latest(lines: &mut Vec<v1::LogLine>) {
    let mut bytes = 0;
    let cut = lines.iter().rposition(|line| {
        bytes += line.text.len() + LINE_OVERHEAD_BYTES;
        bytes > RESPONSE_BYTES_MAX
    });
    if let Some(cut) = cut {
        lines.drain(..cut);
        lines[0].text = format!("({} earlier lines were left out)", cut + 1);
    }
}
