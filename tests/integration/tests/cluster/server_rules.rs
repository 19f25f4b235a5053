//! Rules that a gRPC client gets without the CLI.

use std::fs;

use bessemer_client::{Client, Goal, WaitError, WaitOptions};
use bessemer_proto::v1;
use prost_types::Struct;

use crate::images::placed;
use crate::redfish_site::{Site, mac_address};
use crate::safety::{has_data, write_data};

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me";

fn object(key: &str, value: &str) -> Option<Struct> {
    Some(Struct { fields: [(key.to_owned(), value.into())].into() })
}

fn deployment(source: &str) -> v1::DeploymentSpec {
    let image = v1::ImageSpec { source: source.to_owned(), ..Default::default() };
    v1::DeploymentSpec { image: Some(image), ..Default::default() }
}

fn with_drive(user_data: &str, keys: &str) -> v1::DeploymentSpec {
    let drive = v1::ConfigDrive {
        user_data: user_data.into(),
        meta_data: object("public_keys", keys),
        ..Default::default()
    };
    v1::DeploymentSpec { config_drive: Some(drive), ..deployment("good") }
}

fn with_hint(key: &str, value: &str) -> v1::DeploymentSpec {
    v1::DeploymentSpec {
        root_device: [(key.to_owned(), value.to_owned())].into(),
        ..deployment("good")
    }
}

fn request(deployment: v1::DeploymentSpec) -> v1::DeployNodeRequest {
    v1::DeployNodeRequest {
        node: "n".to_owned(),
        deployment: Some(deployment),
        ..Default::default()
    }
}

