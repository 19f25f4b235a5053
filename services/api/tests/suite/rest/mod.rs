//! Ironic's REST API over HTTP.

mod agent;
mod auth;
mod config_drive;
mod fuzz;
mod ironic;
mod keystone;
mod management;
mod metal3;
mod resources;

use bessemer_domain::plan::StepResult;
use reqwest::Method;
use serde_json::{Value, json};

use self::ironic::{Answer, Ironic};

#[tokio::test]
async fn negotiates_and_enforces_microversions() {
    let ironic = Ironic::start().await;
    let root = ironic.get("/").await.expect(200);
    assert_eq!(root.body["default_version"]["version"], "1.115");
    assert_eq!(root.header("x-openstack-ironic-api-minimum-version"), "1.1");
    assert_eq!(root.header("x-openstack-ironic-api-maximum-version"), "1.115");
    assert_eq!(root.header("x-openstack-ironic-api-version"), "1.115");
    let v1 = ironic.get_in("1.1", "/v1/").await.expect(200).body;
    assert!(v1["nodes"].is_array() && v1.get("conductors").is_none(), "{v1}");

    let beyond = ironic.get_in("1.116", "/v1/nodes").await.expect(406);
    assert_eq!(beyond.header("x-openstack-ironic-api-maximum-version"), "1.115");
    assert_eq!(beyond.fault()["code"], 406);
    ironic.get_in("latest", "/v1/nodes").await.expect(200);

    ironic.create("n1").await;
    let old = ironic.get_in("1.1", "/v1/nodes/n1").await.expect(200).body;
    for (field, since) in [("name", "1.5"), ("resource_class", "1.21"), ("health", "1.109")] {
        assert!(old.get(field).is_none(), "{field}");
        let new = ironic.get_in(since, "/v1/nodes/n1").await.body;
        assert!(new.get(field).is_some(), "{field}");
    }
    ironic.get_in("1.49", "/v1/nodes?owner=x").await.expect(406);
    ironic.get_in("1.7", "/v1/nodes/n1?fields=uuid").await.expect(406);
    ironic.get("/v1/indicators").await.expect(404);
    ironic.ask(Method::PUT, "/v1/nodes", &[], &json!({})).await.expect(405);
}

#[tokio::test]
async fn nodes_are_enrolled_listed_and_changed() {
    let ironic = Ironic::start().await;
    let body = json!({
        "name": "n1", "driver": "fake-hardware", "resource_class": "large", "owner": "me",
        "driver_info": {"fake_password": "secret", "address": "a"}, "extra": {"rack": 7},
        "boot_interface": null, "power_interface": "fake", "chassis_uuid": null,
    });
    let created = ironic.post("/v1/nodes", body.clone()).await.expect(201);
    let node = &created.body;
    let uuid = node["uuid"].as_str().unwrap();
    assert!(created.header("location").ends_with(&format!("/v1/nodes/{uuid}")));
    assert_eq!(node["driver"], "fake-hardware");
    assert_eq!(node["driver_info"], json!({"fake_password": "******", "address": "a"}));
    assert_eq!(node["provision_state"], "enroll");
    assert_eq!((&node["power_state"], &node["updated_at"]), (&Value::Null, &Value::Null));
    assert_eq!(ironic.post("/v1/nodes", body).await.expect(409).fault()["faultcode"], "Client");

    let shown = ironic.get(&format!("/v1/nodes/{uuid}")).await.expect(200).body;
    assert_eq!(&shown, node);
    let few = ironic.get("/v1/nodes/n1?fields=name,owner").await.expect(200).body;
    assert_eq!(few.as_object().unwrap().keys().collect::<Vec<_>>(), ["links", "name", "owner"]);
    ironic.get("/v1/nodes/n1?fields=colour").await.expect(400);
    ironic.get("/v1/nodes/n2").await.expect(404);

    // Keys change individually, and the masked secret is kept.
    let patch = json!([
        {"op": "add", "path": "/extra/row", "value": "b"},
        {"op": "replace", "path": "/driver_info",
            "value": {"fake_password": "******", "address": "b"}},
        {"op": "remove", "path": "/owner"},
        {"op": "add", "path": "/instance_info/image_source", "value": "http://a/b"},
    ]);
    let changed = ironic.patch("/v1/nodes/n1", patch).await.expect(200).body;
    assert_eq!(changed["extra"], json!({"rack": 7, "row": "b"}));
    assert_eq!(changed["owner"], Value::Null);
    assert_eq!(changed["instance_info"], json!({"image_source": "http://a/b"}));
    let history = ironic.running.revision().await;
    for wrong in [
        json!([{"op": "replace", "path": "/uuid", "value": "x"}]),
        json!([{"op": "remove", "path": "/extra/none"}]),
        json!([{"op": "add", "path": "/extra/x", "value": 1}, {"op": "jump", "path": "/extra"}]),
        json!([{"op": "add", "path": "/driver", "value": "abacus"}]),
    ] {
        ironic.patch("/v1/nodes/n1", wrong).await.expect(400);
    }
    assert_eq!(ironic.running.revision().await, history, "what is refused is not stored");

    let patch = json!([{"op": "replace", "path": "/maintenance", "value": true}]);
    assert_eq!(ironic.patch("/v1/nodes/n1", patch).await.expect(200).body["maintenance"], true);
    ironic.delete("/v1/nodes/n1/maintenance").await.expect(202);
    ironic.put("/v1/nodes/n1/maintenance", json!({"reason": "fan"})).await.expect(202);
    assert_eq!(ironic.get("/v1/nodes/n1").await.body["maintenance_reason"], "fan");

    assert_eq!(ironic.delete("/v1/nodes/n1").await.expect(204).body, Value::Null);
    ironic.delete("/v1/nodes/n1").await.expect(404);
}

