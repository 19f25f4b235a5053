//! Steps on the command line: a list as JSON or YAML, or the path of a file with it.

use std::str::FromStr;

use bessemer_proto::v1::RequestedStep;
use serde::Deserialize;

use crate::arguments::{ArgumentError, list, to_struct};

/// Requested steps, in Ironic's format.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct RequestedSteps(pub Vec<RequestedStep>);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Given {
    #[serde(default)]
    interface: String,
    step: String,
    #[serde(default)]
    args: serde_json::Map<String, serde_json::Value>,
    /// The API decides whether this is required.
    priority: Option<u32>,
    #[serde(default)]
    limit_seconds: u64,
}

impl FromStr for RequestedSteps {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let steps: Vec<Given> = list(text, "steps, each with the key `step`")?;
        Ok(Self(steps.into_iter().map(Given::into_proto).collect()))
    }
}

impl Given {
    fn into_proto(self) -> RequestedStep {
        RequestedStep {
            interface: self.interface,
            step: self.step,
            args: (!self.args.is_empty()).then(|| to_struct(&self.args)),
            priority: self.priority,
            limit_seconds: self.limit_seconds,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_type_is_refused_with_its_step_and_field() {
        let error = "[{step: a}, {step: b, priority: '50'}]".parse::<RequestedSteps>().unwrap_err();
        assert!(error.to_string().contains("[1].priority: "), "{error}");
    }

    #[test]
    fn parses_inline_list_or_file() {
        let json =
            r#"[{"interface": "deploy", "step": "burn_in", "args": {"days": 2}, "priority": 90}]"#;
        let given: RequestedSteps = json.parse().unwrap();
        assert_eq!(given.0[0].args.as_ref().unwrap().fields.len(), 1);
        assert_eq!(given.0[0].priority, Some(90));
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("steps.yaml");
        std::fs::write(
            &file,
            "- step: burn_in\n  interface: deploy\n  args: {days: 2}\n  priority: 90\n",
        )
        .unwrap();
        assert_eq!(file.to_str().unwrap().parse::<RequestedSteps>().unwrap(), given);
    }

    #[test]
    fn rejects_invalid_steps() {
        for (text, said) in [
            (r#"[{"priority": 1}]"#, "missing field `step`"),
            (r#"[{"step": "a", "priority": 1, "arguments": {}}]"#, "unknown field `arguments`"),
            ("steps.yaml", "cannot be read"),
        ] {
            let error = text.parse::<RequestedSteps>().unwrap_err();
            assert!(error.to_string().contains(said), "{error}");
        }
    }
}
