//! Builds a deployment as Ironic does, from the node's `instance_info` and the provision request.

pub(crate) mod config_drive;
mod malformed;
pub(crate) mod values;

use std::collections::BTreeMap;

use bessemer_domain::deployment::{
    BootcOptions, DeployInterface, DeploymentSpec, ImageType, glance_image,
};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_proto::v1;
use bessemer_secrets::{KeyRing, Section, node_values};
use bessemer_wire::deployment::input_from_proto;
use bessemer_wire::{container, mask};
use serde_json::Value;

pub(crate) use self::malformed::Malformed;
use self::values::{texts, whole};
use bessemer_domain::order::DeploymentInput;

/// The parts of a deployment that come from the provision request.
#[derive(Debug, Default)]
pub(crate) struct ProvisionExtras {
    pub(crate) config_drive: Option<v1::ConfigDrive>,
    pub(crate) deploy_steps: Vec<v1::RequestedStep>,
}

/// The deployment that the node's `instance_info` describes, for callers outside the REST API.
///
/// # Errors
/// [`Malformed`] for a value that cannot be read.
pub(crate) fn described_deployment(
    keys: Option<&KeyRing>,
    node: &Node,
) -> Result<DeploymentInput, Malformed> {
    Ok(input_from_proto(&described(keys, node, ProvisionExtras::default())?)?)
}

/// The deployment that the node's `instance_info` describes.
pub(crate) fn described(
    keys: Option<&KeyRing>,
    node: &Node,
    brought: ProvisionExtras,
) -> Result<v1::DeploymentSpec, Malformed> {
    let values = readable(keys, node)?;
    let info = Info(&values);
    let interface = if info.has("deploy_interface") {
        node.spec.instance_deploy_interface()?
    } else {
        deploy_interface(node)
    };
    if interface == DeployInterface::Fake {
        return Ok(v1::DeploymentSpec {
            deploy_interface: interface.into_str().to_owned(),
            ..v1::DeploymentSpec::default()
        });
    }
    let image = image(&info, interface)?;
    // The type of a Glance image is found out later.
    let is_partition = image.as_ref().is_some_and(|image| {
        image.image_type == "partition"
            || (image.image_type.is_empty() && glance_image(&image.source).is_some())
    });
    let partitions = match interface {
        _ if is_partition => Some(partitions(&info)?),
        DeployInterface::Direct => check_whole_disk(&info).map(|()| None)?,
        _ => None,
    };
    let config_drive = match brought.config_drive {
        Some(drive) => Some(drive),
        None => match values.get("configdrive") {
            Some(drive) => config_drive::read(drive)?,
            None => None,
        },
    };
    let boot_iso = info.text("boot_iso")?;
    let detects = interface == DeployInterface::Autodetect;
    let has_iso = !boot_iso.is_empty();
    // The kernel and the ramdisk of an image are for network boot, which only some need.
    let has_kernel = image.is_none() && info.has("kernel") && info.has("ramdisk");
    let boots_ramdisk =
        interface == DeployInterface::Ramdisk || (detects && (has_iso || has_kernel));
    let installs = interface == DeployInterface::Anaconda;
    // Clients often leave a kernel beside an ISO. As in Ironic, the ISO wins.
    let boots_kernel = installs || (boots_ramdisk && !has_iso);
    let booted = |key| if boots_kernel { info.text(key) } else { Ok(String::new()) };
    Ok(v1::DeploymentSpec {
        traits: texts("instance_info.traits", info.0.get("traits").unwrap_or(&Value::Null))?,
        image,
        deploy_interface: interface.into_str().to_owned(),
        image_download_source: download_source(node)?,
        config_drive,
        root_device: if boots_ramdisk { BTreeMap::new() } else { root_device(node)? },
        partitions,
        deploy_steps: brought.deploy_steps,
        boot_iso,
        bootc: bootc(&info, interface)?,
        anaconda: if installs { Some(anaconda(&info)?) } else { None },
        boot_timeout_seconds: 0,
        kernel: booted("kernel")?,
        ramdisk: booted("ramdisk")?,
        kernel_arguments: [
            booted("ramdisk_kernel_arguments")?,
            booted("kernel_append_params")?.replace("%default%", ""),
        ]
        .join(" ")
        .trim()
        .to_owned(),
    })
}

