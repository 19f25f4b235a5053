//! Conductors: the processes that work on machines.
//!
//! A conductor registers with its group and hardware types. A hash ring gives each node to one online
//! conductor, which claims it under a new epoch. A conductor keeps only its share of the state: the
//! subjects that its own nodes need.

pub(crate) mod decide;
mod fold;
pub mod queries;
pub mod ring;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::Timestamp;
use crate::model::ids::{ConductorId, Incarnation};

/// The data that a conductor registers when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Registration {
    /// Identifies this run of the conductor process.
    pub incarnation: Incarnation,
    /// The conductor manages only nodes of this group. Empty means the default group.
    pub conductor_group: String,
    /// The hardware types that it supports.
    pub hardware_types: BTreeSet<String>,
    /// gRPC address at which agents open their session.
    pub address: String,
    /// The site settings that its own file has, and that apply to it unless a command sets them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
}

/// A conductor that has registered at least once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conductor {
    /// The conductor's name.
    pub id: ConductorId,
    /// The number of events of this conductor.
    pub version: u64,
    /// The latest registration.
    pub registration: Registration,
    /// Whether it holds a lease. Only online conductors are on the hash ring.
    pub online: bool,
    /// The time at which it went online or offline.
    pub since: Timestamp,
    /// Whether it hands over its nodes and receives no new ones. This persists across restarts
    /// until an operator ends it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// The base URL at which it accepts boot reports, if it has announced one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_url: Option<String>,
    /// The servers to which it has announced that it publishes events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publishes_to: Option<PublishTarget>,
}

impl Conductor {
    /// Whether nodes may be assigned to it.
    #[must_use]
    pub const fn takes_nodes(&self) -> bool {
        self.online && !self.draining
    }

    /// Whether it belongs to this conductor group and supports this hardware type.
    #[must_use]
    pub fn drives(&self, group: &str, hardware_type: &str) -> bool {
        self.registration.conductor_group == group
            && self.registration.hardware_types.contains(hardware_type)
    }
}

/// The NATS servers that a conductor publishes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PublishTarget {
    /// The servers in `[nats]` of the conductor's configuration file.
    File,
    /// The site's servers.
    Site,
}
