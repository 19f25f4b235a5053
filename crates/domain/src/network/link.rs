//! The switch port at the other end of a cable: as a port names it, and as LLDP reports it.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::inspection::{Inventory, Neighbour};
use crate::model::Invalid;
use crate::model::json::JsonMap;
use crate::network::port::{MacAddress, PortSpec};
use crate::resource::Tag;

/// The longest text that LLDP can carry.
const TEXT_BYTES_MAX: usize = 255;

/// A switch port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Link {
    /// The switch's MAC address or datapath id.
    pub switch_id: String,
    /// The port's name on the switch.
    pub port_id: String,
    /// The switch's name, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub switch_info: String,
}

impl Link {
    /// The switch port that a port names, unless it is unmanaged.
    #[must_use]
    pub fn of(port: &PortSpec) -> Option<Self> {
        Self::from_keys(|key| port.local_link_connection.get(key)).filter(|_| !is_unmanaged(port))
    }

    pub(super) fn in_connection(connection: &JsonMap) -> Option<Self> {
        Self::from_keys(|key| connection.get(key))
    }

    fn from_keys<'a>(get: impl Fn(&str) -> Option<&'a Value>) -> Option<Self> {
        let text = |key| get(key).and_then(Value::as_str);
        let switch_id = text("switch_id")?;
        Some(Self {
            switch_id: switch_id
                .parse::<MacAddress>()
                .map_or_else(|_| switch_id.to_ascii_lowercase(), |it| it.to_string()),
            port_id: text("port_id")?.to_owned(),
            switch_info: text("switch_info").unwrap_or_default().to_owned(),
        })
    }

    /// Whether both name one switch port. Neutron finds a switch by its name, and sites that use
    /// names fill `switch_id` with a placeholder.
    #[must_use]
    pub fn is_same_port(&self, other: &Self) -> bool {
        let has_names = !self.switch_info.is_empty() && !other.switch_info.is_empty();
        let is_same_switch = (has_names
            && self.switch_info.eq_ignore_ascii_case(&other.switch_info))
            || (self.switch_id == other.switch_id && !(has_names && self.has_placeholder_id()));
        is_same_switch && is_same_port_name(&self.port_id, &other.port_id)
    }

    /// A name that is the same for all ports of the switch.
    #[must_use]
    pub fn switch(&self) -> String {
        let name = if self.has_placeholder_id() { &self.switch_info } else { &self.switch_id };
        name.to_ascii_lowercase()
    }

    /// The tags under which a link is indexed.
    pub(crate) fn tags(&self) -> impl Iterator<Item = Tag> + use<> {
        // Named switches with the placeholder are different switches, so their id finds none of them.
        let is_found_by_id = self.switch_info.is_empty() || !self.has_placeholder_id();
        let by_id = self.tag(if is_found_by_id { "id" } else { "placeholder" }, &self.switch_id);
        self.name_tag().into_iter().chain([by_id])
    }

    /// One of these is among the tags of every link for which [`Self::is_same_port`] holds.
    pub(crate) fn tags_of_same_port(&self) -> impl Iterator<Item = Tag> + use<> {
        let of_named =
            self.switch_info.is_empty().then(|| self.tag("placeholder", &self.switch_id));
        self.name_tag().into_iter().chain(of_named).chain([self.tag("id", &self.switch_id)])
    }

    fn name_tag(&self) -> Option<Tag> {
        (!self.switch_info.is_empty()).then(|| self.tag("name", &self.switch_info))
    }

    fn tag(&self, kind: &str, switch: &str) -> Tag {
        let (_, number) = split(&self.port_id);
        Tag::of(&(kind, switch.to_ascii_lowercase(), number.to_ascii_lowercase()))
    }

    fn has_placeholder_id(&self) -> bool {
        self.switch_id.chars().all(|it| it == '0' || it == ':')
    }

    /// Some switches announce an index as the port's id, and its name as the description.
    pub(crate) fn is_heard_as(&self, neighbour: &Neighbour) -> bool {
        let is_same_switch = self.switch_id.eq_ignore_ascii_case(&neighbour.chassis_id)
            || (!self.switch_info.is_empty()
                && self.switch_info.eq_ignore_ascii_case(&neighbour.system_name));
        let names = [&neighbour.port_id, &neighbour.port_description];
        is_same_switch && names.iter().any(|name| is_same_port_name(&self.port_id, name))
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of switch {}", self.port_id, self.switch_id)
    }
}

