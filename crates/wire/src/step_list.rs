//! Reads a list of steps as people and Ironic's clients write it. The command line, manifests and
//! the REST API all use this, and the server then checks the names and arguments.

use bessemer_domain::Invalid;
use bessemer_proto::v1;
use serde_json::Value;

use crate::json;

const KEYS: [&str; 6] = ["interface", "step", "args", "priority", "order", "limit_seconds"];

/// Steps in the order in which they are to run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StepList {
    pub steps: Vec<v1::RequestedStep>,
    /// The `order` of each step. Empty if none has one, or if they are 1, 2, 3 and so on.
    pub orders: Vec<u32>,
}

/// Reads the list under `field`. Null is an empty one. `required` names the keys that every step
/// needs besides `step`, where Ironic's API demands some.
///
/// # Errors
/// [`Invalid`] with the path of the value, which is not quoted because arguments may be secret.
pub fn read(field: &str, list: &Value, required: &[&str]) -> Result<StepList, Invalid> {
    let given = match list {
        Value::Null => &[][..],
        Value::Array(steps) => steps,
        _ => {
            return Err(Invalid::new(
                field,
                "",
                "is not a list of steps, each with the key `step`",
            ));
        }
    };
    let has_order = given.iter().any(|it| !it["order"].is_null());
    let required = [required, &["step"], if has_order { &["order"] } else { &[] }].concat();
    let read = |(place, step)| one(&format!("{field}[{place}]"), step, &required);
    let mut steps = given.iter().enumerate().map(read).collect::<Result<Vec<_>, _>>()?;
    steps.sort_by_key(|it| it.0);
    let mut orders: Vec<_> = steps.iter().filter_map(|it| it.0).collect();
    if orders.iter().zip(1..).all(|(order, place)| *order == place) {
        orders.clear();
    }
    Ok(StepList { steps: steps.into_iter().map(|it| it.1).collect(), orders })
}

fn one(
    path: &str,
    step: &Value,
    required: &[&str],
) -> Result<(Option<u32>, v1::RequestedStep), Invalid> {
    let wrong = |key: &str, reason: &str| Invalid::new(&format!("{path}.{key}"), "", reason);
    let object = step.as_object();
    let object =
        object.ok_or_else(|| Invalid::new(path, "", "is not an object with the key `step`"))?;
    if let Some(key) = object.keys().find(|key| !KEYS.contains(&key.as_str())) {
        return Err(wrong(key, &format!("is not known; the keys are {}", KEYS.join(", "))));
    }
    if let Some(key) = required.iter().find(|key| step[**key].is_null()) {
        return Err(wrong(key, "is required"));
    }
    let text = |key: &str| match &step[key] {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text.clone()),
        _ => Err(wrong(key, "is not text")),
    };
    let whole = |key: &str| {
        let number = match &step[key] {
            Value::Null => return Ok(None),
            Value::String(text) => text.trim().parse().ok(),
            other => other.as_u64().and_then(|it| u32::try_from(it).ok()),
        };
        number.map(Some).ok_or_else(|| wrong(key, "is not a whole number"))
    };
    let args = match &step["args"] {
        Value::Null => None,
        Value::Object(args) => (!args.is_empty()).then(|| json::to_proto(args)),
        _ => return Err(wrong("args", "is not an object")),
    };
    let read = v1::RequestedStep {
        interface: text("interface")?,
        step: text("step")?,
        args,
        priority: whole("priority")?,
        limit_seconds: whole("limit_seconds")?.unwrap_or_default().into(),
    };
    Ok((whole("order")?, read))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_run_by_their_order() {
        let list = json!([
            {"interface": "raid", "step": "create_configuration", "order": "20", "args": null},
            {"interface": "raid", "step": "delete_configuration", "order": 0, "args": {}},
        ]);
        let StepList { steps, orders } = read("steps", &list, &["interface"]).unwrap();
        let names: Vec<_> = steps.iter().map(|it| it.step.as_str()).collect();
        assert_eq!(
            (names, orders),
            (vec!["delete_configuration", "create_configuration"], vec![0, 20])
        );
    }

    #[test]
    fn an_error_names_the_step_and_its_key() {
        let cases = [
            (json!({"step": "a"}), "steps"),
            (json!(["a"]), "steps[0]"),
            (json!([{"priority": 1}]), "steps[0].step"),
            (json!([{"step": "a", "arguments": {}}]), "steps[0].arguments"),
            (json!([{"step": "a"}, {"step": "b", "priority": "high"}]), "steps[1].priority"),
            (json!([{"step": "a", "order": 1}, {"step": "b"}]), "steps[1].order"),
            (json!([{"step": "a", "args": []}]), "steps[0].args"),
        ];
        for (list, field) in cases {
            assert_eq!(read("steps", &list, &[]).unwrap_err().field, field);
        }
    }
}
