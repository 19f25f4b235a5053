//! RFC 6902 patches, applied to the client's view of a resource.

use axum::http::StatusCode;
use json_patch::PatchOperation;
use serde_json::{Map, Value};

use super::body::DEPTH_MAX;
use super::fault::Fault;

/// Most operations of a patch; more than any resource has fields and keys.
pub(super) const OPERATIONS_MAX: usize = 1000;

/// The most attempts to apply a patch under concurrent updates.
const ATTEMPTS_MAX: u32 = 10;

pub(super) struct Patch(json_patch::Patch);

impl Patch {
    /// # Errors
    /// [`Fault`] if the patch is malformed, too long, or has an operation that Ironic rejects.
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

    /// Whether an operation writes at or below this path.
    pub(super) fn names(&self, path: &str) -> bool {
        let mut writes = self.0.iter().filter(|it| !matches!(it, PatchOperation::Test(_)));
        writes.any(|it| format!("{}/", it.path()).starts_with(&format!("{path}/")))
    }

    /// Keeps only the operations on these fields.
    pub(super) fn of_fields(mut self, fields: &[&str]) -> Self {
        self.0.0.retain(|operation| fields.contains(&field(operation).as_str()));
        self
    }

    /// Returns the patched resource.
    pub(super) fn apply(&self, before: Map<String, Value>) -> Result<Map<String, Value>, Fault> {
        let mut after = Value::Object(before);
        // A partial failure is harmless, because the patch is applied to a copy.
        json_patch::patch_unsafe(&mut after, &self.0)
            .map_err(|error| Fault::bad_request(format!("the patch cannot be applied: {error}")))?;
        match after {
            Value::Object(after) => Ok(after),
            _ => Err(Fault::bad_request("the patched resource is not an object")),
        }
    }
}

/// Retries a read-modify-write `attempt` on version conflicts. Each attempt gets a distinct part
/// for its command id, because the ledger replays an id's first outcome.
pub(super) async fn retry_on_conflict<T, F>(attempt: impl Fn(String) -> F) -> Result<T, Fault>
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

/// Rejects operations that could exceed a body's size or depth limit: `copy`, `move` and deep
/// paths.
fn check(operation: &PatchOperation) -> Result<(), Fault> {
    let path = operation.path();
    let wrong = |what: &str| Err(Fault::bad_request(format!("the patch {what} `{path}`")));
    match operation {
        _ if path.count() > DEPTH_MAX => wrong(&format!("goes deeper than {DEPTH_MAX} levels at")),
        PatchOperation::Add(_) | PatchOperation::Remove(_) | PatchOperation::Replace(_) => Ok(()),
        PatchOperation::Move(_) | PatchOperation::Copy(_) | PatchOperation::Test(_) => {
            wrong("has an operation other than add, replace or remove at")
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
    fn rejects_patches_that_amplify_size() {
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