#[tokio::test]
async fn list_items_match_show_at_any_length() {
    let ironic = Ironic::start().await;
    let mut nodes = Vec::new();
    for number in 0..35 {
        let listed = ironic.get("/v1/nodes/detail").await.expect(200).body;
        assert_eq!(listed, json!({ "nodes": nodes }));
        let description = format!("\"{number}\" \\ é");
        let body = json!({"driver": "fake-hardware", "description": description});
        let node = ironic.post("/v1/nodes", body).await.expect(201).body;
        assert_eq!(node["description"], description);
        nodes.push(node);
    }
    let (base, uuid) = (&ironic.running.rest, nodes[31]["uuid"].as_str().unwrap());
    let page = ironic.get("/v1/nodes/detail?limit=32").await.expect(200).body;
    let next = format!("{base}/v1/nodes/detail?limit=32&marker={uuid}");
    assert_eq!(page, json!({"nodes": nodes[..32], "next": next}));
    let links = json!([
        {"href": format!("{base}/v1/nodes/{uuid}/ports"), "rel": "self"},
        {"href": format!("{base}/nodes/{uuid}/ports"), "rel": "bookmark"},
    ]);
    assert_eq!(nodes[31]["ports"], links);
}

#[tokio::test]
async fn list_filters_sorts_and_paginates() {
    let ironic = Ironic::start().await;
    for name in ["b", "d", "a", "c"] {
        ironic.create(name).await;
    }
    ironic.put("/v1/nodes/c/maintenance", Value::Null).await.expect(202);
    let names = async |query: &str| -> Vec<String> {
        let mut names = Vec::new();
        let mut path = format!("/v1/nodes{query}");
        loop {
            let page = ironic.get(&path).await.expect(200).body;
            let nodes = page["nodes"].as_array().unwrap();
            names.extend(nodes.iter().map(|node| node["name"].as_str().unwrap().to_owned()));
            let Some(next) = page["next"].as_str() else { return names };
            next.strip_prefix(&ironic.running.rest).unwrap().clone_into(&mut path);
        }
    };
    assert_eq!(names("").await, ["b", "d", "a", "c"]);
    assert_eq!(names("?sort_key=name&limit=1").await, ["a", "b", "c", "d"]);
    assert_eq!(names("?sort_key=name&sort_dir=desc&limit=3").await, ["d", "c", "b", "a"]);
    assert_eq!(names("/detail?limit=2&sort_key=name").await, ["a", "b", "c", "d"]);
    assert_eq!(names("?maintenance=true").await, ["c"]);
    assert_eq!(names("?maintenance=False&driver=fake-hardware&sort_key=name").await.len(), 3);
    assert_eq!(names("?provision_state=available").await.len(), 0);
    assert_eq!(names("?provision_state=enroll&limit=3").await.len(), 4);
    assert_eq!(names("?associated=true").await.len(), 0);
    assert_eq!(names("?conductor=conductor-1").await.len(), 4);
    // A page's last node may leave the list before the next page is requested.
    let page = ironic.get("/v1/nodes?maintenance=false&limit=2").await.expect(200).body;
    let next = page["next"].as_str().unwrap().strip_prefix(&ironic.running.rest).unwrap();
    ironic.put("/v1/nodes/d/maintenance", Value::Null).await.expect(202);
    let page = ironic.get(next).await.expect(200).body;
    assert_eq!(
        (page["nodes"].as_array().unwrap().len(), &page["nodes"][0]["name"]),
        (1, &json!("a"))
    );

    let brief = ironic.get("/v1/nodes").await.body["nodes"][0].clone();
    assert_eq!(brief.as_object().unwrap().len(), 7, "{brief}");
    for wrong in [
        "limit=0",
        "limit=x",
        "sort_key=extra",
        "sort_key=colour",
        "sort_dir=up",
        "marker=0192f1a6-0000-7000-8000-000000000001&sort_key=name",
        "provision_state=broken",
        "colour=red",
        "maintenance=perhaps",
        "fields=uuid&detail=true",
    ] {
        ironic.get(&format!("/v1/nodes?{wrong}")).await.expect(400);
    }
}

