//! The commands of levels up to 8, in today's form.
//!
//! Each kind of order had a command of its own. Any command could be wrapped in `with_terms`, whose
//! fields now belong to the orders and commands that use them.

use serde::de::DeserializeOwned;
use serde_json::{Result, Value, json};

use crate::deployment::DeploymentSpec;
use crate::machine::{Command, CommandBody, RecordedBinding, RecordedRollout, State};
use crate::model::{Details, ErrorKind, Invalid, RequestError};
use crate::node::FieldChange;
use crate::order::{Action, DeployOrder, PreviewCondition};
use crate::rollout::RolloutOptions;

/// Decodes a command of any level. A rebuild is completed from `state`, as its decision did then.
pub(super) fn decode(state: &State, json: &[u8]) -> Result<Command> {
    let mut command: Value = serde_json::from_slice(json)?;
    let mut body = take(&mut command, "body");
    let mut terms = Value::Null;
    if body["type"] == "with_terms" {
        let mut data = take(&mut body, "data");
        (body, terms) = (take(&mut data, "order"), take(&mut data, "terms"));
    }
    let kind = body["type"].as_str().unwrap_or_default().to_owned();
    let is_old_order = matches!(&*kind, "provision" | "provide_and_deploy" | "stage_image");
    let data = take(&mut body, "data");
    let mut project = take(&mut terms, "project");
    if terms["own_nodes_only"] == true {
        project = data.get("request").unwrap_or(&data)["spec"]["owner"].clone();
    }
    let body = convert(kind, data, terms)?;
    if let Some(fields) = command.as_object_mut() {
        fields.insert("body".to_owned(), body);
        fields.entry("project").or_insert(project);
    }
    let mut command: Command = serde_json::from_value(command)?;
    if is_old_order
        && let CommandBody::Order(order) = &mut command.body
        && let (Some(node), Action::Rebuild(rebuild)) = (state.node(order.node), &mut order.action)
    {
        let labels = rebuild.labels.take();
        state
            .complete_rebuild(node, command.project.as_deref(), rebuild)
            .map_err(serde::de::Error::custom)?;
        if labels.is_some() || order.conditions.replaces.is_some() {
            rebuild.labels = labels;
        }
    }
    Ok(command)
}

fn take(object: &mut Value, key: &str) -> Value {
    object.get_mut(key).map(Value::take).unwrap_or_default()
}

fn parse<T: DeserializeOwned + Default>(value: Value) -> Result<T> {
    serde_json::from_value::<Option<T>>(value).map(Option::unwrap_or_default)
}

fn convert(mut kind: String, mut data: Value, mut terms: Value) -> Result<Value> {
    let tagged = |kind: &str, data: Value| json!({"type": kind, "data": data});
    if !data.is_object() {
        return Ok(tagged(&kind, data));
    }
    let action = match &*kind {
        "provision" => {
            let mut verb = take(&mut data, "verb");
            if matches!(verb["type"].as_str(), Some("adopt" | "deploy" | "rebuild")) {
                verb["data"] = deployment(take(&mut verb, "data"), &mut terms)?;
            }
            verb
        }
        "provide_and_deploy" => tagged(&kind, deployment(take(&mut data, "spec"), &mut terms)?),
        "stage_image" => tagged("stage", deployment(take(&mut data, "spec"), &mut terms)?),
        "set_power" => tagged("power", data.clone()),
        "set_management" => tagged("management", take(&mut data, "change")),
        "create_node" if !terms.is_null() => {
            data["has_system"] = (terms["has_system"] == true).into();
            data["has_automatic_lessee"] = (terms["automatic_lessee"] == true).into();
            return Ok(tagged(&kind, data));
        }
        "update_node" => {
            if let (Some(changes), Some(is_automatic)) =
                (data["changes"].as_array_mut(), terms["automatic_lessee"].as_bool())
            {
                changes.push(json!(FieldChange::AutomaticLessee(is_automatic)));
            }
            if terms["keeps_labels"] == true {
                "reseal_node".clone_into(&mut kind);
            }
            return Ok(tagged(&kind, data));
        }
        "create_rollout" if data.get("options").is_none() => {
            let recorded: RecordedRollout = serde_json::from_value(take(&mut data, "spec"))?;
            data["options"] = json!(parse::<RolloutOptions>(take(&mut terms, "rollout"))?);
            let mut spec = recorded.into_spec();
            parse::<RecordedBinding>(terms)?.apply_to(&mut spec);
            data["spec"] = json!(spec);
            return Ok(tagged(&kind, data));
        }
        _ => return Ok(tagged(&kind, data)),
    };
    let conditions = json!({
        "version": data["expected_version"],
        "allocation": terms["allocation"],
        "replaces": terms["replaces"],
        "preview": preview(terms)?,
    });
    Ok(tagged("order", json!({"node": data["node"], "action": action, "conditions": conditions})))
}

