//! Deployments of every deploy interface, and lists of steps.

use std::collections::BTreeMap;

use bessemer_domain::deployment::{
    BootcOptions, ConfigDrive, DeployInterface, DeploymentSpec, ImageDownloadSource, ImageInput,
    ImageSpec, Installation, InstallationInput, KernelAndRamdisk, PartitionLayout,
};
use bessemer_domain::plan::RequestedStep;
use serde_json::json;
use strum::VariantArray;

use super::nodes::{disk_hint, object};
use crate::search::run::Run;

pub(super) fn steps(run: &mut Run) -> Vec<RequestedStep> {
    let raid = json!({
        "raid_config": { "logical_disks": [{ "size_gb": "MAX", "raid_level": "1" }] },
        "delete_existing": true,
    });
    let choices = [
        ("burn_in", json!({})),
        ("burn_in", json!({})),
        ("hold", json!({})),
        ("hold", json!({})),
        ("wait", json!({ "seconds": 5 })),
        ("reboot", json!({})),
        ("power_off", json!({})),
        ("power_on", json!({})),
        ("bios.factory_reset", json!({})),
        ("firmware.update", json!({ "settings": [{ "component": "bios", "url": "http://f/b" }] })),
        ("raid.apply_configuration", raid),
    ];
    let count = run.rng.u32(1..3);
    let step = |_| {
        let (name, args) = run.pick(&choices);
        let priority = run.rng.u32(41..100);
        RequestedStep { step: name.to_owned(), args: object(args), priority, limit_seconds: None }
    };
    (0..count).map(step).collect()
}

fn image(source: &str, checksum: &str) -> Option<ImageSpec> {
    let input = ImageInput { source, checksum, ..ImageInput::default() };
    Some(ImageSpec::try_new(&input).expect("it is a valid image"))
}

fn config_drive(run: &mut Run) -> ConfigDrive {
    let key = run.pick(&["hostname", "public_keys"]);
    ConfigDrive {
        meta_data: object(json!({ key: run.rng.u8(..3).to_string() })),
        user_data: run.chance(50).then(|| run.pick(&["YQ==", "Yg=="]).to_owned()),
        ..ConfigDrive::default()
    }
}

/// A `direct` deployment without options.
pub(crate) fn plain_deployment() -> DeploymentSpec {
    DeploymentSpec {
        image: image("http://images/0", &"ab".repeat(32)),
        deploy_interface: DeployInterface::Direct,
        image_download_source: ImageDownloadSource::Local,
        config_drive: None,
        root_device: BTreeMap::new(),
        partitions: None,
        deploy_steps: Vec::new(),
        boot_iso: None,
        bootc: None,
        network_boot: None,
        installation: None,
        boot_timeout_seconds: None,
        has_exact_boot_timeout: false,
    }
}

pub(super) fn deployment(run: &mut Run) -> Box<DeploymentSpec> {
    let digest = "ab".repeat(32);
    let checksum = run.pick(&[digest.as_str(), &digest, "http://images/SHA256SUMS"]);
    let mut spec = DeploymentSpec {
        image: image(&format!("http://images/{}", run.rng.u8(..3)), checksum),
        config_drive: run.chance(40).then(|| config_drive(run)),
        root_device: run.chance(25).then(|| disk_hint(run)).into_iter().collect(),
        deploy_steps: if run.chance(20) { steps(run) } else { Vec::new() },
        boot_timeout_seconds: run.chance(15).then_some(600),
        ..plain_deployment()
    };
    let interfaces = [DeployInterface::VARIANTS, &[DeployInterface::Direct; 8]].concat();
    spec.deploy_interface = run.pick(&interfaces);
    match spec.deploy_interface {
        DeployInterface::Direct if run.chance(15) => {
            spec.image_download_source = ImageDownloadSource::Http;
        }
        DeployInterface::Direct if run.chance(15) => {
            let root_gib = run.chance(50).then_some(10);
            spec.partitions = Some(PartitionLayout { root_gib, swap_mib: None, ephemeral: None });
        }
        DeployInterface::Bootc => {
            spec.image = image("oci://registry/os:latest", "");
            spec.bootc = run.chance(60).then(|| BootcOptions {
                authorized_keys: run.pick(&["", "ssh-ed25519 AAAA"]).to_owned(),
                tpm2_luks: run.chance(30),
                filesystem: None,
            });
        }
        DeployInterface::Ramdisk => boot_from_memory(run, &mut spec),
        DeployInterface::Anaconda => install(run, &mut spec),
        DeployInterface::Noop => {
            spec.config_drive = None;
            spec.deploy_steps.clear();
        }
        _ => {}
    }
    Box::new(spec)
}

fn boot_from_memory(run: &mut Run, spec: &mut DeploymentSpec) {
    spec.image = None;
    spec.root_device.clear();
    spec.deploy_steps.clear();
    if run.chance(70) {
        spec.boot_iso = Some("http://images/live.iso".to_owned());
    } else {
        spec.network_boot = Some(Box::new(KernelAndRamdisk {
            kernel: "http://images/kernel".to_owned(),
            ramdisk: "http://images/initrd".to_owned(),
            arguments: Default::default(),
        }));
    }
}

fn install(run: &mut Run, spec: &mut DeploymentSpec) {
    let input = InstallationInput {
        image: ImageInput { source: "http://images/tree/", ..ImageInput::default() },
        kernel: "",
        ramdisk: "",
        arguments: Default::default(),
        stage2: "",
        ks_template: "",
    };
    spec.image = None;
    spec.deploy_steps.clear();
    spec.root_device = [disk_hint(run)].into();
    spec.installation =
        Some(Installation::try_new(&input).expect("it is a valid install tree").into());
}
