//! Expands ranges of node names, such as `rack1-n[01-40]`.

use std::ops::RangeInclusive;
use std::str::FromStr;

/// Maximum number of names that one command's arguments may expand to.
pub(super) const NAMES_MAX: usize = 100_000;

/// Maximum length of a node name.
const NAME_BYTES_MAX: usize = 255;

/// A malformed range of names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RangeError {
    #[error("has a `[` without its `]`")]
    Unclosed,
    #[error("has a `]` without its `[`")]
    Unopened,
    #[error("expands to more than {NAMES_MAX} names")]
    TooMany,
    #[error("expands to names of more than {NAME_BYTES_MAX} characters")]
    TooLong,
    #[error("has the range `{part}`, which goes backwards")]
    Backwards { part: String },
    #[error("has `{text}` between brackets, which is not a number such as 01")]
    NoNumber { text: String },
}

/// One argument: `r[1-2]n[01,03-04]` stands for r1n01, r1n03, r1n04, r2n01 and so on. Numbers keep
/// the width that the first one is written with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeRange {
    /// Each pair of brackets, with the text before it.
    groups: Vec<(String, Vec<Numbers>)>,
    /// The text after the last.
    rest: String,
    /// The number of names that it expands to.
    pub(super) count: usize,
}

/// `01-40`, and its width.
type Numbers = (RangeInclusive<u32>, usize);

impl FromStr for NodeRange {
    type Err = RangeError;

    fn from_str(text: &str) -> Result<Self, RangeError> {
        let (mut groups, mut count, mut name_bytes, mut rest) = (Vec::new(), 1_usize, 0, text);
        while let Some((before, after)) = rest.split_once('[') {
            let (inside, after) = after.split_once(']').ok_or(RangeError::Unclosed)?;
            let numbers = inside.split(',').map(numbers).collect::<Result<Vec<_>, _>>()?;
            count = count.saturating_mul(
                numbers.iter().map(|(range, _)| (range.end() - range.start()) as usize + 1).sum(),
            );
            name_bytes +=
                before.len() + numbers.iter().map(|(_, width)| *width).max().unwrap_or_default();
            groups.push((before.to_owned(), numbers));
            rest = after;
        }
        if rest.contains(']') {
            return Err(RangeError::Unopened);
        }
        if count > NAMES_MAX {
            return Err(RangeError::TooMany);
        }
        if !groups.is_empty() && name_bytes + rest.len() > NAME_BYTES_MAX {
            return Err(RangeError::TooLong);
        }
        Ok(Self { groups, rest: rest.to_owned(), count })
    }
}

impl NodeRange {
    /// The argument itself, if it has no brackets.
    pub(super) fn plain(&self) -> Option<&str> {
        self.groups.is_empty().then_some(&self.rest)
    }

    /// The names, in order.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = vec![String::new()];
        for (before, numbers) in &self.groups {
            let endings = numbers.iter().flat_map(|(range, width)| {
                range.clone().map(move |number| format!("{before}{number:0width$}"))
            });
            let endings: Vec<_> = endings.collect();
            names = names
                .iter()
                .flat_map(|name| endings.iter().map(move |ending| format!("{name}{ending}")))
                .collect();
        }
        names.into_iter().map(|name| name + &self.rest).collect()
    }
}

/// One item between brackets: `01-40` or `50`.
fn numbers(part: &str) -> Result<Numbers, RangeError> {
    let (first, last) = part.split_once('-').unwrap_or((part, part));
    let (from, to) = (number(first)?, number(last)?);
    if from > to {
        return Err(RangeError::Backwards { part: part.to_string() });
    }
    Ok((from..=to, first.len()))
}

fn number(text: &str) -> Result<u32, RangeError> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let wrong = || RangeError::NoNumber { text: text.to_string() };
    if is_number { text.parse().map_err(|_| wrong()) } else { Err(wrong()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.parse::<NodeRange>().unwrap().names()
    }

    #[test]
    fn expands_bracket_ranges() {
        assert_eq!(names("n[8-11]"), ["n8", "n9", "n10", "n11"]);
        assert_eq!(
            names("rack1-n[08-10,40]"),
            ["rack1-n08", "rack1-n09", "rack1-n10", "rack1-n40"]
        );
        assert_eq!(names("r[1-2]n[01,03]-a"), ["r1n01-a", "r1n03-a", "r2n01-a", "r2n03-a"]);
        assert_eq!(names("n[099-101]"), ["n099", "n100", "n101"]);
        assert_eq!(names("n[7]"), ["n7"]);
    }

    #[test]
    fn keeps_plain_name() {
        let one: NodeRange = "0192f1a6-0000-7000-8000-000000000001".parse().unwrap();
        assert_eq!(one.names(), [one.plain().unwrap()]);
    }

    #[test]
    fn rejects_invalid_ranges() {
        let cases = [
            ("n[1-", "without its `]`"),
            ("n1]", "without its `[`"),
            ("n[]", "not a number"),
            ("n[a-b]", "`a`"),
            ("n[3-1]", "`3-1`, which goes backwards"),
            ("n[1--2]", "not a number"),
            ("n[0-100000]", "more than 100000"),
            ("n[1-999][1-999]", "more than 100000"),
            ("n[1-4294967295,1-4294967295]", "more than 100000"),
            (&format!("n[{}1-9]", "0".repeat(70_000)), "more than 255 characters"),
            ("n[99999999999]", "not a number"),
        ];
        for (text, wrong) in cases {
            let said = text.parse::<NodeRange>().unwrap_err();
            assert!(said.to_string().contains(wrong), "{text}: {said}");
        }
    }
}
