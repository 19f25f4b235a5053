//! The requests of Metal3's baremetal-operator.

use bessemer_domain::CommandBody;
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1;
use serde_json::{Value, json};

use super::Ironic;
use crate::member::id_of;

const HOST: &str = "metal3~host-0";

#[tokio::test]
async fn registers_prepares_and_adopts_running_host() {
    let ironic = Ironic::start().await;
    let running = &ironic.running;
    let host = format!("/v1/nodes/{HOST}");
    ironic.get(&host).await.expect(404);
    let named =
        |raid: &str| json!({"name": HOST, "driver": "fake-hardware", "raid_interface": raid});
    ironic.post("/v1/nodes", named("irmc")).await.expect(400);
    ironic.post("/v1/nodes", named("no-raid")).await.expect(201);

    let disk = |disks: [&str; 2], is_root: bool| {
        json!({
            "size_gb": 100, "raid_level": "1", "controller": "software", "is_root_volume": is_root,
            "physical_disks": disks.map(|serial| json!({"serial": serial})),
        })
    };
    for (roots, is_valid) in [
        ([true, true], false),
        ([false, true], true),
        ([true, false], true),
        ([false, false], true),
    ] {
        let disks = [disk(["A", "B"], roots[0]), disk(["C", "D"], roots[1])];
        let raid = json!({ "logical_disks": disks });
        ironic
            .patch(&host, json!([{"op": "add", "path": "/raid_interface", "value": "agent"}]))
            .await
            .expect(200);
        ironic.put(&format!("{host}/states/raid"), raid).await.expect(204);
        assert_eq!(ironic.get(&format!("{host}/validate")).await.body["raid"]["result"], is_valid);
    }

    let mut root = disk(["C", "D"], true);
    root["size_gb"] = 0.into();
    let raid = json!({"logical_disks": [disk(["A", "B"], false), root]});
    ironic.put(&format!("{host}/states/raid"), raid).await.expect(204);
    assert_eq!(ironic.get(&format!("{host}/validate")).await.body["raid"]["result"], true);
    root["size_gb"] = "MAX".into();
    assert_eq!(ironic.get(&host).await.body["target_raid_config"]["logical_disks"][0], root);

    let provision = format!("{host}/states/provision");
    ironic.put(&provision, json!({"target": "manage"})).await.expect(202);
    running.claim(HOST).await;
    running.run_step(HOST, StepResult::Done).await;

    // A fault would make the operator wait for the end of maintenance.
    let node = running.get(HOST).await;
    let epoch = node.status.as_ref().unwrap().claim.as_ref().unwrap().epoch;
    let (node, result) = (id_of(&node), Err("the BMC is silent".to_owned()));
    let silent = CommandBody::ReportPower { node, epoch, requested_at: None, result };
    running.command(silent).await.unwrap();
    let shown = ironic.get(&host).await.body;
    assert_eq!(shown["last_error"], "the BMC is silent");
    assert_eq!(shown["fault"], Value::Null);

    let erase = json!({"interface": "deploy", "step": "erase_devices_metadata", "args": {}});
    ironic.put(&provision, json!({"target": "clean", "clean_steps": [erase]})).await.expect(202);
    ironic.put(&provision, json!({"target": "abort"})).await.expect(202);
    let error = ironic.get(&host).await.body["last_error"].clone();
    assert!(error.as_str().unwrap().starts_with("manual clean was aborted"), "{error}");
    ironic.put(&provision, json!({"target": "manage"})).await.expect(202);

    // The steps of a custom deployment come with the request for it.
    let custom = json!([
        {"op": "add", "path": "/deploy_interface", "value": "custom-agent"},
        {"op": "add", "path": "/instance_info/capabilities", "value": {}},
    ]);
    ironic.patch(&host, custom).await.expect(200);
    let verdicts = ironic.get(&format!("{host}/validate")).await.expect(200).body;
    assert_eq!(verdicts["deploy"], json!({"result": true}));

    // Adopt without describing the deployed system.
    ironic.put(&provision, json!({"target": "adopt"})).await.expect(202);
    running.run_step(HOST, StepResult::Done).await;
    assert_eq!(ironic.get(&host).await.body["provision_state"], "active");
}

#[tokio::test]
async fn a_checksum_may_have_an_empty_type() {
    let ironic = Ironic::start().await;
    ironic.create("n").await;
    let info = json!({"image_source": "http://a/b", "image_os_hash_algo": "", "image_os_hash_value": "a".repeat(64)});
    let patch = json!([
        {"op": "add", "path": "/deploy_interface", "value": "custom-agent"},
        {"op": "add", "path": "/instance_info", "value": info},
    ]);
    ironic.patch("/v1/nodes/n", patch).await.expect(200);
    assert_eq!(ironic.get("/v1/nodes/n/validate").await.body["deploy"], json!({"result": true}));
}

#[tokio::test]
async fn an_inspection_gives_switch_ports_and_keeps_its_end_time() {
    let ironic = Ironic::start().await;
    let running = &ironic.running;
    running.create("n").await;
    let verb = async |target| {
        ironic.put("/v1/nodes/n/states/provision", json!({"target": target})).await.expect(202)
    };
    verb("manage").await;
    running.claim("n").await;
    running.run_step("n", StepResult::Done).await;
    verb("inspect").await;
    let neighbour = v1::Neighbour { port_id: "Eth1/7".into(), vlan: 7, ..Default::default() };
    let interface = v1::InterfaceDetails {
        name: "eno1".into(),
        neighbour: Some(neighbour),
        ..Default::default()
    };
    let wwn = "0x6d0946606d79fc002536a1b2c3d4e5f6";
    let inventory = bessemer_wire::inventory::from_proto(v1::Inventory {
        disks: vec![v1::Disk { name: "/dev/sda".into(), wwn: wwn.into(), ..Default::default() }],
        details: Some(v1::InventoryDetails { interfaces: vec![interface], ..Default::default() }),
        ..Default::default()
    });
    running.run_step("n", StepResult::Agent(inventory)).await;
    running.run_step("n", StepResult::Done).await;

    let found = ironic.get("/v1/nodes/n/inventory").await.expect(200).body;
    let link = json!({"switch_port_id": "Eth1/7", "switch_port_untagged_vlan_id": 7});
    assert_eq!(found["plugin_data"]["parsed_lldp"], json!({"eno1": link}));
    assert_eq!(found["inventory"]["disks"][0]["wwn_with_extension"], wwn);
    assert_eq!(found["inventory"]["disks"][0]["wwn_vendor_extension"], "0x2536a1b2c3d4e5f6");

    let finished_at =
        async || ironic.get("/v1/nodes/n").await.body["inspection_finished_at"].clone();
    let first = finished_at().await;
    assert!(first.is_string());
    verb("adopt").await;
    assert_eq!(finished_at().await, first);
}
