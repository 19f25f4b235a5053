//! BMC addresses on the command line: single ones, ranges and subnets. Pure.

use std::net::Ipv4Addr;
use std::str::FromStr;

const COUNT_MAX: u32 = 4096;

/// A malformed range of addresses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RangeError {
    #[error("is not a range such as 10.0.7.1-20, 10.0.7.1-10.0.8.20 or 10.0.7.0/24")]
    Form,
    #[error("is a range that goes backwards")]
    Backwards,
    #[error("expands to more than {COUNT_MAX} addresses")]
    TooMany,
}

/// The addresses that one argument stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub(crate) all: Vec<String>,
    /// In a range, addresses without a BMC are expected.
    pub(crate) is_range: bool,
}

impl FromStr for Addresses {
    type Err = RangeError;

    fn from_str(text: &str) -> Result<Self, RangeError> {
        let Some((first, rest)) = text
            .split_once(['-', '/'])
            .and_then(|(first, rest)| Some((first.parse::<Ipv4Addr>().ok()?.to_bits(), rest)))
            .filter(|(_, rest)| {
                rest.bytes().all(|it| it.is_ascii_digit() || it == b'.') && !rest.is_empty()
            })
        else {
            return Ok(Self { all: vec![text.to_owned()], is_range: false });
        };
        let wrong = || RangeError::Form;
        let (first, last) = if text.contains('/') {
            let prefix: u32 = rest.parse().ok().filter(|prefix| *prefix <= 32).ok_or_else(wrong)?;
            let hosts = u32::MAX.checked_shr(prefix).unwrap_or(0);
            // Without the network and broadcast addresses.
            let edge = u32::from(prefix < 31);
            ((first & !hosts) + edge, (first | hosts) - edge)
        } else {
            let last = rest.parse::<u8>().map(|end| first & !0xff | u32::from(end));
            (first, last.or_else(|_| rest.parse().map(Ipv4Addr::to_bits)).map_err(|_| wrong())?)
        };
        match last.checked_sub(first) {
            None => Err(RangeError::Backwards),
            Some(more) if more >= COUNT_MAX => Err(RangeError::TooMany),
            Some(_) => Ok(Self {
                all: (first..=last).map(|bits| Ipv4Addr::from_bits(bits).to_string()).collect(),
                is_range: true,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_expanded_and_other_addresses_kept() {
        let all = |text: &str| text.parse::<Addresses>().map(|it| it.all.join(" "));
        assert_eq!(all("10.0.7.1-2").unwrap(), "10.0.7.1 10.0.7.2");
        assert_eq!(all("10.0.7.255-10.0.8.0").unwrap(), "10.0.7.255 10.0.8.0");
        assert_eq!(all("10.0.7.5/30").unwrap(), "10.0.7.5 10.0.7.6");
        for single in ["bmc-1.example", "https://10.0.7.1:8443", "10.0.7.1/redfish/v1", "10.0.7.1/"]
        {
            assert_eq!(all(single).unwrap(), single);
        }
        for wrong in ["10.0.7.9-2", "10.0.0.0/8", "10.0.7.1-300", "10.0.7.1/33"] {
            assert!(all(wrong).is_err(), "{wrong}");
        }
    }
}