/// Whether the request's config drive is that of `instance_info`.
pub(crate) fn has_stored_drive(
    keys: Option<&KeyRing>,
    node: &Node,
    given: &DeploymentInput,
) -> bool {
    described_deployment(keys, node).is_ok_and(|it| it.config_drive == given.config_drive)
}

/// The node's `instance_info` without its secrets, which no deployment holds.
fn readable(keys: Option<&KeyRing>, node: &Node) -> Result<JsonMap, Malformed> {
    node_values(keys, node, Section::InstanceInfo, |key| !mask::is_secret(key))
        .map_err(|error| Malformed::Sealed(Box::new(error)))
}

/// The node's deploy interface. As in Ironic, a simulated node defaults to `fake`, unless it is
/// given something to deploy.
pub(crate) fn deploy_interface(node: &Node) -> DeployInterface {
    let is_fake = node.spec.is_fake()
        && node.spec.deploy_interface.is_none()
        && !node.spec.describes_deployment()
        && !node.spec.instance_info.keys().any(|key| key.starts_with("image"))
        && node
            .deployment
            .as_ref()
            .is_none_or(|held| held.spec.deploy_interface == DeployInterface::Fake);
    if is_fake { DeployInterface::Fake } else { node.spec.deploy_interface() }
}

/// The deployment for an adoption: from `instance_info`, or else a placeholder for an external
/// installation.
pub(crate) fn of_adoption(
    keys: Option<&KeyRing>,
    node: &Node,
) -> Result<v1::DeploymentSpec, Malformed> {
    if node.spec.describes_deployment() {
        return described(keys, node, ProvisionExtras::default());
    }
    // `undeploy` leaves a `noop` deployment running, and powers off any other.
    let interface = if node.spec.deploy_interface() == DeployInterface::Noop {
        DeployInterface::Noop
    } else {
        DeployInterface::CustomAgent
    };
    Ok(v1::DeploymentSpec {
        deploy_interface: interface.into_str().to_owned(),
        ..v1::DeploymentSpec::default()
    })
}

/// The deployment for a rebuild: from `instance_info`, or else based on the node's current one.
/// `None` repeats the current one.
pub(crate) fn of_rebuild(
    keys: Option<&KeyRing>,
    node: &Node,
    brought: ProvisionExtras,
) -> Result<Option<v1::DeploymentSpec>, Malformed> {
    let is_adopted = |held: &DeploymentSpec| {
        held.deploy_interface == DeployInterface::CustomAgent
            && node.spec.deploy_interface() != held.deploy_interface
            && held.image.is_none()
            && held.deploy_steps.is_empty()
    };
    let held = node
        .deployment
        .as_ref()
        .filter(|held| !node.spec.describes_deployment() && !is_adopted(&held.spec));
    if held.is_none() {
        return described(keys, node, brought).map(Some);
    }
    let ProvisionExtras { config_drive, deploy_steps } = brought;
    let mut root_device = root_device(node)?;
    if held.is_some_and(|it| it.spec.root_device == root_device || !it.spec.uses_disks()) {
        root_device.clear();
    }
    let changes =
        v1::DeploymentSpec { config_drive, deploy_steps, root_device, ..Default::default() };
    Ok(Some(changes).filter(|it| *it != v1::DeploymentSpec::default()))
}

fn image(info: &Info<'_>, interface: DeployInterface) -> Result<Option<v1::ImageSpec>, Malformed> {
    let source = info.text("image_source")?;
    // Clients often leave keys that apply only to disk images.
    let installs = interface == DeployInterface::Anaconda;
    let of_disk = |key| if installs { Ok(String::new()) } else { info.text(key) };
    // Ironic's clients repeat the ramdisk's URL as `image_source`, which older versions of Ironic
    // required.
    let needs_image = [DeployInterface::Direct, DeployInterface::Bootc, DeployInterface::Anaconda];
    let is_unused =
        interface == DeployInterface::Ramdisk && (info.has("kernel") || info.has("boot_iso"));
    if is_unused || (source.is_empty() && !needs_image.contains(&interface)) {
        return Ok(None);
    }
    let mut image_type = of_disk("image_type")?;
    // As in Ironic, an image with its own kernel and ramdisk is a partition image.
    let has_kernel = info.has("kernel") || info.has("ramdisk");
    if !installs && image_type.is_empty() && has_kernel && glance_image(&source).is_none() {
        ImageType::Partition.into_str().clone_into(&mut image_type);
    }
    let mut checksum = info.text("image_checksum")?;
    let os_hash_algo = info.text("image_os_hash_algo")?;
    let mut os_hash_value = info.text("image_os_hash_value")?;
    // Metal3 sends an empty algorithm for a checksum without a type.
    if info.has("image_os_hash_algo") && os_hash_algo.is_empty() && !os_hash_value.is_empty() {
        checksum = std::mem::take(&mut os_hash_value);
    }
    Ok(Some(v1::ImageSpec {
        source,
        checksum,
        os_hash_algo,
        os_hash_value,
        disk_format: of_disk("image_disk_format")?,
        image_type,
    }))
}

