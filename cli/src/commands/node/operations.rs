//! A node's events, condensed to one row for each operation and each step.

use bessemer_domain::order::operation::OperationKind;
use bessemer_proto::v1::Event;
use prost_types::Timestamp;
use serde_json::Value;

use crate::commands::event::{Record, describe};
use crate::output::{Table, quantity};

#[derive(Default)]
struct Row {
    /// The operation's id; empty for a step.
    id: String,
    operation: String,
    step: String,
    started: Option<Timestamp>,
    ended: Option<Timestamp>,
    result: String,
    actor: String,
}

pub(crate) fn operations(events: &[Event]) -> Table {
    let mut rows = Vec::new();
    for event in events {
        let data = Record::of(event).map_or(Value::Null, |record| record.event.data);
        add(&mut rows, event, &data, events);
    }
    let mut table = Table::new(["TIME", "OPERATION", "STEP", "TOOK", "BY", "RESULT"]);
    for row in rows {
        let took = quantity::between(row.started.as_ref(), row.ended.as_ref());
        let second = row.started.map(|it| Timestamp { nanos: 0, ..it });
        table.row(vec![
            quantity::instant(second.as_ref()),
            row.operation,
            row.step,
            took.map(quantity::duration).unwrap_or_default(),
            row.actor,
            quantity::with_units(&row.result),
        ]);
    }
    table
}

fn add(rows: &mut Vec<Row>, event: &Event, data: &Value, all: &[Event]) {
    let text = |pointer: &str| data.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let started = || Row { started: event.at, result: "running".to_owned(), ..Row::default() };
    let running = rows.iter().rposition(|it| !it.step.is_empty() && it.ended.is_none());
    match event.r#type.as_str() {
        "node.operation_started" => {
            let kind = serde_json::from_value::<OperationKind>(data["order"]["kind"].clone());
            rows.push(Row {
                id: text("/order/id").to_owned(),
                operation: kind.map_or_else(|_| "unknown".to_owned(), |it| it.to_string()),
                actor: event.actor.clone(),
                ..started()
            });
        }
        "node.operation_ended" => {
            if let Some(row) = rows.iter_mut().rfind(|it| it.id == text("/operation")) {
                row.ended = event.at;
                row.result = match text("/result/message") {
                    "" => text("/result/state").to_owned(),
                    message => format!("{}: {message}", text("/result/state")),
                };
            }
        }
        // An order that a version before 0.3.0 recorded has only its plan.
        "node.plan_started" if is_before_operations(event, all) => {
            let operation = text("/plan/kind").to_owned();
            rows.push(Row {
                operation,
                actor: event.actor.clone(),
                result: String::new(),
                ..started()
            });
        }
        // A takeover starts the same step again.
        "node.step_started" if running.is_none_or(|it| rows[it].step != text("/step")) => {
            rows.push(Row { step: text("/step").to_owned(), ..started() });
        }
        "node.step_failed" if running.is_none() => {
            rows.push(Row { step: text("/step").to_owned(), ..started() });
            add(rows, event, data, all);
        }
        "node.step_completed" | "node.step_failed" | "node.plan_aborted" => {
            if let Some(row) = running.map(|it| &mut rows[it]) {
                let sentence = describe(&event.r#type, data);
                sentence.trim_start_matches(&row.step).trim_start().clone_into(&mut row.result);
                row.ended = event.at;
            }
        }
        _ => {}
    }
}

fn is_before_operations(event: &Event, all: &[Event]) -> bool {
    let first = all.iter().find(|it| it.r#type == "node.operation_started");
    first.is_none_or(|it| it.revision > event.revision && it.command_id != event.command_id)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operations_have_a_row_for_each_step_and_none_for_other_events() {
        let step = |name: &str| json!({"step": name, "attempt": 1});
        let failure = json!({"step": "deploy.write_image", "message": "no disk", "reason": "NO"});
        let ending = json!({"operation": "1", "result": {"state": "failed", "message": "no disk"}});
        let history = [
            ("node.created", json!({})),
            ("node.operation_started", json!({"order": {"id": "1", "kind": {"type": "stage"}}})),
            ("node.plan_started", json!({"plan": {"kind": "stage"}})),
            ("node.step_started", step("deploy.boot")),
            ("node.step_started", step("deploy.boot")),
            ("node.step_completed", step("deploy.boot")),
            ("node.step_failed", failure),
            ("node.operation_ended", ending),
        ];
        let event = |((kind, data), number): ((&str, Value), u8)| Event {
            revision: number.into(),
            at: Some(Timestamp { seconds: number.into(), nanos: 5 }),
            actor: "ada".to_owned(),
            r#type: kind.to_owned(),
            record: json!({
                "revision": 1, "subject": "node/1", "sequence": 1, "at": 0, "actor": "ada",
                "command_id": "c", "event": {"type": kind, "data": data},
            })
            .to_string()
            .into(),
            ..Event::default()
        };
        let events: Vec<_> = history.into_iter().zip(0..).map(event).collect();
        let expected = "\
TIME                  OPERATION  STEP                TOOK  BY   RESULT
1970-01-01T00:00:01Z  stage      -                   6.0s  ada  failed: no disk
1970-01-01T00:00:03Z  -          deploy.boot         2.0s  -    done
1970-01-01T00:00:06Z  -          deploy.write_image  0ms   -    failed: no disk (NO)
";
        assert_eq!(operations(&events).render(), expected);
    }
}
