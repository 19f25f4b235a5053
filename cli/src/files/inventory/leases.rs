//! The IPv4 leases in the files of dnsmasq, ISC dhcpd and Kea.
//!
//! The last entry for an address applies, and one that has ended leaves the address without a holder.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::SystemTime;

use bessemer_domain::network::port::MacAddress;
use regex::Regex;
use time::OffsetDateTime;

/// A block of dhcpd, which indents all lines inside it.
static BLOCK: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?msR)^lease (\S+) \{$(.*?)^\}").expect("the pattern is valid"));

/// The holders of addresses.
#[derive(Debug, Default)]
pub(crate) struct Leases(HashMap<Ipv4Addr, Option<MacAddress>>);

/// A file without a lease.
#[derive(Debug, thiserror::Error)]
#[error("it has no IPv4 lease in the format of dnsmasq, ISC dhcpd or Kea")]
pub(crate) struct NoLeases;

type Lease = (Ipv4Addr, Option<MacAddress>);

impl Leases {
    /// Adds the entries of a file, which follow those of earlier files.
    pub(crate) fn add(&mut self, text: &str, now: SystemTime) -> Result<(), NoLeases> {
        let now = OffsetDateTime::from(now);
        let leases: Vec<_> = if text.starts_with("address,") {
            of_kea(text, now)
        } else if BLOCK.is_match(text) {
            BLOCK
                .captures_iter(text)
                .filter_map(|block| of_dhcpd(&block[1], &block[2], now))
                .collect()
        } else {
            text.lines().filter_map(|line| of_dnsmasq(line, now)).collect()
        };
        // Kea starts a new file with only its header.
        if leases.is_empty() && !text.starts_with("address,") {
            return Err(NoLeases);
        }
        self.0.extend(leases);
        Ok(())
    }

    pub(crate) fn holder(&self, address: Ipv4Addr) -> Option<MacAddress> {
        *self.0.get(&address)?
    }
}

fn is_ahead(seconds: &str, now: OffsetDateTime) -> bool {
    seconds.parse().is_ok_and(|end: i64| end > now.unix_timestamp())
}

/// `END MAC ADDRESS NAME CLIENT`, where an end of 0 is never.
fn of_dnsmasq(line: &str, now: OffsetDateTime) -> Option<Lease> {
    let [end, mac, address, ..] = Vec::from_iter(line.split_whitespace())[..] else { return None };
    end.parse::<u64>().ok()?;
    Some((address.parse().ok()?, mac.parse().ok().filter(|_| end == "0" || is_ahead(end, now))))
}

fn of_dhcpd(address: &str, block: &str, now: OffsetDateTime) -> Option<Lease> {
    let value =
        |name| block.lines().find_map(|line| line.trim().strip_prefix(name)?.split(';').next());
    let (year, month, day, (hour, minute, second)) =
        (now.year(), u8::from(now.month()), now.day(), now.to_hms());
    // Times are in UTC, after the day of the week, and so can be compared as text.
    let today = format!("{year}/{month:02}/{day:02} {hour:02}:{minute:02}:{second:02}");
    let lasts = match value("ends ").and_then(|end| end.split_once(' ')) {
        None => true,
        Some(("epoch", seconds)) => is_ahead(seconds, now),
        Some((_, end)) => *end > *today,
    };
    let is_active = lasts && value("binding state ") == Some("active");
    let mac = value("hardware ethernet ").filter(|_| is_active);
    Some((address.parse().ok()?, mac.and_then(|mac| mac.parse().ok())))
}

/// A table whose cells have no commas. State 0 is an assigned lease, and a lifetime of 0 deletes one.
fn of_kea(text: &str, now: OffsetDateTime) -> Vec<Lease> {
    let mut rows = text.lines().map(|line| Vec::from_iter(line.split(',')));
    let header = rows.next().unwrap_or_default();
    let lease = |cells: Vec<&str>| {
        let cell = |name| cells.get(header.iter().position(|column| *column == name)?).copied();
        let is_active = cell("state").is_none_or(|state| state == "0")
            && cell("valid_lifetime")? != "0"
            && is_ahead(cell("expire")?, now);
        Some((cell("address")?.parse().ok()?, cell("hwaddr")?.parse().ok().filter(|_| is_active)))
    };
    rows.filter_map(lease).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// In each file, only 10.0.0.1 has a holder at 2026-01-01 00:00:00.
    #[test]
    fn only_the_last_entry_of_an_address_counts_and_only_until_its_end() {
        let dnsmasq = "1767225601 52:54:00:00:00:01 10.0.0.1 a *\n1767225599 52:54:00:00:00:02 10.0.0.2 * *\nduid 00:01";
        let block = |end, ends, state| {
            format!(
                "lease 10.0.0.{end} {{\r\n  ends {ends};\r\n  next binding state active;\r\n  binding state {state};\r\n  \
                 hardware ethernet 52:54:00:00:00:0{end};\r\n  uid \"}}\";\r\n}}\r\n"
            )
        };
        let dhcpd = [
            block(1, "4 2026/01/01 00:00:01", "active"),
            block(2, "3 2025/12/31 23:59:59", "active"),
            block(3, "never", "active"),
            block(3, "epoch 1767225601", "free"),
        ];
        let kea = "address,hwaddr,client_id,valid_lifetime,expire,subnet_id,state\n\
                   10.0.0.1,52:54:00:00:00:09,,60,1767225601,1,0\n10.0.0.1,52:54:00:00:00:01,,60,1767225601,1,0\n\
                   10.0.0.2,52:54:00:00:00:02,,0,1767225601,1,0\n10.0.0.3,52:54:00:00:00:03,,60,1767225601,1,2";
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_225_600);
        for text in [dnsmasq, &dhcpd.concat(), kea] {
            let mut leases = Leases::default();
            leases.add(text, now).unwrap();
            let holders = [1, 2, 3].map(|end| leases.holder(Ipv4Addr::new(10, 0, 0, end)));
            assert_eq!(holders, ["52:54:00:00:00:01".parse().ok(), None, None], "{text}");
        }
        assert!(Leases::default().add("serial,password\n", now).is_err());
    }
}
