//! From settings to a service's configuration, or to all that is wrong with them.
//!
//! serde stops at the first problem. So what it complains of is taken out, and it is asked again: for a field that is missing,
//! with something in its place.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue, Deserializer, Error};

use super::document::Place;
use super::{ConfigError, Settings};

/// One of these is taken for most fields that must be given.
const STAND_INS: [&str; 4] = ["1", r#""127.0.0.1:1""#, "[]", "{}"];

/// Where stand-ins are: nowhere.
const NOWHERE: Place = usize::MAX..usize::MAX;

impl Settings {
    /// What the service makes of them.
    ///
    /// # Errors
    /// [`ConfigError::Wrong`] with every field that is unknown, missing or cannot be read, and its line or variable.
    pub fn config<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        self.parse(self.document()?)
    }

    /// As [`Self::config`], with the top-level `keys` read into a second type. A released struct
    /// cannot gain fields, so newer keys have a struct of their own.
    ///
    /// # Errors
    /// As [`Self::config`].
    pub fn split<T: DeserializeOwned, U: DeserializeOwned>(
        &self,
        keys: &[&str],
    ) -> Result<(T, U), ConfigError> {
        let mut document = self.document()?;
        let taken = keys.iter().filter_map(|key| document.get_mut().remove_entry(*key)).collect();
        let taken = Spanned::new(document.span(), taken);
        Ok((self.parse(document)?, self.parse(taken)?))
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
                if !stand_in::<T>(&mut document, field) {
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

/// The field that serde misses, as it says so.
fn missing(message: &str) -> Option<&str> {
    message.strip_prefix("missing field `")?.strip_suffix('`')
}

/// Puts something in the place of a missing field. Answers whether there is something that it may be.
fn stand_in<T: DeserializeOwned>(document: &mut Spanned<DeTable<'_>>, field: &str) -> bool {
    STAND_INS.iter().any(|value| {
        let Ok(value) = DeValue::parse(value) else { return false };
        let name = Spanned::new(NOWHERE, field.to_owned().into());
        document.get_mut().insert(name, Spanned::new(NOWHERE, value.into_inner()));
        !read::<T>(document).is_err_and(|error| error.span() == Some(NOWHERE))
    })
}

/// Takes out the innermost field at a place, or the element of an array. Answers its path, which is empty when there is none.
fn take_out(table: &mut DeTable<'_>, place: &Place) -> Vec<String> {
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

fn take_out_of(value: &mut DeValue<'_>, place: &Place) -> Option<Vec<String>> {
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
    fn the_environment_wins() {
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
    fn all_that_is_wrong_is_told_at_once() {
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
    fn text_that_is_no_toml_is_named_by_its_lines() {
        let told = problems("id = 1\nid 2\ndata_dir = \"x\n", &[]);
        assert!(told[0].starts_with("line 2: key with no value"), "{told:#?}");
    }
}
