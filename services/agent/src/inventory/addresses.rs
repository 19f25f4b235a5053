//! The addresses of interfaces, which /sys does not expose.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;

/// IP addresses by interface name; empty on error.
pub(super) fn addresses_by_interface() -> BTreeMap<String, Vec<String>> {
    let mut by_interface: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for entry in getifaddrs().into_iter().flatten() {
        if let Some(address) = entry.address.as_ref().and_then(ip_address) {
            by_interface.entry(entry.interface_name).or_default().push(address.to_string());
        }
    }
    by_interface
}

fn ip_address(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    v4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_loopback_address() {
        let addresses = addresses_by_interface();
        assert!(addresses["lo"].contains(&"127.0.0.1".to_owned()), "{addresses:?}");
    }
}
