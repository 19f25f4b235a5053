//! Physical network interfaces.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;

use bessemer_proto::v1::NetworkInterface;

use super::addresses::addresses_by_interface;
use super::attribute;

const CLASS_DIR: &str = "/sys/class/net";

/// The machine's interfaces, by name. Bridges and tunnels are left out, and so are USB interfaces: a BMC's has the same
/// address in every machine, and an adapter moves from one machine to the next.
pub(crate) fn network_interfaces() -> Vec<NetworkInterface> {
    interfaces_in(Path::new(CLASS_DIR))
}

fn interfaces_in(class: &Path) -> Vec<NetworkInterface> {
    let is_built_in = |device: std::path::PathBuf| {
        !device.iter().any(|component| component.to_string_lossy().starts_with("usb"))
    };
    let mut addresses = addresses_by_interface();
    let mut interfaces: Vec<_> = std::fs::read_dir(class)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| std::fs::canonicalize(path.join("device")).is_ok_and(is_built_in))
        .map(|path| interface(&path, &mut addresses))
        .filter(|interface| !interface.mac_address.is_empty())
        .collect();
    interfaces.sort_by(|one, other| one.name.cmp(&other.name));
    interfaces
}

fn interface(path: &Path, addresses: &mut BTreeMap<String, Vec<String>>) -> NetworkInterface {
    let name = path.file_name().map(OsStr::to_string_lossy).unwrap_or_default().into_owned();
    NetworkInterface {
        // A bond gives its members its own address.
        mac_address: Some(attribute(&path.join("bonding_slave/perm_hwaddr")))
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| attribute(&path.join("address"))),
        addresses: addresses.remove(&name).unwrap_or_default(),
        // Unreadable while the interface is down.
        has_carrier: attribute(&path.join("carrier")) == "1",
        name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usb_and_virtual_interfaces_are_left_out() {
        let sys = tempfile::tempdir().unwrap();
        for (name, device) in [
            ("eno1", Some("pci0000:00/0000:01:00.0")),
            ("enxbe3af2b6059f", Some("pci0000:00/0000:00:14.0/usb1/1-14/1-14.2:2.0")),
            ("br0", None),
        ] {
            let interface = sys.path().join("net").join(name);
            std::fs::create_dir_all(&interface).unwrap();
            std::fs::write(interface.join("address"), "52:54:00:00:00:01").unwrap();
            if let Some(device) = device.map(|device| sys.path().join(device)) {
                std::fs::create_dir_all(&device).unwrap();
                std::os::unix::fs::symlink(device, interface.join("device")).unwrap();
            }
        }
        let names: Vec<_> =
            interfaces_in(&sys.path().join("net")).into_iter().map(|it| it.name).collect();
        assert_eq!(names, ["eno1"]);
    }
}
