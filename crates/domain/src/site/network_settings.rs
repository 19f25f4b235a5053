//! The value formats of the site's settings for tenant networks.

use super::setting_kinds::is_url;
use crate::network::{Backend, Mode, Switchport, parse_vlans};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NetworkKind {
    AccessPort,
    Interface,
    Name,
    Switchport,
    Url,
    Vlans,
}

impl NetworkKind {
    pub(super) fn accepts(self, value: &str) -> bool {
        let is_plain =
            |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        match self {
            Self::AccessPort => value.parse().is_ok_and(|it: Switchport| it.mode == Mode::Access),
            Self::Interface => Backend::named(value).is_some(),
            Self::Name => {
                value.starts_with(|it: char| it.is_ascii_alphanumeric())
                    && value.len() <= 255
                    && is_plain(value)
            }
            Self::Switchport => value.parse::<Switchport>().is_ok(),
            Self::Url => {
                let path = value.match_indices('/').nth(2).map_or(value.len(), |(at, _)| at);
                is_url(&value[..path], &["http", "https"]) && value[path..].split('/').all(is_plain)
            }
            Self::Vlans => parse_vlans(value).is_some(),
        }
    }

    pub(super) const fn expected(self) -> &'static str {
        match self {
            Self::AccessPort | Self::Switchport => {
                "of the form access/native_vlan=10, with a VLAN from 1 to 4094"
            }
            Self::Interface => "noop, ironic-networking, neutron or flat",
            Self::Name => "a UUID, or a name of letters, digits and `._-`",
            Self::Url => "a URL such as https://HOST:PORT/PATH",
            Self::Vlans => "a list of VLANs such as 200,210-215",
        }
    }
}
