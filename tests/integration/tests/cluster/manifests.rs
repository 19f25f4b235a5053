//! `bessemer apply` with the three manifests that Metal3 documents. It deploys hosts behind Redfish
//! BMCs, and is idempotent.

use std::fs;
use std::path::Path;
use std::process::Output;

use bessemer_proto::v1::{GetStatusRequest, NodeStatus};
use bessemer_testkit::redfish::SYSTEM;
use bessemer_testkit::{Cluster, digest_of_file};

use crate::images::placed;
use crate::redfish_site::{Site, mac_address, said};

/// Everything that a Metal3 user has in a file. `BMCn` and the image's details are filled in.
const MANIFESTS: &str = r"
apiVersion: v1
kind: Secret
metadata: {name: bmc}
data: {username: YWRtaW4=, password: c2VjcmV0}
---
apiVersion: v1
kind: Secret
metadata: {name: user-data}
stringData: {userData: '#cloud-config'}
---
apiVersion: v1
kind: Secret
metadata: {name: network}
stringData:
  value: |
    links: [{id: card, type: phy, name: eno1}]
    networks: [{link: card, type: ipv4_dhcp}]
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-0}
spec:
  online: true
  bootMACAddress: 52:54:00:00:03:00
  automatedCleaningMode: disabled
  bmc: {address: BMC0, credentialsName: bmc}
  preprovisioningNetworkDataName: network
  image: IMAGE
  userData: {name: user-data}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-1, labels: {rack: '7'}}
spec:
  online: true
  bootMACAddress: 52:54:00:00:03:01
  automatedCleaningMode: disabled
  bmc: {address: BMC1, credentialsName: bmc}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-2, labels: {rack: '8'}}
spec:
  online: true
  bootMACAddress: 52:54:00:00:03:02
  automatedCleaningMode: disabled
  bmc: {address: BMC2, credentialsName: bmc}
  preprovisioningNetworkDataName: network
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3Machine
metadata: {name: worker}
spec:
  image: IMAGE
  hostSelector: {matchLabels: {rack: '8'}}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3MachineTemplate
metadata: {name: control-plane}
spec:
  template:
    spec: {image: IMAGE, hostSelector: {matchLabels: {rack: '7'}}}
";

async fn apply(cluster: &Cluster, file: &Path, arguments: &[&str]) -> Output {
    let mut command =
        tokio::process::Command::from(cluster.command(&[1], &["apply", "-f"]).unwrap());
    command.arg(file).args(arguments).kill_on_drop(true);
    command.output().await.unwrap()
}

async fn assert_dry_run_refuses_what_a_run_would(cluster: &Cluster, file: &Path, manifests: &str) {
    for (right, wrong, expected) in [
        ("", "", ""),
        ("links: [", "interfaces: [", "host-0: spec.network_data is in the format of nmstate"),
        ("online: true", "online: false\n  disablePowerOff: true", "disable_power_off"),
        (
            "'#cloud-config'",
            "\"#cloud-config\\na: [\"",
            "host-0: deployment.config_drive.user_data",
        ),
        ("matchLabels: {rack: '8'}", "matchLabels: {rack: '9'}", "worker: no host has the labels"),
    ] {
        fs::write(file, manifests.replace(right, wrong)).unwrap();
        let output = apply(cluster, file, &["--dry-run"]).await;
        let code = if expected.is_empty() { 0 } else { 2 };
        assert_eq!(output.status.code(), Some(code), "{}", said(&output));
        assert!(said(&output).contains(expected), "{}", said(&output));
    }
    assert_eq!(cluster.client.all_nodes(&Default::default()).await.unwrap(), []);
}

