//! Deployment requests and their results.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::Invalid;
use bessemer_domain::boot::KernelArguments;
use bessemer_domain::deployment::{
    ConfigDrive, ConfigDriveFile, DeployInterface, Deployment, DeploymentSpec, ImageInput,
    ImageSpec, PartitionInput, PartitionLayout, ResolvedImage, WriteReport,
};
use bessemer_domain::model::JsonMap;
use bessemer_domain::order::{DeployOptions, DeploymentInput, InstallerInput, Source};
use bessemer_proto::v1;
use prost_types::Struct;

use crate::mask::SEALED_PREFIX;
use crate::text::{SHORT_CHARACTERS_MAX, bounded, optional};
use crate::{container, installation, json, step, time};

/// The length limit of an image or checksum URL, as in common servers and proxies.
const URL_CHARACTERS_MAX: usize = 8192;

/// Most root device hints; Ironic knows twelve.
const ROOT_DEVICE_HINTS_MAX: usize = 32;

/// The deployment as a message.
#[must_use]
pub fn to_proto(deployment: &Deployment) -> v1::Deployment {
    v1::Deployment {
        id: deployment.id.to_string(),
        spec: Some(shown_spec(&deployment.spec)),
        requested_at: Some(time::to_proto(deployment.requested_at)),
        image: deployment.image.as_ref().map(resolved_image_to_proto),
        write: deployment.write.as_ref().map(write_report_to_proto),
        container: deployment.container.as_ref().map(container::pinned_to_proto),
        install: deployment.install.as_deref().map(container::report_to_proto),
        ks_template: deployment.ks_template.clone().unwrap_or_default(),
        addresses: deployment.addresses.iter().flatten().map(ToString::to_string).collect(),
        installer: deployment.installer.as_deref().map(installation::report_to_proto),
    }
}

/// The request with the values that follow from it, which released programs read there.
pub(crate) fn shown_spec(spec: &DeploymentSpec) -> v1::DeploymentSpec {
    if spec.installation.is_none() && spec.effective_bootc() == spec.bootc {
        return spec_to_proto(spec);
    }
    spec_to_proto(&spec.clone().with_derived_values())
}

/// The request as a message.
#[must_use]
pub fn spec_to_proto(spec: &DeploymentSpec) -> v1::DeploymentSpec {
    let input = DeploymentInput::from(spec);
    v1::DeploymentSpec {
        image: input.image().cloned().map(image_input_to_proto),
        boot_iso: spec.boot_iso.clone().unwrap_or_default(),
        kernel: input.kernel().unwrap_or_default().to_owned(),
        ramdisk: input.ramdisk.unwrap_or_default(),
        kernel_arguments: input.kernel_arguments.unwrap_or_default().to_string(),
        deploy_interface: spec.deploy_interface.into_str().to_owned(),
        image_download_source: spec.image_download_source.into_str().to_owned(),
        anaconda: input.installer.map(|installer| v1::AnacondaOptions {
            stage2: installer.stage2.unwrap_or_default(),
            ks_template: installer.ks_template.unwrap_or_default(),
        }),
        partitions: spec.partitions.as_ref().map(partitions_to_proto),
        bootc: spec.bootc.as_ref().map(container::options_to_proto),
        config_drive: spec.config_drive.as_ref().map(config_drive_to_proto),
        root_device: input.root_device.into_iter().collect(),
        deploy_steps: spec.deploy_steps.iter().map(step::masked_to_proto).collect(),
        traits: Vec::new(),
        boot_timeout_seconds: spec.boot_timeout_seconds.unwrap_or_default(),
    }
}

/// The layout as a message.
#[must_use]
pub fn partitions_to_proto(layout: &PartitionLayout) -> v1::PartitionLayout {
    let input = PartitionInput::from(layout);
    v1::PartitionLayout {
        root_gb: input.root_gb.unwrap_or_default(),
        swap_mb: input.swap_mb.unwrap_or_default(),
        ephemeral_gb: input.ephemeral_gb.unwrap_or_default(),
        ephemeral_format: input.ephemeral_format.map_or("", |it| it.into_str()).to_owned(),
        preserve_ephemeral: input.preserve_ephemeral,
    }
}