#[tokio::test]
async fn a_node_is_taken_through_its_states() {
    let ironic = Ironic::start().await;
    let (running, provision) = (&ironic.running, "/v1/nodes/n1/states/provision");
    ironic.create("n1").await;
    let moved = ironic.put(provision, json!({"target": "manage"})).await.expect(202);
    assert!(moved.header("location").ends_with("/v1/nodes/n1/states"));
    let states = ironic.get("/v1/nodes/n1/states").await.expect(200).body;
    assert_eq!(states["provision_state"], "verifying");
    assert_eq!(states["target_provision_state"], "manageable");
    running.claim("n1").await;
    running.run_step("n1", StepResult::Done).await;
    ironic.put(provision, json!({"target": "provide"})).await.expect(202);
    assert_eq!(
        ironic.get_in("1.1", "/v1/nodes/n1").await.body["provision_state"],
        Value::Null,
        "the first version knew no `available`"
    );

    // `instance_info` has no image yet.
    let direct = json!([{"op": "add", "path": "/deploy_interface", "value": "direct"}]);
    ironic.patch("/v1/nodes/n1", direct).await.expect(200);
    let refused = ironic.put(provision, json!({"target": "active"})).await.expect(400);
    assert!(refused.message().contains("instance_info/image_source"), "{}", refused.message());
    let verdicts = ironic.get("/v1/nodes/n1/validate").await.expect(200).body;
    assert_eq!(verdicts["deploy"]["result"], false);
    assert_eq!(verdicts["boot"]["result"], false, "nobody would know the machine");
    assert_eq!(verdicts["raid"]["result"], true);
    assert_eq!(verdicts["vendor"]["result"], true);
    let describe = json!([
        {"op": "add", "path": "/instance_info/image_source", "value": "http://images/debian.raw"},
        {"op": "add", "path": "/instance_info/image_checksum", "value": "a".repeat(64)},
        {"op": "add", "path": "/instance_info/image_type", "value": "partition"},
        {"op": "add", "path": "/instance_info/root_gb", "value": "10"},
        {"op": "add", "path": "/properties/root_device", "value": {"size": 40}},
    ]);
    ironic.patch("/v1/nodes/n1", describe).await.expect(200);
    let uuid = ironic.get("/v1/nodes/n1").await.body["uuid"].clone();
    let port = json!({"node_uuid": uuid, "address": "52:54:00:aa:00:07"});
    ironic.post("/v1/ports", port).await.expect(201);
    let verdicts = ironic.get("/v1/nodes/n1/validate").await.body;
    assert_eq!(verdicts["deploy"], json!({"result": true}));
    assert_eq!(verdicts["boot"], json!({"result": true}));
    for (body, part) in [
        (json!({"target": "dance"}), "`dance`"),
        (json!({}), "target"),
        (json!({"target": "abort"}), "available"),
        (json!({"target": "active", "configdrive": "http://a/b"}), "configdrive"),
        (json!({"target": "manage", "configdrive": {}}), "configdrive"),
        (json!({"target": "active", "colour": 1}), "colour"),
        (json!({"target": "active", "deploy_steps": [{"step": "x"}]}), "interface"),
    ] {
        let refused = ironic.put(provision, body.clone()).await.expect(400);
        assert!(refused.message().contains(part), "{body}: {}", refused.message());
    }
    let drive = json!({"meta_data": {"hostname": "h"}, "user_data": "#!/bin/sh\n"});
    ironic.put(provision, json!({"target": "active", "configdrive": drive})).await.expect(202);
    let node = running.get("n1").await;
    let deployment = node.status.unwrap().deployment.unwrap().spec.unwrap();
    assert_eq!(deployment.partitions.unwrap().root_gb, 10);
    assert_eq!(deployment.root_device["size"], "40");
    assert_eq!(deployment.config_drive.unwrap().user_data, b"#!/bin/sh\n");
    assert_eq!(deployment.image.unwrap().source, "http://images/debian.raw");
    // A busy node still accepts other updates.
    let patch = json!([{"op": "add", "path": "/extra/a", "value": 1}]);
    ironic.patch("/v1/nodes/n1", patch).await.expect(200);
    ironic.put(provision, json!({"target": "abort"})).await.expect(202);
    assert_eq!(ironic.get("/v1/nodes/n1").await.body["provision_state"], "deploy failed");
    ironic.delete("/v1/nodes/n1").await.expect(409);

    let history = ironic.get("/v1/nodes/n1/history?limit=2").await.expect(200).body;
    assert_eq!(history["history"][0]["event"], "enroll → verifying");
    let next = history["next"].as_str().unwrap().strip_prefix(&running.rest).unwrap();
    let rest = ironic.get(next).await.expect(200).body;
    let entry = rest["history"][0]["uuid"].as_str().unwrap();
    let path = format!("/v1/nodes/n1/history/{entry}");
    assert_eq!(
        ironic.get(&path).await.expect(200).body["event_type"],
        "node.provision_state_changed"
    );
}

