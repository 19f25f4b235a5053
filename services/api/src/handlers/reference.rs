//! References to nodes in requests.

use std::fmt;
use std::str::FromStr;

use bessemer_domain::model::ids::{NodeId, NodeName};
use bessemer_domain::node::Node;
use bessemer_domain::{Invalid, RequestError, State};

/// A node's immutable id, or its current name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NodeReference {
    Id(NodeId),
    Name(NodeName),
}

impl FromStr for NodeReference {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() {
            return Err(Invalid::new("node", text, "is required: the UUID or name of a node"));
        }
        if let Ok(id) = text.parse() {
            return Ok(Self::Id(id));
        }
        NodeName::try_new(text)
            .map(Self::Name)
            .map_err(|invalid| Invalid { field: "node".to_owned(), ..invalid })
    }
}

impl fmt::Display for NodeReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl NodeReference {
    pub(crate) fn find<'a>(&self, state: &'a State) -> Result<&'a Node, RequestError> {
        match self {
            Self::Id(id) => {
                state.node(*id).ok_or_else(|| RequestError::not_found("node", &id.to_string()))
            }
            Self::Name(name) => state
                .node_by_name(name)
                .ok_or_else(|| RequestError::not_found("node", name.as_str())),
        }
    }

    /// For a caller with a project, any other project's node is missing in the same words.
    pub(crate) fn find_for<'a>(
        &self,
        project: Option<&str>,
        state: &'a State,
    ) -> Result<&'a Node, RequestError> {
        let found = self.find(state).ok().filter(|node| super::project::is_seen(project, node));
        found.ok_or_else(|| RequestError::not_found("node", &self.to_string()))
    }

    /// The id, which needs no state when it was given.
    pub(crate) fn id(&self, state: &State) -> Result<NodeId, RequestError> {
        match self {
            Self::Id(id) => Ok(*id),
            Self::Name(_) => Ok(self.find(state)?.id),
        }
    }
}

/// The id for a new resource: as given, or a generated UUID that sorts by time.
pub(crate) fn new_id(given: &str) -> Result<uuid::Uuid, Invalid> {
    if given.is_empty() {
        return Ok(uuid::Uuid::now_v7());
    }
    given.parse().map_err(|_| Invalid::new("id", given, "is not a UUID"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_ids_from_names() {
        let id = "0192f1a6-0000-7000-8000-000000000001";
        assert_eq!(id.parse(), Ok(NodeReference::Id(id.parse().unwrap())));
        let name = NodeReference::Name(NodeName::try_new("rack-1.node_2").unwrap());
        assert_eq!("rack-1.node_2".parse(), Ok(name));
        for wrong in ["", "a b", "é"] {
            assert_eq!(wrong.parse::<NodeReference>().unwrap_err().field, "node");
        }
    }
}
