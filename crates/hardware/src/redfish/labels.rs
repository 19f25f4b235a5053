//! What a BMC's service root shows of its machine without a login.
//!
//! Dell shows the service tag and the BMC's MAC address. An iLO's factory name is `ILO` and the serial
//! number. The root's UUID ends with the BMC's MAC address on Supermicro and Gigabyte, and with that
//! address reversed on a DGX. Lenovo and OpenBMC show none of these.

use serde_json::Value;

use super::Machine;
use super::resource::label;
use crate::HardwareError;

/// The values that may be a machine's. One that equals a known value identifies it; a difference
/// says nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels {
    pub serial_numbers: Vec<String>,
    /// Of the BMC itself, in lower case with colons.
    pub mac_addresses: Vec<String>,
}

impl Machine {
    /// Sends no login.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] when the service root cannot be read.
    pub async fn labels(&self) -> Result<Labels, HardwareError> {
        Ok(labels(&self.service.anonymous_root().await?.body))
    }
}

fn labels(root: &Value) -> Labels {
    let text = |pointer: &str| label(root, pointer).trim().to_owned();
    let ilo_names = ["Hpe", "Hp"].map(|oem| text(&format!("/Oem/{oem}/Manager/0/HostName")));
    let of_ilo = ilo_names.iter().filter_map(|name| name.strip_prefix("ILO")).map(str::to_owned);
    let mut serial_numbers = vec![text("/Oem/Dell/ServiceTag"), text("/ServiceIdentification")];
    serial_numbers.extend(of_ilo);
    let uuid = text("/UUID").to_ascii_lowercase();
    let node = uuid.rsplit('-').next().filter(|node| node.len() == 12 && node.is_ascii());
    let mut bytes: Vec<_> =
        node.iter().flat_map(|node| (0..6).map(|at| &node[at * 2..][..2])).collect();
    let mut mac_addresses =
        vec![text("/Oem/Dell/ManagerMACAddress").to_ascii_lowercase(), bytes.join(":")];
    bytes.reverse();
    mac_addresses.push(bytes.join(":"));
    serial_numbers.retain(|serial| !serial.is_empty());
    serial_numbers.dedup();
    mac_addresses.retain(|address| !address.is_empty());
    Labels { serial_numbers, mac_addresses }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn vendors_show_their_serial_number_or_mac_address() {
        let dell = json!({"ServiceIdentification": "7XK2QP3",
            "Oem": {"Dell": {"ServiceTag": "7XK2QP3", "ManagerMACAddress": "B0:7B:25:00:00:01"}}});
        assert_eq!(labels(&dell).serial_numbers, ["7XK2QP3"]);
        assert_eq!(labels(&dell).mac_addresses, ["b0:7b:25:00:00:01"]);
        let hpe = json!({"Oem": {"Hpe": {"Manager": [{"HostName": "ILOCZ2D1T0001"}]}}});
        assert_eq!(labels(&hpe).serial_numbers, ["CZ2D1T0001"]);
        let supermicro = json!({"UUID": "00000000-0000-0000-0000-3CECEF010203"});
        assert_eq!(labels(&supermicro).mac_addresses, ["3c:ec:ef:01:02:03", "03:02:01:ef:ec:3c"]);
        assert_eq!(labels(&json!({"ServiceIdentification": "", "UUID": "ü"})), Labels::default());
    }
}
