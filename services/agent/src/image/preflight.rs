//! Finds the place for an image without changing a disk.

use bessemer_domain::disk::survey::Fate;
use bessemer_proto::v1::{FindRootDeviceReport, FindRootDeviceTask};
use bessemer_wire::deployment::partitions_from_proto;

use super::target::plan_layout;
use crate::config_drive;
use crate::machine::Machine;
use crate::task::TaskError;

pub(crate) fn find_root_device(
    machine: &Machine,
    task: &FindRootDeviceTask,
) -> Result<FindRootDeviceReport, TaskError> {
    let root = machine.choose_root(&task.root_device, task.kept.clone(), task.is_own)?;
    let disk = root.disk;
    if let Some(requested) = &task.partitions {
        let requested = partitions_from_proto(requested)
            .map_err(|invalid| TaskError::invalid("partitions", "", invalid.to_string()))?;
        let root = plan_layout(&disk.name, disk.size_bytes, &requested)?.root;
        if task.image_bytes > root.size_bytes {
            return Err(TaskError::ImageLargerThanDisk {
                image_bytes: task.image_bytes,
                place: format!("the root partition of disk {}", disk.name),
                place_bytes: root.size_bytes,
            });
        }
    }
    let mut report = FindRootDeviceReport::default();
    let left = machine.left_disk(&disk.name).filter(|it| it.1 == Fate::AtRisk);
    let is_left = |name: &str| left.iter().any(|it| it.0.name == name);
    let others = machine.all_disks().into_iter();
    let others = others.filter(|found| found.path != root.path && !is_left(&found.disk.name));
    let with_drive = others.filter(|found| config_drive::is_on(&found.path).unwrap_or(false));
    report.other_config_drives = with_drive.map(|found| found.disk).collect();
    report.disk = Some(disk.clone());
    report.device = disk.name;
    report.size_bytes = disk.size_bytes;
    report.logical_sector_bytes = disk.logical_sector_bytes;
    Ok(report)
}
