//! Gives a playbook an SSH login, and observes which disks it writes.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use bessemer_domain::disk::survey::Location;
use bessemer_proto::v1::{PlaybookAccessReport, PlaybookAccessTask};

use crate::inventory;
use crate::machine::Machine;
use crate::task::TaskError;

/// Programs of the ramdisk's Ansible tool set.
const LOGIN: &str = "/etc/bessemer/ssh-login";
const LOGOUT: &str = "/etc/bessemer/ssh-logout";

pub(crate) fn has_login(machine: &Machine) -> bool {
    !machine.is_simulated() && Path::new(LOGIN).exists()
}

pub(crate) fn access(
    machine: &Machine,
    task: &PlaybookAccessTask,
) -> Result<PlaybookAccessReport, TaskError> {
    let mut report = PlaybookAccessReport::default();
    let mut disks = machine.disks()?;

    if !task.root_device.is_empty() {
        let root = machine.root_device(&task.root_device)?;
        report.root_device.clone_from(&root.disk.name);
        disks.retain(|found| found.path != root.path);
        disks.push(root);
    }
    if has_login(machine) {
        let mut command = Command::new(LOGOUT);
        if !task.public_key.is_empty() {
            command = Command::new(LOGIN);
            command
                .arg(&task.user)
                .arg(task.port.to_string())
                .arg(machine.keep_secret("playbook-key", &task.public_key)?);
        }
        report.host_key = run(&mut command, &machine.state_dir().join("playbook-host-key"))
            .map_err(|error| TaskError::StepFailed {
                message: format!("{}: {error}", command.get_program().display()),
            })?;
    }
    for found in machine.all_disks() {
        // The kernel counts a write when it leaves the page cache.
        File::open(&found.path).and_then(|file| file.sync_all()).ok();
        report
            .write_counters
            .extend(inventory::write_counter(&found).map(|count| (found.disk.name.clone(), count)));
        report.has_other_config_drive |= found.disk.name != report.root_device
            && crate::config_drive::is_on(&found.path).unwrap_or(true);
        report.has_other_disks |= inventory::location(&found) != Location::Bmc
            && disks.iter().all(|it| it.path != found.path);
    }
    report.disks = disks.into_iter().map(|found| found.disk).collect();
    Ok(report)
}

/// The output goes to a file, because the server that the program starts would keep a pipe open.
fn run(command: &mut Command, output: &Path) -> io::Result<String> {
    let status = command.stdin(Stdio::null()).stdout(File::create(output)?).status()?;
    if !status.success() {
        return Err(io::Error::other(format!("ended with {status}; its output is on the console")));
    }
    Ok(std::fs::read_to_string(output)?.trim().to_owned())
}
