//! RFC 6902 patches of resources, applied to what the client sees of them.

use axum::http::StatusCode;
use json_patch::PatchOperation;
use serde_json::{Map, Value};

use super::body::DEPTH_MAX;
use super::fault::Fault;

/// Most operations of a patch; more than any resource has fields and keys.
pub(super) const OPERATIONS_MAX: usize = 1000;

/// How often a patch is applied anew when the resource was changed between its being read and written.
const ATTEMPTS_MAX: u32 = 10;

/// A patch that was read.
pub(super) struct Patch(json_patch::Patch);

impl Patch {
    /// # Errors
    /// [`Fault`] when it is none, too long, or holds what Ironic does not take.
    pub(super) fn read(patch: Value) -> Result<Self, Fault> {
        let patch: json_patch::Patch = serde_json::from_value(patch).map_err(|error| {
            Fault::bad_request(format!("the body is not a JSON patch (RFC 6902): {error}"))
        })?;
        if patch.0.len() > OPERATIONS_MAX {
            let message = format!("the patch has more than {OPERATIONS_MAX} operations");
            return Err(Fault::bad_request(message));
        }
        patch.0.iter().try_for_each(check)?;
        Ok(Self(patch))
    }

    /// The fields that it touches.
    pub(super) fn fields(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(field)
    }

    /// Whether it writes this key of the field, or the whole field.
    pub(super) fn writes(&self, field: &str, key: &str) -> bool {
        self.0.iter().filter(|it| !matches!(it, PatchOperation::Test(_))).any(|operation| {
            let mut tokens = operation.path().tokens();
            tokens.next().is_some_and(|it| it.decoded() == field)
                && tokens.next().is_none_or(|it| it.decoded() == key)
        })
    }

    /// What it says of these fields alone.
    pub(super) fn of_fields(mut self, fields: &[&str]) -> Self {
        self.0.0.retain(|operation| fields.contains(&field(operation).as_str()));
        self
    }

    /// The resource as it is to be.
    pub(super) fn apply(&self, before: Map<String, Value>) -> Result<Map<String, Value>, Fault> {
        let mut after = Value::Object(before);
        // Half a patch harms nobody: what it was applied to is a copy.
        json_patch::patch_unsafe(&mut after, &self.0)
            .map_err(|error| Fault::bad_request(format!("the patch cannot be applied: {error}")))?;
        match after {
            Value::Object(after) => Ok(after),
            _ => Err(Fault::bad_request("the patch replaces the resource by something else")),
        }
    }
}

/// Reads, changes and writes a resource by `attempt` until nobody else has changed it in between, maybe another field. Each attempt is
/// told a name of its own for its command: the outcome of one stays what it was.
pub(super) async fn until_unrivalled<T, F>(attempt: impl Fn(String) -> F) -> Result<T, Fault>
where
    F: Future<Output = Result<T, Fault>>,
{
    for number in 1..ATTEMPTS_MAX {
        match attempt(number.to_string()).await {
            Err(fault) if fault.status() == StatusCode::PRECONDITION_FAILED => {}
            ended => return ended,
        }
    }
    attempt(ATTEMPTS_MAX.to_string()).await
}

/// Refuses what could make a resource larger or deeper than bodies may be: `copy` and `move`, and places far down.
fn check(operation: &PatchOperation) -> Result<(), Fault> {
    let path = operation.path();
    let wrong = |what: &str| Err(Fault::bad_request(format!("the patch {what} `{path}`")));
    match operation {
        _ if path.count() > DEPTH_MAX => wrong(&format!("goes deeper than {DEPTH_MAX} levels at")),
        PatchOperation::Add(_) | PatchOperation::Remove(_) | PatchOperation::Replace(_) => Ok(()),
        PatchOperation::Move(_) | PatchOperation::Copy(_) | PatchOperation::Test(_) => {
            wrong("has another operation than add, replace and remove at")
        }
    }
}

/// The field of the resource that an operation is about.
fn field(operation: &PatchOperation) -> String {
    let path = operation.path().to_string();
    let field = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    field.replace("~1", "/").replace("~0", "~")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nothing_grows_beyond_what_was_sent() {
        let deep = format!("/extra{}", "/a".repeat(DEPTH_MAX));
        for wrong in [
            json!([{"op": "copy", "from": "/extra", "path": "/extra/a"}]),
            json!([{"op": "move", "from": "/extra/a", "path": "/extra"}]),
            json!([{"op": "test", "path": "/extra", "value": {}}]),
            json!([{"op": "add", "path": deep, "value": 1}]),
        ] {
            assert!(Patch::read(wrong.clone()).is_err(), "{wrong}");
        }
    }
}
