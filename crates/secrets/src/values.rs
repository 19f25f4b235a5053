//! Reads a node's free-form values, whether they are stored sealed or not.

use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;

use crate::seal::opened_value;
use crate::{KeyRing, NotOpened};

/// A field of a node in which values may be sealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// `driver_info`.
    DriverInfo,
    /// `instance_info`.
    InstanceInfo,
}

/// The entries whose keys are `wanted`, as they were given. A value that is no secret can still be
/// sealed, or contain a sealed one. No other entry is decrypted.
///
/// # Errors
/// [`NotOpened`] naming the value.
pub fn node_values(
    keys: Option<&KeyRing>,
    node: &Node,
    section: Section,
    wanted: impl Fn(&str) -> bool,
) -> Result<JsonMap, NotOpened> {
    let (path, stored) = match section {
        Section::DriverInfo => ("driver_info", &node.spec.driver_info),
        Section::InstanceInfo => ("instance_info", &node.spec.instance_info),
    };
    stored
        .iter()
        .filter(|(key, _)| wanted(key))
        .map(|(key, value)| Ok((key.clone(), opened_value(keys, node.id, path, key, value)?)))
        .collect()
}