/// The `bootc` options. As in Ironic, other interfaces ignore them.
fn bootc(
    info: &Info<'_>,
    interface: DeployInterface,
) -> Result<Option<v1::BootcOptions>, Malformed> {
    let options = v1::BootcOptions {
        authorized_keys: info.text("bootc_authorized_keys")?,
        tpm2_luks: info.flag("bootc_tpm2_luks")?,
        filesystem: info.text("bootc_filesystem")?,
    };
    let takes = [DeployInterface::Bootc, DeployInterface::Autodetect].contains(&interface);
    Ok(Some(options).filter(|options| takes && *options != v1::BootcOptions::default()))
}

/// The node's options for `bootc`. [`described`] has refused malformed ones.
pub(crate) fn bootc_options(keys: Option<&KeyRing>, node: &Node) -> Option<BootcOptions> {
    let options = bootc(&Info(&readable(keys, node).ok()?), DeployInterface::Bootc).ok()??;
    Some(container::options_from_proto(&options))
}

/// The `anaconda` options.
fn anaconda(info: &Info<'_>) -> Result<v1::AnacondaOptions, Malformed> {
    Ok(v1::AnacondaOptions { stage2: info.text("stage2")?, ks_template: info.text("ks_template")? })
}

fn partitions(info: &Info<'_>) -> Result<v1::PartitionLayout, Malformed> {
    Ok(v1::PartitionLayout {
        root_gb: info.number("root_gb")?,
        swap_mb: info.number("swap_mb")?,
        ephemeral_gb: info.number("ephemeral_gb")?,
        ephemeral_format: info.text("ephemeral_format")?,
        preserve_ephemeral: info.flag("preserve_ephemeral")?,
    })
}

/// A whole-disk image fills the disk, so `root_gb`, which Nova always sends, is the only size that
/// it accepts.
fn check_whole_disk(info: &Info<'_>) -> Result<(), Malformed> {
    for key in ["swap_mb", "ephemeral_gb"] {
        let size = info.number(key)?;
        if size > 0 {
            return Err(Malformed::PartitionOfWholeDisk { key, size });
        }
    }
    Ok(())
}

/// From `instance_info`, or else from `driver_info`.
fn download_source(node: &Node) -> Result<String, Malformed> {
    let key = "image_download_source";
    let of_instance = Info(&node.spec.instance_info).text(key)?;
    if of_instance.is_empty() { Info(&node.spec.driver_info).text(key) } else { Ok(of_instance) }
}

/// The hints in `instance_info`. Without any, the node's own hints apply.
fn root_device(node: &Node) -> Result<BTreeMap<String, String>, Malformed> {
    let field = "instance_info/root_device";
    let hints = match node.spec.instance_info.get("root_device") {
        None | Some(Value::Null) => return Ok(BTreeMap::new()),
        Some(Value::Object(hints)) => hints,
        Some(other) => return Err(Malformed::of_type(field, other, "an object")),
    };
    let text = |(hint, value): (&String, &Value)| match value {
        Value::String(text) => Ok((hint.clone(), text.clone())),
        Value::Number(number) => Ok((hint.clone(), number.to_string())),
        Value::Bool(flag) => Ok((hint.clone(), flag.to_string())),
        other => Err(Malformed::of_type(format!("{field}/{hint}"), other, "a string or a number")),
    };
    hints.iter().map(text).collect()
}

/// `instance_info`, or another object with loosely typed values.
struct Info<'a>(&'a JsonMap);

