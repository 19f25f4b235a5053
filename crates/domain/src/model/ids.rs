//! Identifiers. Each kind has its own type, so that they cannot be mixed up. They are generated
//! outside the core.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::Invalid;

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident, $field:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(transparent)]
        pub struct $name(Uuid);

        impl $name {
            /// Wraps a UUID that was generated outside the core.
            #[must_use]
            pub const fn new(uuid: Uuid) -> Self {
                Self(uuid)
            }

            /// The underlying UUID.
            #[must_use]
            pub const fn as_uuid(self) -> Uuid {
                self.0
            }
        }

        impl Ord for $name {
            /// Byte order, computed without a call to `memcmp`.
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                self.0.as_u128().cmp(&other.0.as_u128())
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl From<Uuid> for $name {
            fn from(uuid: Uuid) -> Self {
                Self(uuid)
            }
        }

        impl From<$name> for Uuid {
            fn from(id: $name) -> Self {
                id.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.hyphenated().fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.hyphenated().fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = Invalid;

            fn from_str(text: &str) -> Result<Self, Invalid> {
                Uuid::parse_str(text)
                    .map(Self)
                    .map_err(|_| Invalid::new($field, text, "is not a UUID"))
            }
        }
    };
}

uuid_id!(
    /// A cluster; part of the message ids on the event stream.
    ClusterId,
    "cluster_id"
);
uuid_id!(
    /// A restore of a cluster from a backup. It distinguishes histories that diverged.
    RestorationId,
    "restoration"
);
uuid_id!(
    /// A machine.
    NodeId,
    "node_id"
);
uuid_id!(
    /// A network interface of a node.
    PortId,
    "port_id"
);
uuid_id!(
    /// A port group of a node.
    PortgroupId,
    "portgroup_id"
);
uuid_id!(
    /// A volume of a node.
    VolumeTargetId,
    "volume_target_id"
);
uuid_id!(
    /// A volume connector of a node.
    VolumeConnectorId,
    "volume_connector_id"
);
uuid_id!(
    /// A chassis.
    ChassisId,
    "chassis_id"
);
uuid_id!(
    /// An allocation.
    AllocationId,
    "allocation"
);
uuid_id!(
    /// A deploy template or a runbook.
    TemplateId,
    "template"
);
uuid_id!(
    /// An inspection rule.
    InspectionRuleId,
    "inspection_rule"
);
uuid_id!(
    /// A rollout.
    RolloutId,
    "rollout"
);
uuid_id!(
    /// A command. It is an idempotency key: retries with the same id get the same outcome.
    CommandId,
    "command_id"
);
uuid_id!(
    /// One run of a process. It distinguishes a restarted conductor from its predecessor.
    Incarnation,
    "incarnation"
);

/// The id of a plan or deployment: that of the command that created it. In a rollout, it is derived
/// from the rollout's id and the node's.
pub type PlanId = CommandId;

/// A conductor's configured name. Ironic uses the host name for this.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct ConductorId(String);

impl ConductorId {
    /// Accepts 1 to 255 characters of `A-Z a-z 0-9 . _ -`.
    ///
    /// # Errors
    /// [`Invalid`] if the name is empty, too long, or contains another character.
    pub fn try_new(name: &str) -> Result<Self, Invalid> {
        check_name("conductor_id", name, "._-")?;
        Ok(Self(name.to_owned()))
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ConductorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's name. It needs no escaping in a URL and never parses as a UUID.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct NodeName(String);

impl NodeName {
    /// Accepts 1 to 255 characters of `A-Z a-z 0-9 . _ - ~` that are not a UUID.
    ///
    /// # Errors
    /// [`Invalid`] with the rule that the name violates.
    pub fn try_new(name: &str) -> Result<Self, Invalid> {
        check_name("name", name, "._-~")?;
        if Uuid::parse_str(name).is_ok() {
            return Err(Invalid::new("name", name, "reads as a UUID; choose a name that does not"));
        }
        Ok(Self(name.to_owned()))
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for NodeName {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::try_new(text)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The maximum length of a node or conductor name, as in Ironic.
const NAME_CHARACTERS_MAX: usize = 255;

/// `marks` are the characters allowed besides letters and digits.
fn check_name(field: &'static str, name: &str, marks: &str) -> Result<(), Invalid> {
    if name.is_empty() {
        return Err(Invalid::new(field, name, "is empty"));
    }
    if name.len() > NAME_CHARACTERS_MAX {
        return Err(Invalid::new(field, name, "is longer than 255 characters"));
    }
    if !name.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it)) {
        let reason = format!("holds a character other than A-Z a-z 0-9 {marks}");
        return Err(Invalid::new(field, name, reason));
    }
    Ok(())
}
