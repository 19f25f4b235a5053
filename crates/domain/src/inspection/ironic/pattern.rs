//! Regular expressions in Python's syntax.

use regex::Regex;
use serde_json::Value;

use crate::inspection::Operator;
use crate::inspection::condition::{PatternError, pattern};

/// A pattern that compiles as it is keeps its meaning. Any other is translated first.
pub(super) fn compile(op: Operator, given: &Value) -> Result<Regex, PatternError> {
    let translated = |error| pattern(op, &translate(given.as_str().ok_or(error)?).into());
    pattern(op, given).or_else(translated)
}

/// Rewrites what Python accepts and the `regex` crate does not, where an equivalent exists.
fn translate(python: &str) -> String {
    let mut translated = String::new();
    let mut is_in_class = false;
    let mut rest = python.chars();
    while let Some(character) = rest.next() {
        match character {
            '\\' => match rest.next() {
                Some('Z') => translated.push_str("\\z"),
                Some(other) if !other.is_ascii() => translated.push(other),
                other => translated.extend(std::iter::once('\\').chain(other)),
            },
            '[' if is_in_class => translated.push_str("\\["),
            '[' | ']' => {
                is_in_class = character == '[';
                translated.push(character);
            }
            '{' if is_in_class || !starts_with_bounds(rest.as_str()) => translated.push_str("\\{"),
            '{' if rest.as_str().starts_with(',') => translated.push_str("{0"),
            _ => translated.push(character),
        }
    }
    translated
}

/// Whether the text after a brace makes it a quantifier.
fn starts_with_bounds(text: &str) -> bool {
    text.split_once('}').is_some_and(|(bounds, _)| {
        !bounds.is_empty() && bounds.replacen(',', "", 1).bytes().all(|it| it.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_pythons_meaning() {
        for (python, matching, other) in [
            (r"{inventory\[cpu\]}", "{inventory[cpu]}", "x86_64"),
            (r"{a}{2}", "{a}}", "{a}"),
            (r"a{,2}\Z", "aa", "aaa"),
            (r"a{}[[]", "a{}[", "a["),
        ] {
            let regex = compile(Operator::Matches, &python.into()).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{python}");
        }
    }
}