#[tokio::test]
async fn nodes_are_allocated_by_class_and_traits() {
    let ironic = Ironic::start().await;
    let (running, traits) = (&ironic.running, "/v1/nodes/n1/traits");
    let uuid = ironic.create("n1").await;
    let describe = json!([
        {"op": "add", "path": "/resource_class", "value": "gold"},
        {"op": "add", "path": "/lessee", "value": "you"},
        {"op": "add", "path": "/retired_reason", "value": "nothing to a node that is not"},
    ]);
    let node = ironic.patch("/v1/nodes/n1", describe).await.expect(200).body;
    assert_eq!((&node["lessee"], &node["retired_reason"]), (&json!("you"), &Value::Null));
    ironic.put(traits, json!({"traits": ["CUSTOM_GPU", "CUSTOM_OLD"]})).await.expect(204);
    ironic.delete(&format!("{traits}/CUSTOM_OLD")).await.expect(204);
    ironic.delete(&format!("{traits}/CUSTOM_OLD")).await.expect(404);
    ironic.put(&format!("{traits}/CUSTOM_SSD"), Value::Null).await.expect(204);
    ironic.put(&format!("{traits}/lower"), Value::Null).await.expect(400);
    ironic.put(traits, json!({"traits": "CUSTOM_GPU"})).await.expect(400);
    let shown = ironic.get(traits).await.expect(200).body;
    assert_eq!(shown["traits"], json!(["CUSTOM_GPU", "CUSTOM_SSD"]));

    let wanted = json!({
        "name": "a1", "resource_class": "gold", "traits": ["CUSTOM_GPU"], "owner": "you",
    });
    let failed = ironic.post("/v1/allocations", wanted.clone()).await.expect(201).body;
    assert_eq!((&failed["state"], &failed["node_uuid"]), (&json!("error"), &Value::Null));
    assert!(failed["last_error"].is_string(), "{failed}");
    ironic.post("/v1/allocations", wanted.clone()).await.expect(409);
    ironic.delete("/v1/allocations/a1").await.expect(204);
    for verb in ["manage", "provide"] {
        ironic.put("/v1/nodes/n1/states/provision", json!({"target": verb})).await.expect(202);
        if verb == "manage" {
            running.claim("n1").await;
            running.run_step("n1", StepResult::Done).await;
        }
    }
    let made = ironic.post("/v1/allocations", wanted).await.expect(201);
    assert_eq!((&made.body["state"], &made.body["node_uuid"]), (&json!("active"), &json!(uuid)));
    assert_eq!(ironic.get("/v1/allocations/a1").await.expect(200).body, made.body);
    assert_eq!(ironic.get("/v1/nodes/n1/allocation").await.expect(200).body, made.body);
    let node = ironic.get("/v1/nodes/n1").await.body;
    assert_eq!(node["allocation_uuid"], made.body["uuid"]);
    assert_eq!(node["instance_uuid"], made.body["uuid"]);
    for (list, count) in [("", 1), ("?node=n1", 1), ("?state=error", 0), ("?resource_class=x", 0)] {
        let page = ironic.get(&format!("/v1/allocations{list}")).await.expect(200).body;
        assert_eq!(page["allocations"].as_array().unwrap().len(), count, "{list}");
    }
    let associated = ironic.get("/v1/nodes?associated=true").await.expect(200).body;
    assert_eq!(associated["nodes"].as_array().unwrap().len(), 1);
    ironic
        .post("/v1/allocations", json!({"resource_class": "gold", "colour": 1}))
        .await
        .expect(400);
    ironic.get_in("1.51", "/v1/allocations").await.expect(404);
    ironic.delete("/v1/nodes/n1/allocation").await.expect(204);
    ironic.get("/v1/nodes/n1/allocation").await.expect(404);
    ironic.get("/v1/allocations/a1").await.expect(404);
}