impl Info<'_> {
    fn has(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|value| !value.is_null())
    }

    fn wrong(key: &str, value: &Value, expected: &'static str) -> Malformed {
        Malformed::of_type(format!("instance_info/{key}"), value, expected)
    }

    fn text(&self, key: &str) -> Result<String, Malformed> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(String::new()),
            Some(Value::String(text)) => Ok(text.clone()),
            Some(other) => Err(Self::wrong(key, other, "a string")),
        }
    }

    fn number(&self, key: &str) -> Result<u32, Malformed> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(0),
            Some(value) => whole(value).ok_or_else(|| Self::wrong(key, value, "a whole number")),
        }
    }

    fn flag(&self, key: &str) -> Result<bool, Malformed> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(false),
            Some(Value::Bool(flag)) => Ok(*flag),
            Some(Value::String(text)) => values::flag(key, text),
            Some(other) => Err(Self::wrong(key, other, "true or false")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bessemer_domain::model::ids::{CommandId, NodeId};
    use bessemer_domain::node::NodeSpec;
    use bessemer_domain::{Event, EventRecord, Revision, State, Subject, Timestamp};
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    /// The deployment of a node with `autodetect` and a root device hint.
    fn detected(instance_info: &Value) -> v1::DeploymentSpec {
        described_for(DeployInterface::Autodetect, instance_info).unwrap()
    }

    fn described_for(
        interface: DeployInterface,
        instance_info: &Value,
    ) -> Result<v1::DeploymentSpec, Malformed> {
        let mut instance_info = instance_info.as_object().unwrap().clone();
        instance_info.insert("root_device".to_owned(), json!({"size": 40}));
        let spec =
            NodeSpec { deploy_interface: Some(interface), instance_info, ..NodeSpec::default() };
        let id = NodeId::new(Uuid::nil());
        let created = EventRecord {
            revision: Revision(1),
            subject: Subject::Node(id),
            sequence: 1,
            at: Timestamp::from_micros(1),
            actor: String::new(),
            command_id: CommandId::new(Uuid::nil()),
            event: Event::NodeCreated { name: None, spec: Arc::new(spec) },
        };
        let mut state = State::default();
        state.evolve_subject(&created, bessemer_domain::EventHash::default());
        described(None, state.node(id).unwrap(), ProvisionExtras::default())
    }

    #[test]
    fn autodetect_leaves_out_what_a_machine_without_an_image_does_not_use() {
        let from_iso = detected(&json!({
            "boot_iso": "http://a/live.iso", "kernel": "http://a/k", "ramdisk": "http://a/r",
        }));
        let from_kernel = detected(&json!({"kernel": "http://a/k", "ramdisk": "http://a/r"}));
        let partition = json!({"image_source": "http://a/i", "kernel": "k", "ramdisk": "r"});
        let written = detected(&partition);
        for (spec, kernel, hints) in
            [(from_iso, "", 0), (from_kernel, "http://a/k", 0), (written, "", 1)]
        {
            assert_eq!((spec.kernel.as_str(), spec.root_device.len()), (kernel, hints));
        }
    }

    #[test]
    fn ramdisk_ignores_the_image_source_beside_its_kernel() {
        let info =
            json!({"kernel": "http://a/k", "ramdisk": "http://a/r", "image_source": "http://a/r"});
        let spec = described_for(DeployInterface::Ramdisk, &info).unwrap();
        assert_eq!(
            (spec.image, spec.partitions, spec.ramdisk.as_str()),
            (None, None, "http://a/r")
        );
    }

    #[test]
    fn iso_wins_over_a_leftover_kernel() {
        let info = json!({
            "boot_iso": "http://a/live.iso", "kernel": "http://a/k", "ramdisk": "http://a/r",
            "kernel_append_params": "quiet",
        });
        let spec = described_for(DeployInterface::Ramdisk, &info).unwrap();
        let checked = bessemer_wire::deployment::spec_from_proto(&spec, DeployInterface::Direct);
        let checked = checked.unwrap();
        assert_eq!(checked.boot_iso.as_deref(), Some("http://a/live.iso"));
        assert_eq!(checked.network_boot, None);
    }

    #[test]
    fn whole_disk_image_accepts_only_a_root_size() {
        let mut info = json!({"image_source": "http://a/i", "root_gb": "10", "swap_mb": "0", "ephemeral_gb": 0});
        assert_eq!(described_for(DeployInterface::Direct, &info).unwrap().partitions, None);
        for key in ["ephemeral_gb", "swap_mb"] {
            info[key] = json!(2);
            let refused = described_for(DeployInterface::Direct, &info).unwrap_err();
            assert!(
                refused.to_string().contains(&format!("instance_info/{key} is 2")),
                "{refused}"
            );
        }
    }
}
