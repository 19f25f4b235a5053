//! Ports, templates, shards, firmware and the other resources beside nodes and allocations.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1::GetTemplateRequest;
use futures::future::join_all;
use prost_types::value::Kind;
use reqwest::Method;
use serde_json::{Value, json};

use super::Ironic;

#[tokio::test]
async fn a_port_is_patched_field_by_field() {
    let ironic = Ironic::start().await;
    let node = ironic.create("n1").await;
    let body = json!({"node_uuid": node, "address": "52:54:00:aa:00:01", "extra": {"a": 1}});
    let port = ironic.post("/v1/ports", body).await.expect(201).body;
    let path = format!("/v1/ports/{}", port["uuid"].as_str().unwrap());
    let patch = json!([
        {"op": "replace", "path": "/address", "value": "52:54:00:AA:00:02"},
        {"op": "add", "path": "/extra/b", "value": 2},
        {"op": "replace", "path": "/pxe_enabled", "value": false},
        {"op": "add", "path": "/physical_network", "value": "provisioning"},
    ]);
    let patched = ironic.patch(&path, patch).await.expect(200).body;
    assert_eq!(patched["address"], "52:54:00:aa:00:02");
    assert_eq!(patched["extra"], json!({"a": 1, "b": 2}));
    assert_eq!(
        (&patched["pxe_enabled"], &patched["physical_network"]),
        (&json!(false), &json!("provisioning"))
    );
    let remove = json!([{"op": "remove", "path": "/physical_network"}]);
    let patched = ironic.patch(&path, remove).await.expect(200).body;
    assert_eq!(patched["physical_network"], Value::Null);
    // Concurrent patches of different keys do not conflict.
    let keys = ["k1", "k2", "k3", "k4", "k5"];
    let patches = keys.map(|key| {
        let patch = json!([{"op": "add", "path": format!("/extra/{key}"), "value": 1}]);
        ironic.patch(&path, patch)
    });
    for patched in join_all(patches).await {
        patched.expect(200);
    }
    let extra = ironic.get(&path).await.expect(200).body["extra"].clone();
    assert!(keys.iter().all(|key| extra[key] == 1), "{extra}");
    let revision = ironic.running.revision().await;
    ironic.patch(&path, json!([])).await.expect(200);
    for wrong in [
        json!([{"op": "replace", "path": "/uuid", "value": "x"}]),
        json!([{"op": "add", "path": "/name", "value": "a b"}]),
        json!([{"op": "add", "path": "/local_link_connection", "value": {"port_id": "1"}}]),
        json!([{"op": "add", "path": "/colour", "value": "red"}]),
        json!([{"op": "replace", "path": "/address", "value": "eth0"}]),
        json!({"address": "52:54:00:aa:00:03"}),
    ] {
        ironic.patch(&path, wrong.clone()).await.expect(400);
    }
    assert_eq!(ironic.running.revision().await, revision);
}

