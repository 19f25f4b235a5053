//! Port groups over gRPC. The other spec-only resources use the same code.

use bessemer_proto::v1;

use crate::member::{Running, command_id, new_node, refusal};

#[tokio::test]
async fn retry_is_idempotent_after_names_change() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    let node = api.client.create_node(new_node("n")).await.unwrap().metadata.unwrap().id;
    let create = |name: &str| v1::CreatePortgroupRequest {
        command_id: command_id(),
        node: "n".into(),
        spec: Some(v1::PortgroupSpec { name: name.into(), ..Default::default() }),
        ..Default::default()
    };
    let request = create("bond0");
    let made = api.client.create_portgroup(request.clone()).await.unwrap();
    assert_eq!(made.spec.as_ref().unwrap().node_id, node);
    assert_eq!(api.client.create_portgroup(request).await.unwrap(), made, "a repeat");

    let rename = v1::UpdatePortgroupRequest {
        command_id: command_id(),
        portgroup: "bond0".into(),
        version: made.version,
        spec: Some(v1::PortgroupSpec { name: "bond1".into(), ..Default::default() }),
    };
    let renamed = api.client.update_portgroup(rename.clone()).await.unwrap();
    let other = api.client.create_portgroup(create("bond0")).await.unwrap();
    assert_eq!(api.client.update_portgroup(rename.clone()).await.unwrap(), renamed, "a repeat");
    let again = v1::UpdatePortgroupRequest { command_id: command_id(), ..rename };
    let taken = refusal(api.client.update_portgroup(again)).await;
    assert_eq!(taken.reason, "ALREADY_EXISTS", "{taken:?}");

    let delete =
        v1::DeletePortgroupRequest { command_id: command_id(), portgroup: "bond1".to_owned() };
    for _ in 0..2 {
        api.client.delete_portgroup(delete.clone()).await.unwrap();
    }
    let page = |node: &str| v1::ListPortgroupsRequest { node: node.into(), ..Default::default() };
    let left = api.client.list_portgroups(page("n")).await.unwrap().portgroups;
    assert_eq!(left, [other]);
    let get = v1::GetPortgroupRequest { portgroup: "bond1".into(), stale_ok: false };
    assert_eq!(refusal(api.client.get_portgroup(get)).await.reason, "RESOURCE_NOT_FOUND");
    api.stop().await;
}
