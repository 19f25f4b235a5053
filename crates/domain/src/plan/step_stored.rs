//! The stored form of a step. Events have a move of the ports as a power-off with a reserved name.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{RequestedStep, Step};
use crate::model::json::JsonMap;
use crate::network::Network;

/// Enough for a rack whose switch takes one call of three seconds at a time.
const MOVE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The stored name of a move. No request can give it.
pub(crate) const fn move_name(network: Network) -> &'static str {
    match network {
        Network::Idle => "switch_to_idle_network",
        Network::Inspection => "switch_to_inspection_network",
        Network::Cleaning => "switch_to_cleaning_network",
        Network::Provisioning => "switch_to_provisioning_network",
        Network::Rescuing => "switch_to_rescuing_network",
        Network::Servicing => "switch_to_servicing_network",
        Network::Tenant => "switch_to_tenant_network",
    }
}

/// The priority and timeout of a move.
pub(crate) const fn move_schedule(network: Network) -> (u32, Duration) {
    let priority = match network {
        // Ironic's priority of `switch_to_tenant_network`.
        Network::Tenant => 30,
        Network::Idle => 0,
        Network::Provisioning => 100,
        Network::Inspection | Network::Cleaning | Network::Rescuing | Network::Servicing => 300,
    };
    (priority, MOVE_TIMEOUT)
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let &Self::MoveNetwork(network) = self else { return Self::serialize(self, serializer) };
        let (priority, timeout) = move_schedule(network);
        let stored = Self::PowerOff(Box::new(RequestedStep {
            step: move_name(network).to_owned(),
            args: JsonMap::new(),
            priority,
            limit_seconds: Some(timeout.as_secs()),
        }));
        Self::serialize(&stored, serializer)
    }
}

impl<'de> Deserialize<'de> for Step {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Self::deserialize(deserializer)?;
        let Self::PowerOff(step) = &stored else { return Ok(stored) };
        let network = Network::all().find(|network| move_name(*network) == step.step);
        Ok(network.map_or(stored, Self::MoveNetwork))
    }
}
