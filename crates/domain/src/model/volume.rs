//! Volumes that machines have over a network: by which connectors they reach them, and which ones they are.

use std::iter::once;

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, VolumeConnectorId, VolumeTargetId};
use crate::model::node::JsonMap;
use crate::model::resource::{Resource, Spec};

/// What the caller says of a volume connector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VolumeConnectorSpec {
    /// The machine that it is in.
    pub node: NodeId,
    /// What kind of identifier it has, such as `iqn` or `wwpn`.
    pub connector_type: String,
    /// By which storage knows it; unique among connectors of its type.
    pub connector_id: String,
    /// Free for the caller.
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

/// What the caller says of a volume target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VolumeTargetSpec {
    /// The machine that has it.
    pub node: NodeId,
    /// How it is reached, such as `iscsi` or `fibre_channel`.
    pub volume_type: String,
    /// Its place among the node's; 0 is what the machine boots from.
    pub boot_index: u32,
    /// By which storage knows the volume.
    pub volume_id: String,
    /// What it takes to reach it, secrets among them.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub properties: JsonMap,
    /// Free for the caller.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

impl Spec for VolumeTargetSpec {
    type Id = VolumeTargetId;
    /// Node and place.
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