#[tokio::test]
async fn verbs_require_their_microversion() {
    let ironic = Ironic::start().await;
    let provision = "/v1/nodes/n1/states/provision";
    ironic.create("n1").await;
    for (body, part) in [
        (json!({"target": "rescue"}), "rescue_password is required"),
        (json!({"target": "rescue", "rescue_password": "secret"}), "`rescue`"),
        (json!({"target": "unrescue"}), "`unrescue`"),
        (json!({"target": "unhold"}), "`unhold`"),
        (json!({"target": "service", "service_steps": 1}), "service_steps"),
        (json!({"target": "manage", "service_steps": []}), "service_steps is only for"),
        (json!({"target": "clean", "runbook": "CUSTOM_NONE"}), "CUSTOM_NONE"),
    ] {
        let refused = ironic.put(provision, body.clone()).await;
        assert!((400..=404).contains(&refused.status), "{body}: {}", refused.body);
        assert!(refused.message().contains(part), "{body}: {}", refused.message());
        assert!(!refused.message().contains("secret"));
    }
    let old = [("x-openstack-ironic-api-version", "1.37")];
    let rescue = json!({"target": "rescue", "rescue_password": "secret"});
    ironic.ask(Method::PUT, provision, &old, &rescue).await.expect(406);
}

#[tokio::test]
async fn accepts_ironic_power_targets() {
    let ironic = Ironic::start().await;
    let power = "/v1/nodes/n1/states/power";
    ironic.create("n1").await;
    ironic.running.claim("n1").await;
    ironic.put(power, json!({"target": "power on"})).await.expect(202);
    assert_eq!(ironic.get("/v1/nodes/n1/states").await.body["target_power_state"], "power on");
    ironic.put(power, json!({"target": "rebooting"})).await.expect(202);
    assert_eq!(ironic.get("/v1/nodes/n1").await.body["target_power_state"], "rebooting");
    ironic.put(power, json!({"target": "explode"})).await.expect(400);
    ironic.put(power, json!({"target": "power on", "timeout": 0})).await.expect(400);
    let soft = json!({"target": "soft power off", "timeout": 5});
    ironic.put(power, soft.clone()).await.expect(202);
    let states = ironic.get("/v1/nodes/n1/states").await.body;
    assert_eq!(states["target_power_state"], "soft power off");
    let old = [("x-openstack-ironic-api-version", "1.26")];
    ironic.ask(Method::PUT, power, &old, &soft).await.expect(406);
    ironic.get("/v1/nodes/n1/inventory").await.expect(404);
}

