//! The switch ports that the machine is connected to, from LLDP (IEEE 802.1AB).

mod socket;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_proto::v1::Neighbour;
use parking_lot::Mutex;
use socket::Socket;

use super::{attribute, network_interfaces};

/// The beginning of the TLV with the port's VLAN: IEEE 802.1's identifier, and subtype 1.
const PORT_VLAN: [u8; 4] = [0x00, 0x80, 0xc2, 0x01];

/// The last announcement on each interface, by its index.
#[derive(Debug, Clone)]
pub(crate) struct Neighbours {
    heard: Arc<Mutex<BTreeMap<i32, Neighbour>>>,
    expected_until: Instant,
}

impl Neighbours {
    /// Listens from now on, unless `wait` is zero. Switches announce themselves every 30 s.
    pub(crate) fn listen(wait: Duration) -> Self {
        let neighbours = Self { heard: Arc::default(), expected_until: Instant::now() + wait };
        if !wait.is_zero() {
            let listener = neighbours.clone();
            std::thread::spawn(move || {
                listener
                    .receive()
                    .inspect_err(|error| tracing::warn!(%error, "cannot listen for LLDP"))
            });
        }
        neighbours
    }

    fn receive(&self) -> std::io::Result<()> {
        let socket = Socket::open()?;
        let (mut frame, mut joined) = ([0; 1500], Vec::new());
        loop {
            for index in
                network_interfaces().iter().filter_map(|interface| index_of(&interface.name))
            {
                if !joined.contains(&index) && socket.join(index).is_ok() {
                    joined.push(index);
                }
            }
            if let Some((index, length)) = socket.receive(&mut frame)
                && let Some(neighbour) = parse(&frame[..length])
            {
                self.heard.lock().insert(index, neighbour);
            }
        }
    }

    pub(super) fn of(&self, interface: &str) -> Option<Neighbour> {
        self.heard.lock().get(&index_of(interface)?).cloned()
    }

    /// Whether a connected interface has no neighbour yet, and there is still time.
    pub(crate) fn are_expected(&self) -> bool {
        Instant::now() < self.expected_until
            && network_interfaces().iter().any(|it| it.has_carrier && self.of(&it.name).is_none())
    }
}

fn index_of(interface: &str) -> Option<i32> {
    attribute(&Path::new("/sys/class/net").join(interface).join("ifindex")).parse().ok()
}

/// Parses the TLVs of a frame; `None` without the two that are mandatory.
pub(crate) fn parse(mut frame: &[u8]) -> Option<Neighbour> {
    let mut neighbour = Neighbour::default();
    while let Some((header, rest)) = frame.split_first_chunk::<2>() {
        let header = u16::from_be_bytes(*header);
        let (value, rest) = rest.split_at_checked(usize::from(header & 0x1ff))?;
        match (header >> 9, value) {
            (0, _) => break,
            // The subtypes that are MAC addresses.
            (1, [4, address @ ..]) => neighbour.chassis_id = hexadecimal(address),
            (2, [3, address @ ..]) => neighbour.port_id = hexadecimal(address),
            (1, [_, id @ ..]) => neighbour.chassis_id = text(id),
            (2, [_, id @ ..]) => neighbour.port_id = text(id),
            (4, _) => neighbour.port_description = text(value),
            (5, _) => neighbour.system_name = text(value),
            (127, [start @ .., high, low]) if *start == PORT_VLAN => {
                neighbour.vlan = u16::from_be_bytes([*high, *low]).into()
            }
            _ => {}
        }
        frame = rest;
    }
    (!neighbour.chassis_id.is_empty() && !neighbour.port_id.is_empty()).then_some(neighbour)
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().take(32).map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes).map(|text| text.trim_end_matches('\0').trim()) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        Ok(_) | Err(_) => hexadecimal(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: &[u8] = b"\x02\x07\x04\x00\x1c\x73\x00\x00\x99\x04\x0b\x05Ethernet12\x06\x02\x00\x78\x0a\x05leaf1\xfe\x06\x00\x80\xc2\x01\x01\xe8\x00\x00";

    #[test]
    fn parses_frame_and_tolerates_truncation() {
        let expected = Neighbour {
            chassis_id: "00:1c:73:00:00:99".to_owned(),
            port_id: "Ethernet12".to_owned(),
            system_name: "leaf1".to_owned(),
            port_description: String::new(),
            vlan: 488,
        };
        assert_eq!(parse(FRAME), Some(expected));
        assert!((0..22).all(|length| parse(&FRAME[..length]).is_none()));
    }
}
