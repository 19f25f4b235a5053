//! Query string parsing.

use std::collections::BTreeMap;

use super::fault::Fault;

/// A request's parameters. Each is taken once, and any that remain are rejected as unknown.
#[derive(Debug)]
pub(super) struct Query(BTreeMap<String, String>);

impl Query {
    /// If a parameter is repeated, the last value wins.
    pub(super) fn new(pairs: Vec<(String, String)>) -> Self {
        Self(pairs.into_iter().collect())
    }

    /// The text of a parameter, which is left for [`Self::take`].
    pub(super) fn peek(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The text of a parameter.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// A parameter that is a number.
    pub(super) fn take_number(&mut self, name: &str) -> Result<Option<usize>, Fault> {
        let number = |text: String| {
            let wrong = || Fault::bad_request(format!("{name} `{text}` is not a number"));
            text.parse().map_err(|_| wrong())
        };
        self.take(name).map(number).transpose()
    }

    /// A boolean parameter, in any spelling that Ironic accepts.
    pub(super) fn take_flag(&mut self, name: &str) -> Result<Option<bool>, Fault> {
        self.take(name).map(|text| flag(name, &text)).transpose()
    }

    /// Rejects the parameters that were not taken.
    pub(super) fn finish(self) -> Result<(), Fault> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(name) => Err(Fault::bad_request(format!("parameter `{name}` is not known here"))),
        }
    }
}

/// Parses a boolean as oslo does.
pub(super) fn flag(name: &str, text: &str) -> Result<bool, Fault> {
    Ok(crate::handlers::instance_info::values::flag(name, text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_unknown_parameter_by_name() {
        let pairs = [("limit", "5"), ("detail", "Yes"), ("colour", "red")];
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut query = Query::new(pairs.to_vec());
        assert_eq!(query.take_number("limit"), Ok(Some(5)));
        assert_eq!(query.take_number("limit"), Ok(None));
        assert_eq!(query.take_flag("detail"), Ok(Some(true)));
        assert!(query.finish().unwrap_err().message().contains("`colour`"));
        flag("detail", "perhaps").unwrap_err();
    }
}
