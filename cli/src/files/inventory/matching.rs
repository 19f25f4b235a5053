//! Matches the rows of a vendor's table with the BMCs of a range, without any login.
//!
//! A row's password is sent to its match, so a match must be the only one for both sides.

use std::fmt;

use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::network::port::MacAddress;
use serde_json::Value;

use super::leases::Leases;

/// The keys of an entry that only a scan uses.
pub(super) const SERIAL_KEY: &str = "serial_number";
pub(super) const MAC_KEY: &str = "bmc_mac";

/// The values by which a row's BMC is found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) serial: Option<String>,
    mac: Option<MacAddress>,
}

/// A row that identifies no machine.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadRow {
    #[error("it has neither a serial number nor the MAC address of its BMC")]
    Empty,
    /// Without the value, which is a password if the columns have shifted.
    #[error("the value for its BMC's MAC address is not one, such as b0:7b:25:00:00:01")]
    Mac,
}

impl Row {
    /// Removes the values from an entry.
    pub(crate) fn take(entry: &mut Value) -> Result<Self, BadRow> {
        let mut take = |key| Some(super::node::text(&entry.as_object_mut()?.remove(key)?));
        let serial =
            take(SERIAL_KEY).filter(|serial| !SystemIdentity::new("", [serial]).serials.is_empty());
        let mac = take(MAC_KEY).map(|text| mac_address(&text).ok_or(BadRow::Mac)).transpose()?;
        Some(Self { serial, mac }).filter(|row| *row != Self::default()).ok_or(BadRow::Empty)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.serial, self.mac) {
            (Some(serial), _) => f.write_str(serial),
            (None, Some(mac)) => mac.fmt(f),
            (None, None) => Ok(()),
        }
    }
}

/// Labels on servers often have no separators.
fn mac_address(text: &str) -> Option<MacAddress> {
    let digits: Vec<_> = text.chars().filter(|letter| !":-. ".contains(*letter)).collect();
    let bytes = Vec::from_iter(digits.chunks(2).map(String::from_iter));
    bytes.join(":").parse().ok().filter(|_| digits.len() == 12)
}

/// A BMC that responds, with what it shows without a login.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bmc<'a> {
    pub(crate) address: &'a str,
    pub(crate) serial_numbers: &'a [String],
    pub(crate) mac_addresses: &'a [String],
}

/// The BMC of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Match {
    /// Its index.
    pub(crate) bmc: usize,
    /// Whether it has shown the row's serial number.
    pub(crate) is_by_serial: bool,
}

/// The reason why a row's password is not sent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoMatch {
    #[error(
        "no BMC of the range shows this machine without a login; check that it has power and a \
         cable. Some BMCs show nothing, and need a column of BMC MAC addresses and --leases"
    )]
    NotFound,
    #[error("the BMCs at {0} all match; scan only the right one, or correct the row or the leases")]
    SeveralBmcs(String),
    #[error("the BMC at {0} matches another row too; correct the table or the leases")]
    SeveralRows(String),
    #[error(
        "its MAC address leads to the BMC at {0}, which shows another serial number; correct the row or the leases"
    )]
    OtherSerial(String),
}