#[tokio::test]
async fn deletes_port_group_only_when_empty() {
    let ironic = Ironic::start().await;
    let node = ironic.create("n1").await;
    let body = json!({"node_uuid": node, "name": "bond0", "address": "52:54:00:AA:00:10",
        "properties": {"miimon": 100}, "standalone_ports_supported": "False"});
    let group = ironic.post("/v1/portgroups", body.clone()).await.expect(201);
    assert!(group.header("location").contains("/v1/portgroups/"));
    let group = group.body;
    assert_eq!(
        (&group["mode"], &group["address"]),
        (&json!("active-backup"), &json!("52:54:00:aa:00:10"))
    );
    assert_eq!(group["standalone_ports_supported"], false);
    ironic.post("/v1/portgroups", body).await.expect(409);
    ironic.post("/v1/portgroups", json!({"name": "bond1"})).await.expect(400);
    let body = json!({"node_uuid": node, "address": "52:54:00:aa:00:01", "name": "eth0",
        "portgroup_uuid": group["uuid"], "local_link_connection": {"port_id": "1", "hostname": "dpu"}});
    let port = ironic.post("/v1/ports", body).await.expect(201).body;
    assert_eq!(port["portgroup_uuid"], group["uuid"]);
    for list in
        ["/v1/portgroups/bond0/ports", "/v1/ports/detail?portgroup=bond0", "/v1/nodes/n1/ports"]
    {
        let ports = ironic.get(list).await.expect(200).body;
        assert_eq!(ports["ports"][0]["uuid"], port["uuid"], "{list}");
    }
    for list in ["/v1/portgroups", "/v1/portgroups/detail", "/v1/nodes/n1/portgroups"] {
        let groups = ironic.get(list).await.expect(200).body;
        assert_eq!(groups["portgroups"][0]["name"], "bond0", "{list}");
    }
    // A client that does not know a field leaves it as it is.
    let patch = json!([{"op": "add", "path": "/physical_network", "value": "storage"}]);
    ironic.patch("/v1/portgroups/bond0", patch.clone()).await.expect(200);
    let old = [("x-openstack-ironic-api-version", "1.30")];
    let rename = json!([{"op": "replace", "path": "/name", "value": "bond1"}]);
    ironic.ask(Method::PATCH, "/v1/portgroups/bond0", &old, &rename).await.expect(200);
    ironic.ask(Method::PATCH, "/v1/portgroups/bond1", &old, &patch).await.expect(406);
    let renamed = ironic.get("/v1/portgroups/bond1").await.expect(200).body;
    assert_eq!(
        (&renamed["physical_network"], &renamed["properties"]["miimon"]),
        (&json!("storage"), &json!(100))
    );
    assert_eq!(ironic.get("/v1/ports/eth0").await.body["physical_network"], "storage");

    ironic.delete("/v1/portgroups/bond1").await.expect(400);
    ironic.delete("/v1/ports/eth0").await.expect(204);
    ironic.delete("/v1/portgroups/bond1").await.expect(204);
    ironic.get("/v1/portgroups/bond1").await.expect(404);
    ironic.get_in("1.22", "/v1/portgroups").await.expect(404);
}

#[tokio::test]
async fn masks_volume_secrets() {
    let ironic = Ironic::start().await;
    let node = ironic.create("n1").await;
    let index = ironic.get("/v1/nodes/n1/volume").await.expect(200).body;
    assert!(index["targets"][0]["href"].as_str().unwrap().ends_with("/nodes/n1/volume/targets"));
    let all = "/v1/volume/connectors";
    let body = json!({"node_uuid": node, "type": "iqn", "connector_id": "iqn.n1"});
    let made = ironic.post(all, body.clone()).await.expect(201);
    assert!(made.header("location").contains(all));
    ironic.post(all, body).await.expect(409);
    ironic.post(all, json!({"node_uuid": node, "type": "iqn"})).await.expect(400);
    let connector = format!("{all}/{}", made.body["uuid"].as_str().unwrap());
    ironic.delete(&connector).await.expect(204);
    ironic.get(&connector).await.expect(404);

    let all = "/v1/volume/targets";
    let body = json!({"node_uuid": node, "volume_type": "iscsi", "boot_index": 0, "volume_id": "v",
        "properties": {"auth_password": "hunter2", "target_lun": 1}});
    let target = ironic.post(all, body.clone()).await.expect(201).body;
    assert_eq!(target["properties"], json!({"auth_password": "******", "target_lun": 1}));
    ironic.post(all, body).await.expect(409);
    let listed = ironic.get("/v1/nodes/n1/volume/targets").await.expect(200).body;
    assert_eq!(listed["targets"][0]["volume_id"], "v");
    let one = format!("{all}/{}", target["uuid"].as_str().unwrap());
    let patch = json!([{"op": "replace", "path": "/properties/target_lun", "value": 2}]);
    let patched = ironic.patch(&one, patch).await.expect(200).body;
    assert_eq!(patched["properties"], json!({"auth_password": "******", "target_lun": 2}));
    ironic.delete(&one).await.expect(204);
    ironic.get_in("1.31", all).await.expect(404);
}

