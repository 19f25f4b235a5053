//! Lists of steps in YAML or JSON files.

use bessemer_domain::Invalid;
use bessemer_wire::step_list::{self, StepList};
use serde_json::Value;

/// Reads steps that have come through the YAML reader. That makes a number only of text which
/// prints the same, so a `version` without quotes can become text again.
pub(crate) fn read(field: &str, mut steps: Vec<Value>) -> Result<StepList, Invalid> {
    let is_update =
        |step: &&mut Value| step["step"] == "firmware.update" || step["interface"] == "firmware";
    let lists =
        steps.iter_mut().filter(is_update).filter_map(|it| it.pointer_mut("/args/settings"));
    let images = lists.filter_map(Value::as_array_mut).flatten();
    for version in images.filter_map(|it| it.get_mut("version")).filter(|it| it.is_number()) {
        *version = version.to_string().into();
    }
    step_list::read(field, &steps.into(), &[])
}