/// The match of each row.
pub(crate) fn find(rows: &[Row], bmcs: &[Bmc<'_>], leases: &Leases) -> Vec<Result<Match, NoMatch>> {
    let macs_of = |bmc: &Bmc<'_>| {
        let shown = bmc.mac_addresses.iter().filter_map(|text| text.parse().ok());
        let host = bmc
            .address
            .parse::<tonic::transport::Uri>()
            .ok()
            .and_then(|uri| uri.host()?.parse().ok());
        Vec::from_iter(shown.chain(host.and_then(|host| leases.holder(host))))
    };
    let macs = Vec::from_iter(bmcs.iter().map(macs_of));
    let matches_of = |row: &Row| {
        let matches = bmcs.iter().zip(&macs).enumerate().filter_map(|(index, (bmc, macs))| {
            let has_serial = |serial: &String| {
                bmc.serial_numbers.iter().any(|it| it.eq_ignore_ascii_case(serial))
            };
            let is_by_serial = row.serial.as_ref().is_some_and(has_serial);
            let is_by_mac = row.mac.is_some_and(|mac| macs.contains(&mac));
            (is_by_serial || is_by_mac).then_some(Match { bmc: index, is_by_serial })
        });
        Vec::from_iter(matches)
    };
    let all = Vec::from_iter(rows.iter().map(matches_of));
    let mut row_counts = vec![0; bmcs.len()];
    all.iter().flatten().for_each(|found| row_counts[found.bmc] += 1);
    let address = |found: &Match| bmcs[found.bmc].address;
    // Other labels are host names or free text.
    let shows_serial = |found: &Match| {
        bmcs[found.bmc]
            .serial_numbers
            .iter()
            .any(|it| !it.is_empty() && it.chars().all(char::is_alphanumeric))
    };
    let only = |(row, matches): (&Row, Vec<Match>)| match matches.as_slice() {
        [] => Err(NoMatch::NotFound),
        [found] if row_counts[found.bmc] > 1 => {
            Err(NoMatch::SeveralRows(address(found).to_owned()))
        }
        [found] if row.serial.is_some() && !found.is_by_serial && shows_serial(found) => {
            Err(NoMatch::OtherSerial(address(found).to_owned()))
        }
        [found] => Ok(*found),
        several => {
            Err(NoMatch::SeveralBmcs(Vec::from_iter(several.iter().map(address)).join(" and ")))
        }
    };
    rows.iter().zip(all).map(only).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use serde_json::json;

    use super::*;

    #[test]
    fn row_matches_only_a_bmc_that_no_other_row_and_no_other_bmc_contests() {
        let row = |mut entry: Value| Row::take(&mut entry).unwrap();
        let rows = [
            row(json!({"serial_number": "abc1"})),
            row(json!({"bmc_mac": "3CECEF000002"})),
            row(json!({"serial_number": "ABC3", "bmc_mac": "3c-ec-ef-00-00-03"})),
            row(json!({"serial_number": "ABC4"})),
            // An old lease gives this row the BMC of the next.
            row(json!({"bmc_mac": "3c:ec:ef:00:00:05"})),
            row(json!({"serial_number": "ABC6"})),
            row(json!({"serial_number": "ABC7"})),
        ];
        let shown = [
            ("1", "ABC1", ""),
            ("2", "", "3c:ec:ef:00:00:02"),
            ("3", "", ""),
            ("6", "ABC6", ""),
            ("7", "ABC7", ""),
            ("8", "ABC7", ""),
        ]
        .map(|(end, serial, mac)| (format!("10.0.0.{end}"), [serial.to_owned()], [mac.to_owned()]));
        let bmcs = shown.each_ref().map(|(address, serial_numbers, mac_addresses)| Bmc {
            address,
            serial_numbers,
            mac_addresses,
        });
        let mut leases = Leases::default();
        let text = "0 3c:ec:ef:00:00:03 10.0.0.3 * *\n0 3c:ec:ef:00:00:05 10.0.0.6 * *";
        leases.add(text, SystemTime::now()).unwrap();
        let contested = || Err(NoMatch::SeveralRows("10.0.0.6".to_owned()));
        let expected = [
            Ok(Match { bmc: 0, is_by_serial: true }),
            Ok(Match { bmc: 1, is_by_serial: false }),
            Ok(Match { bmc: 2, is_by_serial: false }),
            Err(NoMatch::NotFound),
            contested(),
            contested(),
            Err(NoMatch::SeveralBmcs("10.0.0.7 and 10.0.0.8".to_owned())),
        ];
        assert_eq!(find(&rows, &bmcs, &leases), expected);
        let other = row(json!({"serial_number": "ABC5", "bmc_mac": "3c:ec:ef:00:00:05"}));
        assert_eq!(
            find(&[other], &bmcs, &leases),
            [Err(NoMatch::OtherSerial("10.0.0.6".to_owned()))]
        );
    }

    #[test]
    fn placeholder_or_malformed_value_identifies_nothing() {
        assert_eq!(Row::take(&mut json!({"serial_number": "N/A"})), Err(BadRow::Empty));
        assert_eq!(Row::take(&mut json!({"bmc_mac": "3.12E+11"})), Err(BadRow::Mac));
    }
}