/// A preprovisioning network goes into an ISO that the conductor serves.
async fn site_with_ramdisk(dir: &Path) -> Site {
    for name in ["vmlinuz", "initramfs.zst", "cmdline", "bessemer-ramdisk.iso"] {
        fs::write(dir.join(name), "ramdisk").unwrap();
    }
    let listen = format!("127.0.0.1:{}", bessemer_testkit::free_port());
    let config = format!(
        "[http]\ninsecure = true\nlisten = {listen:?}\nramdisk_dir = '{}'\n",
        dir.display()
    );
    Site::with_config(3, config).await
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_deploys_metal3_manifests_idempotently() {
    let ramdisk = tempfile::tempdir().unwrap();
    let site = site_with_ramdisk(ramdisk.path()).await;
    let cluster = &site.cluster;
    let image = placed(cluster);
    let digest = digest_of_file(&image).unwrap();
    let image = format!(
        "{{url: 'file://{}', checksum: {digest}, checksumType: sha256, format: qcow2}}",
        image.display()
    );
    let mut manifests = MANIFESTS.replace("IMAGE", &image);
    for (number, bmc) in site.simulator.bmcs().iter().enumerate() {
        let address = format!("redfish-virtualmedia+{}/redfish/v1/Systems/1", bmc.address);
        manifests = manifests.replace(&format!("BMC{number}"), &address);
    }
    let file = cluster.home().join("manifests.yaml");
    assert_dry_run_refuses_what_a_run_would(cluster, &file, &manifests).await;
    fs::write(&file, &manifests).unwrap();

    let few = apply(cluster, &file, &["--max-nodes", "4"]).await;
    assert_eq!(few.status.code(), Some(2), "{}", said(&few));
    assert!(said(&few).contains("5 machines would change"), "{}", said(&few));
    let applied = apply(cluster, &file, &["--timeout", "10m"]).await;
    assert!(applied.status.success(), "{}", said(&applied));

    let status = async |node: &str| -> NodeStatus {
        let status = cluster.node(node).await.unwrap().status.unwrap();
        assert_eq!(status.provision_state, "active", "{node}");
        status
    };
    let held = status("host-0").await.deployment.unwrap().spec.unwrap();
    assert_eq!(held.config_drive.unwrap().user_data, b"#cloud-config");
    for (host, has_network) in [("host-0", true), ("host-1", false), ("host-2", true)] {
        let drive = status(host).await.deployment.unwrap().spec.unwrap().config_drive;
        assert_eq!(drive.is_some_and(|it| it.network_data.is_some()), has_network, "{host}");
    }
    let edited = cluster.home().join("edited.yaml");
    fs::write(&edited, manifests.replace("eno1", "eno2")).unwrap();
    let plan = said(&apply(cluster, &edited, &["--dry-run"]).await);
    assert_eq!(plan.matches("which need --reinstall").count(), 2, "{plan}");
    let allocations =
        cluster.client.list_allocations(Default::default()).await.unwrap().allocations;
    for (name, host) in [("worker", "host-2"), ("control-plane", "host-1")] {
        let is_its =
            |it: &&bessemer_proto::v1::Allocation| it.metadata.as_ref().unwrap().name == name;
        let allocation = allocations.iter().find(is_its).unwrap();
        let id = &allocation.metadata.as_ref().unwrap().id;
        assert_eq!(status(host).await.allocation_id, *id, "{name}");
    }

    let revision = async || cluster.client.get_status(GetStatusRequest {}).await.unwrap().revision;
    let before = revision().await;
    let again = apply(cluster, &file, &[]).await;
    assert!(again.status.success(), "{}", said(&again));
    assert_eq!(said(&again).matches("is up to date").count(), 5, "{}", said(&again));
    assert_eq!(revision().await, before);

    fs::write(&file, manifests.replace("'#cloud-config'", "'#!/bin/sh'")).unwrap();
    let changed = String::from_utf8(apply(cluster, &file, &[]).await.stdout).unwrap();
    assert!(
        changed.contains("has pending changes, which need --reinstall: user data\n"),
        "{changed}"
    );
    assert_eq!(changed.matches("is up to date").count(), 4, "{changed}");
    let plan = apply(cluster, &file, &["--dry-run", "-o", "json"]).await;
    let plan: serde_json::Value = serde_json::from_slice(&plan.stdout).unwrap();
    assert_eq!(plan[0]["pending"], serde_json::json!(["user data"]));
    assert_eq!(revision().await, before);

    // A paused host is not rebuilt for its Metal3Machine either.
    let paused = manifests
        .replace(
            "{name: host-2, ",
            "{name: host-2, annotations: {baremetalhost.metal3.io/paused: ''}, ",
        )
        .replace(
            &format!("{image}\n  hostSelector"),
            &format!("{}\n  hostSelector", image.replace("disk.qcow2", "other.qcow2")),
        );
    fs::write(&file, paused).unwrap();
    let skipped = apply(cluster, &file, &[]).await;
    assert_eq!(said(&skipped).matches("it is paused").count(), 2, "{}", said(&skipped));
    assert_eq!(revision().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn host_in_use_is_adopted_and_never_touched() {
    let site = Site::start(1).await;
    let bmc = site.bmc(0);
    bmc.bend(SYSTEM, "/PowerState", "On".into());
    let file = site.cluster.home().join("host.yaml");
    for image in ["old", "new"] {
        let manifest = format!(
            "kind: BareMetalHost\nmetadata: {{name: running}}\nstatus: {{provisioning: {{state: provisioned}}}}\n\
             spec:\n  online: false\n  bmc: {{address: 'redfish-virtualmedia+{}{SYSTEM}'}}\n  \
             image: {{url: 'http://images.example/{image}', checksum: '{}'}}\n",
            bmc.address,
            "ab".repeat(32),
        );
        fs::write(&file, manifest).unwrap();
        let applied = apply(&site.cluster, &file, &[]).await;
        assert!(applied.status.success(), "{}", said(&applied));
        assert_eq!(site.status("running").await.provision_state, "active");
    }
    assert_eq!(bmc.orders(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_host_is_asked_to_shut_down_before_its_power_is_cut() {
    let site = Site::start(1).await;
    let bmc = site.bmc(0);
    let allowed = "/Actions/#ComputerSystem.Reset/ResetType@Redfish.AllowableValues";
    // The simulator refuses a shutdown.
    bmc.bend(SYSTEM, allowed, ["On", "ForceOff", "GracefulShutdown"].into());
    let image = placed(&site.cluster);
    let file = site.cluster.home().join("host.yaml");
    let manifest = format!(
        "kind: BareMetalHost\nmetadata: {{name: h}}\nspec:\n  online: false\n  \
         bootMACAddress: '{}'\n  bmc: {{address: 'redfish-virtualmedia+{}'}}\n  \
         image: {{url: 'file://{}', checksum: '{}'}}\n",
        mac_address(0),
        bmc.address,
        image.display(),
        digest_of_file(&image).unwrap(),
    );
    for (online, state) in [(false, "available"), (true, "active"), (false, "active")] {
        fs::write(&file, manifest.replace("online: false", &format!("online: {online}"))).unwrap();
        let applied = apply(&site.cluster, &file, &[]).await;
        assert!(applied.status.success(), "{}", said(&applied));
        assert_eq!(site.status("h").await.provision_state, state);
    }
    let orders = bmc.orders();
    let [.., asked, forced] = &orders[..] else { panic!("{orders:?}") };
    assert!(asked.contains("GracefulShutdown") && forced.contains("ForceOff"), "{orders:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_asks_for_the_address_of_a_host_that_boots_by_ipxe() {
    let site = Site::start(0).await;
    let file = site.cluster.home().join("host.yaml");
    fs::write(&file, "kind: BareMetalHost\nmetadata: {name: h}\nspec: {bmc: {address: 127.0.0.1}}")
        .unwrap();
    let tried = apply(&site.cluster, &file, &["--dry-run", "--strict"]).await;
    assert!(!tried.status.success() && said(&tried).contains("MAC"), "{}", said(&tried));
}
