//! The types of the settings that have more than one value or form.

use std::str::FromStr;

use crate::model::Invalid;

/// Values that are separated by commas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List<T>(pub Vec<T>);

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: FromStr> FromStr for List<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        text.split_terminator(',').map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

/// The NATS servers that receive events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NatsServers {
    /// The hosts' own.
    Hosts,
    /// Those with these URLs, separated by commas.
    External(String),
}

impl FromStr for NatsServers {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        Ok(if text == "hosts" { Self::Hosts } else { Self::External(text.to_owned()) })
    }
}
