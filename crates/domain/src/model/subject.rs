//! Event subjects and their text form, `KIND/ID`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use strum::IntoStaticStr;
use uuid::Uuid;

use crate::model::Invalid;
use crate::model::ids::{
    AllocationId, ChassisId, ConductorId, InspectionRuleId, NodeId, PortId, PortgroupId, RolloutId,
    TemplateId, VolumeConnectorId, VolumeTargetId,
};

/// The resource that an event is about. Each subject has its own sequence of events.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Subject {
    /// The cluster itself.
    Cluster,
    /// A machine.
    Node(NodeId),
    /// A network interface.
    Port(PortId),
    /// A port group.
    Portgroup(PortgroupId),
    /// A conductor.
    Conductor(ConductorId),
    /// A volume target of a node.
    VolumeTarget(VolumeTargetId),
    /// A volume connector of a node.
    VolumeConnector(VolumeConnectorId),
    /// A chassis.
    Chassis(ChassisId),
    /// An allocation.
    Allocation(AllocationId),
    /// A deploy template or a runbook.
    Template(TemplateId),
    /// An inspection rule.
    InspectionRule(InspectionRuleId),
    /// A rollout.
    Rollout(RolloutId),
}

impl Subject {
    /// The subject's UUID, if it has one.
    #[must_use]
    pub fn uuid(&self) -> Option<Uuid> {
        match self {
            Self::Cluster | Self::Conductor(_) => None,
            Self::Node(id) => Some(id.as_uuid()),
            Self::Port(id) => Some(id.as_uuid()),
            Self::Portgroup(id) => Some(id.as_uuid()),
            Self::VolumeTarget(id) => Some(id.as_uuid()),
            Self::VolumeConnector(id) => Some(id.as_uuid()),
            Self::Chassis(id) => Some(id.as_uuid()),
            Self::Allocation(id) => Some(id.as_uuid()),
            Self::Template(id) => Some(id.as_uuid()),
            Self::InspectionRule(id) => Some(id.as_uuid()),
            Self::Rollout(id) => Some(id.as_uuid()),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.into_str())?;
        if let Self::Conductor(id) = self {
            return write!(f, "/{id}");
        }
        let Some(id) = self.uuid() else { return Ok(()) };
        f.write_str("/")?;
        f.write_str(id.hyphenated().encode_lower(&mut Uuid::encode_buffer()))
    }
}

impl FromStr for Subject {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text.split_once('/') {
            None if text == "cluster" => Ok(Self::Cluster),
            Some(("node", id)) => Ok(Self::Node(id.parse()?)),
            Some(("port", id)) => Ok(Self::Port(id.parse()?)),
            Some(("portgroup", id)) => Ok(Self::Portgroup(id.parse()?)),
            Some(("volume_target", id)) => Ok(Self::VolumeTarget(id.parse()?)),
            Some(("volume_connector", id)) => Ok(Self::VolumeConnector(id.parse()?)),
            Some(("chassis", id)) => Ok(Self::Chassis(id.parse()?)),
            Some(("allocation", id)) => Ok(Self::Allocation(id.parse()?)),
            Some(("template", id)) => Ok(Self::Template(id.parse()?)),
            Some(("inspection_rule", id)) => Ok(Self::InspectionRule(id.parse()?)),
            Some(("rollout", id)) => Ok(Self::Rollout(id.parse()?)),
            Some(("conductor", id)) => Ok(Self::Conductor(ConductorId::try_new(id)?)),
            Some(_) | None => Err(Invalid::new("subject", text, "is not of the form KIND/ID")),
        }
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
