//! The messages about a machine's disks and about how an image can boot.

use bessemer_domain::boot::ImageBoot;
use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::order::queries::readiness::Ramdisks;
use bessemer_proto::v1;
use bessemer_proto::v1::start_task::Task;

/// The policy as a message.
#[must_use]
pub fn disk_policy_to_proto(policy: DiskPolicy) -> v1::DiskPolicy {
    let skip =
        policy.skip.into_iter().map(|hints| v1::DiskHints { hints: hints.into_iter().collect() });
    v1::DiskPolicy {
        skip: skip.collect(),
        skip_volumes: policy.skip_volumes,
        erase_remote_devices: policy.erase_remote_devices,
        ..Default::default()
    }
}

/// The place of the disk policy in a task; `None` for a task that chooses no disk.
pub const fn disk_policy_of(task: &mut Task) -> Option<&mut Option<v1::DiskPolicy>> {
    match task {
        Task::WriteImage(task) => Some(&mut task.disk_policy),
        Task::EraseDevicesMetadata(task) => Some(&mut task.disk_policy),
        Task::WriteConfigDrive(task) => Some(&mut task.disk_policy),
        Task::EraseDevices(task) => Some(&mut task.disk_policy),
        Task::Plugin(task) => Some(&mut task.disk_policy),
        Task::BootcInstall(task) => Some(&mut task.disk_policy),
        Task::CreateRaid(task) => Some(&mut task.disk_policy),
        Task::DeleteRaid(task) => Some(&mut task.disk_policy),
        Task::FindRootDevice(task) => Some(&mut task.disk_policy),
        Task::PlaybookAccess(task) => Some(&mut task.disk_policy),
        Task::LoadKernel(task) => Some(&mut task.disk_policy),
        Task::Sync(_) | Task::Rescue(_) | Task::WaitForDisks(_) | Task::SurveyDisks(_) => None,
    }
}

/// The boot capabilities of an image.
#[must_use]
pub fn image_boot_from_proto(boot: v1::ImageBoot) -> ImageBoot {
    ImageBoot {
        has_table: !boot.partition_table.is_empty(),
        sector_bytes: Some(boot.sector_bytes).filter(|bytes| *bytes != 0),
        bios: boot.bios,
        uefi: boot.uefi,
        architectures: boot.architectures,
        summary: boot.summary,
    }
}

/// A conductor's deploy ramdisks as a message.
#[must_use]
pub const fn ramdisks_to_proto(ramdisks: Ramdisks) -> v1::DeployRamdisks {
    let Ramdisks {
        iso,
        own_iso,
        network,
        lacks_bootc,
        lacks_amd64,
        lacks_arm64,
        loaders,
        serves_files,
    } = ramdisks;
    v1::DeployRamdisks {
        iso,
        own_iso,
        network,
        lacks_bootc,
        lacks_amd64,
        lacks_arm64,
        loaders,
        serves_files,
    }
}

/// The deploy ramdisks in a message.
#[must_use]
pub const fn ramdisks_from_proto(message: v1::DeployRamdisks) -> Ramdisks {
    let v1::DeployRamdisks {
        iso,
        own_iso,
        network,
        lacks_bootc,
        lacks_amd64,
        lacks_arm64,
        loaders,
        serves_files,
    } = message;
    Ramdisks { iso, own_iso, network, lacks_bootc, lacks_amd64, lacks_arm64, loaders, serves_files }
}