#[tokio::test]
async fn retries_are_idempotent_and_versions_are_checked() {
    let ironic = Ironic::start().await;
    let body = json!({"driver": "fake-hardware"});
    let id = [("x-request-id", "req-1")];
    let first = ironic.ask(Method::POST, "/v1/nodes", &id, &body).await.expect(201);
    let again = ironic.ask(Method::POST, "/v1/nodes", &id, &body).await.expect(201);
    assert_eq!(again.body["uuid"], first.body["uuid"]);
    let other = [("x-request-id", "req-2")];
    let other = ironic.ask(Method::POST, "/v1/nodes", &other, &body).await.expect(201);
    assert_ne!(other.body["uuid"], first.body["uuid"]);

    let path = format!("/v1/nodes/{}", first.body["uuid"].as_str().unwrap());
    assert_eq!(first.header("etag"), "\"1\"");
    let patch = json!([{"op": "add", "path": "/extra/a", "value": 1}]);
    let old = [("if-match", "\"1\"")];
    let changed = ironic.ask(Method::PATCH, &path, &old, &patch).await.expect(200);
    assert_eq!(changed.header("etag"), "\"2\"");
    let patch = json!([{"op": "add", "path": "/extra/a", "value": 2}]);
    ironic.ask(Method::PATCH, &path, &old, &patch).await.expect(412);
    ironic.ask(Method::DELETE, &path, &old, &Value::Null).await.expect(412);

    // The removed key no longer exists when the patch is retried.
    let patch = json!([
        {"op": "remove", "path": "/extra/a"}, {"op": "replace", "path": "/maintenance", "value": true},
    ]);
    let first = ironic.ask(Method::PATCH, &path, &id, &patch).await.expect(200);
    let again = ironic.ask(Method::PATCH, &path, &id, &patch).await.expect(200);
    assert_eq!((again.header("etag"), &again.body), ("\"4\"", &first.body));
    ironic.ask(Method::DELETE, &path, &[("if-match", "\"4\"")], &Value::Null).await.expect(204);
}

#[tokio::test]
async fn instance_uuid_associates_node() {
    let ironic = Ironic::start().await;
    let running = &ironic.running;
    ironic.create("n1").await;
    running.make_available("n1").await;
    let noop = json!([{"op": "add", "path": "/deploy_interface", "value": "noop"}]);
    ironic.patch("/v1/nodes/n1", noop).await.expect(200);
    let provision = "/v1/nodes/n1/states/provision";
    ironic.put(provision, json!({"target": "active"})).await.expect(202);
    running.run_step("n1", StepResult::Done).await;

    let instance = |value: Value| json!([{"op": "add", "path": "/instance_uuid", "value": value}]);
    let (one, other) = (uuid::Uuid::new_v4().to_string(), uuid::Uuid::new_v4().to_string());
    let old = [("if-match", "\"1\"")];
    ironic.ask(Method::PATCH, "/v1/nodes/n1", &old, &instance(json!(one))).await.expect(412);
    let etag = ironic.get("/v1/nodes/n1").await.header("etag").to_owned();
    let current = [("if-match", &*etag), ("x-request-id", "req-1")];
    let give = instance(json!(one));
    let node = ironic.ask(Method::PATCH, "/v1/nodes/n1", &current, &give).await.expect(200).body;
    assert_eq!((&node["instance_uuid"], &node["allocation_uuid"]), (&json!(one), &json!(one)));
    ironic.ask(Method::PATCH, "/v1/nodes/n1", &current, &give).await.expect(200);
    ironic.patch("/v1/nodes/n1", instance(json!(one))).await.expect(200);
    ironic.patch("/v1/nodes/n1", instance(json!(other))).await.expect(409);
    ironic.patch("/v1/nodes/n1", instance(json!("web-1"))).await.expect(409);
    ironic.get(&format!("/v1/allocations/{one}")).await.expect(200);
    // The machine is in use, so releasing its instance requires maintenance.
    let take = |maintenance: bool| {
        json!([
            {"op": "add", "path": "/extra/a", "value": 1},
            {"op": "replace", "path": "/maintenance", "value": maintenance},
            {"op": "remove", "path": "/instance_uuid"},
        ])
    };
    ironic.patch("/v1/nodes/n1", take(false)).await.expect(400);
    let node = ironic.get("/v1/nodes/n1").await.body;
    assert_eq!((&node["instance_uuid"], &node["extra"]), (&json!(one), &json!({})));
    let node = ironic.patch("/v1/nodes/n1", take(true)).await.expect(200).body;
    assert_eq!((&node["instance_uuid"], &node["extra"]), (&Value::Null, &json!({"a": 1})));
    let given = ironic.patch("/v1/nodes/n1", instance(json!(other))).await.expect(200);
    let current = [("if-match", given.header("etag"))];
    let ended = ironic.ask(Method::PATCH, "/v1/nodes/n1", &current, &take(false)).await;
    let node = ended.expect(200).body;
    assert_eq!((&node["instance_uuid"], &node["maintenance"]), (&Value::Null, &json!(false)));
}

