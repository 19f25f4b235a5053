//! Prints the effective configuration, with the origin of each value.

use serde::Serialize;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::{ConfigError, Settings};

/// Longer values have their origin on a line of its own.
const COLUMN: usize = 60;

impl Settings {
    /// Renders `config`, which was parsed from these settings, as equivalent TOML. Passwords in
    /// URLs are masked.
    ///
    /// # Errors
    /// [`ConfigError::Wrong`] if the settings do not parse, or `config` cannot be serialized.
    pub fn effective(&self, config: &impl Serialize) -> Result<String, ConfigError> {
        let document = self.document()?;
        let shown = Table::try_from(config).map_err(|error| self.wrong(vec![error.to_string()]))?;
        let mut lines = Vec::new();
        self.describe(&shown, Some(document.get_ref()), "", &mut lines);
        Ok(lines.concat())
    }

    fn describe(
        &self,
        shown: &Table,
        given: Option<&DeTable<'_>>,
        path: &str,
        lines: &mut Vec<String>,
    ) {
        for (name, value) in shown {
            let given = given.and_then(|given| given.get(name.as_str()));
            let name = format!("{path}{}", key(name));
            if let Value::Table(inner) = value {
                let given = given.and_then(|given| DeValue::as_table(given.get_ref()));
                self.describe(inner, given, &format!("{name}."), lines);
                continue;
            }
            let origin = given.map(|given| self.origin(&given.span()));
            let origin = origin.as_deref().unwrap_or("default");
            let setting = format!("{name} = {}", without_passwords(&value.to_string()));
            lines.push(if setting.len() > COLUMN {
                format!("{setting}\n{:COLUMN$}  # {origin}\n", "")
            } else {
                format!("{setting:COLUMN$}  # {origin}\n")
            });
        }
    }
}

/// A key as TOML has it: quoted unless it is made of letters, digits, `_` and `-`.
fn key(name: &str) -> String {
    let is_bare = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    if !name.is_empty() && name.chars().all(is_bare) {
        name.to_owned()
    } else {
        Value::from(name).to_string()
    }
}

/// Masks the user information of each URL in a text.
fn without_passwords(text: &str) -> String {
    let mut parts = text.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find('"').unwrap_or(part.len());
        let host = part[..end].rfind('@').map_or(0, |at| at + 1);
        shown.push_str(if host > 0 { "://***@" } else { "://" });
        shown.push_str(&part[host..]);
    }
    shown
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize, Serialize)]
    #[serde(default)]
    struct Sample {
        urls: Vec<String>,
        limit_bytes: u64,
        file: Option<String>,
        roles: BTreeMap<String, String>,
    }

    impl Default for Sample {
        fn default() -> Self {
            Self { urls: Vec::new(), limit_bytes: 7, file: None, roles: BTreeMap::new() }
        }
    }

    #[test]
    fn prints_valid_configuration_with_origins() {
        let text =
            "urls = [\"nats://me:it's,secret@h:4222\", 'nats://h2']\n\n[roles]\n'a b' = 'admin'\n";
        let settings = Settings::of(text, &[("BESSEMER__ROLES__X", "reader")]);
        let config: Sample = settings.config().unwrap();
        let shown = settings.effective(&config).unwrap();
        let lines: Vec<Vec<_>> =
            shown.lines().map(|line| line.split("  # ").map(str::trim).collect()).collect();
        assert_eq!(
            lines,
            [
                ["limit_bytes = 7", "default"],
                [r#"roles."a b" = "admin""#, "line 4"],
                [r#"roles.x = "reader""#, "BESSEMER__ROLES__X"],
                [r#"urls = ["nats://***@h:4222", "nats://h2"]"#, "line 1"],
            ]
        );
        let again: Sample = Settings::of(&shown, &[]).config().unwrap();
        assert_eq!(again.roles, config.roles);
    }
}