#[tokio::test]
async fn nodes_are_in_a_chassis() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let body = json!({"description": "rack 7", "extra": {"unit": 12}});
    let chassis = ironic.post("/v1/chassis", body).await.expect(201).body;
    let one = format!("/v1/chassis/{}", chassis["uuid"].as_str().unwrap());
    assert_eq!(ironic.get(&one).await.expect(200).body, chassis);
    let patch = json!([{"op": "add", "path": "/chassis_uuid", "value": chassis["uuid"]}]);
    let node = ironic.patch("/v1/nodes/n1", patch).await.expect(200).body;
    assert_eq!(node["chassis_uuid"], chassis["uuid"]);
    let by_query = format!("/v1/nodes?chassis_uuid={}", chassis["uuid"].as_str().unwrap());
    for list in [format!("{one}/nodes"), by_query] {
        let nodes = ironic.get(&list).await.expect(200).body;
        assert_eq!(nodes["nodes"][0]["name"], "n1", "{list}");
    }
    ironic.delete(&one).await.expect(400);
    let body = json!({"driver": "fake-hardware", "chassis_uuid": node["uuid"]});
    let refused = ironic.post("/v1/nodes", body).await.expect(400);
    assert!(refused.message().starts_with("chassis_uuid"), "{}", refused.message());
    let patch = json!([{"op": "remove", "path": "/chassis_uuid"}]);
    ironic.patch("/v1/nodes/n1", patch).await.expect(200);
    ironic.delete(&one).await.expect(204);
    assert_eq!(ironic.get("/v1/chassis/detail").await.expect(200).body, json!({"chassis": []}));
}

#[tokio::test]
async fn inspection_rules_use_ironic_format() {
    let ironic = Ironic::start().await;
    let all = "/v1/inspection_rules";
    let conditions = json!([{"op": "!lt", "args": {"values": ["{inventory[cpu][count]}", 64]}}]);
    let actions = json!([
        {"op": "add-trait", "args": {"name": "CUSTOM_BIG"}},
        {"op": "set-attribute", "args": {"path": "extra/serial", "value": "{inventory[system_vendor][serial_number]}"}},
    ]);
    let body =
        json!({"description": "big", "priority": 7, "conditions": conditions, "actions": actions});
    let rule = ironic.post(all, body).await.expect(201).body;
    assert_eq!((&rule["conditions"], &rule["actions"]), (&conditions, &actions));
    let one = format!("{all}/{}", rule["uuid"].as_str().unwrap());
    let patch = json!([{"op": "replace", "path": "/priority", "value": 9}]);
    let patched = ironic.patch(&one, patch).await.expect(200).body;
    assert_eq!((&patched["priority"], &patched["actions"]), (&json!(9), &actions));
    let listed = ironic.get(all).await.expect(200).body;
    assert_eq!(listed["inspection_rules"][0]["description"], "big");
    for wrong in [
        json!({"actions": []}),
        json!({"actions": [{"op": "api-call", "args": {"url": "http://a"}}]}),
        json!({"actions": actions, "phase": "early"}),
        json!({"actions": actions, "priority": 10_000}),
    ] {
        ironic.post(all, wrong).await.expect(400);
    }
    ironic.delete(&one).await.expect(204);
    ironic.get(&one).await.expect(404);
}

#[tokio::test]
async fn deploy_templates_and_runbooks_are_made_listed_patched_and_deleted() {
    let ironic = Ironic::start().await;
    let step = |number: &str| json!({"interface": "bios", "step": "factory_reset", "args": {}, number: 50});
    for (list, number) in [("deploy_templates", "priority"), ("runbooks", "order")] {
        let all = format!("/v1/{list}");
        let body = json!({"name": "CUSTOM_RESET", "steps": [step(number)], "extra": {"a": 1}});
        let made = ironic.post(&all, body.clone()).await.expect(201);
        assert_eq!(made.body["steps"][0]["interface"], "bios");
        assert_eq!(made.body["steps"][0][number], 50);
        assert!(made.header("location").contains(&all));
        ironic.post(&all, body).await.expect(409);
        let one = format!("{all}/CUSTOM_RESET");
        assert_eq!(ironic.get(&one).await.expect(200).body, made.body);
        let listed = ironic.get(&all).await.expect(200).body;
        assert_eq!(listed[list].as_array().unwrap().len(), 1, "each kind has its own");
        let patch = json!([{"op": "replace", "path": "/name", "value": "CUSTOM_NEW"}]);
        let patched = ironic.patch(&one, patch).await.expect(200).body;
        assert_eq!(
            (&patched["name"], &patched["uuid"]),
            (&json!("CUSTOM_NEW"), &made.body["uuid"])
        );
        assert_eq!(patched["steps"], made.body["steps"]);
        let one = format!("{all}/CUSTOM_NEW");
        for (path, value) in [("/steps", json!([])), ("/colour", json!(1)), ("/name", json!("x y"))]
        {
            let patch = json!([{"op": "add", "path": path, "value": value}]);
            ironic.patch(&one, patch).await.expect(400);
        }
        ironic.delete(&one).await.expect(204);
        ironic.get(&one).await.expect(404);
    }
    // Unchanged values are kept, including masked secrets.
    let secret = json!({"interface": "deploy", "step": "burn_in", "args": {"api_token": "t"}, "priority": 50});
    let body = json!({"name": "CUSTOM_SECRET", "steps": [secret]});
    let made = ironic.post("/v1/deploy_templates", body).await.expect(201).body;
    assert_eq!(made["steps"][0]["args"], json!({"api_token": "******"}));
    let one = "/v1/deploy_templates/CUSTOM_SECRET";
    let patch = json!([{"op": "add", "path": "/extra/x", "value": 1}]);
    assert_eq!(ironic.patch(one, patch).await.expect(200).body["extra"], json!({"x": 1}));
    let template = made["uuid"].as_str().unwrap().to_owned();
    let request = GetTemplateRequest { template, ..Default::default() };
    let kept = ironic.running.client.get_template(request).await.unwrap().spec.unwrap();
    let token = kept.steps[0].args.as_ref().unwrap().fields["api_token"].kind.clone();
    assert_eq!(token, Some(Kind::StringValue("t".into())));
    let unordered = json!({"name": "CUSTOM_A", "steps": [step("priority")]});
    let refused = ironic.post("/v1/runbooks", unordered).await.expect(400);
    assert!(refused.message().contains("steps[0].order is required"), "{}", refused.message());
    ironic.get_in("1.54", "/v1/deploy_templates").await.expect(404);
}