/// A `manageable` node with data on its disk, and the prepared images `good` and `tableless`.
async fn site() -> (Site, Client, String) {
    let site = Site::start(1).await;
    write_data(&site.file(0, "a.img"));
    site.enroll(0, "n", &format!("--port {}", mac_address(0))).await;
    let good = placed(&site.cluster);
    let tableless = good.with_file_name("tableless.raw");
    fs::write(&tableless, vec![7; 1 << 20]).unwrap();
    for (name, path) in [("good", &good), ("tableless", &tableless)] {
        site.succeeds(&format!("image prepare file://{} --name {name}", path.display())).await;
    }
    let client = site.cluster.client_of(&[1]).unwrap();
    (site, client, format!("file://{}", tableless.display()))
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_rollout_and_validate_refuse_the_same_requests() {
    let (site, client, _) = site().await;
    site.succeeds("node provide n --wait").await;
    let version = site.cluster.node("n").await.unwrap().version;
    for (deployment, expected) in [
        (deployment("missing"), "prepared image"),
        (deployment("tableless"), "partition table"),
        (with_hint("size", "big"), "root_device"),
        (with_drive("#cloud-config\nusers:\n\t- a", KEY), "not a valid cloud-config"),
        (with_drive("", "-----BEGIN OPENSSH PRIVATE KEY-----"), "private key"),
        (with_drive("", &KEY[..40]), "no whole OpenSSH public key"),
    ] {
        let validate =
            v1::ValidateNodeRequest { node: "n".to_owned(), deployment: Some(deployment.clone()) };
        let verdicts = client.validate_node(validate).await.unwrap().interfaces;
        let spec = v1::RolloutSpec {
            verb: "deploy".to_owned(),
            deployment: Some(deployment.clone()),
            ..Default::default()
        };
        let rollout = v1::CreateRolloutRequest {
            nodes: vec!["n".to_owned()],
            spec: Some(spec),
            ..Default::default()
        };
        for message in [
            verdicts.into_iter().map(|verdict| verdict.reason).collect(),
            client.create_rollout(rollout).await.unwrap_err().to_string(),
            client.deploy_node(request(deployment)).await.unwrap_err().to_string(),
        ] {
            assert!(message.contains(expected), "{message}");
        }
    }
    site.fails("node stage n --image tableless", &["partition table"]).await;
    assert_eq!(site.cluster.node("n").await.unwrap().version, version);
}

#[tokio::test(flavor = "multi_thread")]
async fn provide_and_deploy_erases_only_for_a_deployment_that_can_work() {
    let (site, client, tableless) = site().await;
    let run = async |deployment| {
        let node = client.provide_and_deploy_node(request(deployment)).await.unwrap();
        Box::pin(client.wait_for(node, &Goal::State("active"), WaitOptions::default(), |_| {}))
            .await
    };
    let second = site.file(0, "b.img");
    fs::File::create(&second).unwrap().set_len(1 << 20).unwrap();
    let by = |interface: &str| v1::DeploymentSpec {
        deploy_interface: interface.to_owned(),
        ..deployment("good")
    };
    let partitioned = |ephemeral_gb, preserve_ephemeral| {
        let mut spec = deployment("tableless");
        spec.root_device.insert("name".to_owned(), site.file(0, "a.img").display().to_string());
        spec.image.as_mut().unwrap().image_type = "partition".to_owned();
        spec.partitions =
            Some(v1::PartitionLayout { ephemeral_gb, preserve_ephemeral, ..Default::default() });
        spec
    };
    let refusal = client.provide_and_deploy_node(request(partitioned(1, true))).await.unwrap_err();
    assert!(refusal.to_string().contains("conflicts with cleaning"), "{refusal}");
    let mut wrong_checksum = deployment(&tableless);
    wrong_checksum.image.as_mut().unwrap().checksum = "ab".repeat(32);
    let step =
        v1::RequestedStep { step: "absent".to_owned(), priority: Some(90), ..Default::default() };
    for (deployment, reason) in [
        (deployment(&tableless), "IMAGE_NO_PARTITION_TABLE"),
        (wrong_checksum, "IMAGE_CHECKSUM_MISMATCH"),
        (with_hint("serial", "absent"), "NO_ROOT_DEVICE"),
        (with_hint("name", second.to_str().unwrap()), "IMAGE_LARGER_THAN_DISK"),
        (partitioned(5000, false), "PARTITIONS_LARGER_THAN_DISK"),
        (by("ansible"), "ANSIBLE_NOT_CONFIGURED"),
        (by("custom-agent"), "NO_DEPLOY_STEPS"),
        (v1::DeploymentSpec { deploy_steps: vec![step], ..deployment("good") }, "STEP_NOT_OFFERED"),
    ] {
        let Err(WaitError::Failed { node, .. }) = Box::pin(run(deployment)).await else {
            panic!("{reason}")
        };
        let status = node.status.unwrap();
        assert_eq!([status.provision_state, status.failure_reason], ["manageable", reason]);
        assert!(!status.failure_remedy.is_empty() && has_data(&site.file(0, "a.img")), "{reason}");
    }
    fs::remove_file(second).unwrap();
    // The agents of the failed orders have seen that disk.
    site.succeeds("node set n --property expected_disks=1").await;
    let status =
        Box::pin(run(with_drive("#!/bin/sh\r\nid\r\n", KEY))).await.unwrap().status.unwrap();
    assert_eq!(status.failure_reason, "");
    assert!(!has_data(&site.file(0, "a.img")));
    let drive = status.deployment.unwrap().spec.unwrap().config_drive.unwrap();
    assert!(format!("{:?}", drive.meta_data).contains("ssh-key-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_uploads_a_local_file() {
    let (site, ..) = site().await;
    site.succeeds("node provide n --wait").await;
    let local = tempfile::NamedTempFile::new().unwrap();
    fs::copy(placed(&site.cluster), local.path()).unwrap();
    site.succeeds(&format!("rollout apply n --image {} --wait", local.path().display())).await;
    let source = site.status("n").await.deployment.unwrap().spec.unwrap().image.unwrap().source;
    assert!(source.contains("bessemer-uploads"), "{source}");
}

#[tokio::test(flavor = "multi_thread")]
async fn enrolling_is_idempotent_and_a_duplicate_cannot_erase() {
    let site = Site::start(1).await;
    let client = site.cluster.client_of(&[1]).unwrap();
    let spec = v1::NodeSpec {
        driver: "redfish".to_owned(),
        driver_info: object("redfish_address", &site.bmc(0).address),
        ..Default::default()
    };
    let mut request = v1::EnrollMachinesRequest::default();
    request.machines.push(v1::CreateNodeRequest { spec: Some(spec), ..Default::default() });
    request.discover = true;
    request.manage = true;
    let mut name = String::new();
    for (dry_run, existed, count) in [(true, false, 0), (false, false, 1), (false, true, 1)] {
        request.dry_run = dry_run;
        let machine = client.enroll_machines(request.clone()).await.unwrap().machines.remove(0);
        assert_eq!((machine.error.as_str(), machine.existed), ("", existed));
        assert_eq!(client.all_nodes(&Default::default()).await.unwrap().len(), count);
        name = machine.name;
    }
    site.until(&name, |status| status.provision_state == "manageable").await;

    site.enroll(0, "twin", &format!("--port {}", mac_address(0))).await;
    let orders = site.bmc(0).orders();
    site.fails("node validate twin", &[&name, "same BMC"]).await;
    site.fails("node provide twin --wait", &[&name, "BMC_SHARED"]).await;
    assert_eq!(site.bmc(0).orders(), orders);
    let findings = client.get_diagnosis(Default::default()).await.unwrap().findings;
    let text = format!("node {name} has the same BMC");
    assert_eq!(findings.iter().filter(|it| it.message.contains(&text)).count(), 1, "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_of_apply_reports_a_deployment_that_would_be_refused() {
    let (site, ..) = site().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let command = |deployment: &str| {
        let head = "kind: Node\nmetadata: {name: n}\nspec: {driver: redfish}";
        fs::write(file.path(), format!("{head}\ndeployment: {deployment}")).unwrap();
        format!("apply --dry-run -f {}", file.path().display())
    };
    for (image, is_refused) in [("good", false), ("missing", true), ("tableless", true)] {
        let lenient = command(&format!("{{image: {{source: {image}}}}}")) + " --strict=false";
        let output = site.succeeds(&lenient).await;
        assert_eq!(output.contains("n cannot be deployed"), is_refused, "{output}");
    }
    let strict = command("{image: {source: missing}}");
    site.fails(&strict, &["1 of the manifests would be refused"]).await;
    let plain_text = command("{config_drive: {user_data: '#cloud-config'}}");
    site.fails(&plain_text, &["base64", "config_drive.user_data"]).await;
}
