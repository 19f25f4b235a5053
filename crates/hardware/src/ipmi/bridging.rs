//! Bridging: the options by which `ipmitool` reaches a controller behind the BMC, such as one node
//! of a chassis.

use serde_json::{Map, Value};

use crate::HardwareError;
use crate::driver_info::{text, wrong};

/// The options for `ipmi_bridging` and its keys.
pub(super) fn options(info: &Map<String, Value>) -> Result<Vec<String>, HardwareError> {
    let target = [("-b", "ipmi_target_channel"), ("-t", "ipmi_target_address")];
    let transit = [("-B", "ipmi_transit_channel"), ("-T", "ipmi_transit_address")];
    let required = match text(info, "ipmi_bridging")? {
        None | Some("no") => return Ok(Vec::new()),
        Some("single") => target.to_vec(),
        Some("dual") => [transit, target].concat(),
        Some(other) => {
            return Err(wrong("ipmi_bridging", &other.into(), "is not one of no, single and dual"));
        }
    };
    let mut options = Vec::new();
    if let Some(address) = byte(info, "ipmi_local_address")? {
        options.extend(["-m".to_owned(), address]);
    }
    for (option, key) in required {
        let missing =
            HardwareError::DriverInfoMissing { key, hint: ", which this ipmi_bridging needs" };
        options.extend([option.to_owned(), byte(info, key)?.ok_or(missing)?]);
    }
    Ok(options)
}

/// A channel or an address: a number, or text in decimal or with `0x`.
fn byte(info: &Map<String, Value>, key: &'static str) -> Result<Option<String>, HardwareError> {
    let Some(value) = info.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase);
    let byte = match text.strip_prefix("0x") {
        Some(digits) => u8::from_str_radix(digits, 16),
        None => text.parse(),
    };
    let byte =
        byte.map_err(|_| wrong(key, value, "is not a number from 0 to 255, such as 0x72"))?;
    Ok(Some(format!("{byte:#04x}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn options_of(bridging: &str) -> Result<String, HardwareError> {
        let info = json!({
            "ipmi_bridging": bridging, "ipmi_local_address": "0x20", "ipmi_target_channel": 7,
            "ipmi_target_address": "0X72", "ipmi_transit_channel": 0,
        });
        options(info.as_object().unwrap()).map(|options| options.join(" "))
    }

    #[test]
    fn options_follow_the_kind_of_bridging() {
        assert_eq!(options_of("no").unwrap(), "");
        assert_eq!(options_of("single").unwrap(), "-m 0x20 -b 0x07 -t 0x72");
        let missing = options_of("dual").unwrap_err().to_string();
        assert!(missing.starts_with("driver_info.ipmi_transit_address is missing"), "{missing}");
        options_of("double").unwrap_err();
    }
}