#[tokio::test]
async fn shows_firmware_and_sets_secure_boot_by_step() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let bios = "/v1/nodes/n1/bios";
    assert_eq!(ironic.get(bios).await.expect(200).body, json!({"bios": []}));
    ironic.put("/v1/nodes/n1/states/provision", json!({"target": "manage"})).await.expect(202);
    ironic.running.claim("n1").await;
    ironic.running.run_step("n1", StepResult::Done).await;

    let secure = json!({"target": true});
    // A retry succeeds, although the node is busy by now.
    for _attempt in 0..2 {
        let (path, id) = ("/v1/nodes/n1/states/secure_boot", [("x-request-id", "req-1")]);
        ironic.ask(Method::PUT, path, &id, &secure).await.expect(202);
    }
    let step = ironic.get("/v1/nodes/n1").await.body["clean_step"].clone();
    assert_eq!(
        (&step["interface"], &step["step"]),
        (&json!("management"), &json!("set_secure_boot"))
    );
    let bios_settings = json!({"NumCores": 10, "ProcTurboMode": "Enabled"});
    let component = FirmwareComponent {
        name: "BMC".to_owned(),
        version: "2.1".to_owned(),
        ..Default::default()
    };
    let firmware = Firmware {
        bios_registry: serde_json::Map::new(),
        bmc_settings: Default::default(),
        bios: bios_settings.as_object().unwrap().clone(),
        secure_boot: Some(true),
        components: vec![component],
    };
    let mut updated = firmware.clone();
    updated.components[0].version = "2.2".to_owned();
    let done = StepResult::Firmware { firmware, power: PowerState::On };
    ironic.running.run_step("n1", done).await;
    let node = ironic.get("/v1/nodes/n1").await.body;
    assert_eq!(
        (&node["provision_state"], &node["power_state"]),
        (&json!("manageable"), &json!("power on"))
    );

    let settings = ironic.get(bios).await.expect(200).body;
    assert_eq!(settings["bios"][0]["value"], "10", "all are texts");
    let one = ironic.get(&format!("{bios}/ProcTurboMode")).await.expect(200).body;
    assert_eq!(one["ProcTurboMode"]["value"], "Enabled");
    ironic.get(&format!("{bios}/Colour")).await.expect(404);
    let parts = ironic.get("/v1/nodes/n1/firmware").await.expect(200).body;
    assert_eq!(
        (&parts["firmware"][0]["component"], &parts["firmware"][0]["current_version"]),
        (&json!("bmc"), &json!("2.1"))
    );
    ironic.put("/v1/nodes/n1/states/secure_boot", json!({"target": false})).await.expect(202);
    let done = StepResult::Firmware { firmware: updated, power: PowerState::On };
    ironic.running.run_step("n1", done).await;
    let part = &ironic.get("/v1/nodes/n1/firmware").await.expect(200).body["firmware"][0];
    assert_eq!(
        (&part["initial_version"], &part["current_version"]),
        (&json!("2.1"), &json!("2.2"))
    );
    ironic.get_in("1.39", bios).await.expect(404);
    ironic.put("/v1/nodes/n1/management/inject_nmi", json!({})).await.expect(204);
}

