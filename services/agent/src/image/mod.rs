//! Writes an image to the root device.
//!
//! Every source follows the same order: check that the image fits, wipe the old partition tables,
//! write the image's body, and write its tables last. A partly written disk therefore has no table
//! and does not boot.

mod blob;
mod decoded;
mod fetch;
mod moved;
mod pack;
mod plan;
mod preflight;
mod ranges;
mod raw;
mod relay;
mod server;
mod slots;
mod source;
mod supply;
mod target;
mod view;
mod work;
mod writer_pool;

use std::sync::Arc;
use std::time::Instant;

use bessemer_image::pack::{ChunkIndex, ManifestDigest};
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{PackSource, WriteImageTask, WriteReport};
use bessemer_runtime::chain;
use bessemer_wire::deployment::partitions_from_proto;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::boot_loader::Rivals;
use crate::disk::OpenDisk;
use crate::machine::Machine;
use crate::memory;
use crate::task::{Meter, TaskError, blocking};

pub(crate) use blob::BlobReader;
use pack::PackWriter;
pub(crate) use preflight::find_root_device;
pub(crate) use relay::RelayLink;
use server::HttpClient;
pub(crate) use server::http_client;
use source::{MISSING_PACK_PATIENCE, Sources};
use target::Target;
use view::ImageView;

/// The places from which a pack comes. They can change during a write.
#[derive(Debug)]
pub(crate) struct Locations {
    pub(crate) urls: watch::Receiver<Vec<String>>,
    pub(crate) relay: RelayLink,
}

