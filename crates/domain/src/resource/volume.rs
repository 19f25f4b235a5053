//! Network storage: a machine's volume connectors (initiators) and volume targets.

use std::iter::once;

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, VolumeConnectorId, VolumeTargetId};
use crate::model::json::JsonMap;
use crate::resource::{Resource, Spec};

/// The client-defined fields of a volume connector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VolumeConnectorSpec {
    /// The node that the connector belongs to.
    pub node: NodeId,
    /// The type of identifier, such as `iqn` or `wwpn`.
    pub connector_type: String,
    /// The connector's identifier in the storage system, unique among connectors of its type.
    pub connector_id: String,
    /// Arbitrary client metadata.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

impl Spec for VolumeConnectorSpec {
    type Id = VolumeConnectorId;
    /// Type and identifier.
    type Key = (String, String);
    const KIND: &'static str = "volume connector";

    fn keys(&self) -> impl Iterator<Item = Self::Key> {
        once((self.connector_type.clone(), self.connector_id.clone()))
    }

    fn told((_, id): &Self::Key) -> (&'static str, String) {
        ("connector_id", id.clone())
    }

    fn node(&self) -> Option<NodeId> {
        Some(self.node)
    }
}

/// A volume connector.
pub type VolumeConnector = Resource<VolumeConnectorSpec>;

/// The client-defined fields of a volume target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VolumeTargetSpec {
    /// The node that uses the volume.
    pub node: NodeId,
    /// The protocol, such as `iscsi` or `fibre_channel`.
    pub volume_type: String,
    /// The index among the node's volumes. The machine boots from index 0.
    pub boot_index: u32,
    /// The volume's identifier in the storage system.
    pub volume_id: String,
    /// The connection parameters, including secrets.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub properties: JsonMap,
    /// Arbitrary client metadata.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

impl Spec for VolumeTargetSpec {
    type Id = VolumeTargetId;
    /// Node and boot index.
    type Key = (NodeId, u32);
    const KIND: &'static str = "volume target";

    fn keys(&self) -> impl Iterator<Item = Self::Key> {
        once((self.node, self.boot_index))
    }

    fn told((_, boot_index): &Self::Key) -> (&'static str, String) {
        ("boot_index", boot_index.to_string())
    }

    fn node(&self) -> Option<NodeId> {
        Some(self.node)
    }
}

/// A volume target.
pub type VolumeTarget = Resource<VolumeTargetSpec>;
