//! Tests of BMC features that need only one BMC.

use std::fs;
use std::process::Command;
use std::time::Duration;

use bessemer_testkit::redfish::{Behaviour, Quirk, Recorded, Tree};
use bessemer_testkit::wait_for;
use reqwest::Method;
use serde_json::{Value, json};

use super::operations::Machine;
use super::{Lab, example};

pub(super) async fn lab_with(behaviours: &[Behaviour]) -> Lab {
    let mut bmc = Recorded::new(example());
    bmc.behaviours.extend(behaviours);
    Lab::start(vec![bmc]).await
}

pub(super) async fn lab_with_quirk(behaviours: &[Behaviour], quirk: Quirk) -> Lab {
    let mut bmc = Recorded::new(example());
    bmc.behaviours.extend(behaviours);
    bmc.quirks.insert(quirk);
    Lab::start(vec![bmc]).await
}

pub(super) fn machine(lab: &Lab) -> Machine<'_> {
    Machine { lab, number: 0, name: "n".to_owned() }
}

async fn get(url: &str) -> String {
    reqwest::get(url).await.unwrap().text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn recording_omits_secrets_and_probes_like_its_bmc() {
    let lab = lab_with(&[]).await;
    let (machine, file) = (machine(&lab), lab.file("recording.json"));
    let original = machine.probe(&format!("--record {file}")).await;
    assert_eq!(lab.site.bmc(0).service().token, None, "it has not logged out");
    let recording = fs::read_to_string(file).unwrap();
    assert!(!recording.contains("5e884898da28") && !recording.contains("secret"), "{recording}");
    lab.site.bmc(0).serve(Recorded::new(Tree::parse(recording.as_bytes()).unwrap()));
    assert_eq!(machine.probe("").await, original);
}

#[tokio::test(flavor = "multi_thread")]
async fn sensors_and_log_show_in_the_cli_and_in_metrics_and_a_change_of_health_is_recorded() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("").await;
    assert_eq!(lab.site.status("n").await.health, "Warning");
    machine.bmc(|bmc| bmc.tree.edit(&bmc.system)["Status"]["HealthRollup"] = "Critical".into());
    assert!(machine.node("health", "").await.contains("Inlet: 21 °C OK"));
    let shown = machine.node("show", "").await;
    assert!(
        ["Example One", "Fan 2: 600 RPM Warning", "Fan 2 is slow"]
            .iter()
            .all(|part| shown.contains(part)),
        "{shown}"
    );
    lab.site.until("n", |status| status.health == "Critical").await;
    let url = lab.site.cluster.metrics_url("conductor-0").unwrap() + "/metrics";
    let response = crate::http::client(&lab.site.cluster).get(url).send().await.unwrap();
    let metrics = response.text().await.unwrap();
    for line in [
        "node_health{node=\"n\"} 2",
        "node_sensor{node=\"n\",sensor=\"Inlet\",unit=\"Cel\"} 21",
        "node_sensors_abnormal{node=\"n\"} 1",
    ] {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_are_created_and_deleted_as_metal3_does_it() {
    let lab = lab_with(&[]).await;
    machine(&lab).enroll("").await;
    let call = async |verb: Method, method: &str, body: Value| {
        let url = format!(
            "{}/v1/nodes/n/vendor_passthru?method={method}",
            lab.site.cluster.rest_url(1).unwrap()
        );
        let request = crate::http::client(&lab.site.cluster)
            .request(verb, url)
            .header("x-openstack-ironic-api-version", "1.110");
        let response = request
            .header("content-type", "application/json")
            .body(body.to_string())
            .send()
            .await
            .unwrap();
        (
            response.status().as_u16(),
            serde_json::from_str::<Value>(&response.text().await.unwrap()).unwrap_or_default(),
        )
    };
    let wanted = json!({"Destination": "https://events.example/", "Context": "rack1", "HttpHeaders": [{"Authorization": "hunter2"}]});
    let created = json!({"Id": "1", "Destination": "https://events.example/", "Context": "rack1", "Protocol": "Redfish", "EventTypes": ["Alert"]});
    assert_eq!(call(Method::POST, "create_subscription", wanted).await, (200, created.clone()));
    assert_eq!(call(Method::GET, "get_subscription", json!({"id": "1"})).await, (200, created));
    assert_eq!(
        call(Method::DELETE, "delete_subscription", json!({"id": "../../Systems/1"})).await.0,
        400
    );
    assert_eq!(call(Method::DELETE, "delete_subscription", json!({"id": "1"})).await.0, 204);
    assert_eq!(call(Method::GET, "get_all_subscriptions", json!({})).await.1["Members"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn boots_arm_ramdisk_over_tls_1_2_from_second_drive() {
    let lab = lab_with(&[Behaviour::NeedsHttpsMedia, Behaviour::FirstDriveRefuses]).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| {
        bmc.tree.edit("/redfish/v1/Systems/1/Processors/1")["InstructionSet"] = "ARM-A64".into();
    });
    // The test's agent will report this host's architecture, which would count before the BMC's.
    // Fast track keeps the agent, and with it the URL of its ISO.
    machine.enroll("--property cpu_arch=aarch64 --driver-info fast_track=true").await;
    assert!(machine.node("history", "-o json").await.contains(r#""architecture": "aarch64""#));
    machine.node("clean", "--clean-step erase_devices_metadata --wait").await;
    let booted = machine.bmc(|bmc| bmc.boots[0].clone());
    let url = booted.strip_prefix("cd ").filter(|url| url.starts_with("https://")).expect(&booted);
    let arguments = ["--silent", "--insecure", "--noproxy", "*", "--tls-max", "1.2", url];
    let fetch = || Command::new("curl").args(arguments).output().unwrap().stdout;
    assert_eq!(fetch(), fs::read(lab.ramdisk.path().join("arm64/bessemer-ramdisk.iso")).unwrap());
    machine.node("power off", "--wait").await;
    assert_eq!(fetch(), b"", "the URL ends with the agent");
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_generic_iso_with_members_and_time() {
    let lab = lab_with(&[]).await;
    fs::write(lab.ramdisk.path().join("inputs"), "").unwrap();
    fs::write(
        lab.ramdisk.path().join("bessemer-ramdisk.iso"),
        format!("{:4096}", "# bessemer: the network of this machine"),
    )
    .unwrap();
    let iso = get(&format!("http://127.0.0.1:{}/v1/deploy-isos/site.iso", lab.http_port)).await;
    assert!(
        iso.starts_with(&format!("api_urls {}\nca_sha256 ", lab.site.cluster.api_urls()[0]))
            && iso.contains("\ntime 1"),
        "{iso}"
    );
    let url = format!("http://127.0.0.1:{}/v1/deploy-isos/http-boot.iso", lab.http_port);
    assert_eq!(reqwest::get(url).await.unwrap().status(), 404, "no node waits for HTTP boot");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_reason_of_failed_insertion_task() {
    let lab = lab_with(&[Behaviour::InsertsByTask]).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| bmc.tree.remove("/redfish/v1/Systems/1/VirtualMedia/2"));
    machine.enroll("").await;
    machine.node("provide", "--wait").await;
    lab.site.fails("node deploy n --deploy-interface ramdisk --boot-iso nfs://files.example/missing.iso --wait", &["The image was not found"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raid_is_applied_in_a_deployment_and_protected_volumes_are_kept() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("").await;
    // The simulated disk has the volume's size, by which the root device is found.
    let gib = fs::metadata(lab.site.file(0, "a.img")).unwrap().len().div_ceil(1 << 30);
    fs::File::create(lab.site.file(0, "a.img")).unwrap().set_len(gib << 30).unwrap();
    let config = json!({"logical_disks": [{"size_gb": gib, "raid_level": "1", "volume_name": "system", "is_root_volume": true}]});
    let steps = json!([{"interface": "raid", "step": "apply_configuration", "priority": 97, "args": {"raid_config": config}}]);
    machine.node("provide", "--wait").await;
    machine
        .node("deploy", &format!("--image {} --deploy-steps {steps} --wait", lab.file("disk.raw")))
        .await;
    assert!(machine.node("show", "").await.contains("RAID.1 system: RAID 1"));
    let history = machine.node("history", "-o json").await;
    let since_change = history.split_once("root_volume_changed").expect(&history).1;
    assert!(since_change.contains("disks_surveyed"), "the next cleaning must expect the volume");
    machine.node("undeploy", "--wait").await;
    machine.node("manage", "--wait").await;

    let volumes = || machine.bmc(|bmc| bmc.volumes().len());
    machine.node("set", r#"--property skip_block_devices=[{"volume_name":"system"}]"#).await;
    machine.node("clean", "--clean-step delete_configuration --wait").await;
    machine.node("set", r#"--property skip_block_devices=[{"serial":"S1"}]"#).await;
    lab.site
        .fails("node clean n --clean-step delete_configuration --wait", &["skip_block_devices"])
        .await;
    assert_eq!(volumes(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn conductor_stops_retrying_rejected_password_and_logs_out() {
    let mut site = crate::redfish_site::Site::with_config(
        2,
        "[power_sync]\ninterval_seconds = 1\n".to_owned(),
    )
    .await;
    for (number, name) in ["wrong", "right"].into_iter().enumerate() {
        site.bmc(number).service().has_login = true;
        site.enroll(
            number,
            name,
            "--driver-info redfish_username=admin --driver-info redfish_password=secret",
        )
        .await;
    }
    site.succeeds("node set wrong --driver-info redfish_password=other").await;
    site.until("wrong", |status| status.maintenance).await;
    // Three failed polls lead to maintenance. That change of the node permits one more attempt.
    let attempts = site.bmc(0).orders().iter().filter(|order| order.contains("other")).count();
    assert!((1..=2).contains(&attempts), "{attempts} attempts");

    site.cluster.conductors[0].stop().unwrap();
    let logged_out = async || site.bmc(1).service().token.clone().map_or(Ok(()), Err);
    wait_for("the logout", Duration::from_secs(60), logged_out).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn enroll_finds_the_machine_and_its_ports_and_changes_nothing_on_it() {
    let lab = lab_with(&[]).await;
    let enroll = format!(
        "node enroll {} --username admin --password-file {}",
        lab.site.bmc(0).address,
        lab.file("password")
    );
    lab.site.fails(&enroll, &["not confirmed", "--yes"]).await;
    assert_eq!(
        lab.site.bmc(0).service().token,
        None,
        "the password was sent before the confirmation"
    );
    for name in ["n", "again"] {
        lab.site.succeeds(&format!("{enroll} --yes --name {name}")).await;
    }
    assert_eq!(lab.site.succeeds("node list -o name").await, "n\n");
    let status = lab.site.status("n").await;
    assert_eq!(
        (status.provision_state.as_str(), status.power_state()),
        ("manageable", bessemer_proto::v1::PowerState::Off)
    );
    assert_eq!(lab.site.succeeds("port list --node n -o name").await.lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_local_deploy_kernel_and_fails_before_boot_if_missing() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.bmc(|bmc| {
        bmc.tree.edit(&bmc.system)["Boot"]["BootSourceOverrideEnabled@Redfish.AllowableValues"] =
            Value::Null
    });
    let keys = ["deploy_kernel", "deploy_ramdisk"]
        .map(|key| format!("--driver-info {key}=file://{}", lab.file(key)));
    machine.enroll(&format!("--boot-interface ipxe {}", keys.join(" "))).await;
    lab.site.fails("node inspect n --wait", &["deploy_kernel"]).await;
    assert_eq!(machine.bmc(|bmc| bmc.boots.len()), 0);

    for key in ["deploy_kernel", "deploy_ramdisk"] {
        fs::write(lab.file(key), key).unwrap();
    }
    machine.node("manage", "--wait").await;
    machine.node("set", "--driver-info force_persistent_boot_device=Always").await;
    machine
        .node("clean", r#"--clean-step erase_devices_metadata --plugin-steps [{"step":"hold"}]"#)
        .await;
    lab.site.until("n", |status| status.provision_state == "clean hold").await;
    let address = crate::redfish_site::mac_address(0);
    let script =
        get(&format!("http://127.0.0.1:{}/v1/boot.ipxe?mac={address}", lab.http_port)).await;
    let urls: Vec<_> = script.split_whitespace().filter(|it| it.contains("/boot-media/")).collect();
    assert_eq!([get(urls[0]).await, get(urls[1]).await], ["deploy_kernel", "deploy_ramdisk"]);
    assert_eq!(
        machine.bmc(|bmc| bmc.system()["Boot"]["BootSourceOverrideEnabled"].clone()),
        "Continuous"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cleans_deploys_and_recleans_diskless_ramdisk_node() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    // An agent without any `--disk` would use the disks of this host.
    fs::File::create(lab.site.file(0, "a.img")).unwrap();
    machine.enroll("--deploy-interface ramdisk --property disk_wait_seconds=1").await;
    machine.node("set", "--automated-clean true").await;
    machine.node("provide", "--wait").await;
    machine.node("deploy", &machine.live_iso()).await;
    machine.node("undeploy", "--wait").await;
    assert!(machine.node("erase-report", "").await.contains("Previous report"));
}

#[tokio::test(flavor = "multi_thread")]
async fn import_replaces_a_login_only_with_one_that_the_bmc_accepts() {
    let lab = lab_with(&[]).await;
    let file = lab.file("rack.csv");
    let write = |password| {
        let address = &lab.site.bmc(0).address;
        fs::write(&file, format!("name,bmc,user,password\nn,{address},admin,{password}")).unwrap();
    };
    let import = format!("node import {file} --manage --yes");
    write("secret");
    lab.site.succeeds(&import).await;

    write("outdated");
    lab.site.fails(&import, &["rejects the login", "keeps its login"]).await;
    lab.site.succeeds("node health n").await;

    lab.site.succeeds("node set n --driver-info redfish_password=typo").await;
    write("secret");
    lab.site.succeeds(&import).await;
    lab.site.succeeds("node health n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_are_kept_if_their_replacement_does_not_fit() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("").await;
    let apply = |gib: u32| {
        let config = json!({"logical_disks": [{"size_gb": gib, "raid_level": "1"}]});
        let args = json!({"raid_config": config, "delete_existing": true});
        let steps = json!([{"interface": "raid", "step": "apply_configuration", "args": args}]);
        format!("node clean n --plugin-steps {steps} --wait")
    };
    lab.site.succeeds(&apply(1)).await;
    lab.site.fails(&apply(900_000), &["logical_disks[0]"]).await;
    assert_eq!(machine.bmc(|bmc| bmc.volumes().len()), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_builds_the_raid_of_a_host_once() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    let file = lab.file("host.yaml");
    let address = &lab.site.bmc(0).address;
    for (volumes, expected) in [("{level: '1', name: mirror}", 1), ("", 0)] {
        let manifest = format!(
            "kind: Secret\nmetadata: {{name: bmc}}\n\
             stringData: {{username: admin, password: secret}}\n---\n\
             kind: BareMetalHost\nmetadata: {{name: n}}\nspec:\n  \
             bmc: {{address: 'redfish-virtualmedia+{address}', credentialsName: bmc}}\n  \
             automatedCleaningMode: disabled\n  raid: {{hardwareRAIDVolumes: [{volumes}]}}\n  \
             bootMACAddress: '{}'\n",
            crate::redfish_site::mac_address(0),
        );
        fs::write(&file, manifest).unwrap();
        let apply = format!("apply --timeout 100 -f {file}");
        assert!(lab.site.succeeds(&apply).await.contains("DELETE ITS RAID VOLUMES"));
        assert_eq!(machine.bmc(|bmc| bmc.volumes().len()), expected);
        assert_eq!(lab.site.status("n").await.provision_state, "available");
        assert!(lab.site.succeeds(&apply).await.contains("is up to date"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inspection_reads_the_firmware_while_the_machine_runs() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("").await;
    lab.site.bmc(0).service().requests.clear();
    machine.node("inspect", "--wait").await;
    let requests = lab.site.bmc(0).service().requests.clone();
    let first = |text| requests.iter().position(|it| it.contains(text)).expect(text);
    assert!(first(r#""ResetType":"On""#) < first("FirmwareInventory"), "{requests:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn verification_records_the_system_of_a_node_that_names_none() {
    let site = crate::redfish_site::Site::start(1).await;
    site.enroll(0, "n", "").await;
    let history = site.succeeds("node history n --events").await;
    assert_eq!(history.matches("system /redfish/v1/Systems/1").count(), 1, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn layout_without_a_controller_follows_the_raid_interface_by_every_road() {
    let lab = lab_with(&[]).await;
    let machine = machine(&lab);
    machine.enroll("--raid-interface redfish").await;
    let config = json!({"logical_disks": [{"size_gb": 0, "raid_level": "1"}]});
    machine.node("set", &format!("--target-raid-config {config}")).await;
    machine.node("clean", "--clean-step create_configuration --wait").await;
    assert_eq!(machine.bmc(|bmc| bmc.volumes().len()), 1);
    let args = json!({"raid_config": config});
    let steps = json!([{"interface": "raid", "step": "apply_configuration", "args": args}]);
    machine.node("clean", &format!("--plugin-steps {steps} --wait")).await;
    assert_eq!(machine.bmc(|bmc| bmc.volumes().len()), 1);
}
