//! Waits for disks that appear late: a controller may take a while after its driver is loaded.

use std::time::Duration;

use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::{Selector, Survey, identity};
use bessemer_domain::inspection::Disk;
use bessemer_proto::v1::{DisksReport, SurveyDisksTask, WaitForDisksTask};
use bessemer_wire::inventory::disk_from_proto;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::disk::OpenDisk;
use crate::machine::{FoundDisk, Machine};
use crate::task::{Meter, TaskError, blocking};
use crate::{erase, filesystem, partition, raid};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which the number of disks must stay the same on a real machine: there may be more than are known to exist.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The disks that are waited for, beside their number.
#[derive(Debug, Default)]
pub(crate) struct Awaited {
    disks: Vec<Disk>,
    root_device: Hints,
}

impl Awaited {
    /// The first that the machine lacks, for a message.
    fn missing(&self, machine: &Machine) -> Option<String> {
        if self.disks.is_empty() && self.root_device.is_empty() {
            return None;
        }
        let present = Survey { disks: machine.media(), ..Survey::default() };
        let missing = identity::missing(&self.disks, &present.plain_disks());
        let lacks_root = !self.root_device.is_empty()
            && !Selector::new("root_device", &self.root_device, &present)
                .is_ok_and(|root| present.disks.iter().any(|it| root.selects(it)));
        let root = lacks_root.then(|| "the disk of the root device hints".to_owned());
        missing.first().map(|disk| format!("disk {disk}")).or(root)
    }
}

/// Waits as [`run`] does, and for the awaited disks. Then surveys every medium.
pub(crate) async fn survey(
    machine: &Machine,
    task: &SurveyDisksTask,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<DisksReport, TaskError> {
    let awaited = Awaited {
        disks: task.awaited.iter().cloned().map(disk_from_proto).collect(),
        root_device: task.root_device.clone().into_iter().collect(),
    };
    let report = run(machine, task.wait.unwrap_or_default(), &awaited, meter, stop).await?;
    let machine = machine.clone();
    let survey = blocking(move || Ok(machine.survey().disks)).await?;
    let survey = survey.into_iter().map(bessemer_wire::survey::to_proto).collect();
    Ok(DisksReport { survey, ..report })
}

/// Returns when the machine has enough disks and the `awaited` ones, or after the task's limit.
pub(crate) async fn run(
    machine: &Machine,
    task: WaitForDisksTask,
    awaited: &Awaited,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<DisksReport, TaskError> {
    let limit: Duration = task.limit.and_then(|limit| limit.try_into().ok()).unwrap_or_default();
    let settle_time = if machine.is_simulated() { Duration::ZERO } else { SETTLE_TIME };
    let started = Instant::now();

    let unlocked = machine.clone();
    blocking(move || {
        erase::unlock_drives(&unlocked);
        Ok(())
    })
    .await?;
    let mut count = machine.physical_disk_count();
    let mut changed = Instant::from_std(machine.has_had_disks_since(count));
    while started.elapsed() < limit {
        match awaited.missing(machine) {
            Some(disk) => meter.set_message(&format!("waiting for {disk}")),
            None if count < task.count || changed.elapsed() < settle_time => {
                meter.set_message(&format!("{count} of {} disks found", task.count));
            }
            None => break,
        }
        let pause = stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL));
        pause.await.ok_or(TaskError::Cancelled)?;
        let now = machine.physical_disk_count();
        if now != count {
            (count, changed) = (now, Instant::now());
        }
    }
    while task.waits_for_neighbours && machine.neighbours().are_expected() {
        meter.set_message("waiting for the switches to send LLDP");
        stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
            .await
            .ok_or(TaskError::Cancelled)?;
    }
    let machine = machine.clone();
    blocking(move || Ok(report(&machine, task))).await
}

fn report(machine: &Machine, task: WaitForDisksTask) -> DisksReport {
    raid::assemble::all_arrays(machine);
    let disks = if task.examines { machine.all_disks() } else { Vec::new() };
    let used = disks.into_iter().filter(|found| is_used(found).unwrap_or(true));

    DisksReport {
        count: machine.physical_disk_count(),
        used_disks: used.map(|found| found.disk.name).collect(),
        inventory: Some(machine.inventory()),
        survey: Vec::new(),
    }
}

fn is_used(found: &FoundDisk) -> Result<bool, TaskError> {
    let disk = OpenDisk::open(&found.path)?;
    Ok(partition::read(&disk)?.is_some() || filesystem::probe(&disk)?.is_some())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::config::Config;

    #[tokio::test]
    async fn waits_for_a_late_disk_and_reports_a_missing_one() {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join("late");
        let arguments = ["agent", "--api-url=unused", "--disk", disk.to_str().unwrap()];
        let machine = Machine::new(&Config::parse_from(arguments));
        let wait = async |seconds| {
            let task = WaitForDisksTask {
                count: 1,
                limit: Duration::from_secs(seconds).try_into().ok(),
                ..WaitForDisksTask::default()
            };
            run(&machine, task, &Awaited::default(), &Meter::default(), &CancellationToken::new())
                .await
                .unwrap()
        };
        assert_eq!(wait(0).await.count, 0);
        let (report, ()) =
            tokio::join!(biased; wait(600), async { std::fs::write(&disk, [0; 512]).unwrap() });
        assert_eq!((report.count, report.inventory.unwrap().disks[0].size_bytes), (1, 512));
    }

    #[test]
    fn disk_of_the_root_device_hints_is_awaited() {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join("late");
        let arguments = ["agent", "--api-url=unused", "--disk", disk.to_str().unwrap()];
        let machine = Machine::new(&Config::parse_from(arguments));
        let root_device = [("serial".to_owned(), "LATE".to_owned())].into();
        let awaited = Awaited { root_device, ..Awaited::default() };
        assert!(awaited.missing(&machine).is_some());
        std::fs::write(&disk, [0; 512]).unwrap();
        std::fs::write(disk.with_extension("udev"), "E:ID_SERIAL_SHORT=LATE\n").unwrap();
        assert_eq!(awaited.missing(&machine), None);
    }
}
