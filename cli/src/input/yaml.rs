//! Parses YAML and JSON within limits. A text is measured, with its aliases expanded, before anything is built from it.

use std::cell::Cell;
use std::fmt;

use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;

use super::spelled::{Shape, Spelled};
use super::without_value;

/// Most values in a text.
const VALUES_MAX: usize = 2_000_000;

/// Most bytes of strings in a text.
const STRING_BYTES_MAX: usize = 64 << 20;

/// Deepest nesting: what a node may hold, with the levels of a manifest around it.
const DEPTH_MAX: usize = 36;

/// Most open brackets. The parser's time grows with their square.
const OPEN_BRACKETS_MAX: usize = 1000;

/// One document.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let mut documents = documents(text).map_err(|(_, reason)| reason)?;
    documents.retain(|document| !document.is_null());
    if documents.len() > 1 {
        return Err(format!("it has {} documents, not one", documents.len()));
    }
    serde_json::from_value(documents.pop().unwrap_or_default())
        .map_err(|error| without_value(&error))
}

/// Checks that a text for another program is a map or empty.
pub(crate) fn check_syntax(text: &str) -> Result<(), String> {
    check(text).map_err(|(_, reason)| reason)?;
    match serde_norway::from_str(text).map_err(|error| without_value(&error))? {
        serde_norway::Value::Mapping(_) | serde_norway::Value::Null => Ok(()),
        _ => Err("it is not a map of keys".to_owned()),
    }
}

/// All documents. An error has the number of its document, from 1.
pub(crate) fn documents(text: &str) -> Result<Vec<Value>, (usize, String)> {
    let is_json = serde_json::from_str::<de::IgnoredAny>(text).is_ok();
    // JSON's escapes for characters beyond 16 bits are not YAML.
    let joined = is_json.then(|| with_joined_surrogates(text));
    let text = joined.as_deref().unwrap_or(text);
    check(text)?;
    let passes =
        serde_norway::Deserializer::from_str(text).zip(serde_norway::Deserializer::from_str(text));
    let parse = |((first, second), number)| {
        let failed = |error: serde_norway::Error| (number, without_value(&error));
        let shape: Shape = de::Deserialize::deserialize(first).map_err(failed)?;
        // JSON has quotes for all that is text.
        if is_json {
            de::Deserialize::deserialize(second)
        } else {
            Spelled { shape: &shape, is_text: false }.deserialize(second)
        }
        .map_err(failed)
    };
    passes.zip(1..).map(parse).collect()
}

/// All documents as the first release parsed them: with the parser's own types, and without merge
/// keys. A document that it could not parse is null; a text beyond the limits has no documents.
pub(crate) fn legacy_documents(text: &str) -> Vec<Value> {
    if check(text).is_err() {
        return Vec::new();
    }
    let documents = serde_norway::Deserializer::from_str(text);
    documents.map(|document| de::Deserialize::deserialize(document).unwrap_or_default()).collect()
}

/// Replaces each pair of escapes such as `\\ud83d\\ude00` by its character.
fn with_joined_surrogates(json: &str) -> String {
    let (mut joined, mut rest) = (String::new(), json);
    while let Some(at) = rest.find('\\') {
        joined.push_str(&rest[..at]);
        rest = &rest[at..];
        let pair = rest
            .get(..12)
            .and_then(|pair| serde_json::from_str::<char>(&format!("\"{pair}\"")).ok());
        match pair {
            Some(character) => joined.push(character),
            None => joined.push_str(&rest[..2]),
        }
        rest = &rest[if pair.is_some() { 12 } else { 2 }..];
    }
    joined + rest
}

fn check(text: &str) -> Result<(), (usize, String)> {
    check_punctuation(text).map_err(|reason| (1, reason))?;
    let spent = Cell::new((0, 0));
    for (document, number) in serde_norway::Deserializer::from_str(text).zip(1..) {
        Measure { spent: &spent, depth: 0 }
            .deserialize(document)
            .map_err(|error| (number, without_value(&error)))?;
    }
    Ok(())
}

