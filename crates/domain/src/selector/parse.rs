//! Parses selectors. They choose machines for destructive orders, so a likely mistake is refused,
//! and not read as a value that no node has.

use std::str::FromStr;

use super::key::is_key_character;
use super::{Field, NodeKey, Requirement, Selector};
use crate::model::Invalid;

const BYTES_MAX: usize = 16 << 10;

const FORMS: &str =
    "write KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY or !KEY, separated by commas";

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("is longer than {BYTES_MAX} bytes")]
    TooLong,
    #[error("ends too early; {FORMS}")]
    Incomplete,
    #[error("cannot be read at `{0:.20}`; {FORMS}")]
    Unexpected(String),
    #[error("has no value for `{0}`; `!{0}` selects the nodes without one")]
    NoValue(NodeKey),
    #[error("has the value `{0}`; separate requirements by commas, or put the value in quotes")]
    NeedsQuotes(String),
    #[error("has `{0}=` twice; write `{0} in (A,B)` to match either value")]
    Repeated(NodeKey),
    #[error("is invalid: {0}")]
    Invalid(#[from] Invalid),
}

impl FromStr for Selector {
    type Err = Invalid;

    /// An empty text is an error: it is usually a variable that was not set.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let parsed = Parser { rest: text }.selector();
        parsed.map_err(|error| Invalid::new("selector", text, error.to_string()))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    Exists,
    Equals,
    In,
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn selector(&mut self) -> Result<Selector, Error> {
        if self.rest.len() > BYTES_MAX {
            return Err(Error::TooLong);
        }
        let mut requirements: Vec<Requirement> = Vec::new();
        let mut equalities: Vec<usize> = Vec::new();
        loop {
            let (new, operator) = self.requirement()?;
            let is_equality = operator == Operator::Equals && !new.is_negated;
            let earlier = equalities.iter().copied().find(|at| requirements[*at].key == new.key);
            match (earlier.filter(|_| is_equality), &new.key) {
                // `state=a,state=b` has always matched either state.
                (Some(at), NodeKey::Field(Field::State)) => {
                    requirements[at].values.extend(new.values);
                }
                (None, _) | (_, NodeKey::Field(Field::Trait)) => {
                    equalities.extend(is_equality.then_some(requirements.len()));
                    requirements.push(new);
                }
                (Some(_), _) => return Err(Error::Repeated(new.key)),
            }
            if self.rest.trim().is_empty() {
                return Ok(Selector { requirements });
            }
            self.expect(",")?;
        }
    }

    fn requirement(&mut self) -> Result<(Requirement, Operator), Error> {
        let is_absent = self.accept("!");
        let key: NodeKey = match self.take_while(is_key_character) {
            "" => return Err(self.unexpected()),
            word => word.parse()?,
        };
        let operators = [
            ("==", Operator::Equals, false),
            ("=", Operator::Equals, false),
            ("!=", Operator::Equals, true),
            ("in", Operator::In, false),
            ("notin", Operator::In, true),
        ];
        let given = operators.into_iter().find(|(token, ..)| !is_absent && self.accept(token));
        let (_, operator, is_negated) = given.unwrap_or(("", Operator::Exists, is_absent));
        let mut values = match (operator, &key) {
            (Operator::Exists, NodeKey::Field(field)) if field.is_boolean() => vec!["true".into()],
            // Every node has these.
            (Operator::Exists, NodeKey::Field(Field::State | Field::Driver)) => {
                return Err(self.unexpected());
            }
            (Operator::Exists, _) => Vec::new(),
            (Operator::Equals, _) => vec![self.value(&key, ",", is_negated)?],
            (Operator::In, _) => self.list(&key, is_negated)?,
        };
        if matches!(key, NodeKey::Field(Field::Allocated | Field::Protected)) && values == ["any"] {
            values = vec!["true".into(), "false".into()];
        }
        if let NodeKey::Field(field) = key {
            values = values.iter().map(|it| field.normalize(it)).collect::<Result<_, _>>()?;
        }
        Ok((Requirement { key, values, is_negated }, operator))
    }

    fn list(&mut self, key: &NodeKey, is_negated: bool) -> Result<Vec<String>, Error> {
        self.expect("(")?;
        let mut values = vec![self.value(key, ",)", is_negated)?];
        while self.accept(",") {
            values.push(self.value(key, ",)", is_negated)?);
        }
        self.expect(")")?;
        Ok(values)
    }

    fn value(&mut self, key: &NodeKey, ends: &str, is_negated: bool) -> Result<String, Error> {
        let value = if let Some(quote) = ["\"", "'"].into_iter().find(|it| self.accept(it)) {
            self.quoted(quote)?
        } else {
            let value = self.take_while(|it| !ends.contains(it)).trim_end();
            // A mistake in a negated value would select more nodes. States are validated later.
            let has_spaces = matches!(key, NodeKey::Field(Field::State | Field::Fault));
            let is_plain = |it| is_key_character(it) || it == '@' || (has_spaces && it == ' ');
            let lacks_comma = matches!(key, NodeKey::Extra(_)) && value.contains('=');
            if lacks_comma || (is_negated && !value.chars().all(is_plain)) {
                return Err(Error::NeedsQuotes(value.to_owned()));
            }
            value.to_owned()
        };
        if value.is_empty() { Err(Error::NoValue(key.clone())) } else { Ok(value) }
    }

