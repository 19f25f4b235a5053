//! Decides whether firmware that boots by UEFI HTTP gets the deploy ramdisk.
//!
//! Its request has no MAC address, unlike that of iPXE. A conductor on the machine's network finds
//! the address in its own neighbour table.

use std::net::IpAddr;

use bessemer_domain::identity::queries::awaits_ramdisk;
use http::{HeaderMap, header};

use crate::cluster::{Directory, Unavailable};

/// Whether the request comes from EDK II's HTTP boot driver, on which most firmware is based.
pub(super) fn is_firmware(headers: &HeaderMap) -> bool {
    headers.get(header::USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"UefiHttpBoot"))
}

/// The MAC address of a host on a local link. `table` is /proc/net/arp.
fn mac_address(table: &str, address: IpAddr) -> Option<String> {
    let address = address.to_canonical().to_string();
    let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.find_map(|row| match row[..] {
        // An entry without flags is incomplete.
        [own, _, flags, mac, ..] if own == address && flags != "0x0" => Some(mac.to_owned()),
        _ => None,
    })
}

/// The MAC address of a client, if it is on a local link.
pub(super) async fn identify(address: Option<IpAddr>) -> Option<String> {
    mac_address(&tokio::fs::read_to_string("/proc/net/arp").await.ok()?, address?)
}

/// Whether the machine is that of a node that waits for an agent, or may be.
pub(super) async fn is_expected(
    directory: &Directory,
    mac: Option<String>,
) -> Result<bool, Unavailable> {
    let addresses = Vec::from_iter(mac);
    if !addresses.is_empty()
        && let Some(found) = directory.node_by_address(addresses.clone()).await?
    {
        return Ok(awaits_ramdisk(&found.node));
    }
    directory.expects_http_client(addresses).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_address_needs_a_complete_entry_for_the_address() {
        let table = "IP address  HW type  Flags  HW address         Mask  Device\n\
                     10.0.7.10   0x1      0x2    52:54:00:00:00:0a  *     lan\n\
                     10.0.7.11   0x1      0x0    00:00:00:00:00:00  *     lan\n";
        let of = |address: &str| mac_address(table, address.parse().unwrap());
        assert_eq!(of("10.0.7.10").unwrap(), "52:54:00:00:00:0a");
        assert_eq!(of("::ffff:10.0.7.10"), of("10.0.7.10"));
        assert_eq!((of("10.0.7.11"), of("10.0.7.1")), (None, None));
    }
}