/// Checks a layout.
///
/// # Errors
/// [`Invalid`] with the field's path from the layout.
pub fn partitions_from_proto(layout: &v1::PartitionLayout) -> Result<PartitionLayout, Invalid> {
    PartitionLayout::try_new(&partition_input(layout)?)
}

fn partition_input(layout: &v1::PartitionLayout) -> Result<PartitionInput, Invalid> {
    Ok(PartitionInput {
        root_gb: positive(layout.root_gb),
        swap_mb: positive(layout.swap_mb),
        ephemeral_gb: positive(layout.ephemeral_gb),
        ephemeral_format: optional("ephemeral_format", &layout.ephemeral_format)?,
        preserve_ephemeral: layout.preserve_ephemeral,
    })
}

fn positive(number: u32) -> Option<u32> {
    (number > 0).then_some(number)
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// The options of an order for one node.
#[must_use]
pub const fn options_of_order(order: &v1::NodeOrder) -> DeployOptions {
    DeployOptions { node_network_data: order.node_network_data, kexec: order.kexec }
}

/// The options of the orders of a rollout.
#[must_use]
pub const fn options_of_rollout(request: &v1::CreateRolloutRequest) -> DeployOptions {
    DeployOptions { node_network_data: request.node_network_data, kexec: request.kexec }
}

/// Parses each field of a request.
///
/// # Errors
/// [`Invalid`] with the field's path from `deployment`.
pub fn input_from_proto(spec: &v1::DeploymentSpec) -> Result<DeploymentInput, Invalid> {
    parse_input(spec).map_err(|invalid| invalid.under("deployment"))
}

/// Parses and checks a request that needs nothing of a node but its deploy interface.
///
/// # Errors
/// [`Invalid`] with the field's path from `deployment`.
pub fn spec_from_proto(
    spec: &v1::DeploymentSpec,
    default_interface: DeployInterface,
) -> Result<DeploymentSpec, Invalid> {
    input_from_proto(spec)?.check(default_interface)
}

fn parse_input(spec: &v1::DeploymentSpec) -> Result<DeploymentInput, Invalid> {
    if spec.root_device.len() > ROOT_DEVICE_HINTS_MAX {
        let reason = format!("holds more than {ROOT_DEVICE_HINTS_MAX} hints");
        return Err(Invalid::new("root_device", &spec.root_device.len().to_string(), reason));
    }
    for (hint, value) in &spec.root_device {
        bounded(&format!("root_device.{hint}"), value, SHORT_CHARACTERS_MAX)?;
    }
    let interface = optional("deploy_interface", &spec.deploy_interface)?;
    let arguments: KernelArguments = spec.kernel_arguments.parse()?;
    let partitions = spec.partitions.as_ref().map(partition_input).transpose();
    Ok(DeploymentInput {
        source: source(spec, interface)?,
        ramdisk: url("ramdisk", &spec.ramdisk)?,
        kernel_arguments: (!arguments.as_str().is_empty()).then_some(arguments),
        interface,
        download_source: optional("image_download_source", &spec.image_download_source)?,
        installer: spec.anaconda.as_ref().map(|options| InstallerInput {
            stage2: non_empty(&options.stage2),
            ks_template: non_empty(&options.ks_template),
        }),
        partitions: partitions.map_err(|invalid| invalid.under("partitions"))?,
        bootc: spec.bootc.as_ref().map(container::checked_options).transpose()?,
        config_drive: spec.config_drive.as_ref().map(config_drive_from_proto).transpose()?,
        root_device: spec.root_device.clone().into_iter().collect(),
        deploy_steps: step::requested_from_proto("deploy_steps", &spec.deploy_steps)?,
        traits: spec.traits.clone(),
        boot_timeout_seconds: positive(spec.boot_timeout_seconds),
        has_exact_boot_timeout: false,
    })
}

fn url(field: &str, text: &str) -> Result<Option<String>, Invalid> {
    Ok(non_empty(&bounded(field, text, URL_CHARACTERS_MAX)?))
}

fn source(
    spec: &v1::DeploymentSpec,
    interface: Option<DeployInterface>,
) -> Result<Option<Source>, Invalid> {
    use DeployInterface::{Autodetect, Ramdisk};
    let image = spec.image.as_ref().map(image_input_from_proto).transpose();
    let image = image.map_err(|invalid| invalid.under("image"))?;
    let unused = |field, value: &str, interface: DeployInterface| {
        Err(Invalid::new(field, value, format!("is not used by deploy_interface `{interface}`")))
    };
    let beside_iso = "is given together with boot_iso: the machine can boot one of them";
    match (image, url("boot_iso", &spec.boot_iso)?, url("kernel", &spec.kernel)?) {
        (None, None, None) => Ok(None),
        (Some(image), None, kernel) => Ok(Some(Source::Image { image, kernel })),
        (None, Some(iso), None) => Ok(Some(Source::Iso(iso))),
        (None, None, Some(kernel)) => Ok(Some(Source::Kernel(kernel))),
        (None, Some(_), Some(kernel)) => Err(Invalid::new("kernel", &kernel, beside_iso)),
        (Some(image), Some(iso), _) => match interface {
            Some(Autodetect | Ramdisk) => unused("image", &image.source, Ramdisk),
            Some(interface) => unused("boot_iso", &iso, interface),
            None => Err(Invalid::new("boot_iso", &iso, "is given together with image; omit one")),
        },
    }
}

/// The image as a message. A digest is always returned in `os_hash_algo` and `os_hash_value`.
#[must_use]
pub fn image_spec_to_proto(image: &ImageSpec) -> v1::ImageSpec {
    image_input_to_proto(image.into())
}

/// Checks an image by Ironic's rules.
///
/// # Errors
/// [`Invalid`] with the field's path from the image.
pub fn image_spec_from_proto(image: &v1::ImageSpec) -> Result<ImageSpec, Invalid> {
    ImageSpec::try_new(&image_input_from_proto(image)?.as_deref())
}

/// The fields of an image, with only their lengths checked.
///
/// # Errors
/// [`Invalid`] with the field's path from the image.
pub fn image_input_from_proto(image: &v1::ImageSpec) -> Result<ImageInput, Invalid> {
    Ok(ImageInput {
        source: bounded("source", &image.source, URL_CHARACTERS_MAX)?,
        checksum: bounded("checksum", &image.checksum, URL_CHARACTERS_MAX)?,
        os_hash_algo: image.os_hash_algo.clone(),
        os_hash_value: bounded("os_hash_value", &image.os_hash_value, URL_CHARACTERS_MAX)?,
        disk_format: image.disk_format.clone(),
        image_type: image.image_type.clone(),
    })
}

/// The fields of an image as a message.
#[must_use]
pub fn image_input_to_proto(image: ImageInput) -> v1::ImageSpec {
    let ImageInput { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type } =
        image;
    v1::ImageSpec { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type }
}

/// The drive as a message. A sealed part is shown as it is stored.
#[must_use]
pub fn config_drive_to_proto(drive: &ConfigDrive) -> v1::ConfigDrive {
    // The domain holds only what `config_drive_from_proto` encoded, or its sealed form.
    let bytes = |text: &String| BASE64.decode(text).unwrap_or_else(|_| text.clone().into_bytes());
    v1::ConfigDrive {
        meta_data: Some(json::stored_to_proto(&drive.meta_data)),
        network_data: drive.network_data.as_ref().map(json::stored_to_proto),
        user_data: drive.user_data.as_ref().map(bytes).unwrap_or_default(),
        vendor_data: drive.vendor_data.as_ref().map(json::stored_to_proto),
        files: drive
            .files
            .iter()
            .map(|file| v1::ConfigDriveFile {
                paths: file.paths.clone(),
                content: bytes(&file.file_content),
            })
            .collect(),
    }
}

/// Sizes are bounded by `DeploymentSpec::check`, over all parts together.
fn config_drive_from_proto(drive: &v1::ConfigDrive) -> Result<ConfigDrive, Invalid> {
    let object = |name: &str, object: &Option<Struct>| -> Result<Option<JsonMap>, Invalid> {
        let field = format!("config_drive.{name}");
        object.as_ref().map(|object| json::object_from_proto(&field, object)).transpose()
    };
    let checked = ConfigDrive {
        meta_data: object("meta_data", &drive.meta_data)?.unwrap_or_default(),
        network_data: object("network_data", &drive.network_data)?,
        user_data: Some(&drive.user_data)
            .filter(|bytes| !bytes.is_empty())
            .map(|bytes| BASE64.encode(bytes)),
        vendor_data: object("vendor_data", &drive.vendor_data)?,
        files: drive
            .files
            .iter()
            .map(|file| ConfigDriveFile {
                paths: file.paths.clone(),
                file_content: BASE64.encode(&file.content),
            })
            .collect(),
    };
    // A conductor would open a ciphertext that was copied from another deployment.
    let mut contents = drive.files.iter().map(|it| &it.content).chain([&drive.user_data]);
    if checked.has_sealed_parts() || contents.any(|it| it.starts_with(SEALED_PREFIX.as_bytes())) {
        return Err(Invalid::new("config_drive", "", "has a sealed value; give its plain form"));
    }
    if drive.user_data == crate::mask::MASK.as_bytes() {
        return Err(Invalid::new("config_drive.user_data", "", "is masked; give its plain form"));
    }
    Ok(checked)
}

/// Files by their paths as messages, with each distinct content once.
#[must_use]
pub fn config_drive_files(files: BTreeMap<String, impl AsRef<[u8]>>) -> Vec<v1::ConfigDriveFile> {
    let mut by_content: BTreeMap<&[u8], Vec<String>> = BTreeMap::new();
    for (path, content) in &files {
        by_content.entry(content.as_ref()).or_default().push(path.clone());
    }
    by_content
        .into_iter()
        .map(|(content, paths)| v1::ConfigDriveFile { paths, content: content.to_vec() })
        .collect()
}

/// The prepared image as a message.
#[must_use]
pub fn resolved_image_to_proto(image: &ResolvedImage) -> v1::ResolvedImage {
    v1::ResolvedImage {
        id: image.id.clone(),
        source_format: image.source_format.clone(),
        raw_size_bytes: image.raw_size_bytes,
        raw_hash_algo: image.raw_hash_algo.clone(),
        raw_hash_value: image.raw_hash_value.clone(),
        pack_size_bytes: image.pack_size_bytes,
    }
}

/// The prepared image in a message.
#[must_use]
pub fn resolved_image_from_proto(image: v1::ResolvedImage) -> ResolvedImage {
    ResolvedImage {
        id: image.id,
        source_format: image.source_format,
        raw_size_bytes: image.raw_size_bytes,
        raw_hash_algo: image.raw_hash_algo,
        raw_hash_value: image.raw_hash_value,
        pack_size_bytes: image.pack_size_bytes,
    }
}

/// The write report as a message.
#[must_use]
pub fn write_report_to_proto(report: &WriteReport) -> v1::WriteReport {
    let milliseconds = report.duration_milliseconds;
    v1::WriteReport {
        device: report.device.clone(),
        image_bytes: report.image_bytes,
        wire_bytes: report.wire_bytes,
        refused_chunks: report.refused_chunks,
        resumed_bytes: report.resumed_bytes,
        duration: Some(prost_types::Duration {
            seconds: i64::try_from(milliseconds / 1000).unwrap_or(i64::MAX),
            nanos: i32::try_from(milliseconds % 1000 * 1_000_000)
                .expect("a remainder of one second is below 10^9 nanoseconds"),
        }),
        agent_peak_rss_bytes: report.agent_peak_rss_bytes,
        root_uuid: report.root_uuid.clone().unwrap_or_default(),
        boot: None,
        boot_warnings: Vec::new(),
        disk_sector_bytes: 0,
    }
}

/// The write report in a message. A missing or negative duration becomes zero.
#[must_use]
pub fn write_report_from_proto(report: v1::WriteReport) -> WriteReport {
    let duration = report.duration.unwrap_or_default();
    let seconds = u64::try_from(duration.seconds).unwrap_or_default();
    let nanos = u64::try_from(duration.nanos).unwrap_or_default();
    WriteReport {
        device: report.device,
        image_bytes: report.image_bytes,
        wire_bytes: report.wire_bytes,
        refused_chunks: report.refused_chunks,
        resumed_bytes: report.resumed_bytes,
        duration_milliseconds: seconds.saturating_mul(1000).saturating_add(nanos / 1_000_000),
        agent_peak_rss_bytes: report.agent_peak_rss_bytes,
        root_uuid: Some(report.root_uuid).filter(|uuid| !uuid.is_empty()),
    }
}

/// An image's raw digest for display, as `ALGORITHM:VALUE`.
#[must_use]
pub fn raw_digest(image: &v1::ResolvedImage) -> String {
    if image.raw_hash_value.is_empty() {
        return "not computed yet".to_owned();
    }
    format!("{}:{}", image.raw_hash_algo, image.raw_hash_value)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    const SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn image(change: impl FnOnce(&mut v1::ImageSpec)) -> v1::DeploymentSpec {
        let mut image = v1::ImageSpec {
            source: "https://images/debian.qcow2".into(),
            checksum: SHA256.into(),
            ..Default::default()
        };
        change(&mut image);
        v1::DeploymentSpec { image: Some(image), ..Default::default() }
    }

    fn refused(spec: &v1::DeploymentSpec) -> (String, String) {
        let invalid = spec_from_proto(spec, DeployInterface::Direct).unwrap_err();
        (invalid.field, invalid.value)
    }

    #[test]
    fn rejects_invalid_image_by_field() {
        type Change = fn(&mut v1::ImageSpec);
        let cases: &[(Change, &str, &str)] = &[
            (|image| image.source.clear(), "source", ""),
            (|image| image.source = "ftp://x/y".into(), "source", "ftp://x/y"),
            (|image| image.checksum.clear(), "checksum", ""),
            (|image| image.checksum = "abc".into(), "checksum", "abc"),
            (|image| image.os_hash_algo = "sha256".into(), "os_hash_value", ""),
            (|image| image.os_hash_value = SHA256.into(), "os_hash_algo", ""),
            (
                |image| {
                    image.os_hash_algo = "crc32".into();
                    image.os_hash_value = SHA256.into();
                },
                "os_hash_algo",
                "crc32",
            ),
            (|image| image.source = "https://me:secret@images/a".into(), "source", "images"),
            (|image| image.checksum = "https://me:secret@sums/a".into(), "checksum", "sums"),
            (|image| image.disk_format = "qed".into(), "disk_format", "qed"),
            (|image| image.image_type = "half-disk".into(), "image_type", "half-disk"),
        ];
        for (change, field, value) in cases {
            let expected = (format!("deployment.image.{field}"), (*value).to_owned());
            assert_eq!(refused(&image(change)), expected);
        }
    }

    #[test]
    fn rejects_other_invalid_fields() {
        let spec = v1::DeploymentSpec { deploy_interface: "iscsi".into(), ..image(|_| ()) };
        assert_eq!(refused(&spec), ("deployment.deploy_interface".into(), "iscsi".into()));
        let spec = v1::DeploymentSpec { image_download_source: "ftp".into(), ..image(|_| ()) };
        assert_eq!(refused(&spec), ("deployment.image_download_source".into(), "ftp".into()));
        assert_eq!(refused(&v1::DeploymentSpec::default()).0, "deployment.image");
        let drive = v1::ConfigDrive { user_data: vec![0; 2 * 1024 * 1024], ..Default::default() };
        let spec = v1::DeploymentSpec { config_drive: Some(drive), ..image(|_| ()) };
        assert_eq!(refused(&spec).0, "deployment.config_drive");
        let root_device = (0..40).map(|n| (n.to_string(), String::new())).collect();
        let spec = v1::DeploymentSpec { root_device, ..image(|_| ()) };
        assert_eq!(refused(&spec).0, "deployment.root_device");
    }

    #[test]
    fn formats_use_conventional_names() {
        for (name, known) in [("gpt", "raw"), ("VPC", "vhd"), ("Qcow2", "qcow2"), ("", "")] {
            let spec = image(|image| image.disk_format = name.into());
            let checked = spec_from_proto(&spec, DeployInterface::Direct).unwrap();
            assert_eq!(spec_to_proto(&checked).image.unwrap().disk_format, known);
        }
    }

    #[test]
    fn validates_partition_layout() {
        let layout = v1::PartitionLayout { swap_mb: 512, ..Default::default() };
        let spec = v1::DeploymentSpec { partitions: Some(layout.clone()), ..image(|_| ()) };
        assert_eq!(refused(&spec).0, "deployment.partitions");

        let partition = || image(|image| image.image_type = "partition".into());
        let spec = v1::DeploymentSpec { partitions: Some(layout.clone()), ..partition() };
        let checked = spec_from_proto(&spec, DeployInterface::Direct).unwrap();
        let out = spec_to_proto(&checked);
        assert_eq!(out.partitions, Some(layout));
        assert_eq!(out.image.unwrap().image_type, "partition");
        // Without a layout the image gets the disk.
        let checked = spec_from_proto(&partition(), DeployInterface::Direct).unwrap();
        assert_eq!(checked.partitions, Some(PartitionLayout::default()));

        let layout = v1::PartitionLayout { ephemeral_format: "xfs".into(), ..Default::default() };
        let spec = v1::DeploymentSpec { partitions: Some(layout), ..partition() };
        let expected = ("deployment.partitions.ephemeral_format".into(), "xfs".into());
        assert_eq!(refused(&spec), expected);
    }

    proptest! {
        #[test]
        fn requests_round_trip(
            checksum_file: bool,
            http: bool,
            user_data: Option<Vec<u8>>,
            root_device: HashMap<String, String>,
            meta in "[a-z]{0,8}",
        ) {
            let mut spec = image(|image| {
                if checksum_file && !http {
                    image.checksum = "https://images/SHA256SUMS".into();
                }
                image.disk_format = "raw".into();
            });
            if http {
                spec.image_download_source = "http".into();
            }
            let meta_data = JsonMap::from_iter([("hostname".to_owned(), meta.into())]);
            spec.config_drive = user_data.map(|user_data| v1::ConfigDrive {
                meta_data: Some(json::stored_to_proto(&meta_data)),
                user_data,
                ..Default::default()
            });
            spec.root_device = root_device.into_iter().take(ROOT_DEVICE_HINTS_MAX)
                .map(|(hint, value)| (hint, value.chars().take(SHORT_CHARACTERS_MAX).collect()))
                .collect();
            let first = spec_from_proto(&spec, DeployInterface::Direct).unwrap();
            let out = spec_to_proto(&first);
            prop_assert_eq!(&out.root_device, &spec.root_device);
            prop_assert_eq!(&out.config_drive, &spec.config_drive);
            prop_assert_eq!(spec_from_proto(&out, DeployInterface::Direct).unwrap(), first);
        }

        #[test]
        fn reports_round_trip(
            device in ".{0,12}", image_bytes: u64, wire_bytes: u64, refused_chunks: u64,
            resumed_bytes: u64, duration_milliseconds: u64, agent_peak_rss_bytes: u64,
            root_uuid in proptest::option::of("[0-9a-f]{8}"),
        ) {
            let report = WriteReport {
                device, image_bytes, wire_bytes, refused_chunks, resumed_bytes,
                duration_milliseconds, agent_peak_rss_bytes, root_uuid,
            };
            prop_assert_eq!(write_report_from_proto(write_report_to_proto(&report)), report);
        }

        #[test]
        fn resolved_images_round_trip(
            id in ".{0,12}", raw_hash_value in ".{0,12}", raw_size_bytes: u64, pack_size_bytes: u64,
        ) {
            let image = ResolvedImage {
                id, raw_size_bytes, raw_hash_value, pack_size_bytes,
                source_format: "qcow2".into(), raw_hash_algo: "sha256".into(),
            };
            prop_assert_eq!(resolved_image_from_proto(resolved_image_to_proto(&image)), image);
        }
    }
}
