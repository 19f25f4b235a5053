//! The inventory that ironic-python-agent sends before its lookup. The cluster tests run the real
//! agent.

use serde_json::{Value, json};

use super::Ironic;

const ADDRESS: &str = "52:54:00:00:00:01";
const PATH: &str = "/v1/continue_inspection";

fn collected(address: &str) -> Value {
    json!({"inventory": {"interfaces": [{"name": "eno1", "mac_address": address}]}, "error": null})
}

#[tokio::test]
async fn unexpected_inventory_does_not_block_lookup() {
    let ironic = Ironic::start().await;
    let node = json!({"name": "n1", "driver": "fake-hardware"});
    let id = ironic.post("/v1/nodes", node).await.expect(201).body["uuid"].clone();
    ironic.post("/v1/ports", json!({"node_uuid": id, "address": ADDRESS})).await.expect(201);
    // The node is now cleaning, so it expects an agent.
    ironic.running.make_available("n1").await;
    ironic.running.start_step("n1").await;
    let revision = ironic.running.revision().await;
    ironic.post(PATH, collected(ADDRESS)).await.expect(404);
    ironic.post(PATH, collected("52:54:00:00:00:02")).await.expect(404);
    ironic.post(PATH, json!({"error": "no collector ran"})).await.expect(400);
    let mut with_logs = collected(ADDRESS);
    with_logs["logs"] = "A".repeat(8 << 20).into();
    ironic.post(PATH, with_logs).await.expect(404);
    assert_eq!(ironic.running.revision().await, revision);
    ironic.get(&format!("/v1/lookup?addresses={ADDRESS}")).await.expect(200);
    let by_uuid = format!("/v1/lookup?node_uuid={}", id.as_str().unwrap());
    ironic.get(&by_uuid).await.expect(403);
}
