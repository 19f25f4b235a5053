//! A parsed YAML value that knows how its numbers and booleans were written.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_saphyr::Spanned;

/// The longest part of a key that an error quotes.
const KEY_CHARS_MAX: usize = 64;

/// A scalar that YAML takes for a number or a boolean, such as `22.10`.
#[derive(Debug)]
pub struct Unquoted<'a> {
    /// Its key, if it is the value of one.
    pub key: Option<&'a str>,
    pub written: &'a str,
    /// The parser's value. It is null for a number that JSON cannot hold.
    pub value: Value,
}

pub(super) enum Node {
    /// Text or null.
    Plain(Value),
    /// A number or a boolean, and its bytes in the text.
    Unquoted(Value, Range<usize>),
    List(Vec<Self>),
    Map(BTreeMap<String, Self>),
}

impl Node {
    /// `text` must be the one that was parsed.
    pub(super) fn into_value(
        self,
        key: Option<&str>,
        text: &str,
        read: &impl Fn(Unquoted<'_>) -> Value,
    ) -> Value {
        match self {
            Self::Plain(value) => value,
            Self::Unquoted(value, bytes) => read(Unquoted { key, written: &text[bytes], value }),
            Self::List(items) => {
                items.into_iter().map(|it| it.into_value(None, text, read)).collect()
            }
            Self::Map(entries) => {
                let entry = |(key, node): (String, Self)| {
                    let value = node.into_value(Some(&key), text, read);
                    (key, value)
                };
                entries.into_iter().map(entry).collect()
            }
        }
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Spanned { value: Unplaced(mut node), defined, .. } =
            Spanned::deserialize(deserializer)?;
        if let Self::Unquoted(_, bytes) = &mut node {
            let span = defined.span();
            let (start, length) = (span.byte_offset().zip(span.byte_len()))
                .ok_or_else(|| D::Error::custom("the parser has lost the place of a number"))?;
            *bytes = start as usize..(start + length) as usize;
        }
        Ok(node)
    }
}

/// A node before its place in the text is known.
struct Unplaced(Node);

impl<'de> Deserialize<'de> for Unplaced {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor).map(Self)
    }
}

struct NodeVisitor;

macro_rules! unquoted {
    ($($method:ident($type:ty)),+) => {
        $(fn $method<E: Error>(self, value: $type) -> Result<Node, E> {
            Ok(Node::Unquoted(serde_json::to_value(value).unwrap_or_default(), 0..0))
        })+
    };
}

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value without a tag")
    }

    unquoted!(
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_i128(i128),
        visit_u128(u128),
        visit_f64(f64)
    );

    fn visit_unit<E: Error>(self) -> Result<Node, E> {
        Ok(Node::Plain(Value::Null))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Plain(text.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let items = std::iter::from_fn(|| items.next_element().transpose());
        items.collect::<Result<_, _>>().map(Node::List)
    }

    /// Keys are compared as text, because `1` and `"1"` are one key in JSON.
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let mut map = BTreeMap::new();
        while let Some(key) = entries.next_key::<String>()? {
            if map.contains_key(&key) {
                return Err(A::Error::custom(format!("duplicate key {key:.KEY_CHARS_MAX$}")));
            }
            map.insert(key, entries.next_value()?);
        }
        Ok(Node::Map(map))
    }
}
