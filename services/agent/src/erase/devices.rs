//! Erases the content of all disks in parallel. A disk that fails does not stop the others.

use bessemer_domain::disk::erasure::{Level, Medium, Outcome, describe_failures};
use bessemer_proto::v1::{EraseDevicesTask, EraseReport, ErasedDevice};
use bessemer_runtime::chain;
use tokio_util::sync::CancellationToken;

use super::content::{self, Checkpoint};
use super::namespaces::Attached;
use super::{drive, media};
use crate::machine::{FoundDisk, Machine};
use crate::raid;
use crate::raid::restore::Stopped;
use crate::task::{Meter, TaskError};

/// Erases the disks that the task may touch.
pub(crate) fn erase_devices(
    machine: &Machine,
    task_id: &str,
    task: &EraseDevicesTask,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<EraseReport, TaskError> {
    let minimum =
        Some(&task.minimum_level).filter(|it| !it.is_empty()).map(|it| it.parse()).transpose();
    let minimum = minimum
        .map_err(|_| TaskError::invalid("minimum_level", &task.minimum_level, "is not known"))?;
    machine.check_previewed(&machine.plan_erasure())?;
    raid::assemble::stop_foreign_arrays(machine)?;
    let namespaces = Attached::all(machine);
    let arrays = Stopped::all(machine)?;
    let targets = media::targets(&machine.plan_erasure().approved()?);
    meter.set_total(targets.iter().map(|it| it.disk.size_bytes).sum());
    let left = Checkpoint::of_task(machine.state_dir(), task_id);
    let results = erase_all(&targets, minimum, &left, meter, stop);
    if stop.is_cancelled() {
        return Err(TaskError::Cancelled);
    }
    left.discard();
    let mut all = media::account(machine, &machine.plan_erasure(), results, Some(task));
    all.extend(namespaces.unreachable.iter().cloned());
    let restored = arrays.restore();
    match describe_failures(&all) {
        Some(message) if !task.reports_failures => {
            return Err(TaskError::EraseIncomplete { message });
        }
        // A failed disk is the likely cause if an array cannot be created.
        Some(_) => {}
        None => restored?,
    }
    let erased = all.iter().filter(|it| it.outcome == Outcome::Erased).map(|it| ErasedDevice {
        device: it.device.clone(),
        serial: it.serial.clone(),
        method: it.technique.clone(),
        erased_bytes: it.size_bytes,
        verified_bytes: it.verified_bytes,
    });
    Ok(EraseReport {
        erased: erased.collect(),
        arrays: raid::arrays().into_iter().map(|it| it.device).collect(),
        ..media::report(all)
    })
}

fn erase_all(
    targets: &[FoundDisk],
    minimum: Option<Level>,
    left: &Checkpoint,
    meter: &Meter,
    stop: &CancellationToken,
) -> Vec<Medium> {
    targets.iter().for_each(drive::recover);
    std::thread::scope(|scope| {
        let start = |found| {
            scope.spawn(move || {
                content::erase(found, minimum, left, meter, stop).map_err(|it| chain(&it))
            })
        };
        let threads: Vec<_> = targets.iter().map(start).collect();
        let results = threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|_| Err("its thread panicked".to_owned())));
        results
            .zip(targets)
            .map(|(result, found)| {
                result.unwrap_or_else(|cause| media::describe(found).with(Outcome::Failed, cause))
            })
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser;

    use super::*;
    use crate::config::Config;

    fn machine(disks: &[&Path], memory: &Path) -> Machine {
        let mut arguments = vec![Path::new("agent"), Path::new("--api-url=unused")];
        arguments.extend([Path::new("--state-dir"), memory]);
        arguments.extend(disks.iter().flat_map(|disk| [Path::new("--disk"), disk]));
        Machine::new(&Config::parse_from(arguments))
    }

    fn used_disk(length: usize) -> tempfile::NamedTempFile {
        let disk = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(disk.path(), vec![0xa5; length]).unwrap();
        disk
    }

    #[test]
    fn erases_everything_and_reports_verification() {
        let memory = tempfile::tempdir().unwrap();
        let length = (130 << 20) + 512;
        let (disk, other) = (used_disk(length), used_disk(1 << 20));
        let machine = machine(&[disk.path(), other.path()], memory.path());
        let (meter, stop) = (Meter::default(), CancellationToken::new());
        let report =
            erase_devices(&machine, "plan/1", &EraseDevicesTask::default(), &meter, &stop).unwrap();

        for disk in [&disk, &other] {
            assert!(std::fs::read(disk.path()).unwrap().iter().all(|byte| *byte == 0));
        }
        assert_eq!(meter.done_bytes(), length as u64 + (1 << 20));
        let [erased, _] = report.erased.as_slice() else { panic!("{report:?}") };
        assert_eq!((erased.method.as_str(), erased.erased_bytes), ("overwrite", length as u64));
        assert!(erased.verified_bytes >= length as u64, "{erased:?}");
    }

    #[test]
    fn cancel_leaves_start_of_disk_intact() {
        let (memory, disk) = (tempfile::tempdir().unwrap(), used_disk(1 << 20));
        let machine = machine(&[disk.path()], memory.path());
        let stop = CancellationToken::new();
        stop.cancel();
        let error = erase_devices(
            &machine,
            "plan/1",
            &EraseDevicesTask::default(),
            &Meter::default(),
            &stop,
        )
        .unwrap_err();
        assert_eq!(error.reason(), "CANCELLED");
        assert_eq!(std::fs::read(disk.path()).unwrap()[0], 0xa5);
    }

    #[test]
    fn reports_failing_disk() {
        let (memory, disk) = (tempfile::tempdir().unwrap(), used_disk(1 << 20));
        // `/dev/full` has size zero and cannot be flushed.
        let machine = machine(&[disk.path(), Path::new("/dev/full")], memory.path());
        let stop = CancellationToken::new();
        let error = erase_devices(
            &machine,
            "plan/1",
            &EraseDevicesTask::default(),
            &Meter::default(),
            &stop,
        )
        .unwrap_err();
        assert!(error.to_string().starts_with("not erased: /dev/full"), "{error}");
        assert!(std::fs::read(disk.path()).unwrap().iter().all(|byte| *byte == 0));
    }
}