#[tokio::test]
async fn ports_conductors_and_drivers_are_shown() {
    let ironic = Ironic::start().await;
    let node = ironic.create("n1").await;
    let body = json!({"node_uuid": node, "address": "52:54:00:AA:00:01", "extra": {"a": 1}});
    let port = ironic.post("/v1/ports", body.clone()).await.expect(201);
    assert_eq!(port.body["address"], "52:54:00:aa:00:01");
    assert_eq!(port.body["pxe_enabled"], true);
    ironic.post("/v1/ports", body).await.expect(409);
    ironic.post("/v1/ports", json!({"address": "52:54:00:aa:00:02"})).await.expect(400);
    let path = format!("/v1/ports/{}", port.body["uuid"].as_str().unwrap());
    assert_eq!(ironic.get(&path).await.expect(200).body, port.body);
    for list in ["/v1/ports", "/v1/nodes/n1/ports", "/v1/ports/detail?node=n1"] {
        let ports = ironic.get(list).await.expect(200).body;
        assert_eq!(ports["ports"][0]["uuid"], port.body["uuid"], "{list}");
    }
    let none = ironic.get("/v1/ports?address=52:54:00:aa:00:09").await.expect(200).body;
    assert_eq!(none, json!({"ports": []}));
    ironic.delete(&path).await.expect(204);
    ironic.get(&path).await.expect(404);

    let conductors = ironic.get("/v1/conductors").await.expect(200).body;
    assert_eq!(conductors["conductors"][0]["hostname"], "conductor-1");
    assert_eq!(conductors["conductors"][0]["alive"], true);
    let conductor = ironic.get("/v1/conductors/conductor-1").await.expect(200).body;
    assert_eq!(conductor["drivers"], json!(["fake-hardware"]));
    ironic.get("/v1/conductors/nobody").await.expect(404);
    let drivers = ironic.get("/v1/drivers").await.expect(200).body;
    assert_eq!(drivers["drivers"][0]["name"], "fake-hardware");
    let driver = ironic.get("/v1/drivers/fake-hardware").await.expect(200).body;
    assert_eq!(driver["hosts"], json!(["conductor-1"]));
    assert_eq!(driver["default_deploy_interface"], "fake");
    ironic.get("/v1/drivers/abacus").await.expect(404);
}

#[tokio::test]
async fn rejects_cross_site_requests() {
    let ironic = Ironic::start().await;
    let node = json!({"driver": "fake-hardware"});
    for foreign in [("sec-fetch-site", "cross-site"), ("origin", "http://evil.example")] {
        let refused = ironic.ask(Method::POST, "/v1/nodes", &[foreign], &node).await.expect(403);
        assert_eq!(refused.fault()["reason"], "CROSS_ORIGIN");
        ironic.ask(Method::GET, "/v1/nodes", &[foreign], &Value::Null).await.expect(200);
    }
    // DNS rebinding.
    let rebound = [("host", "evil.example:6380")];
    let refused = ironic.ask(Method::GET, "/v1/nodes", &rebound, &Value::Null).await.expect(421);
    assert_eq!(refused.fault()["reason"], "UNKNOWN_HOST");
    assert_eq!(ironic.get("/v1/nodes").await.body, json!({"nodes": []}));
}

#[tokio::test]
async fn rejects_oversized_bodies() {
    let ironic = Ironic::start().await;
    let send = async |body: String| {
        let request = ironic.http.post(format!("{}/v1/nodes", ironic.running.rest));
        request.body(body).send().await.unwrap().status().as_u16()
    };
    assert_eq!(send(format!("{}{}", "[".repeat(10_000), "]".repeat(10_000))).await, 400);
    assert_eq!(send(format!("\"{}\"", "x".repeat(2 * 1024 * 1024))).await, 413);
    assert_eq!(send("{".to_owned()).await, 400);
    let revision = ironic.running.revision().await;
    // A declared length of a gigabyte is rejected without waiting for the body.
    let address = ironic.running.rest.trim_start_matches("http://").to_owned();
    let mut stream = tokio::net::TcpStream::connect(&address).await.unwrap();
    let head = format!(
        "POST /v1/nodes HTTP/1.1\r\nHost: {address}\r\nContent-Length: 1073741824\r\n\r\n{{"
    );
    tokio::io::AsyncWriteExt::write_all(&mut stream, head.as_bytes()).await.unwrap();
    let mut answer = [0; 12];
    tokio::io::AsyncReadExt::read_exact(&mut stream, &mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 413");
    assert_eq!(ironic.running.revision().await, revision);
}
