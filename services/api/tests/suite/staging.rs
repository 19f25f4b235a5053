//! The networks that a node needs for staging.

use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use prost_types::Struct;

use crate::member::{Running, command_id, new_node};

const SETTINGS: [(&str, &str); 5] = [
    ("ironic_networking.url", "http://switches.invalid"),
    ("ironic_networking.idle_network", "access/native_vlan=10"),
    ("ironic_networking.provisioning_network", "access/native_vlan=20"),
    ("neutron.url", "http://neutron.invalid"),
    ("neutron.provisioning_network", "provisioning"),
];

fn image() -> v1::ImageSpec {
    let source = "http://images.invalid/system.raw".to_owned();
    message!(v1::ImageSpec { source, checksum: "ab".repeat(32) })
}

fn order(action: Action) -> v1::NodeOrder {
    message!(v1::NodeOrder { action: Some(action), command_id: command_id() })
}

fn stage(node: &str) -> v1::NodeOrder {
    let request = message!(v1::StageImageRequest { node: node.into(), image: Some(image()) });
    order(Action::Stage(request))
}

fn deploy(node: &str) -> v1::NodeOrder {
    let deployment = Some(message!(v1::DeploymentSpec { image: Some(image()) }));
    order(Action::Deploy(message!(v1::DeployNodeRequest { node: node.into(), deployment })))
}

/// Creates an `available` node without ports, which is named after its network interface.
async fn create_node(api: &Running, interface: &str) {
    let mut request = new_node(interface);
    request.spec.as_mut().unwrap().interfaces.insert("network".into(), interface.into());
    api.client.create_node(request).await.unwrap();
    api.make_available(interface).await;
}

/// Gives the node a port on a switch, without a tenant's VLAN or VIF.
async fn connect(api: &Running, node: &str, address: &str) {
    let link = [("switch_id", "02:00:00:00:00:01"), ("port_id", node)];
    let fields = link.map(|(key, value)| (key.to_owned(), value.into())).into();
    let spec = Some(message!(v1::PortSpec {
        address: address.into(),
        local_link_connection: Some(Struct { fields })
    }));
    let request = message!(v1::CreatePortRequest { node: node.into(), spec });
    api.client.create_port(request).await.unwrap();
}

#[tokio::test]
async fn staging_needs_the_service_network_and_no_tenant_network() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    let set = SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    api.client.update_site_settings(message!(v1::UpdateSiteSettingsRequest { set })).await.unwrap();
    let refusal = async |order| api.client.submit_order(order).await.unwrap_err().to_string();
    for (node, address, missing) in [
        ("ironic-networking", "52:54:00:00:00:01", "the tenant's VLAN"),
        ("neutron", "52:54:00:00:00:02", "has no VIF"),
    ] {
        create_node(&api, node).await;
        let message = refusal(stage(node)).await;
        assert!(message.contains("cannot be put on the"), "{message}");

        connect(&api, node, address).await;
        let message = refusal(deploy(node)).await;
        assert!(message.contains(missing), "{message}");
        api.client.preview_order(stage(node)).await.unwrap();
        api.client.submit_order(stage(node)).await.unwrap();
        assert_eq!(api.get(node).await.status.unwrap().provision_state, "cleaning");
    }
}
