//! Steps as Ironic's clients write them.

use bessemer_proto::v1;
use bessemer_wire::json;
use serde_json::Value;

use crate::operations::instance_info::values::whole;
use crate::rest::fault::Fault;

pub(super) fn deploy_steps(steps: &Value) -> Result<Vec<v1::RequestedStep>, Fault> {
    steps_of("deploy_steps", steps)?.iter().map(|step| requested("deploy_steps", step)).collect()
}

/// The list of steps under `field`.
pub(in crate::rest) fn steps_of<'a>(field: &str, steps: &'a Value) -> Result<&'a [Value], Fault> {
    match steps {
        Value::Null => Ok(&[]),
        Value::Array(steps) => Ok(steps),
        other => Err(Fault::bad_request(format!("{field} `{other}` is not a list"))),
    }
}

/// Parses one step. The core validates its names and sizes.
pub(in crate::rest) fn requested(field: &str, step: &Value) -> Result<v1::RequestedStep, Fault> {
    let wrong = |what: &str| Fault::bad_request(format!("{field} holds {step}, {what}"));
    let known = ["interface", "step", "args", "priority"];
    let object = step.as_object().ok_or_else(|| wrong("which is not an object"))?;
    if let Some(key) = object.keys().find(|key| !known.contains(&key.as_str())) {
        return Err(wrong(&format!("whose `{key}` is not known")));
    }
    let text = |key: &str| match object.get(key) {
        Some(Value::String(text)) => Ok(text.clone()),
        _ => Err(wrong(&format!("which lacks `{key}`"))),
    };
    Ok(v1::RequestedStep {
        interface: text("interface")?,
        step: text("step")?,
        args: match object.get("args") {
            None | Some(Value::Null) => None,
            Some(Value::Object(args)) => Some(json::to_proto(args)),
            Some(_) => return Err(wrong("whose `args` is not an object")),
        },
        priority: match object.get("priority") {
            None | Some(Value::Null) => None,
            Some(priority) => Some(
                whole(priority).ok_or_else(|| wrong("whose `priority` is not a whole number"))?,
            ),
        },
        limit_seconds: 0,
    })
}
