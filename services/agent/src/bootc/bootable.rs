//! Checks that a container can install itself. bootc finds out only after it has wiped the disk.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use bessemer_image::oci::{MAX_DOCUMENT_BYTES, NOT_BOOTABLE, is_bootable};
use bessemer_proto::v1::ContainerBlob;

use super::layers::{self, Layer, normalized};
use crate::machine::Machine;
use crate::task::{Meter, TaskError};

/// Refuses a container without bootc's label or without the program.
pub(super) async fn check(
    machine: &Machine,
    blobs: &[ContainerBlob],
    meter: &Arc<Meter>,
) -> Result<(), TaskError> {
    let Some((configuration, layers)) = blobs.split_first() else { return Ok(()) };
    meter.set_message("checking that the container has bootc");
    if !layers::read(machine, configuration, meter, has_label).await? {
        return Err(TaskError::NotBootable { reason: NOT_BOOTABLE });
    }
    // The program is small, and most images have it in a layer with few other packages.
    let mut layers: Vec<_> = layers.iter().collect();
    layers.sort_by_key(|layer| layer.size_bytes);
    for layer in layers {
        if layers::read(machine, layer, meter, has_program).await? {
            return Ok(());
        }
    }
    Err(TaskError::NotBootable { reason: "it has no program bootc" })
}

fn has_label(configuration: &mut Layer<'_>) -> io::Result<bool> {
    let document = Read::take(configuration, MAX_DOCUMENT_BYTES as u64);
    Ok(is_bootable(&serde_json::from_reader(BufReader::new(document))?))
}

fn has_program(layer: &mut Layer<'_>) -> io::Result<bool> {
    for entry in tar::Archive::new(layer).entries()? {
        if normalized(&entry?.path_bytes()).ends_with("bin/bootc") {
            return Ok(true);
        }
    }
    Ok(false)
}
