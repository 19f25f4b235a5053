//! The network interfaces and VIFs of Ironic's nodes.

use bessemer_client::Client;
use bessemer_domain::network::Backend;
use bessemer_domain::site::settings::OFF;
use bessemer_proto::v1;
use serde_json::Value;

use crate::commands::import::skip::Skip;
use crate::commands::node::state;

/// The network interface for a node that has `name` in Ironic.
///
/// Many sites without Neutron have `flat`, which is Ironic's default. A node of any other interface
/// is skipped until its service is set, because `noop` would end the separation of its tenant.
pub(super) fn interface<'a>(
    name: &'a str,
    settings: &[v1::SiteSetting],
    lost: &mut Vec<String>,
) -> Result<&'a str, Skip> {
    let Some(backend) = Backend::named(name) else {
        return match name {
            "" | "noop" => Ok("noop"),
            _ => Err(Skip::NetworkInterface { name: name.to_string() }),
        };
    };
    let key = backend.setting("url");
    if settings.iter().any(|it| it.key == key && it.value != OFF) {
        return Ok(name);
    }
    if backend.separates() {
        return Err(Skip::NetworkSetting { name: name.to_string(), key });
    }
    lost.push(format!("network_interface `{name}`, because {key} is not set"));
    Ok("noop")
}

/// Attaches the VIF of one of Ironic's ports or port groups, unless its node is already in use
/// here. Returns whether it has. The binding in Neutron stays as it is.
pub(super) async fn attach_vif(
    client: &Client,
    item: &Value,
    is_group: bool,
) -> Result<bool, Skip> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut request = v1::AttachVifRequest::default();
    request.vif = text(&item["internal_info"]["tenant_vif_port_id"]);
    if request.vif.is_empty() {
        return Ok(false);
    }
    request.node = text(&item["node_uuid"]);
    let get = v1::GetNodeRequest { node: request.node.clone(), ..Default::default() };
    let node = client.get_node(get).await?;
    let network = node.status.as_ref().and_then(|status| status.network.as_ref());
    let lacks_it = network.is_some_and(|it| it.vifs.iter().all(|vif| vif.id != request.vif));
    if !lacks_it || state(&node) != "enroll" {
        return Ok(false);
    }
    *(if is_group { &mut request.portgroup } else { &mut request.port }) = text(&item["uuid"]);
    client.attach_vif(request).await.map(|_| true).map_err(Skip::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separating_interface_never_becomes_noop() {
        let mut neutron = v1::SiteSetting::default();
        neutron.key = "neutron.url".to_owned();
        neutron.value = "http://neutron".to_owned();
        let settings = [neutron];
        let mut lost = Vec::new();
        assert_eq!(interface("neutron", &settings, &mut lost).ok(), Some("neutron"));
        assert_eq!(interface("flat", &settings, &mut lost).ok(), Some("flat"));
        assert!(
            interface("neutron", &[], &mut lost).unwrap_err().to_string().contains("neutron.url")
        );
        assert!(interface("ironic-networking", &settings, &mut lost).is_err());
        assert!(interface("vendor-fabric", &settings, &mut lost).is_err());
        assert!(lost.is_empty());
        assert_eq!(interface("flat", &[], &mut lost).ok(), Some("noop"));
        assert_eq!(lost.len(), 1);
    }
}
