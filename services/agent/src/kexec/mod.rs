//! Loads the kernel that the written system's boot loader would start, and jumps to it.
//!
//! The image is untrusted. Its file systems are read in user space, with limits, and none of its
//! code runs before the jump. Where its configuration leaves any doubt, the firmware has to boot.

mod bls;
mod entry;
mod error;
mod grub;
mod syscall;
#[cfg(test)]
mod tests;
mod uki;
mod volume;

use std::io;
use std::sync::Arc;

use bessemer_domain::boot::BootMode;
use bessemer_image::boot::has_cloud_init;
use bessemer_image::file_system::SharedImage;
use bessemer_proto::v1::{LoadKernelReport, LoadKernelTask};
use bessemer_runtime::telemetry;

use self::entry::Entry;

pub(crate) use self::error::KexecError;
use self::uki::Program;
use self::volume::Volume;
use crate::boot_loader::first_loader;
use crate::disk::OpenDisk;
use crate::machine::Machine;
use crate::task::TaskError;

/// The names of the program that shim starts, whatever that is. The second is SUSE's.
const SECOND_STAGES: [&str; 2] = ["grubx64.efi", "grub.efi"];

/// The longest path in a report.
const NAME_CHARACTERS_MAX: usize = 200;

/// Loads the kernel of the root disk. The running system is unchanged until [`jump`].
pub(crate) fn load(
    machine: &Machine,
    task: &LoadKernelTask,
) -> Result<LoadKernelReport, TaskError> {
    let disk = OpenDisk::open(&machine.root_device(&task.root_device)?.path)?;
    // A plug-in may have written through a partition's device.
    disk.drop_cache()?;
    let entry = default_entry(&disk, machine.boot_mode() != BootMode::Bios.into_str())?;
    // A system that does not call after the jump would lose its power.
    if has_cloud_init(&(Arc::new(disk) as SharedImage)) != Some(true) {
        return Err(KexecError::NoCloudInit.into());
    }
    // Its kernel is that of the host.
    if machine.is_simulated() {
        return Err(KexecError::Simulated(entry.name).into());
    }
    syscall::load(&entry)
        .map_err(|source| KexecError::Refused { kernel: entry.name.clone(), source })?;
    tracing::info!(kernel = entry.name, "kernel loaded");
    let mut report = LoadKernelReport::default();
    report.kernel = entry.name.chars().take(NAME_CHARACTERS_MAX).collect();
    Ok(report)
}

/// Starts the loaded kernel. Returns only if that fails.
pub(crate) fn jump(machine: &Machine) -> io::Error {
    if machine.is_simulated() {
        return io::ErrorKind::Unsupported.into();
    }
    tracing::info!("starting the loaded kernel by kexec");
    telemetry::flush();
    syscall::jump()
}

/// The entry that a firmware boot of `disk` would start.
fn default_entry(disk: &OpenDisk, is_uefi: bool) -> Result<Entry, TaskError> {
    let (volumes, unreadable) = volume::all(disk)?;
    let entry = if is_uefi {
        let (extent, path) = first_loader(disk)?.ok_or(KexecError::UnknownLoader)?;
        let esp = volumes.iter().find(|it| it.extent == extent).ok_or(KexecError::UnknownLoader)?;
        of_loader(&volumes, esp, &format!("/{path}"))
    } else {
        grub::default_entry(&volumes, None)
    };
    match (entry, unreadable) {
        (Err(KexecError::NotFound(_)), Some(cause)) => Err(cause.into()),
        (entry, _) => Ok(entry?.checked()?),
    }
}

fn of_loader(volumes: &[Volume], esp: &Volume, path: &str) -> Result<Entry, KexecError> {
    let (directory, _) = path.rsplit_once('/').unwrap_or_default();
    let second_stages = SECOND_STAGES.map(|name| format!("{directory}/{name}"));
    let paths = [path].into_iter().chain(second_stages.iter().map(String::as_str));
    for path in paths.filter(|it| esp.has(it)) {
        let program = esp.read(path, entry::KERNEL_BYTES_MAX)?;
        match uki::identify(&program) {
            Some(Program::Uki) => return uki::entry(esp, path, &program),
            Some(Program::SystemdBoot) => return bls::of_systemd_boot(volumes, esp),
            Some(Program::Grub) => return grub::default_entry(volumes, Some((esp, directory))),
            None => {}
        }
    }
    Err(KexecError::UnknownLoader)
}
