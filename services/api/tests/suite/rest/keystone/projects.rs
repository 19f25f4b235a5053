//! The rules for owners and lessees.

use super::*;

/// Project `a` owns `n1`, which `b` leases. Project `c` owns `n2`. Both nodes are `available`.
async fn site() -> (Keystone, Ironic) {
    let keystone = Keystone::start(&[
        ("root", token("root", "admin", ("system", json!({ "all": true })))),
        ("a", token("olga", "member", project("a"))),
        ("b", token("leo", "member", project("b"))),
        ("c", token("carl", "member", project("c"))),
    ])
    .await;
    let ironic = start(&keystone).await;
    for (name, owner, lessee) in [("n1", "a", "b"), ("n2", "c", "")] {
        let node = json!({
            "name": name, "driver": "fake-hardware", "owner": owner, "lessee": lessee,
            "resource_class": "gold", "driver_info": {"ipmi_username": "bmc-user"},
        });
        ironic.by("root", Method::POST, "/v1/nodes", node).await.expect(201);
        let request =
            bessemer_proto::v1::NodeVerbRequest { node: name.into(), ..Default::default() };
        ironic.running.client.make_node_available(request).await.unwrap();
    }
    (keystone, ironic)
}

async fn set(ironic: &Ironic, who: &str, path: &str, value: Value) -> Answer {
    let patch = json!([{ "op": "add", "path": path, "value": value }]);
    ironic.by(who, Method::PATCH, "/v1/nodes/n1", patch).await
}

#[tokio::test]
async fn owner_cannot_change_what_belongs_to_the_site() {
    let (_keystone, ironic) = site().await;
    let other = ironic.look("root", "/v1/nodes/n2").await.body["uuid"].clone();
    for (path, value) in [
        ("/parent_node", other),
        ("/parent_node", json!(uuid::Uuid::new_v4())),
        ("/chassis_uuid", json!(uuid::Uuid::new_v4())),
        ("/shard", json!("s")),
        ("/conductor_group", json!("g")),
        ("/disable_power_off", json!(true)),
        ("/automated_clean", json!(false)),
        ("/deploy_interface", json!("noop")),
        ("/network_interface", json!("flat")),
        ("/driver_info/provisioning_network", json!("mine")),
        ("/driver_info/cleaning_runbook", json!("CUSTOM_NOTHING")),
        ("/driver_info", json!({"ansible_key_file": "/etc/key"})),
    ] {
        set(&ironic, "a", path, value).await.expect(403);
    }
    set(&ironic, "a", "/automated_clean", json!(true)).await.expect(200);
    let taken = set(&ironic, "a", "/name", json!("n2")).await.expect(409).message();
    assert!(taken.contains("another resource"), "{taken}");
}

#[tokio::test]
async fn lessee_reads_neither_the_owners_data_nor_earlier_events() {
    let (_keystone, ironic) = site().await;
    let power = async |who, target| {
        let path = "/v1/nodes/n1/states/power";
        ironic.by(who, Method::PUT, path, json!({"target": target})).await.expect(202);
    };
    let text = async |who, path| ironic.look(who, path).await.expect(200).body.to_string();
    power("b", "power on").await;
    set(&ironic, "a", "/lessee", json!("c")).await.expect(200);
    power("c", "power off").await;

    for path in ["/v1/nodes/n1", "/v1/nodes/detail?lessee=c", "/v1/events?node=n1"] {
        assert!(text("a", path).await.contains("bmc-user"), "{path}");
        assert!(!text("c", path).await.contains("bmc-user"), "{path}");
    }
    let events = text("c", "/v1/events").await;
    assert!(events.contains("carl") && !events.contains("leo"), "{events}");
    assert_eq!(ironic.look("b", "/v1/events").await.expect(200).body["events"], json!([]));
    ironic.look("b", "/v1/events?node=n1").await.expect(404);
    for path in ["/v1/nodes/n1/history", "/v1/nodes/n1/inventory"] {
        ironic.look("c", path).await.expect(403);
    }
    ironic.by("c", Method::PUT, "/v1/nodes/n1/management/inject_nmi", json!({})).await.expect(403);
}

#[tokio::test]
async fn project_allocates_and_sees_only_its_own() {
    let (_keystone, ironic) = site().await;
    let allocate = async |who, more: Value| {
        let mut body = json!({"resource_class": "gold"});
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        ironic.by(who, Method::POST, "/v1/allocations", body).await
    };
    allocate("b", json!({"owner": "c"})).await.expect(403);
    for field in [json!({"node": "n2"}), json!({"candidate_nodes": ["n2"]})] {
        assert!(allocate("b", field).await.message().contains("no node `n2`"));
    }
    assert_eq!(allocate("a", json!({})).await.expect(201).body["state"], "error");
    let own = allocate("b", json!({"name": "web"})).await.expect(201).body;
    assert_eq!((&own["state"], &own["owner"]), (&json!("active"), &json!("b")));

    assert_eq!(
        ironic.look("c", "/v1/allocations").await.expect(200).body["allocations"],
        json!([])
    );
    ironic.look("a", "/v1/nodes/n1/allocation").await.expect(404);
    ironic.by("c", Method::DELETE, "/v1/allocations/web", Value::Null).await.expect(404);
    ironic.by("b", Method::DELETE, "/v1/allocations/web", Value::Null).await.expect(204);
}
