//! The requests of Metal3's baremetal-operator and of other Ironic clients, against a conductor and
//! a Redfish BMC.

use bessemer_testkit::redfish::RedfishSimulator;
use bessemer_testkit::{Cluster, Options};
use reqwest::Method;
use serde_json::{Value, json};

const SYSTEM: &str = "/redfish/v1/Systems/1";

struct Site {
    cluster: Cluster,
    simulator: RedfishSimulator,
}

impl Site {
    async fn start() -> Self {
        let options = Options::site();
        Self {
            cluster: Cluster::start(&options).await.unwrap(),
            simulator: RedfishSimulator::start(1).unwrap(),
        }
    }

    async fn call(&self, method: Method, path: &str, body: Value, status: u16) -> Value {
        let response = crate::http::rest(&self.cluster, method, path, &body).await;
        let (actual, text) = (response.status(), response.text().await.unwrap());
        assert_eq!(actual, status, "{path}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    async fn get(&self, path: &str) -> Value {
        self.call(Method::GET, path, Value::Null, 200).await
    }

    /// Creates the node `n` on the BMC, with these further fields.
    async fn create(&self, fields: Value) -> Value {
        let address = &self.simulator.bmcs()[0].address;
        let mut node = json!({"name": "n", "driver": "redfish", "automated_clean": false, "driver_info": {"redfish_address": address}});
        node.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        self.call(Method::POST, "nodes", node, 201).await
    }

    async fn provision(&self, request: Value, state: &str) {
        self.call(Method::PUT, "nodes/n/states/provision", request, 202).await;
        self.cluster.until_state("n", state).await.unwrap();
    }

    async fn go(&self, target: &str, state: &str) {
        self.provision(json!({"target": target}), state).await;
    }

    async fn power(&self, target: &str) {
        self.call(Method::PUT, "nodes/n/states/power", json!({"target": target}), 202).await;
        while !self.get("nodes/n").await["target_power_state"].is_null() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    fn shows(&self, pointer: &str) -> Value {
        self.simulator.bmcs()[0].shows(SYSTEM, pointer)
    }

    async fn run_iso(&self) {
        let info = json!([{"op": "add", "path": "/instance_info/boot_iso", "value": "http://images.example/live.iso"}]);
        self.call(Method::PATCH, "nodes/n", info, 200).await;
        self.go("manage", "manageable").await;
        self.go("provide", "available").await;
        self.go("active", "active").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dell_host_registers_and_has_typed_bios_settings_after_manage() {
    let site = Site::start().await;
    site.simulator.bmcs()[0].has_firmware();
    let mut fields = json!({"driver": "idrac", "boot_interface": "idrac-redfish-virtual-media", "firmware_interface": "redfish"});
    for kind in ["bios", "management", "power", "raid", "vendor"] {
        fields[format!("{kind}_interface")] = "idrac-redfish".into();
    }
    let node = site.create(fields.clone()).await;
    for (field, value) in fields.as_object().unwrap() {
        assert_eq!(node[field], *value);
    }
    site.go("manage", "manageable").await;
    let cores = site.get("nodes/n/bios/NumCores").await["NumCores"].take();
    assert_eq!(
        [&cores["value"], &cores["attribute_type"], &cores["upper_bound"]],
        [&json!("10"), &json!("Integer"), &json!(20)]
    );

    let settings =
        json!([{"name": "NumCores", "value": "8"}, {"name": "QuietBoot", "value": "False"}]);
    let step =
        json!({"interface": "bios", "step": "apply_configuration", "args": {"settings": settings}});
    site.provision(json!({"target": "clean", "clean_steps": [step]}), "manageable").await;
    let bios = site.simulator.bmcs()[0].shows(&format!("{SYSTEM}/Bios"), "/Attributes");
    assert_eq!([&bios["NumCores"], &bios["QuietBoot"]], [&json!(8), &json!(false)]);

    // The operator would retry a 400 for ever, and shows `last_error`.
    let hardware =
        json!({"logical_disks": [{"size_gb": "MAX", "raid_level": "1", "is_root_volume": true}]});
    site.call(Method::PUT, "nodes/n/states/raid", hardware.clone(), 204).await;
    let create = json!({"interface": "raid", "step": "create_configuration"});
    site.provision(json!({"target": "clean", "clean_steps": [create]}), "clean failed").await;
    let node = site.get("nodes/n").await;
    assert_eq!(node["target_raid_config"], hardware);
    assert!(node["last_error"].as_str().unwrap().contains("no deploy ramdisk"), "{node}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deprovisioning_an_adopted_host_powers_it_off_and_ejects_its_media() {
    let site = Site::start().await;
    site.create(json!({"deploy_interface": "ramdisk"})).await;
    site.run_iso().await;
    site.call(Method::PUT, "nodes/n/maintenance", json!({}), 202).await;
    site.call(Method::DELETE, "nodes/n", Value::Null, 204).await;

    site.create(json!({})).await;
    site.go("manage", "manageable").await;
    site.go("adopt", "active").await;
    assert_eq!(
        (site.shows("/PowerState"), site.simulator.bmcs()[0].media().len()),
        (json!("On"), 1)
    );
    site.go("deleted", "available").await;
    assert_eq!(
        (site.shows("/PowerState"), site.simulator.bmcs()[0].media().len()),
        (json!("Off"), 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_disable_power_off_is_only_reset() {
    let site = Site::start().await;
    site.simulator.bmcs()[0].bend(
        SYSTEM,
        "/Actions/#ComputerSystem.Reset/ResetType@Redfish.AllowableValues",
        json!(["On", "ForceRestart"]),
    );
    let mut boots = site.simulator.switched();
    site.create(json!({"deploy_interface": "ramdisk", "disable_power_off": true})).await;
    site.power("power on").await;
    site.call(Method::PUT, "nodes/n/states/power", json!({"target": "power off"}), 409).await;
    site.power("rebooting").await;
    site.run_iso().await;
    site.go("deleted", "available").await;
    assert_eq!(site.get("nodes/n").await["power_state"], "power on");
    assert_eq!(
        std::iter::from_fn(|| boots.try_recv().ok()).filter(|it| it.boots.is_some()).count(),
        4
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn uefi_http_boot_names_the_iso_and_attaches_nothing() {
    let site = Site::start().await;
    site.simulator.bmcs()[0].bend(
        SYSTEM,
        "/Boot/BootSourceOverrideTarget@Redfish.AllowableValues",
        json!(["UefiHttp", "Hdd"]),
    );
    site.create(json!({"deploy_interface": "ramdisk", "boot_interface": "redfish-https"})).await;
    site.run_iso().await;
    assert_eq!(
        [site.shows("/Boot/HttpBootUri"), site.shows("/Boot/BootSourceOverrideTarget")],
        ["http://images.example/live.iso", "UefiHttp"]
    );
    assert_eq!(site.simulator.bmcs()[0].media(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn persistent_boot_device_outlasts_a_start() {
    let site = Site::start().await;
    site.create(json!({})).await;
    let device = json!({"boot_device": "pxe", "persistent": true});
    site.call(Method::PUT, "nodes/n/management/boot_device", device.clone(), 204).await;
    site.power("power on").await;
    assert_eq!(
        [
            site.shows("/Boot/BootSourceOverrideTarget"),
            site.shows("/Boot/BootSourceOverrideEnabled")
        ],
        ["Pxe", "Continuous"]
    );
    assert_eq!(site.get("nodes/n/management/boot_device").await, device);
}

#[tokio::test(flavor = "multi_thread")]
async fn fake_node_without_port_or_image_goes_through_its_whole_life() {
    let site = Site::start().await;
    let instance = uuid::Uuid::new_v4().to_string();
    let node = json!({"name": "n", "driver": "fake-hardware", "instance_uuid": instance, "instance_name": "web"});
    assert_eq!(site.call(Method::POST, "nodes", node, 201).await["instance_uuid"], instance);
    site.call(
        Method::POST,
        "nodes",
        json!({"driver": "fake-hardware", "instance_uuid": instance}),
        409,
    )
    .await;
    for (target, state) in [
        ("manage", "manageable"),
        ("inspect", "manageable"),
        ("provide", "available"),
        ("active", "active"),
    ] {
        site.go(target, state).await;
    }
    assert_eq!(site.get("nodes?instance_name=web").await["nodes"][0]["name"], "n");
    site.provision(json!({"target": "rescue", "rescue_password": "a password"}), "rescue").await;
    site.go("unrescue", "active").await;
    site.go("deleted", "available").await;
    assert_eq!(site.get("nodes/n").await["instance_name"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn manually_managed_node_records_its_power_and_honors_disabled_interfaces() {
    let site = Site::start().await;
    site.create(json!({"driver": "manual-management", "driver_info": {}, "inspect_interface": "no-inspect"})).await;
    site.go("manage", "manageable").await;
    site.power("power on").await;
    assert_eq!(site.get("nodes/n").await["power_state"], "power on");
    let refused =
        site.call(Method::PUT, "nodes/n/states/provision", json!({"target": "inspect"}), 400).await;
    assert!(refused.to_string().contains("no-inspect"), "{refused}");
    site.call(
        Method::PATCH,
        "nodes/n",
        json!([{"op": "add", "path": "/power_interface", "value": "redfish"}]),
        400,
    )
    .await;
}
