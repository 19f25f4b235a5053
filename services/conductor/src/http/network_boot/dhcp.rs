//! The DHCP options with which Neutron sends a machine to this conductor.

use bessemer_domain::State;
use bessemer_domain::boot::{BootInterface, BootMode, BootRequest};
use bessemer_domain::identity::Architecture;
use bessemer_domain::node::Node;
use bessemer_domain::site::settings::NEUTRON_TFTP;

use super::{SCRIPT, iso};

/// The options in the notation of Neutron's `extra_dhcp_opts`. None if the machine does not boot
/// from the network, or boots from a server of the operator.
pub(crate) fn options(state: &State, node: &Node, url: &str) -> Vec<(&'static str, String)> {
    if node.spec.has_external_boot_server().unwrap_or(false) {
        return Vec::new();
    }

    match node.spec.boot_interface() {
        BootInterface::Fake | BootInterface::RedfishVirtualMedia => Vec::new(),
        BootInterface::Http => {
            let suffix =
                if node.architecture() == Some(Architecture::Arm64) { "-arm64" } else { "" };
            let iso = format!("{url}/v1/deploy-isos/{}{suffix}.iso", iso::SITE);
            vec![("60", "HTTPClient".to_owned()), ("67", iso)]
        }
        BootInterface::Ipxe => {
            let own_host = || Some(reqwest::Url::parse(url).ok()?.host_str()?.to_owned());
            let server: Option<String> = state.site().setting(NEUTRON_TFTP).or_else(own_host);
            let mut options = vec![
                ("tag:!ipxe,67", loader(node).to_owned()),
                ("tag:ipxe,67", format!("{url}{SCRIPT}")),
            ];
            for name in ["66", "150", "server-ip-address"] {
                options.extend(server.clone().map(|server| (name, server)));
            }
            options
        }
    }
}

fn loader(node: &Node) -> &'static str {
    let requested = BootRequest::of(&node.spec).unwrap_or_default().mode;
    match (node.architecture(), node.machine.boot_mode.or(requested)) {
        (Some(Architecture::Arm64), _) => "ipxe-arm64.efi",
        (_, Some(BootMode::Bios)) => "undionly.kpxe",
        _ => "snponly.efi",
    }
}
