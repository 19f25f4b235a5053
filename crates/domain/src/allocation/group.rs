//! Groups of allocations, which are created together or not at all, and their expiry.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AddressRange, AllocationSpec};
use crate::model::ids::{AllocationId, NodeName};
use crate::model::{Invalid, JsonMap, Timestamp};
use crate::selector::{Field, NodeKey, Selector};

/// The maximum number of allocations that one command creates, renews or deletes.
pub const GROUP_SIZE_MAX: usize = 1000;

const TTL_SECONDS_MAX: u32 = 366 * 86_400;

/// Each allocation of a group stores a copy of the request.
const GROUP_BYTES_MAX: usize = 2 << 20;

/// A request for several nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRequest {
    /// An id for each node that is wanted.
    pub allocations: Vec<AllocationId>,
    /// The requirements of each allocation. Its name is the group's.
    pub spec: AllocationSpec,
    /// Whether the allocations are named `NAME-1`, `NAME-2` and so on. Required for several.
    pub is_numbered: bool,
    /// Further requirements.
    pub placement: Placement,
    /// The time after which the allocations expire, unless they are renewed or deployed.
    pub ttl_seconds: Option<u32>,
    /// The range from which each member gets an address.
    #[serde(default)]
    pub addresses: Option<AddressRange>,
}

/// The requirements on a group's nodes, beyond those of Ironic's allocations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Each node must match.
    pub selector: Selector,
    /// All nodes must have the same value for this key.
    pub same: Option<NodeKey>,
    /// The nodes are distributed evenly over the values of this key.
    pub spread: Option<NodeKey>,
    /// The most nodes with one value of `spread`. By default, an equal share.
    pub max_per_value: Option<u32>,
}

/// The group of an allocation, and the request that created it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Membership {
    /// The request's name, or else the id of its first allocation.
    pub group: String,
    /// The allocation's place in the group, from 1.
    pub number: usize,
    /// The number of allocations that the group has had, with those of this request.
    pub size: usize,
    /// The request's selector.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// The key for which all nodes had the same value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub same: String,
    /// The key over which the nodes were spread.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub spread: String,
    /// The most nodes with one value of `spread`, if the request has named that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_value: Option<u32>,
    /// The group's addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<AddressRange>,
    /// This member's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
}

/// What a deployment gets from its node's place in a group. Its request takes precedence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Member {
    /// It stays the system's allocation after it has moved to a spare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allocation: Option<AllocationId>,
    /// The allocation's name.
    pub host_name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// `network_data.json` with that address, for the ports that the node had at the order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_data: Option<JsonMap>,
}

impl Membership {
    /// The conditions that the group was created with.
    pub(crate) fn placement(&self) -> Result<Placement, Invalid> {
        let key = |text: &str| (!text.is_empty()).then(|| text.parse()).transpose();
        Ok(Placement {
            selector: if self.selector.is_empty() {
                Selector::default()
            } else {
                self.selector.parse()?
            },
            same: key(&self.same)?,
            spread: key(&self.spread)?,
            max_per_value: self.max_per_value,
        })
    }
}

/// The time at which an allocation ends, unless it is renewed or its node is deployed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Expiry {
    /// The deadline.
    pub at: Timestamp,
    /// The period that a renewal grants by default.
    pub ttl_seconds: u32,
}

impl Expiry {
    pub(crate) fn after(now: Timestamp, ttl_seconds: u32) -> Result<Self, Invalid> {
        if !(1..=TTL_SECONDS_MAX).contains(&ttl_seconds) {
            let reason = "must be between one second and 366 days";
            return Err(Invalid::new("ttl_seconds", &ttl_seconds.to_string(), reason));
        }
        Ok(Self { at: now + Duration::from_secs(ttl_seconds.into()), ttl_seconds })
    }

    /// The period that a renewal grants by default.
    #[must_use]
    pub fn ttl(self) -> Duration {
        Duration::from_secs(self.ttl_seconds.into())
    }
}

impl GroupRequest {
    /// Validates the number of nodes that a request asks for.
    ///
    /// # Errors
    /// If it is out of range.
    pub fn check_count(count: usize) -> Result<(), Invalid> {
        if (1..=GROUP_SIZE_MAX).contains(&count) {
            return Ok(());
        }
        let reason = format!("must be between 1 and {GROUP_SIZE_MAX}");
        Err(Invalid::new("count", &count.to_string(), reason))
    }

    /// Validates the fields that do not depend on the state.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let count = self.allocations.len();
        Self::check_count(count)?;
        let selector = &self.placement.selector;
        if self.spec.resource_class.is_empty() && selector.requirements.is_empty() {
            let reason = "is required, unless the request has a selector";
            return Err(Invalid::new("spec.resource_class", "", reason));
        }
        self.spec.check_candidates()?;
        let copied = serde_json::json!([self.spec.extra, self.spec.traits, selector]);
        if copied.to_string().len() * count > GROUP_BYTES_MAX {
            let reason = "would store over 2 MiB of `extra`, traits and selectors; shorten those";
            return Err(Invalid::new("count", &count.to_string(), reason));
        }
        self.placement.check()
    }

    /// The name of the allocation with this number.
    pub(crate) fn name(&self, number: usize) -> Result<Option<NodeName>, Invalid> {
        match &self.spec.name {
            Some(name) if self.is_numbered || self.allocations.len() > 1 => {
                NodeName::try_new(&format!("{name}-{number}")).map(Some)
            }
            name => Ok(name.clone()),
        }
    }

    /// The membership of its allocations, without their numbers and addresses.
    pub(crate) fn membership(&self) -> Membership {
        let text = |key: &Option<NodeKey>| key.as_ref().map(ToString::to_string);
        let first = || self.allocations.first().map(ToString::to_string);
        let name = self.spec.name.as_ref().map(ToString::to_string);
        Membership {
            group: name.or_else(first).unwrap_or_default(),
            number: 0,
            size: self.allocations.len(),
            selector: self.placement.selector.to_string(),
            same: text(&self.placement.same).unwrap_or_default(),
            spread: text(&self.placement.spread).unwrap_or_default(),
            max_per_value: self.placement.max_per_value,
            addresses: self.addresses.clone(),
            address: None,
        }
    }
}

impl Placement {
    fn check(&self) -> Result<(), Invalid> {
        for (field, key) in [("same", &self.same), ("spread", &self.spread)] {
            if let Some(NodeKey::Field(several @ (Field::Trait | Field::Alert))) = key {
                let reason = "has several values on a node; use a key such as `extra.rack`";
                return Err(Invalid::new(field, several.into_str(), reason));
            }
        }
        match (&self.spread, self.max_per_value) {
            (Some(key), _) if self.same == self.spread => {
                Err(Invalid::new("spread", &key.to_string(), "is also the key of `same`"))
            }
            (_, Some(0)) => Err(Invalid::new("max_per_value", "0", "must be at least 1")),
            (None, Some(limit)) => {
                Err(Invalid::new("max_per_value", &limit.to_string(), "needs `spread`"))
            }
            _ => Ok(()),
        }
    }
}
