//! Limits on untrusted YAML, checked before it is parsed into memory.

use std::cell::Cell;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::without_value;

/// Most values in a text.
const VALUES_MAX: usize = 2_000_000;

/// Most bytes of strings in a text.
const STRING_BYTES_MAX: usize = 64 << 20;

/// Deepest nesting: what a node may hold, with the levels of a manifest around it.
const DEPTH_MAX: usize = 36;

/// Most open brackets. The parser's time grows with their square.
const OPEN_BRACKETS_MAX: usize = 1000;

/// A text that is no YAML map, or is too large to parse.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MapError {
    #[error("it is not a map of keys")]
    NotAMap,
    #[error("it has more than {VALUES_MAX} lines and values")]
    TooManyValues,
    #[error("line {number} is nested deeper than {OPEN_BRACKETS_MAX} brackets")]
    TooDeep { number: usize },
    #[error("{}", without_value(.0))]
    Syntax(serde_norway::Error),
    #[error("{reason}")]
    Limit { document: usize, reason: String },
}

/// Parses a text for another program, which must be a map or empty.
pub(crate) fn parse_map(text: &str) -> Result<serde_norway::Value, MapError> {
    check_limits(text).map_err(|(document, reason)| MapError::Limit { document, reason })?;
    match serde_norway::from_str(text).map_err(MapError::Syntax)? {
        map @ (serde_norway::Value::Mapping(_) | serde_norway::Value::Null) => Ok(map),
        _ => Err(MapError::NotAMap),
    }
}

/// Checks the size and the nesting of all documents, with their aliases expanded.
///
/// # Errors
/// The number of the document, from 1, and the reason.
pub fn check_limits(text: &str) -> Result<(), (usize, String)> {
    check_punctuation(text).map_err(|reason| (1, reason.to_string()))?;
    let spent = Cell::new((0, 0));
    for (document, number) in serde_norway::Deserializer::from_str(text).zip(1..) {
        Measure { spent: &spent, depth: 0 }
            .deserialize(document)
            .map_err(|error| (number, without_value(&error)))?;
    }
    Ok(())
}

/// The parser keeps every token of a document in memory before it yields the first value.
fn check_punctuation(text: &str) -> Result<(), MapError> {
    let is_item = |pair: &&[u8]| {
        matches!(pair, [b'[' | b'{' | b',' | b'\n' | b'\r', _] | [b'-' | b'?', b' '])
    };
    if text.as_bytes().windows(2).filter(is_item).count() > VALUES_MAX {
        return Err(MapError::TooManyValues);
    }
    let mut open = 0;
    for (line, number) in text.lines().zip(1_usize..) {
        open = open_brackets(line, if line.starts_with("---") { 0 } else { open })
            .ok_or(MapError::TooDeep { number })?;
    }
    Ok(())
}

/// The brackets that are open after a line, or `None` above the limit. Brackets and quotes open only where a value can begin.
fn open_brackets(line: &str, mut open: usize) -> Option<usize> {
    let (mut bytes, mut before, mut quote) = (line.bytes(), b',', None);
    while let Some(byte) = bytes.next() {
        let begins_value = b"[{,:-?".contains(&before);
        match (quote, byte) {
            (Some(b'"'), b'\\') => drop(bytes.next()),
            (Some(closing), _) => quote = quote.filter(|_| byte != closing),
            (None, b'"' | b'\'') if begins_value => quote = Some(byte),
            (None, b'[' | b'{') if begins_value || open > 0 => open += 1,
            (None, b']' | b'}') => open = open.saturating_sub(1),
            (None, _) => {}
        }
        if open > OPEN_BRACKETS_MAX {
            return None;
        }
        if !byte.is_ascii_whitespace() {
            before = byte;
        }
    }
    Some(open)
}

fn too_deep() -> String {
    format!("it is nested deeper than {DEPTH_MAX} levels")
}

/// Counts values and the bytes of strings.
#[derive(Clone, Copy)]
struct Measure<'a> {
    spent: &'a Cell<(usize, usize)>,
    depth: usize,
}

impl Measure<'_> {
    fn spend<E: de::Error>(self, string_bytes: usize) -> Result<(), E> {
        let (values, bytes) = self.spent.get();
        self.spent.set((values + 1, bytes + string_bytes));
        if values >= VALUES_MAX || bytes + string_bytes > STRING_BYTES_MAX {
            let mib = STRING_BYTES_MAX >> 20;
            return Err(E::custom(format!(
                "with its aliases expanded, it has more than {VALUES_MAX} values or {mib} MiB of text"
            )));
        }
        Ok(())
    }

    fn nested<E: de::Error>(self) -> Result<Self, E> {
        self.spend(0)?;
        if self.depth == DEPTH_MAX {
            Err(E::custom(too_deep()))
        } else {
            Ok(Self { depth: self.depth + 1, ..self })
        }
    }
}

impl<'de> DeserializeSeed<'de> for Measure<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?)),+) => {
        $(fn $method<E: de::Error>(self $(, _: $type)?) -> Result<(), E> {
            self.spend(0)
        })+
    };
}

impl<'de> Visitor<'de> for Measure<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value without a tag")
    }

    scalars!(
        visit_unit(),
        visit_none(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_i128(i128),
        visit_u128(u128),
        visit_f64(f64)
    );

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.spend(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let inner = self.nested()?;
        while items.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let inner = self.nested()?;
        while entries.next_entry_seed(inner, inner)?.is_some() {}
        Ok(())
    }
}
