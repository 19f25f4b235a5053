//! The faults of a `network_data` document. Each text follows its field.

use super::links::LinkError;

#[derive(Debug, thiserror::Error)]
pub(super) enum NetworkDataError {
    #[error(
        "has a network of type `{kind}`; available: ipv4, ipv6, ipv4_dhcp, ipv6_dhcp and \
         ipv6_slaac"
    )]
    Kind { kind: String },
    #[error("gives no address to any link")]
    NoAddress,
    #[error("needs {bytes} bytes in the deploy ISO, which has room for {most}; leave routes out")]
    TooLarge { bytes: usize, most: usize },
    #[error(
        "has address `{address}` with netmask `{}`, which is not a valid subnet",
        netmask.as_deref().unwrap_or_default()
    )]
    Subnet { address: String, netmask: Option<String> },
    #[error("has no list `{key}`")]
    NoList { key: String },
    #[error("has no `{key}` in {path}")]
    MissingKey { key: String, path: String },
    #[error("names a link in {path} that is not in `links`")]
    DanglingLink { path: String },
    #[error("has no `ethernet_mac_address` in {path} that is written with colons")]
    MacAddress { path: String },
    #[error("has no valid `ip_address` and `netmask` in {path}")]
    IpAddress { path: String },
    #[error("has `{key}` in {path} that is not a list")]
    NotAList { key: String, path: String },
    #[error("has no link `{id}`, which a network or link names")]
    UnknownLink { id: String },
    #[error("has link `{id}` {reason}")]
    Link { id: String, reason: LinkError },
}