#[tokio::test]
async fn sets_next_boot_device() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let path = "/v1/nodes/n1/management/boot_device";
    let supported = ironic.get(&format!("{path}/supported")).await.expect(200).body;
    assert_eq!(supported, json!({"supported_boot_devices": ["pxe", "disk", "bios"]}));
    ironic.put(path, json!({"boot_device": "bios"})).await.expect(204);
    let told = ironic.get(path).await.expect(200).body;
    assert_eq!(told, json!({"boot_device": "bios", "persistent": false}));
    for wrong in [json!({"boot_device": "floppy"}), json!({"persistent": false})] {
        ironic.put(path, wrong).await.expect(400);
    }
    assert_eq!(ironic.get(path).await.expect(200).body, told);
}

#[tokio::test]
async fn runbook_has_any_name_and_is_public_or_owned() {
    let ironic = Ironic::start().await;
    let step = json!({"interface": "raid", "step": "delete_configuration", "order": 0});
    let body = json!({"name": "wipe.v2", "owner": "p", "steps": [step]});
    let made = ironic.post("/v1/runbooks", body).await.expect(201).body;
    assert_eq!(
        (&made["public"], &made["owner"], &made["steps"][0]["interface"]),
        (&json!(false), &json!("p"), &json!("raid"))
    );
    let set = |path: &str, value: Value| json!([{"op": "add", "path": path, "value": value}]);
    let public =
        ironic.patch("/v1/runbooks/wipe.v2", set("/public", json!(true))).await.expect(200).body;
    assert_eq!((&public["public"], &public["owner"]), (&json!(true), &Value::Null));
    ironic.patch("/v1/runbooks/wipe.v2", set("/owner", json!("q"))).await.expect(400);
}

#[tokio::test]
async fn shards_are_counted() {
    let ironic = Ironic::start().await;
    for (name, shard) in [("a", "s1"), ("b", "s1"), ("c", "")] {
        ironic.create(name).await;
        let patch = json!([{"op": "add", "path": "/shard", "value": shard}]);
        ironic.patch(&format!("/v1/nodes/{name}"), patch).await.expect(200);
    }
    let shards = ironic.get("/v1/shards").await.expect(200).body;
    assert_eq!(shards["shards"], json!([{"name": null, "count": 1}, {"name": "s1", "count": 2}]));
}

#[tokio::test]
async fn noop_network_interface_accepts_vifs() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let vifs = "/v1/nodes/n1/vifs";
    ironic.post(vifs, json!({"id": "vif-1"})).await.expect(204);
    assert_eq!(ironic.get(vifs).await.expect(200).body, json!({"vifs": []}));
    ironic.delete(&format!("{vifs}/vif-1")).await.expect(204);
    for body in [json!({}), json!({"id": ""}), json!({"id": 7})] {
        ironic.post(vifs, body).await.expect(400);
    }
    ironic.post("/v1/nodes/nobody/vifs", json!({"id": "vif-1"})).await.expect(404);
}

#[tokio::test]
async fn events_resume_after_revision_and_mask_secrets() {
    let ironic = Ironic::start().await;
    let begun = ironic.running.revision().await;
    let node =
        json!({"name": "a", "driver": "fake-hardware", "driver_info": {"password": "hunter2"}});
    ironic.post("/v1/nodes", node).await.expect(201);
    ironic.create("b").await;
    let after = async |revision: &Value| {
        ironic.get(&format!("/v1/events?after_revision={revision}&limit=1")).await.expect(200).body
    };
    let first = after(&begun.into()).await;
    assert_eq!(first["events"][0]["event"]["data"]["spec"]["driver_info"]["password"], "******");
    assert_eq!(first["more"], true);
    let second = after(&first["revision"]).await;
    assert_eq!(second["events"][0]["event"]["data"]["name"], "b");
    let end = json!({"events": [], "revision": second["revision"], "more": false});
    assert_eq!(after(&second["revision"]).await, end);
    assert_eq!(ironic.get("/v1/events?node=b").await.body["events"], second["events"]);
    ironic.get("/v1/events?after_revision=999").await.expect(400);
}

