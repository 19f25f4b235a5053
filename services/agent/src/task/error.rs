//! Task errors, each with a stable reason and a human-readable message.

use std::path::PathBuf;

use bessemer_domain::Reason;
use bessemer_domain::model::Problem;
use bessemer_image::digest::Digest;
use bessemer_image::format::FormatRefused;
use bessemer_image::pack::ChunkRefused;
use bessemer_runtime::proxy::InvalidProxy;

use crate::disk::DiskError;
use crate::filesystem::FileSystemError;
use crate::kexec::KexecError;

/// Why a task failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskError {
    #[error("cancelled")]
    Cancelled,
    #[error("task has {field}{}, which {reason}", if value.is_empty() { String::new() } else { format!(" `{value}`") })]
    Invalid { field: &'static str, value: String, reason: String },
    #[error("the agent's setting --proxy (kernel argument bessemer.proxy) {0}")]
    Proxy(InvalidProxy),
    /// The plan for the disks forbids the task.
    #[error("{}", .0.message)]
    Refused(Problem),
    #[error("image of {image_bytes} bytes is larger than {place} of {place_bytes} bytes")]
    ImageLargerThanDisk { image_bytes: u64, place: String, place_bytes: u64 },
    #[error(
        "the requested partitions, with room for the tables and a config drive, need {needed_bytes} bytes; disk {disk} \
         has {disk_bytes}"
    )]
    PartitionsLargerThanDisk { needed_bytes: u64, disk: String, disk_bytes: u64 },
    #[error(
        "there is no ephemeral partition to preserve: disk {disk} has none of {size_bytes} bytes at byte {offset_bytes}"
    )]
    NoEphemeral { disk: String, offset_bytes: u64, size_bytes: u64 },
    #[error("the image is {content}; deploy it with image_type `{image_type}`")]
    ImageType { content: String, image_type: &'static str },
    #[error("the image has no boot loader: {reason}")]
    NoBootLoader { reason: String },
    #[error(
        "the image is written, but the firmware accepts no boot entry for {loader}, and {consequence}"
    )]
    BootEntry {
        loader: String,
        consequence: String,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Kexec(#[from] KexecError),
    #[error(transparent)]
    FileSystem(#[from] FileSystemError),
    #[error(
        "the image's partition table is laid out for sectors of {image_sector_bytes} bytes, those \
         of disk {disk} have {disk_sector_bytes}: it would find no partition; use an image that \
         was made for such disks"
    )]
    SectorSize { image_sector_bytes: u32, disk: String, disk_sector_bytes: u64 },
    #[error(
        "the image has no partition table. For a single file system, use image_type `partition`. To deploy it anyway, set \
         skip_boot_check=true in instance_info or properties"
    )]
    NoPartitionTable,
    #[error("{url}: {refused}; correct image.disk_format, or use image_download_source `local`")]
    Format { url: String, refused: FormatRefused },
    #[error("{url}: {error}")]
    ImageUnreadable { url: String, error: bessemer_image::disk::DiskError },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("{refused}: {url} sent it damaged {times} times")]
    ChunkRefused { url: String, times: u32, refused: ChunkRefused },
    #[error("cannot get {url}: {message}")]
    SourceUnavailable { url: String, message: String },
    #[error("{url} cannot be used: {message}")]
    SourceCorrupt { url: String, message: String },
    #[error("image {url} has {algorithm} {found}, expected {expected}")]
    ChecksumMismatch { url: String, algorithm: String, found: String, expected: String },
    #[error("no room for a config drive of {drive_bytes} bytes on {disk}: {reason}")]
    NoRoomForConfigDrive { drive_bytes: u64, disk: String, reason: String },
    #[error("disk {disk} is not empty; erase it first, by clean step erase_devices_metadata")]
    DiskInUse { disk: String },
    #[error("cannot {action} array {device}")]
    Raid {
        action: &'static str,
        device: String,
        #[source]
        source: std::io::Error,
    },
    #[error("{disk} does not read as zeros at byte {offset_bytes} after erasing")]
    NotErased { disk: String, offset_bytes: u64 },
    #[error("{message}")]
    EraseIncomplete { message: String },
    #[error("the agent has no step `{step}`; its plug-ins offer: {offered}")]
    StepNotOffered { step: String, offered: String },
    #[error("{message}")]
    StepFailed { message: String },
    #[error(
        "step `{step}` was interrupted, and its plug-in does not declare it repeatable; check the machine before you run it again"
    )]
    StepInterrupted { step: String },
    #[error("disk {disk} has no partition {wanted}; the kernel sees partitions: {known}")]
    NoPartition { disk: String, wanted: String, known: String },
    #[error("cannot write /{path} on {device}")]
    Inject {
        path: String,
        device: String,
        #[source]
        source: std::io::Error,
    },
    #[error("rescue program {} {how}", program.display())]
    Rescue { program: PathBuf, how: String },
    #[error(
        "deploy interface `bootc` needs podman, and this ramdisk has no program {}; build it with `deploy/ramdisk/build --bootc`",
        program.display()
    )]
    NoPodman { program: PathBuf },
    #[error("{message}")]
    ContainerFailed { message: String },
    #[error(
        "disk {disk} of {disk_mib} MiB is too small: the container needs more than {needed_mib} MiB"
    )]
    DiskTooSmall { disk: String, disk_mib: u64, needed_mib: u64 },
    #[error("the container cannot install itself, and the disk was not changed: {reason}")]
    NotBootable { reason: &'static str },
    #[error("bootc_tpm2_luks cannot be used, and the disk was not changed: {reason}")]
    NoEncryption { reason: String },
    /// A defect of the agent.
    #[error("task ended abnormally: {message}")]
    Internal { message: String },
}

