//! `node changes`: differences in disks, memory, firmware and settings between inspections.

use std::collections::BTreeMap;

use bessemer_proto::v1::Event;
use serde::Serialize;
use serde_json::Value;

use super::history::of_node;
use crate::commands::event::Record;
use crate::failure::Failure;
use crate::output::{Table, print, quantity};
use crate::session::Session;

/// The event types that describe hardware, each with the key of its payload.
const FINDINGS: [(&str, &str); 2] =
    [("node.inventory_recorded", "inventory"), ("node.firmware_recorded", "firmware")];

/// `node changes`.
#[derive(Debug, clap::Args)]
pub(crate) struct Changes {
    /// Name or id
    node: String,
}

#[derive(Debug, PartialEq, Serialize)]
struct Change {
    at: String,
    revision: u64,
    what: String,
    before: Option<String>,
    after: Option<String>,
}

impl Changes {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let events = of_node(&session.client, &self.node).await?;
        let changes = changes(&events);
        if session.format.is_data() {
            return session.format.data(&changes);
        }
        if !events.iter().any(|event| FINDINGS.iter().any(|(kind, _)| *kind == event.r#type)) {
            return print("nothing to compare: the history that you can read has no inventory\n");
        }
        if changes.is_empty() {
            return print("nothing has changed between two inspections\n");
        }
        let mut table = Table::new(["TIME", "WHAT", "BEFORE", "AFTER"]);
        for change in changes {
            let shown = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
            table.row(vec![change.at, change.what, shown(change.before), shown(change.after)]);
        }
        print(&table.render())
    }
}

fn changes(events: &[Event]) -> Vec<Change> {
    let mut known = BTreeMap::<&str, BTreeMap<String, String>>::new();
    let mut changes = Vec::new();
    for event in events {
        let Some((_, key)) = FINDINGS.iter().find(|(kind, _)| *kind == event.r#type) else {
            continue;
        };
        let Some(found) = found(event, key) else { continue };
        let mut after = BTreeMap::new();
        flatten("", &found, &mut after);
        if let Some(before) = known.get(key) {
            let all = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
            for what in all.filter(|name| before.get(*name) != after.get(*name)) {
                changes.push(Change {
                    at: quantity::instant(event.at.as_ref()),
                    revision: event.revision,
                    what: format!("{key}.{what}"),
                    before: before.get(what).cloned(),
                    after: after.get(what).cloned(),
                });
            }
        }
        known.insert(key, after);
    }
    changes
}

fn found(event: &Event, key: &str) -> Option<Value> {
    Some(Record::of(event).ok()?.event.data.get_mut(key)?.take())
}

/// Collects all values by path. List items with a name are keyed by it, because their order is not
/// stable.
fn flatten(path: &str, value: &Value, into: &mut BTreeMap<String, String>) {
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    match value {
        Value::Object(object) => {
            object.iter().for_each(|(key, value)| flatten(&below(key), value, into));
        }
        Value::Array(items) => {
            for (place, item) in items.iter().enumerate() {
                let name = item.get("name").and_then(Value::as_str).map(str::to_owned);
                flatten(&below(&name.unwrap_or_else(|| place.to_string())), item, into);
            }
        }
        Value::Null => {}
        Value::String(text) => drop(into.insert(path.to_owned(), text.clone())),
        other => drop(into.insert(path.to_owned(), other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(revision: u64, kind: &str, data: Value) -> Event {
        let record = json!({
            "revision": revision, "subject": "node/1", "sequence": revision, "at": 0, "actor": "ada",
            "command_id": "c", "event": {"type": kind, "data": data},
        });
        let record = record.to_string().into_bytes().into();
        Event { revision, r#type: kind.to_owned(), record, ..Event::default() }
    }

    #[test]
    fn matches_items_by_name_not_position() {
        let inventory = |disks: Value| json!({"inventory": {"memory_bytes": 1, "disks": disks}});
        let events = [
            event(
                1,
                "node.inventory_recorded",
                inventory(json!([
                    {"name": "/dev/sda", "serial": "A"}, {"name": "/dev/sdb", "serial": "B"},
                ])),
            ),
            event(2, "node.power_changed", json!({"state": "on"})),
            event(3, "node.firmware_recorded", json!({"firmware": {"bios": {"Turbo": "On"}}})),
            event(
                4,
                "node.inventory_recorded",
                inventory(json!([
                    {"name": "/dev/sdb", "serial": "B"}, {"name": "/dev/sda", "serial": "C"},
                ])),
            ),
            event(5, "node.firmware_recorded", json!({"firmware": {"bios": {}}})),
        ];
        let told: Vec<_> = changes(&events)
            .into_iter()
            .map(|it| (it.revision, it.what, it.before, it.after))
            .collect();
        let text = |text: &str| Some(text.to_owned());
        let expected = [
            (4, "inventory.disks./dev/sda.serial".to_owned(), text("A"), text("C")),
            (5, "firmware.bios.Turbo".to_owned(), text("On"), None),
        ];
        assert_eq!(told, expected);
    }
}
