//! Reads the output of `ansible-playbook`: the current task, the error, and the node's counts.

use bessemer_image::permit::masked;
use bessemer_wire::mask::MASK;
use bessemer_wire::plugin_secrets;
use serde_json::Value;

/// The longest line that is repeated in an error.
const SHOWN_CHARACTERS_MAX: usize = 400;

#[derive(Debug, Default)]
pub(super) struct Output {
    host: String,
    secrets: Vec<String>,
    task: String,
    /// The failed task and its message; empty if there is none.
    pub(super) error: String,
    succeeded: u32,
    fact_gatherings: u32,
    pub(super) changed: u32,
    pub(super) is_unreachable: bool,
}

impl Output {
    pub(super) fn for_host(host: String) -> Self {
        Self { host, ..Self::default() }
    }

    /// Masks the secrets among these variables of the playbook.
    pub(super) fn hiding(self, variables: &Value) -> Self {
        Self { secrets: plugin_secrets::of_input(&variables.to_string()), ..self }
    }

    /// The text without secrets and signed URLs.
    pub(super) fn masked(&self, text: &str) -> String {
        self.secrets.iter().fold(masked(text), |text, secret| text.replace(secret, MASK))
    }

    /// The tasks that succeeded on the host, apart from gathering facts.
    pub(super) fn tasks(&self) -> u32 {
        self.succeeded.saturating_sub(self.fact_gatherings)
    }

    /// Returns the task, if the line starts one.
    pub(super) fn read_line(&mut self, line: &str) -> Option<&str> {
        let line = self.masked(line);
        tracing::info!(line, "playbook output");
        if let Some(rest) = line.strip_prefix("TASK [") {
            rest.rsplit_once(']').map_or(rest, |(task, _)| task).clone_into(&mut self.task);
            return Some(&self.task);
        }
        if ["fatal: ", "failed: "].iter().any(|start| line.starts_with(start)) {
            let shown: String = line.chars().take(SHOWN_CHARACTERS_MAX).collect();
            self.error = format!(" at task `{}`: {shown}", self.task);
        } else if line.starts_with("...ignoring") {
            self.error.clear();
        } else if self.task == "Gathering Facts"
            && line.starts_with(&format!("ok: [{}]", self.host))
        {
            self.fact_gatherings += 1;
        } else if let Some(recap) = line.strip_prefix(&self.host) {
            let count = |name| {
                recap
                    .split_whitespace()
                    .find_map(|it| it.strip_prefix(name)?.parse().ok())
                    .unwrap_or(0)
            };
            self.succeeded = count("ok=");
            self.changed = count("changed=");
            self.is_unreachable = count("unreachable=") > 0;
        }
        None
    }
}

impl std::fmt::Display for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "tasks on the node: {}, with a change: {}", self.tasks(), self.changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_has_no_secret_of_the_variables() {
        let image = serde_json::json!({"token": "hunter2", "source": "debian"});
        let mut output = Output::for_host("n1".to_owned()).hiding(&image);
        output.read_line("fatal: [n1]: debian refuses hunter2");
        assert!(output.error.ends_with("debian refuses ******"), "{}", output.error);
    }

    #[test]
    fn the_failing_task_is_found_and_an_ignored_one_is_not() {
        let mut output = Output::for_host("n1".to_owned());
        assert_eq!(output.read_line("TASK [look] *********"), Some("look"));
        output.read_line("fatal: [n1]: FAILED!");
        output.read_line("...ignoring");
        assert_eq!(output.error, "");
        assert_eq!(output.read_line("TASK [write : image [1]] ****"), Some("write : image [1]"));
        output.read_line("fatal: [n1]: no disk");
        assert_eq!(output.error, " at task `write : image [1]`: fatal: [n1]: no disk");
    }
}
