//! The VLANs of a switch port, in Ironic's two notations.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::IntoStaticStr;

use crate::model::Invalid;
use crate::model::json::JsonMap;
use crate::network::port::PortSpec;

/// The key of a port's `extra` that holds the tenant's VLANs.
pub const SWITCHPORT: &str = "switchport";

const VLANS: RangeInclusive<u16> = 1..=4094;

/// Ironic's limit.
const ALLOWED_VLANS_MAX: usize = 100;

/// An invalid setting of a switch port. The text follows its value.
#[derive(Debug, thiserror::Error)]
enum SwitchportError {
    #[error("must be an object with mode and native_vlan")]
    NotAnObject,
    #[error("has `{key}`, which is not applied to the switch; give only {known}")]
    UnknownKey { key: String, known: String },
    #[error("needs the mode access, trunk or hybrid")]
    Mode,
    #[error("needs a native_vlan from 1 to 4094")]
    NativeVlan,
    #[error("needs allowed_vlans as a list of at most 100 VLANs from 1 to 4094")]
    AllowedVlans,
    #[error("has allowed_vlans, which need the mode trunk")]
    AccessWithVlans,
    #[error("needs allowed_vlans, or the mode access")]
    TrunkWithoutVlans,
}

/// The mode of a switch port. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Mode {
    /// One untagged VLAN.
    Access,
    /// An untagged VLAN and tagged ones.
    Trunk,
    /// As `Trunk`, on switches that distinguish the two.
    Hybrid,
}

/// The setting of a switch port. It serializes as Ironic's `extra.switchport`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Switchport {
    /// The mode.
    pub mode: Mode,
    /// The untagged VLAN.
    pub native_vlan: u16,
    /// The tagged VLANs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub allowed_vlans: BTreeSet<u16>,
}

impl Switchport {
    /// An access port.
    #[must_use]
    pub const fn access(vlan: u16) -> Self {
        Self { mode: Mode::Access, native_vlan: vlan, allowed_vlans: BTreeSet::new() }
    }

    /// The tenant's setting of a port, if it has one.
    ///
    /// # Errors
    /// [`Invalid`] if `extra.switchport` is malformed.
    pub fn of(port: &PortSpec) -> Result<Option<Self>, Invalid> {
        let Some(given) = port.extra.get(SWITCHPORT) else { return Ok(None) };
        let parsed = match given.as_object() {
            Some(fields) if fields.is_empty() => return Ok(None),
            Some(fields) => Self::from_fields(fields),
            None => Err(SwitchportError::NotAnObject),
        };
        parsed.map(Some).map_err(|reason| {
            Invalid::new("extra.switchport", &given.to_string(), reason.to_string())
        })
    }

    /// All VLANs that the port carries.
    pub fn vlans(&self) -> impl Iterator<Item = u16> {
        std::iter::once(self.native_vlan).chain(self.allowed_vlans.iter().copied())
    }

    fn from_fields(fields: &JsonMap) -> Result<Self, SwitchportError> {
        let known = ["mode", "native_vlan", "allowed_vlans"];
        if let Some(key) = fields.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(SwitchportError::UnknownKey {
                key: key.to_string(),
                known: known.join(", "),
            });
        }
        let mode = fields.get("mode").and_then(|it| Mode::deserialize(it).ok());
        let mode = mode.ok_or(SwitchportError::Mode)?;
        let vlan = |value: &Value| u16::deserialize(value).ok().filter(|it| VLANS.contains(it));
        let native_vlan = fields.get("native_vlan").and_then(vlan);
        let native_vlan = native_vlan.ok_or(SwitchportError::NativeVlan)?;
        let allowed_vlans = match fields.get("allowed_vlans") {
            None | Some(Value::Null) => Some(BTreeSet::new()),
            Some(list) => list.as_array().and_then(|list| list.iter().map(vlan).collect()),
        };
        let allowed_vlans = allowed_vlans
            .filter(|it| it.len() <= ALLOWED_VLANS_MAX)
            .ok_or(SwitchportError::AllowedVlans)?;
        match (mode == Mode::Access, allowed_vlans.is_empty()) {
            (true, false) => Err(SwitchportError::AccessWithVlans),
            (false, true) => Err(SwitchportError::TrunkWithoutVlans),
            _ => Ok(Self { mode, native_vlan, allowed_vlans }),
        }
    }
}

/// Parses a list such as `200,210-215`.
pub(crate) fn parse_vlans(text: &str) -> Option<BTreeSet<u16>> {
    let vlan = |text: &str| text.trim().parse().ok().filter(|it| VLANS.contains(it));
    let mut vlans = BTreeSet::new();
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range = vlan(first)?..=vlan(last)?;
        if range.is_empty() {
            return None;
        }
        vlans.extend(range);
    }
    Some(vlans)
}

impl FromStr for Switchport {
    type Err = Invalid;

    /// Parses `MODE/native_vlan=N[/allowed_vlans=LIST]`.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let invalid = |reason: &str| {
            let reason = format!("{reason}; an example is access/native_vlan=10");
            Invalid::new(SWITCHPORT, text, reason)
        };
        let mut parts = text.split('/').map(str::trim);
        let mut fields = JsonMap::from_iter([("mode".to_owned(), parts.next().into())]);
        for part in parts {
            let (key, value) = part.split_once('=').ok_or_else(|| invalid("lacks a `=`"))?;
            let value = match key.trim() {
                "allowed_vlans" => parse_vlans(value).map(Value::from_iter),
                _ => value.trim().parse::<u64>().ok().map(Value::from),
            };
            if fields.insert(key.trim().to_owned(), value.unwrap_or_else(|| false.into())).is_some()
            {
                return Err(invalid("has a key twice"));
            }
        }
        Self::from_fields(&fields).map_err(|reason| invalid(&reason.to_string()))
    }
}

impl fmt::Display for Switchport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/native_vlan={}", self.mode.into_str(), self.native_vlan)?;
        if self.allowed_vlans.is_empty() {
            return Ok(());
        }
        let vlans: Vec<_> = self.allowed_vlans.iter().map(u16::to_string).collect();
        write!(f, "/allowed_vlans={}", vlans.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_ironics_notation() {
        let trunk: Switchport = " trunk / native_vlan = 5/allowed_vlans=9, 7-8".parse().unwrap();
        assert_eq!(trunk.to_string(), "trunk/native_vlan=5/allowed_vlans=7,8,9");
        assert_eq!("access/native_vlan=4094".parse(), Ok(Switchport::access(4094)));
    }

    #[test]
    fn parse_error_gives_reason() {
        for (text, reason) in [
            ("10", "needs the mode"),
            ("access", "needs a native_vlan"),
            ("access/10", "lacks a `=`"),
            ("access/native_vlan=0", "needs a native_vlan"),
            ("access/native_vlan=4095", "needs a native_vlan"),
            ("access/native_vlan=1/native_vlan=2", "twice"),
            ("access/native_vlan=1/allowed_vlans=2", "need the mode trunk"),
            ("access/native_vlan=1/mtu=9000", "has `mtu`"),
            ("trunk/native_vlan=1", "needs allowed_vlans"),
            ("trunk/native_vlan=1/allowed_vlans=9-2", "as a list"),
            ("trunk/native_vlan=1/allowed_vlans=2-4094", "at most 100"),
        ] {
            let invalid = text.parse::<Switchport>().unwrap_err();
            assert!(invalid.reason.contains(reason), "{text}: {invalid}");
        }
    }
}