/// Writes the task's image to the root device. If it is stopped, it ends between two chunks.
pub(crate) async fn write(
    machine: &Machine,
    task: WriteImageTask,
    resume: bool,
    locations: Locations,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<WriteReport, TaskError> {
    let began = Instant::now();
    let (root, rivals) = {
        let machine = machine.clone();
        let hints = task.root_device.clone();
        blocking(move || {
            let root = machine.root_device(&hints)?;
            let rivals = Rivals::remaining(&machine, &root.disk.name, task.erases_first);
            Ok((root, rivals))
        })
        .await?
    };
    let target = Arc::new(target_of(&task, OpenDisk::open(&root.path)?)?.checked_as(&task, rivals));
    let report = match task.source {
        Some(Source::Pack(pack)) => {
            let client = HttpClient::new(machine.transport(), meter)?;
            write_pack(&target, &pack, resume, locations, &client, meter, stop).await?
        }
        Some(Source::Raw(_)) if task.stage => {
            return Err(TaskError::invalid("stage", "true", "needs an image from the cache"));
        }
        Some(Source::Raw(source)) => {
            let client = HttpClient::with_proxy(machine.transport(), machine.proxy()?, meter)?;
            let report = raw::write(&target, &source, client, meter, stop).await?;
            if task.check_only {
                return Ok(report);
            }
            // No image cache has examined it.
            let (target, image_bytes) = (Arc::clone(&target), report.image_bytes);
            let boot = blocking(move || target.examine(image_bytes)).await?;
            WriteReport { boot: boot.map(boot_to_proto), ..report }
        }
        None => return Err(TaskError::invalid("source", "", "is missing")),
    };
    let mut boot_warnings = Vec::new();
    if !task.stage && !task.check_only {
        let target = Arc::clone(&target);
        let machine = machine.clone();
        boot_warnings = blocking(move || target.make_first(&machine)).await?;
    }
    Ok(WriteReport {
        boot_warnings,
        device: target.device(),
        disk_sector_bytes: root.disk.logical_sector_bytes,
        wire_bytes: meter.wire_bytes(),
        duration: began.elapsed().try_into().ok(),
        agent_peak_rss_bytes: memory::peak_resident_bytes(),
        ..report
    })
}

fn boot_to_proto(boot: bessemer_image::boot::Boot) -> bessemer_proto::v1::ImageBoot {
    bessemer_proto::v1::ImageBoot {
        partition_table: boot.partition_table,
        sector_bytes: boot.sector_bytes.unwrap_or_default(),
        bios: boot.bios,
        uefi: boot.uefi,
        architectures: boot.architectures,
        summary: boot.summary,
        cloud_init: boot.cloud_init,
        iso: boot.iso,
    }
}

fn target_of(task: &WriteImageTask, disk: OpenDisk) -> Result<Target, TaskError> {
    let Some(layout) = &task.partitions else {
        return Ok(Target::whole(disk));
    };
    let layout = partitions_from_proto(layout)
        .map_err(|invalid| TaskError::invalid("partitions", "", invalid.to_string()))?;
    Target::divided(disk, &layout)
}

async fn write_pack(
    target: &Arc<Target>,
    pack: &PackSource,
    resume: bool,
    Locations { urls, relay }: Locations,
    client: &HttpClient,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<WriteReport, TaskError> {
    let image_bytes = pack.raw_size_bytes;
    target.check_size(image_bytes)?;
    let digest = <[u8; 32]>::try_from(pack.manifest_digest.as_slice())
        .map(ManifestDigest::from)
        .map_err(|_| {
            let length = pack.manifest_digest.len().to_string();
            TaskError::invalid("manifest_digest length", length, "is not 32")
        })?;
    let mut sources = Sources::new(urls.clone(), client.clone(), MISSING_PACK_PATIENCE)?;
    let fetch = pack::fetch_manifest(&mut sources, &digest, image_bytes);
    let manifest = Arc::new(unless_stopped(stop, fetch).await?);
    let start = pack::fetch_chunk(&mut sources, &manifest, ChunkIndex(0));
    let start = unless_stopped(stop, start).await?;
    let view =
        ImageView::of_start(image_bytes, &start).with_pack(sources, Arc::clone(&manifest), stop);
    let checked = Arc::clone(target);
    blocking(move || checked.check_content(view)).await?;
    meter.set_total(image_bytes);

    let write = Box::pin(async {
        let place = Arc::clone(target.place());
        let client = client.clone();
        let mut writer = PackWriter::new(place, manifest, start, client, urls, Arc::clone(meter));
        let mut outcome = unless_stopped(stop, Box::pin(writer.write(resume, &relay))).await;
        // Not cancellable: the thread that writes the tables would race with their wiping.
        if outcome.is_ok() {
            outcome = writer.write_held(!target.is_staging()).await;
        }
        let report = WriteReport {
            image_bytes,
            refused_chunks: writer.refused_chunks,
            resumed_bytes: writer.resumed_bytes,
            ..WriteReport::default()
        };
        writer.end().await;
        outcome.map(|()| report)
    });
    without_tables(target, image_bytes, write).await
}

/// Wipes the partition tables before `write`, and again if it fails. All checks that can reject the
/// image must run before this.
async fn without_tables(
    target: &Arc<Target>,
    image_bytes: u64,
    write: impl Future<Output = Result<WriteReport, TaskError>>,
) -> Result<WriteReport, TaskError> {
    if target.is_check_only() {
        return Ok(WriteReport { image_bytes, ..WriteReport::default() });
    }
    let wipe = || {
        let target = Arc::clone(target);
        blocking(move || target.wipe_tables(image_bytes))
    };
    wipe().await?;
    let written = async {
        let report = write.await?;
        let target = Arc::clone(target);
        let root_uuid = blocking(move || target.settle()).await?;
        let root_uuid = root_uuid.map(|uuid| uuid.to_string()).unwrap_or_default();
        Ok(WriteReport { root_uuid, ..report })
    };
    let outcome = written.await;
    if outcome.is_err()
        && let Err(error) = wipe().await
    {
        tracing::error!(
            disk = target.device(),
            error = chain(&error),
            "cannot wipe the partition tables"
        );
    }
    outcome
}

async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = Result<T, TaskError>>,
) -> Result<T, TaskError> {
    stop.run_until_cancelled(work).await.unwrap_or(Err(TaskError::Cancelled))
}

#[cfg(test)]
mod tests;
