//! Merges the file and the environment into one TOML table that records each value's origin.

use std::borrow::Cow;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{ConfigError, Settings};

/// The prefix of configuration variables. Two underscores also separate a table from its keys.
pub(super) const PREFIX: &str = "BESSEMER__";

/// A byte range of the file. Each environment variable gets an offset past the file's end.
pub(super) type Span = Range<usize>;

impl Settings {
    pub(super) fn document(&self) -> Result<Spanned<DeTable<'_>>, ConfigError> {
        let (mut document, errors) = DeTable::parse_recoverable(&self.text);
        if !errors.is_empty() {
            let told = errors.iter().map(|error| {
                let place = error.span().map(|place| format!("{}: ", self.origin(&place)));
                format!("{}{}", place.unwrap_or_default(), error.message())
            });
            return Err(self.wrong(told.collect()));
        }
        for (number, (name, value)) in self.variables.iter().enumerate() {
            let place = self.text.len() + 1 + number;
            let name = name.strip_prefix(PREFIX).unwrap_or(name);
            set(document.get_mut(), name, value, &(place..place));
        }
        Ok(document)
    }

    /// Describes a value's origin: a line number or a variable name.
    pub(super) fn origin(&self, place: &Span) -> String {
        match place.start.checked_sub(self.text.len() + 1) {
            None => {
                let before = &self.text.as_bytes()[..place.start];
                format!("line {}", 1 + before.iter().filter(|byte| **byte == b'\n').count())
            }
            Some(number) => self.variables.get(number).map_or_else(String::new, |it| it.0.clone()),
        }
    }

    pub(super) fn wrong(&self, problems: Vec<String>) -> ConfigError {
        ConfigError::Wrong { name: self.name.clone(), problems }
    }
}

/// Sets the value at the path `name`, creating tables as needed.
fn set<'t>(table: &mut DeTable<'t>, name: &str, value: &'t str, place: &Span) {
    let (field, inside) = match name.split_once("__") {
        Some((field, inside)) => (field, Some(inside)),
        None => (name, None),
    };
    let field = Spanned::new(place.clone(), Cow::Owned(field.to_lowercase()));
    let Some(inside) = inside else {
        // A value that is not valid TOML, such as an address or a path, is a string.
        let value = DeValue::parse(value)
            .map_or_else(|_| DeValue::String(Cow::Borrowed(value)), Spanned::into_inner);
        table.insert(field, with_span(value, place));
        return;
    };
    let empty = || Spanned::new(place.clone(), DeValue::Table(DeTable::new()));
    let inner = table.entry(field).or_insert_with(empty);
    if !inner.get_ref().is_table() {
        *inner = empty();
    }
    if let DeValue::Table(inner) = inner.get_mut() {
        set(inner, inside, value, place);
    }
}

/// Gives a value and all nested values the same span.
fn with_span<'t>(value: DeValue<'t>, place: &Span) -> Spanned<DeValue<'t>> {
    let value = match value {
        DeValue::Array(array) => DeValue::Array(
            array.into_iter().map(|element| with_span(element.into_inner(), place)).collect(),
        ),
        DeValue::Table(table) => {
            let field = |(name, value): (Spanned<_>, Spanned<_>)| {
                (
                    Spanned::new(place.clone(), name.into_inner()),
                    with_span(value.into_inner(), place),
                )
            };
            DeValue::Table(table.into_iter().map(field).collect())
        }
        value => value,
    };
    Spanned::new(place.clone(), value)
}
