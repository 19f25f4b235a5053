//! The keys by which nodes are selected and grouped.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::firmware::baseline::Drift;
use crate::fitness::Availability;
use crate::identity::MachineHealth;
use crate::model::Invalid;
use crate::model::ids::{ChassisId, NodeId};
use crate::node::{Fault, ProvisionState, Trait};

const EXTRA: &str = "extra.";

/// A key of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum NodeKey {
    /// A field that every node has, though it may be empty.
    Field(Field),
    /// A key of `extra`. Dots also lead into nested objects.
    Extra(String),
}

/// A field of a node that selectors can test.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Field {
    /// `state`.
    State,
    /// `name`.
    Name,
    /// `driver`.
    Driver,
    /// `resource_class`.
    ResourceClass,
    /// `trait`.
    Trait,
    /// `conductor_group`.
    ConductorGroup,
    /// `conductor`.
    Conductor,
    /// `owner`.
    Owner,
    /// `lessee`.
    Lessee,
    /// `shard`.
    Shard,
    /// `parent_node`.
    ParentNode,
    /// `chassis`.
    Chassis,
    /// `fault`.
    Fault,
    /// `health`.
    Health,
    /// `maintenance`.
    Maintenance,
    /// `protected`.
    Protected,
    /// `retired`.
    Retired,
    /// `allocated`.
    Allocated,
    /// `failed`.
    Failed,
    /// `observe_only`.
    ObserveOnly,
    /// `drift`.
    Drift,
    /// `alert`.
    Alert,
    /// `availability`.
    Availability,
    /// `tenant`.
    Tenant,
    /// `gpus`.
    Gpus,
    /// `allocation`.
    Allocation,
    /// `group`.
    Group,
}

impl Field {
    pub(super) const fn is_boolean(self) -> bool {
        matches!(
            self,
            Self::Maintenance
                | Self::Protected
                | Self::Retired
                | Self::Allocated
                | Self::Failed
                | Self::ObserveOnly
        )
    }

    /// The value as nodes have it.
    ///
    /// # Errors
    /// If no node can have it. A negated requirement with such a value would match every node.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other fields hold any text")]
    pub fn normalize(self, value: &str) -> Result<String, Invalid> {
        let one_of = |allowed: &[&str]| {
            let found = allowed.iter().find(|it| it.eq_ignore_ascii_case(value));
            let reason = || format!("must be {}", allowed.join(" or "));
            found.map(ToString::to_string).ok_or_else(|| Invalid::new("", value, reason()))
        };
        let normalized = match self {
            Self::State => value.parse().map(|it: ProvisionState| it.to_string()),
            Self::Trait => value.parse().map(|it: Trait| it.to_string()),
            Self::ParentNode => value.parse().map(|it: NodeId| it.to_string()),
            Self::Chassis => value.parse().map(|it: ChassisId| it.to_string()),
            Self::Health => {
                use MachineHealth::{Critical, Ok, Warning};
                one_of(&[Ok, Warning, Critical].map(|it| it.into_str()))
            }
            Self::Fault => {
                use Fault::{Clean, Power, RescueAbort, Service};
                one_of(&[Power, Clean, RescueAbort, Service].map(|it| it.into_str()))
            }
            Self::Availability => one_of(&Availability::ALL.map(|it| it.into_str())),
            Self::Gpus => match value.parse::<u32>() {
                Ok(count) => Ok(count.to_string()),
                Err(_) => Err(Invalid::new("", value, "must be a number, such as 8")),
            },
            Self::Drift => one_of(&Drift::ALL.map(|it| it.into_str())),
            _ if self.is_boolean() => one_of(&["true", "false"]),
            _ => Ok(value.to_owned()),
        };
        normalized.map_err(|invalid| Invalid { field: self.into_str().to_owned(), ..invalid })
    }
}

pub(super) fn is_key_character(character: char) -> bool {
    character.is_alphanumeric() || "-_./:".contains(character)
}

impl FromStr for NodeKey {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        if let Some(path) = text.strip_prefix(EXTRA) {
            if path.split('.').any(str::is_empty) || !path.chars().all(is_key_character) {
                let reason = "must be `extra.KEY`, where KEY has letters, digits and `-_./:`";
                return Err(Invalid::new("key", text, reason));
            }
            return Ok(Self::Extra(path.to_owned()));
        }
        let found = Field::VARIANTS.iter().find(|it| it.into_str() == text);
        found.map(|it| Self::Field(*it)).ok_or_else(|| {
            let names: Vec<_> = Field::VARIANTS.iter().map(|it| it.into_str()).collect();
            let reason = if text.parse::<Trait>().is_ok() {
                format!("is a trait; write `trait={text}` or `trait!={text}`")
            } else {
                format!("is not one of: {}, {EXTRA}KEY", names.join(", "))
            };
            Invalid::new("key", text, reason)
        })
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(field) => f.write_str(field.into_str()),
            Self::Extra(path) => write!(f, "{EXTRA}{path}"),
        }
    }
}
