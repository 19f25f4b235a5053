//! Converts between a deployment message and the domain's [`SourceRequest`].

use bessemer_domain::model::order::{
    ImageRequest, InstallerRequest, PartitionRequest, SourceRequest,
};
use bessemer_proto::v1;

/// Defines both conversions for a message and a domain type with the same fields.
macro_rules! same_fields {
    ($to:ident, $from:ident, $message:ident, $domain:ident { $($field:ident),+ }) => {
        pub(crate) fn $to(request: $domain) -> v1::$message {
            v1::$message { $($field: request.$field),+ }
        }

        fn $from(message: v1::$message) -> $domain {
            let mut request = $domain::default();
            $(request.$field = message.$field;)+
            request
        }
    };
}

same_fields! {
    image_to_proto, image_from_proto, ImageSpec,
    ImageRequest { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type }
}

same_fields! {
    installer_to_proto, installer_from_proto, AnacondaOptions,
    InstallerRequest { stage2, ks_template }
}

same_fields! {
    partitions_to_proto, partitions_from_proto, PartitionLayout,
    PartitionRequest { root_gb, swap_mb, ephemeral_gb, ephemeral_format, preserve_ephemeral }
}

/// The source and options that a message has.
#[must_use]
pub fn from_proto(spec: &v1::DeploymentSpec) -> SourceRequest {
    let mut request = SourceRequest {
        image: spec.image.clone().map(image_from_proto),
        ..SourceRequest::default()
    };
    request.boot_iso.clone_from(&spec.boot_iso);
    request.kernel.clone_from(&spec.kernel);
    request.ramdisk.clone_from(&spec.ramdisk);
    request.kernel_arguments.clone_from(&spec.kernel_arguments);
    request.deploy_interface.clone_from(&spec.deploy_interface);
    request.download_source.clone_from(&spec.image_download_source);
    request.installer = spec.anaconda.clone().map(installer_from_proto);
    request.partitions = spec.partitions.clone().map(partitions_from_proto);
    request
}

/// The message with the source and options of `request`, and the other fields of `rest`.
#[must_use]
pub fn to_proto(request: SourceRequest, rest: v1::DeploymentSpec) -> v1::DeploymentSpec {
    v1::DeploymentSpec {
        image: request.image.map(image_to_proto),
        boot_iso: request.boot_iso,
        kernel: request.kernel,
        ramdisk: request.ramdisk,
        kernel_arguments: request.kernel_arguments,
        deploy_interface: request.deploy_interface,
        image_download_source: request.download_source,
        anaconda: request.installer.map(installer_to_proto),
        partitions: request.partitions.map(partitions_to_proto),
        ..rest
    }
}