/// Checks that the values of a `local_link_connection` are short printable text. Switch drivers put
/// them into commands for a switch's command line.
///
/// # Errors
/// [`Invalid`] for the first value that is not.
pub fn check_link_text(connection: &JsonMap) -> Result<(), Invalid> {
    connection
        .iter()
        .try_for_each(|(key, value)| check_text(key, value.as_str().unwrap_or_default()))
}

pub(super) fn check_text(key: &str, text: &str) -> Result<(), Invalid> {
    let is_printable = |it: char| it == ' ' || it.is_ascii_graphic() || it.is_alphanumeric();
    if text.len() <= TEXT_BYTES_MAX && text.chars().all(is_printable) {
        return Ok(());
    }
    let shown: String = text.escape_debug().take(64).collect();
    let reason = format!("must be printable text of at most {TEXT_BYTES_MAX} bytes, on one line");
    Err(Invalid::new(&format!("spec.local_link_connection.{key}"), &shown, reason))
}

pub(crate) fn is_unmanaged(port: &PortSpec) -> bool {
    port.local_link_connection.get("network_type").is_some_and(|it| it == "unmanaged")
}

/// The letters of a port's name, and its number.
fn split(name: &str) -> (&[u8], &[u8]) {
    let (kind, number) = name.split_at(name.find(|it: char| it.is_ascii_digit()).unwrap_or(0));
    (kind.trim_end().as_bytes(), number.as_bytes())
}

/// Switches abbreviate the letters before a port's number: `Gi1/0/1` is `GigabitEthernet1/0/1`.
fn is_same_port_name(one: &str, other: &str) -> bool {
    let (kind, number) = split(one);
    let (other_kind, other_number) = split(other);
    let shared = kind.len().min(other_kind.len());
    number.eq_ignore_ascii_case(other_number)
        && kind[..shared].eq_ignore_ascii_case(&other_kind[..shared])
        && (shared >= 2 || kind.len() == other_kind.len())
}

pub(crate) fn neighbour_of(inventory: &Inventory, address: MacAddress) -> Option<&Neighbour> {
    let interface = inventory.interfaces.iter().find(|it| it.mac_address.parse() == Ok(address))?;
    let details = &inventory.details.as_ref()?.interfaces;
    details.iter().find(|it| it.name == interface.name)?.neighbour.as_ref()
}

/// The `local_link_connection` of an interface, if its switch has announced a MAC address.
pub(crate) fn heard_link(inventory: &Inventory, address: MacAddress) -> Option<JsonMap> {
    let neighbour = neighbour_of(inventory, address)?;
    let switch_id = neighbour.chassis_id.parse::<MacAddress>().ok()?.to_string();
    let fields = [
        ("switch_id", &switch_id),
        ("port_id", &neighbour.port_id),
        ("switch_info", &neighbour.system_name),
    ];
    let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
    Some(given.map(|(key, value)| (key.to_owned(), value.as_str().into())).collect())
}

#[cfg(test)]
mod tests {
    use super::{Link, is_same_port_name};

    #[test]
    fn every_link_to_the_same_port_is_found_by_its_tags() {
        let mut links = Vec::new();
        for switch_id in ["00:00:00:00:00:00", "02:00:00:00:00:01", "02:00:00:00:00:02"] {
            for switch_info in ["", "leaf1", "LEAF1", "leaf2"] {
                for port_id in ["Gi1/0/1", "GigabitEthernet1/0/1", "Gi1/0/2", "mgmt"] {
                    let [switch_id, port_id, switch_info] =
                        [switch_id, port_id, switch_info].map(str::to_owned);
                    links.push(Link { switch_id, port_id, switch_info });
                }
            }
        }
        for (one, other) in links.iter().flat_map(|one| links.iter().map(move |other| (one, other)))
        {
            let is_found = one.tags_of_same_port().any(|tag| other.tags().any(|it| it == tag));
            assert_eq!(is_found, one.is_same_port(other), "{one:?} {other:?}");
        }
    }

    #[test]
    fn port_names_match_by_abbreviation_and_never_by_a_part_of_the_number() {
        for (one, other, is_same) in [
            ("Gi1/0/1", "GigabitEthernet1/0/1", true),
            ("ethernet 1/1", "Ethernet1/1", true),
            ("uplink", "UPLINK", true),
            ("Ethernet1", "Ethernet10", false),
            ("Gi1/0/1", "Te1/0/1", false),
            ("1", "Ethernet1", false),
            ("p-a", "p-ab", false),
            ("é1", "è1", false),
        ] {
            assert_eq!(is_same_port_name(one, other), is_same, "{one} {other}");
        }
    }
}
