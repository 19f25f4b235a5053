//! Two passes over a YAML document. The first finds its shape and refuses duplicate keys; the
//! second reads each number as it was written and applies merge keys.

use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{holds_text, typed};

/// The expected type of each value in a document.
pub(super) enum Shape {
    Number,
    Boolean,
    Other,
    /// The items of a list, or the values of a map.
    Nested(Vec<Self>),
}

impl Shape {
    fn children(&self) -> &[Self] {
        if let Self::Nested(children) = self { children } else { &[] }
    }
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Shapes)
    }
}

struct Shapes;

macro_rules! scalars {
    ($($method:ident($($type:ty)?) => $shape:ident),+) => {
        $(fn $method<E: Error>(self $(, _: $type)?) -> Result<Shape, E> {
            Ok(Shape::$shape)
        })+
    };
}

impl<'de> Visitor<'de> for Shapes {
    type Value = Shape;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value without a tag")
    }

    scalars!(
        visit_unit() => Other, visit_none() => Other, visit_str(&str) => Other, visit_bool(bool) => Boolean, visit_f64(f64) => Number,
        visit_i64(i64) => Number, visit_u64(u64) => Number, visit_i128(i128) => Number, visit_u128(u128) => Number
    );

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Shape, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Shape::Nested)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Shape, A::Error> {
        let (mut keys, mut values) = (std::collections::HashSet::new(), Vec::new());
        while let Some(key) = entries.next_key::<String>()? {
            if let Some(key) = keys.replace(key) {
                return Err(A::Error::custom(format!(
                    "duplicate key {}",
                    key.chars().take(64).collect::<String>()
                )));
            }
            values.push(entries.next_value()?);
        }
        Ok(Shape::Nested(values))
    }
}

/// Reads a value whose shape the first pass has found.
#[derive(Clone, Copy)]
pub(super) struct Spelled<'a> {
    pub(super) shape: &'a Shape,
    /// Whether its key holds text, so that digits are not a number.
    pub(super) is_text: bool,
}

impl<'de> DeserializeSeed<'de> for Spelled<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.shape {
            Shape::Number | Shape::Boolean if self.is_text => {
                String::deserialize(deserializer).map(Value::from)
            }
            Shape::Number => String::deserialize(deserializer).map(|written| typed(&written)),
            Shape::Nested(_) => deserializer.deserialize_any(self),
            Shape::Boolean | Shape::Other => Value::deserialize(deserializer),
        }
    }
}

impl<'de> Visitor<'de> for Spelled<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        for shape in self.shape.children() {
            values.extend(items.next_element_seed(Self { shape, is_text: false })?);
        }
        Ok(values.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let (mut object, mut merged) = (Map::new(), Vec::new());
        for shape in self.shape.children() {
            let Some(key) = entries.next_key::<String>()? else { break };
            match entries.next_value_seed(Self { shape, is_text: holds_text(&key) })? {
                Value::Array(sources) if key == "<<" => merged = sources,
                source if key == "<<" => merged = vec![source],
                value => drop(object.insert(key, value)),
            }
        }
        for source in merged {
            let Value::Object(source) = source else {
                return Err(A::Error::custom("the merge key << takes a map or a list of maps"));
            };
            for (key, value) in source {
                object.entry(key).or_insert(value);
            }
        }
        Ok(object.into())
    }
}

/// A boolean field, which kubectl also takes as `yes`, `no`, `on` or `off`.
pub(crate) fn boolean(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| match value.as_str()?.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    })
}
