//! Steps on the command line: a list as JSON or YAML, or the path of a file with it.

use std::str::FromStr;

use bessemer_proto::v1::RequestedStep;

use crate::arguments::{ArgumentError, list};
use crate::files::steps;

/// Requested steps, and the `order` of each if they have one.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct RequestedSteps(pub Vec<RequestedStep>, pub Vec<u32>);

impl FromStr for RequestedSteps {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let what = "steps, each with the key `step`";
        let read = steps::read("steps", list(text, what)?)?;
        Ok(Self(read.steps, read.orders))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn a_version_is_text_as_it_was_typed() {
        for version in ["2.4", "2.10", "2.0", "7", "007", "1e3"] {
            let text = format!(
                "[{{step: firmware.update, args: {{settings: [{{version: {version}}}]}}}}]"
            );
            let step = text.parse::<RequestedSteps>().unwrap().0.remove(0);
            let args = bessemer_wire::json::from_proto("args", step.args.as_ref()).unwrap();
            assert_eq!(args["settings"][0]["version"], version);
        }
    }

    #[test]
    fn rejects_invalid_steps() {
        for (text, said) in [
            (r#"[{"priority": 1}]"#, "steps[0].step is required"),
            ("[{step: a}, {step: b, priority: high}]", "steps[1].priority"),
            (r#"[{"step": "a", "priority": 1, "arguments": {}}]"#, "steps[0].arguments"),
            ("steps.yaml", "cannot be read"),
        ] {
            let error = text.parse::<RequestedSteps>().unwrap_err();
            assert!(error.to_string().contains(said), "{error}");
        }
    }
}