    /// Reads up to the closing quote. A doubled quote stands for one.
    fn quoted(&mut self, quote: &str) -> Result<String, Error> {
        let mut parts = Vec::new();
        loop {
            let (part, rest) = self.rest.split_once(quote).ok_or(Error::Incomplete)?;
            parts.push(part);
            self.rest = rest.strip_prefix(quote).unwrap_or(rest);
            if !rest.starts_with(quote) {
                return Ok(parts.join(quote));
            }
        }
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let text = self.rest.trim_start();
        self.rest = text.trim_start_matches(belongs);
        &text[..text.len() - self.rest.len()]
    }

    fn accept(&mut self, token: &str) -> bool {
        self.rest.trim_start().strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), Error> {
        if self.accept(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> Error {
        match self.rest.trim() {
            "" => Error::Incomplete,
            rest => Error::Unexpected(rest.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parse_accepts_the_forms_of_kubernetes_and_of_earlier_releases() {
        for (text, displayed) in [
            ("extra.rack=r1", "extra.rack=r1"),
            (" extra.rack == r1 , owner != ops ", "extra.rack=r1,owner!=ops"),
            (
                "extra.rack in (r1, r2),trait notin(CUSTOM_A)",
                "extra.rack in (r1,r2),trait!=CUSTOM_A",
            ),
            ("extra.example.org/zone,!lessee", "extra.example.org/zone,!lessee"),
            ("extra.row!='a, b'", "extra.row!=\"a, b\""),
            ("!maintenance,health=critical", "maintenance!=true,health=Critical"),
            ("state=active,state=deploy failed", "state in (active,\"deploy failed\")"),
            ("state in (active),state=error", "state=active,state in (error)"),
            ("trait=CUSTOM_A,trait=CUSTOM_B", "trait=CUSTOM_A,trait=CUSTOM_B"),
            ("owner=cn=ops (old)", "owner=\"cn=ops (old)\""),
            ("allocated=any", "allocated in (true,false)"),
        ] {
            assert_eq!(text.parse::<Selector>().unwrap().to_string(), displayed);
        }
    }

    #[test]
    fn parse_refuses_mistakes_and_names_the_fix() {
        for (text, expected) in [
            ("", "KEY=VALUE"),
            ("state", "KEY=VALUE"),
            ("owner=a,", "ends too early"),
            ("rack=r1", "extra.KEY"),
            ("extra.=r1", "extra.KEY"),
            ("!CUSTOM_GPU", "trait!=CUSTOM_GPU"),
            ("extra.rack!=", "no value for `extra.rack`"),
            ("extra.rack notin ()", "no value"),
            ("extra.rack notin (r1 r2)", "by commas"),
            ("extra.rack!=r1 state=active", "by commas"),
            ("extra.rack!=r*", "in quotes"),
            ("extra.rack!=\u{201c}r1\u{201d}", "in quotes"),
            ("extra.rack in (r1", "ends too early"),
            ("extra.rack not in (r1)", "at `not in"),
            ("extra.unit>3", "at `>3`"),
            ("!extra.rack=r1", "at `=r1`"),
            ("state!=activ", "state `activ`"),
            ("fault!=powerfailure", "must be power failure or"),
            ("trait!=gpu", "trait `gpu`"),
            ("retired=maybe", "must be true or false"),
            ("owner=a,owner=b", "owner in (A,B)"),
        ] {
            let error = text.parse::<Selector>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn fuzz_selector() {
        let seeds = [
            " extra.rack == r1 , owner != ops ,extra.example.org/zone,!lessee",
            "extra.rack in (r1, \"r\"\"2\"),trait notin(CUSTOM_A),extra.row!='a, b'",
            "state=active,state=deploy failed,state in (error),trait=CUSTOM_A,trait=CUSTOM_B",
            "!maintenance,health=critical,allocated=any,gpus=8,owner=cn=ops (old)",
            "fault=power failure,chassis=00000000-0000-0000-0000-00000000000a",
        ];
        let extra = serde_json::json!({"rack": ["r1", 2.0], "example": {"org/zone": true}});
        let extra = extra.as_object().unwrap();
        bessemer_fuzz::check_text(&seeds, |text| {
            let Ok(selector) = text.parse::<Selector>() else { return };
            for requirement in &selector.requirements {
                requirement.holds(extra, |_| Vec::new());
            }
            let displayed = selector.to_string();
            if displayed.len() <= BYTES_MAX {
                assert_eq!(displayed.parse::<Selector>(), Ok(selector));
            }
        });
    }

    proptest! {
        #[test]
        fn display_round_trips(
            values in prop::collection::vec("[a é,()=!'\"]{1,6}", 0..3),
            is_negated: bool,
        ) {
            let key = NodeKey::Extra("rack".to_owned());
            let selector = Selector { requirements: vec![Requirement { key, values, is_negated }] };
            prop_assert_eq!(selector.to_string().parse(), Ok(selector));
        }
    }
}
