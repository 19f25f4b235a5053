//! The private directory of one run: its inventory, variables and SSH key.

use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::PathBuf;

use bessemer_domain::Reason;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::steps::common::job::{AttemptError, Failure};

pub(super) const KEY: &str = "key";

pub(super) struct Files(tempfile::TempDir);

fn not_written(error: &io::Error) -> AttemptError {
    AttemptError::Transient(format!("cannot write the run's files: {error}"))
}

impl Files {
    pub(super) fn new() -> Result<Self, AttemptError> {
        let directory = tempfile::Builder::new()
            .prefix("bessemer-playbook-")
            .permissions(std::fs::Permissions::from_mode(0o700))
            .tempdir();
        directory.map(Self).map_err(|it| not_written(&it))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn write(&self, name: &str, content: &str) -> Result<PathBuf, AttemptError> {
        let file =
            std::fs::File::options().write(true).create_new(true).mode(0o600).open(self.path(name));
        file.and_then(|mut it| it.write_all(content.as_bytes())).map_err(|it| not_written(&it))?;
        Ok(self.path(name))
    }

    /// Creates the file [`KEY`], and returns the public key.
    pub(super) async fn generate_key(&self) -> Result<String, Failure> {
        let mut command = Command::new("ssh-keygen");
        command.args(["-q", "-t", "ed25519", "-N", "", "-C", "bessemer", "-f"]).arg(self.path(KEY));
        let public_key = command
            .kill_on_drop(true)
            .output()
            .await
            .and_then(|_| std::fs::read_to_string(self.path(KEY).with_extension("pub")));
        public_key.map_err(|error| {
            Failure::new(
                Reason::AnsibleNotFound,
                format!("ssh-keygen, of the OpenSSH client, made no key: {error}"),
            )
        })
    }
}

/// Marks text that could be a template or a call, which Ansible would run on the conductor. Other
/// text stays unmarked, because Ansible refuses a condition on a variable with any marked part.
pub(super) fn inert(value: Value) -> Result<Value, Failure> {
    Ok(match value {
        Value::String(text) if !text.chars().all(is_plain) => json!({"__ansible_unsafe": text}),
        Value::Array(values) => values.into_iter().map(inert).collect::<Result<Value, _>>()?,
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(key, value)| {
                if key.starts_with("__ansible_") {
                    let message = format!(
                        "the node has a key `{key}`; rename it, because Ansible reserves `__ansible_…`"
                    );
                    return Err(Failure::new(Reason::AnsibleKeyReserved, message));
                }
                Ok((key, inert(value)?))
            });
            Value::Object(fields.collect::<Result<_, _>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    })
}

fn is_plain(character: char) -> bool {
    character.is_alphanumeric() || " _./:@%+=,?&~-".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_nested_text_and_rejects_foreign_marks() {
        let told =
            json!({"a": ["{{ 1 }}", 2, null], "b": {"c": true, "d": "lookup(x)", "e": "/a?b=1"}});
        let marked = json!({
            "a": [{"__ansible_unsafe": "{{ 1 }}"}, 2, null],
            "b": {"c": true, "d": {"__ansible_unsafe": "lookup(x)"}, "e": "/a?b=1"},
        });
        assert_eq!(inert(told).unwrap(), marked);
        // Ansible would read the file by other rules, without the marks.
        let refused = inert(json!({"a": [{"__ansible_vault": 1}]})).unwrap_err();
        assert!(refused.message.contains("`__ansible_vault`"), "{}", refused.message);
    }
}
