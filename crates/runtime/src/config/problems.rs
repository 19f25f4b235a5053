//! Deserializes a configuration, and reports all of its problems at once.
//!
//! serde stops at the first error. The offending field is therefore removed, or a missing one gets
//! a placeholder, and deserialization is repeated.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue, Deserializer, Error};

use super::document::Span;
use super::{ConfigError, Settings};

/// Placeholders, one of which fits most required fields.
const PLACEHOLDERS: [&str; 4] = ["1", r#""127.0.0.1:1""#, "[]", "{}"];

/// The span of a placeholder.
const NOWHERE: Span = usize::MAX..usize::MAX;

impl Settings {
    /// Deserializes the settings.
    ///
    /// # Errors
    /// [`ConfigError::Wrong`] with every unknown, missing or invalid field, and its line or
    /// variable.
    pub fn config<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        self.parse(self.document()?)
    }

    /// Whether the file or the environment sets a dotted key.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        let Ok(document) = self.document() else { return false };
        let root = DeValue::Table(document.into_inner());
        key.split('.').try_fold(&root, |value, name| Some(value.get(name)?.get_ref())).is_some()
    }

    fn parse<T: DeserializeOwned>(
        &self,
        mut document: Spanned<DeTable<'_>>,
    ) -> Result<T, ConfigError> {
        let mut problems = Vec::new();
        let mut taken_out = BTreeSet::new();
        loop {
            let error = match read::<T>(&document) {
                Ok(config) if problems.is_empty() => return Ok(config),
                Ok(_) => break,
                Err(error) => error,
            };
            let message = &crate::without_value(&error.message());
            let place = error.span().unwrap_or_else(|| document.span());
            if place == document.span() {
                let Some(field) = missing(message) else {
                    problems.push((place.end, message.clone()));
                    break;
                };
                if !taken_out.contains(field) {
                    problems.push((NOWHERE.start, format!("`{field}` is missing")));
                }
                if !insert_placeholder::<T>(&mut document, field) {
                    break;
                }
            } else {
                let field = take_out(document.get_mut(), &place).join(".");
                let inside = missing(message).map(|inside| format!("{field}.{inside}"));
                if !inside.is_some_and(|inside| taken_out.contains(&inside)) {
                    let origin = self.origin(&place);
                    problems.push((place.start, format!("{origin}, `{field}`: {message}")));
                }
                if field.is_empty() {
                    break;
                }
                taken_out.insert(field);
            }
        }
        problems.sort_by_key(|(place, _)| *place);
        Err(self.wrong(problems.into_iter().map(|(_, problem)| problem).collect()))
    }
}

fn read<T: DeserializeOwned>(document: &Spanned<DeTable<'_>>) -> Result<T, Error> {
    T::deserialize(Deserializer::from(document.clone()))
}

/// The field name in serde's "missing field" message.
fn missing(message: &str) -> Option<&str> {
    message.strip_prefix("missing field `")?.strip_suffix('`')
}

/// Inserts a placeholder for a missing field. Returns whether one fits its type.
fn insert_placeholder<T: DeserializeOwned>(
    document: &mut Spanned<DeTable<'_>>,
    field: &str,
) -> bool {
    PLACEHOLDERS.iter().any(|value| {
        let Ok(value) = DeValue::parse(value) else { return false };
        let name = Spanned::new(NOWHERE, field.to_owned().into());
        document.get_mut().insert(name, Spanned::new(NOWHERE, value.into_inner()));
        !read::<T>(document).is_err_and(|error| error.span() == Some(NOWHERE))
    })
}

/// Removes the innermost field or array element at a span. Returns its path, which is empty if
/// nothing matches.
fn take_out(table: &mut DeTable<'_>, place: &Span) -> Vec<String> {
    let mut found = None;
    for (name, value) in table.iter_mut() {
        let inside = take_out_of(value.get_mut(), place);
        if inside.is_some() || name.span() == *place || value.span() == *place {
            found = Some((name.get_ref().to_string(), inside));
            break;
        }
    }
    match found {
        Some((name, Some(inside))) => [vec![name], inside].concat(),
        Some((name, None)) => {
            table.remove(name.as_str());
            vec![name]
        }
        None => Vec::new(),
    }
}

fn take_out_of(value: &mut DeValue<'_>, place: &Span) -> Option<Vec<String>> {
    match value {
        DeValue::Table(table) => Some(take_out(table, place)).filter(|path| !path.is_empty()),
        DeValue::Array(array) => {
            let inside = array.iter_mut().find_map(|it| take_out_of(it.get_mut(), place));
            if inside.is_none() && array.iter().any(|it| it.span() == *place) {
                let others = std::mem::replace(array, DeArray::new()).into_iter();
                *array = others.filter(|it| it.span() != *place).collect();
                return Some(Vec::new());
            }
            inside
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Sample {
        id: u64,
        data_dir: PathBuf,
        members: Vec<Member>,
        #[serde(default)]
        tls: Tls,
    }

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Member {
        id: u64,
        address: SocketAddr,
    }

    #[derive(Debug, Default, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    struct Tls {
        insecure: bool,
        names: Vec<String>,
    }

    const GOOD: &str = "id = 1\ndata_dir = '/d'\n[[members]]\nid = 1\naddress = '10.0.0.1:1'\n";

    fn problems(text: &str, variables: &[(&str, &str)]) -> Vec<String> {
        match Settings::of(text, variables).config::<Sample>() {
            Err(ConfigError::Wrong { problems, .. }) => problems,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn environment_overrides_file() {
        let variables = [
            ("BESSEMER__DATA_DIR", "/e"),
            ("BESSEMER__TLS__INSECURE", "true"),
            ("BESSEMER__TLS__NAMES", "['a', 'b']"),
        ];
        let config: Sample = Settings::of(GOOD, &variables).config().unwrap();
        assert_eq!((config.id, config.data_dir), (1, PathBuf::from("/e")));
        assert_eq!((config.members[0].id, config.members[0].address.port()), (1, 1));
        assert!(config.tls.insecure && config.tls.names == ["a", "b"], "{:?}", config.tls);
    }

    #[test]
    fn reports_all_problems_at_once() {
        let text = "id = 'one'\nlsiten = 1\n[[members]]\nid = 1\n[[members]]\nid = 2\naddress = 'x'\n\
            [tls]\ninsecure = 'yes'\n";
        let told = problems(text, &[("BESSEMER__TLS__NAMES", "7"), ("BESSEMER__TSL", "1")]);
        let expected = [
            "line 1, `id`: invalid type: string, expected u64",
            "line 2, `lsiten`: unknown field `lsiten`, expected one of `id`",
            "line 3, `members`: missing field `address`",
            "line 7, `members.address`: invalid socket address syntax",
            "line 9, `tls.insecure`: invalid type: string, expected a boolean",
            "BESSEMER__TLS__NAMES, `tls.names`: invalid type: integer, expected a sequence",
            "BESSEMER__TSL, `tsl`: unknown field `tsl`",
            "`data_dir` is missing",
        ];
        assert_eq!(told.len(), expected.len(), "{told:#?}");
        for (told, expected) in told.iter().zip(expected) {
            assert!(told.starts_with(expected), "{expected}: {told}");
        }
        assert_eq!(problems("", &[]).len(), 3, "all that must be given");
    }

    #[test]
    fn reports_lines_of_syntax_errors() {
        let told = problems("id = 1\nid 2\ndata_dir = \"x\n", &[]);
        assert!(told[0].starts_with("line 2: key with no value"), "{told:#?}");
    }
}