impl From<Problem> for TaskError {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

impl TaskError {
    /// The stable, machine-readable reason.
    pub(crate) fn reason(&self) -> &'static str {
        let reason = match self {
            Self::Cancelled => Reason::Cancelled,
            Self::Refused(problem) => problem.reason,
            Self::NoEncryption { .. } => Reason::Tpm2LuksUnavailable,
            Self::Invalid { .. } | Self::Proxy(_) => Reason::InvalidTask,

            Self::ImageLargerThanDisk { .. } => Reason::ImageLargerThanDisk,
            Self::NoPartitionTable => Reason::ImageNoPartitionTable,
            Self::SectorSize { .. } => Reason::ImageSectorSize,
            Self::PartitionsLargerThanDisk { .. } => Reason::PartitionsLargerThanDisk,
            Self::NoEphemeral { .. } => Reason::EphemeralNotFound,
            Self::ImageType { .. } => Reason::ImageTypeMismatch,
            Self::NoBootLoader { .. } | Self::Kexec(_) => Reason::NoBootLoader,
            Self::BootEntry { .. } => Reason::BootEntry,
            Self::FileSystem(_) => Reason::FileSystem,
            Self::Format { refused: FormatRefused::Mismatch { .. }, .. } => {
                Reason::ImageFormatMismatch
            }
            Self::Format { .. } => Reason::ImageFormatUnsupported,
            Self::ImageUnreadable { error, .. } => return error.fault.reason(),
            Self::Disk(_) | Self::NotErased { .. } => Reason::DiskIo,
            Self::EraseIncomplete { .. } => Reason::EraseIncomplete,
            Self::DiskInUse { .. } => Reason::DiskInUse,
            Self::Raid { .. } => Reason::RaidFailed,
            Self::ChunkRefused { .. } => Reason::ChunkRefused,
            Self::SourceUnavailable { .. } => Reason::SourceUnavailable,
            Self::SourceCorrupt { .. } => Reason::SourceCorrupt,
            Self::ChecksumMismatch { .. } => Reason::ImageChecksumMismatch,
            Self::NoRoomForConfigDrive { .. } => Reason::NoRoomForConfigDrive,
            Self::StepNotOffered { .. } => Reason::StepNotOffered,
            Self::StepFailed { .. } => Reason::StepFailed,
            Self::StepInterrupted { .. } => Reason::StepInterrupted,
            Self::NoPartition { .. } => Reason::NoPartition,
            Self::Inject { .. } => Reason::FileNotWritten,
            Self::Rescue { .. } => Reason::RescueFailed,
            Self::NoPodman { .. } => Reason::NoPodman,
            Self::NotBootable { .. } => Reason::ContainerNotBootable,
            Self::ContainerFailed { .. } => Reason::ContainerFailed,
            Self::DiskTooSmall { .. } => Reason::DiskTooSmall,
            Self::Internal { .. } => Reason::Internal,
        };
        reason.as_str()
    }

    pub(crate) fn checksum_mismatch(url: &str, found: Digest, expected: Digest) -> Self {
        Self::ChecksumMismatch {
            url: url.to_owned(),
            algorithm: expected.algorithm().to_string(),
            found: found.to_string(),
            expected: expected.to_string(),
        }
    }

    pub(crate) fn invalid(
        field: &'static str,
        value: impl Into<String>,
        reason: impl Into<String>,
    ) -> Self {
        Self::Invalid { field, value: value.into(), reason: reason.into() }
    }
}