/// A `spec` of null asks for a repeat.
fn deployment(spec: Value, terms: &mut Value) -> Result<Value> {
    let mut order = match serde_json::from_value::<Option<DeploymentSpec>>(spec)? {
        Some(spec) => spec.into(),
        None => DeployOrder::repeat(),
    };
    order.content = parse(take(terms, "content"))?;
    order.reset = parse(take(terms, "reset"))?;
    order.options.kexec = terms["kexec"] == true;
    order.first_boot_warning = parse(take(terms, "first_boot_warning"))?;
    order.labels = parse(take(terms, "labels"))?;
    order.is_instance = terms["automatic_lessee"] != false;
    Ok(json!(order))
}

fn preview(mut terms: Value) -> Result<Option<PreviewCondition>> {
    if let Some(invalid) = parse::<Option<Invalid>>(take(&mut terms, "preview_refusal"))? {
        let details: Option<Box<Details>> = parse(take(&mut terms, "preview_details"))?;
        let refusal = RequestError::from_parts(ErrorKind::Invalid(invalid), details);
        return Ok(Some(PreviewCondition::Refused(refusal)));
    }
    Ok(parse::<Option<_>>(take(&mut terms, "expectation"))?.map(PreviewCondition::Confirmed))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::machine::EventRecord;
    use crate::migrate::Reader;

    #[test]
    fn every_frozen_order_that_was_accepted_is_read_and_accepted_again() {
        let scenarios = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/core/frozen"));
        let (mut orders, mut refused) = (0, Vec::new());
        for scenario in scenarios.unwrap().map(|entry| entry.unwrap().path()) {
            let [commands, events] = ["commands.jsonl", "events.jsonl"]
                .map(|name| fs::read_to_string(scenario.join(name)).unwrap());
            let decoded = |line| (EventRecord::decode(str::as_bytes(line)).unwrap(), line);
            let mut events = events.lines().map(decoded).peekable();
            let mut reader = Reader::default();
            for line in commands.lines() {
                // No later version has these commands; the reader folds their events.
                if line.contains("raise_feature_level") || line.contains("reseal_config_drive") {
                    let id = serde_json::from_str::<Value>(line).unwrap()["id"].take();
                    while let Some((record, line)) =
                        events.next_if(|it| json!(it.0.command_id) == id)
                    {
                        reader.fold(&record, reader.tip().hash.chain(line.as_bytes()));
                    }
                    continue;
                }
                let state = reader.clone().into_state();
                let command = decode(&state, line.as_bytes()).expect(line);
                let mut was_accepted = false;
                while let Some((record, line)) = events.next_if(|it| it.0.command_id == command.id)
                {
                    reader.fold(&record, reader.tip().hash.chain(line.as_bytes()));
                    was_accepted = true;
                }
                let is_order = matches!(
                    command.body,
                    CommandBody::Order(_) | CommandBody::CreateRollout { .. }
                );
                if is_order && was_accepted {
                    orders += 1;
                    let name = scenario.file_name().unwrap().display();
                    refused.extend(state.check(&command).err().map(|it| format!("{name}: {it}")));
                }
            }
        }
        assert!(orders > 200, "{orders}");
        assert_eq!(refused, [""; 0]);
    }
}