#[tokio::test]
async fn allocation_patches_merge_concurrently_and_are_idempotent() {
    let ironic = Ironic::start().await;
    ironic.post("/v1/allocations", json!({"name": "a", "resource_class": "x"})).await.expect(201);
    let add = |key: &str| {
        ironic.patch(
            "/v1/allocations/a",
            json!([{"op": "add", "path": format!("/extra/{key}"), "value": 1}]),
        )
    };
    for answer in futures::future::join_all(["p", "q", "r"].map(add)).await {
        answer.expect(200);
    }
    let rename = json!([{"op": "replace", "path": "/name", "value": "b"}]);
    for _ in 0..2 {
        let headers = [("x-request-id", "req-1")];
        let renamed =
            ironic.ask(reqwest::Method::PATCH, "/v1/allocations/a", &headers, &rename).await;
        assert_eq!(renamed.expect(200).body["extra"], json!({"p": 1, "q": 1, "r": 1}));
    }
    ironic.get("/v1/allocations/a").await.expect(404);
    let class = json!([{"op": "replace", "path": "/resource_class", "value": "y"}]);
    ironic.patch("/v1/allocations/b", class).await.expect(400);
}

#[tokio::test]
async fn traits_of_a_runbook_are_changed_one_by_one_or_all_at_once() {
    let ironic = Ironic::start().await;
    let step = json!({"interface": "bios", "step": "factory_reset", "args": {}, "order": 1});
    ironic.post("/v1/runbooks", json!({"name": "CUSTOM_R", "steps": [step]})).await.expect(201);
    let path = "/v1/runbooks/CUSTOM_R/traits";
    let traits = async || ironic.get(path).await.expect(200).body["traits"].clone();
    ironic.put(path, json!({"traits": ["CUSTOM_A", "CUSTOM_B"]})).await.expect(204);
    ironic.put(&format!("{path}/CUSTOM_C"), Value::Null).await.expect(204);
    ironic.put(&format!("{path}/CUSTOM_C"), Value::Null).await.expect(204);
    ironic.delete(&format!("{path}/CUSTOM_A")).await.expect(204);
    ironic.put(&format!("{path}/lower"), Value::Null).await.expect(400);
    assert_eq!(traits().await, json!(["CUSTOM_B", "CUSTOM_C"]));
    ironic.delete(path).await.expect(204);
    assert_eq!(traits().await, json!([]));
    ironic.get_in("1.111", path).await.expect(404);
}

#[tokio::test]
async fn every_list_takes_fields() {
    let ironic = Ironic::start().await;
    ironic.create("n").await;
    ironic.post("/v1/allocations", json!({"resource_class": "x"})).await.expect(201);
    let lists = "nodes ports portgroups chassis volume/connectors volume/targets allocations \
                 deploy_templates runbooks inspection_rules nodes/n/ports nodes/n/portgroups";
    for list in lists.split(' ') {
        ironic.get(&format!("/v1/{list}?fields=uuid")).await.expect(200);
    }
    for list in
        ["drivers?fields=name", "conductors?fields=hostname", "nodes/n/firmware?fields=component"]
    {
        ironic.get(&format!("/v1/{list}")).await.expect(200);
    }
    let listed = ironic.get("/v1/allocations?fields=uuid").await.body;
    assert_eq!(
        Vec::from_iter(listed["allocations"][0].as_object().unwrap().keys()),
        ["links", "uuid"]
    );
}

#[tokio::test]
async fn the_power_of_a_new_node_is_valid_if_its_keys_are() {
    let ironic = Ironic::start().await;
    ironic.running.register_with(&["fake", "ipmi"]).await;
    for (name, driver, info, is_valid) in [
        ("a", "fake-hardware", json!({}), true),
        ("b", "ipmi", json!({"ipmi_address": "127.0.0.9"}), true),
        ("c", "ipmi", json!({}), false),
    ] {
        ironic
            .post("/v1/nodes", json!({"name": name, "driver": driver, "driver_info": info}))
            .await
            .expect(201);
        let verdicts = ironic.get(&format!("/v1/nodes/{name}/validate")).await.body;
        assert_eq!(verdicts["power"]["result"], is_valid, "{verdicts}");
    }
}