/// The parser keeps every token of a document in memory before it yields the first value.
fn check_punctuation(text: &str) -> Result<(), String> {
    let is_item = |pair: &&[u8]| {
        matches!(pair, [b'[' | b'{' | b',' | b'\n' | b'\r', _] | [b'-' | b'?', b' '])
    };
    if text.as_bytes().windows(2).filter(is_item).count() > VALUES_MAX {
        return Err(format!("it has more than {VALUES_MAX} lines and values"));
    }
    let mut open = 0;
    for (line, number) in text.lines().zip(1_usize..) {
        open = open_brackets(line, if line.starts_with("---") { 0 } else { open }).ok_or_else(
            || format!("line {number} is nested deeper than {OPEN_BRACKETS_MAX} brackets"),
        )?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_work_within_the_limits() {
        let value: Value = parse("a: &a [1, x]\nb: *a").unwrap();
        assert_eq!(value["b"], serde_json::json!([1, "x"]));
    }

    #[test]
    fn texts_that_would_exhaust_memory_or_time_are_refused() {
        let repeated =
            |anchor: String, count| format!("a: &a {anchor}\nb: [{}]", vec!["*a"; count].join(","));
        for (text, reason) in [
            (repeated("x".repeat(1 << 20), 100), "aliases expanded"),
            (repeated(format!("[{}]", vec!["~"; 2000].join(",")), 2000), "aliases expanded"),
            ("[".repeat(100_000), "nested deeper"),
            (r#"["]","#.repeat(100_000), "1000 brackets"),
            (format!("{}1", "- ".repeat(50)), "nested deeper"),
            (format!("[{}]", "1,".repeat(VALUES_MAX)), "lines and values"),
        ] {
            let (_, message) = documents(&text).unwrap_err();
            assert!(message.contains(reason), "{message}");
        }
    }

    #[test]
    fn brackets_in_scripts_are_text() {
        let script = "  printf \"\\033[1mready\\033[0m\"\n".repeat(2000);
        assert_eq!(documents(&format!("script: |\n{script}")).unwrap().len(), 1);
    }

    #[test]
    fn values_keep_their_spelling_and_merge_keys_apply() {
        let text = "base: &b {os: 22.10, cpus: 8}\nnode: {<<: *b, cpus: 4, ipmi_password: 1234, tag: 0x1F, 7: 1.5}";
        let value: Value = parse(text).unwrap();
        assert_eq!(
            value["node"],
            serde_json::json!({"os": "22.10", "cpus": 4, "ipmi_password": "1234", "tag": "0x1F", "7": 1.5})
        );
    }

    #[test]
    fn a_duplicate_key_is_refused() {
        for text in ["a: 1\nb: 2\na: 3", r#"{"a": 1, "a": 2}"#] {
            assert!(parse::<Value>(text).unwrap_err().contains("duplicate"), "{text}");
        }
    }

    #[test]
    fn long_numbers_and_words_under_text_keys_stay_as_written() {
        let value: Value =
            parse("wwn: 0x6b083fe0d89b5e002a1b3c4d5e6f7081\npassword: True").unwrap();
        assert_eq!(
            value,
            serde_json::json!({"wwn": "0x6b083fe0d89b5e002a1b3c4d5e6f7081", "password": "True"})
        );
    }

    #[test]
    fn json_is_read_as_json() {
        assert_eq!(
            parse::<Value>(r#"{"weight": 1.0, "key": 5}"#).unwrap(),
            serde_json::json!({"weight": 1.0, "key": 5})
        );
        assert_eq!(
            parse::<Vec<String>>(r#"["\ud83d\ude00\u00e9\\ud83d\\ude00"]"#).unwrap(),
            ["😀é\\ud83d\\ude00"]
        );
    }
}
