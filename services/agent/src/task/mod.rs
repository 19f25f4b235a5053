//! Tasks that a conductor assigns to the agent. A running task is independent of the session: only
//! its stop token or the agent's exit ends it early.

mod disk_names;
mod error;
mod meter;

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bessemer_domain::process::task::{Start, TaskEnd};
use bessemer_image::permit;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{
    EraseDevicesTask, PackSource, Progress, RelayOrder, RescueReport, SyncReport, TaskFailed,
    TaskSucceeded, WriteImageTask,
};
use bessemer_runtime::{chain, telemetry};
use bessemer_session::step_of;
use bessemer_wire::machine::disk_policy_of;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::disk::OpenDisk;
use crate::image::{self, Locations, RelayLink};
use crate::machine::{FoundDisk, Machine};
use crate::{bootc, config_drive, erase, plugin, raid, rescue, wait_for_disks};

pub(crate) use error::TaskError;
pub(crate) use meter::Meter;
use meter::Reporter;

/// A running task. Dropping it cancels the task.
#[derive(Debug)]
pub(crate) struct RunningTask {
    task_id: String,
    step: String,
    meter: Arc<Meter>,
    reporter: Reporter,
    stop: CancellationToken,
    /// The pack being written, if any, and its current URLs.
    pack: Option<PackSource>,
    urls: watch::Sender<Vec<String>>,
    pub(crate) relay: RelayLink,
    work: JoinHandle<Result<TaskResult, TaskError>>,
    /// As they were at the start: a disk that fails may be gone by the end.
    disks: Arc<OnceLock<Vec<FoundDisk>>>,
    _stop_on_drop: DropGuard,
}

pub(crate) fn begin(machine: Arc<Machine>, start: Start<Option<Task>>) -> RunningTask {
    let meter = Arc::new(Meter::default());
    let stop = CancellationToken::new();
    let pack = pack_of(start.task.as_ref()).cloned();
    let urls = watch::Sender::new(pack.iter().flat_map(|pack| pack.urls.clone()).collect());
    let relay = RelayLink::new(relay_of(start.task.as_ref()));
    let locations = Locations { urls: urls.subscribe(), relay: relay.clone() };
    let step = step_of(start.task.as_ref());

    tracing::info!(task.id = start.task_id, step, start.epoch, start.resume, "task began");
    let task_id = start.task_id.clone();
    let disks = Arc::new(OnceLock::new());
    let list = {
        let machine = Arc::clone(&machine);
        let disks = Arc::clone(&disks);
        tokio::task::spawn_blocking(move || disks.set(machine.all_disks()).ok())
    };
    let work = Box::pin(perform(machine, start, locations, Arc::clone(&meter), stop.clone()));
    RunningTask {
        step,
        meter,
        reporter: Reporter::default(),
        _stop_on_drop: stop.clone().drop_guard(),
        stop,
        task_id,
        work: tokio::spawn(async move {
            list.await.ok();
            work.await
        }),
        disks,
        pack,
        urls,
        relay,
    }
}

impl bessemer_session::RunningTask for RunningTask {
    fn task_id(&self) -> &str {
        &self.task_id
    }

    fn progress(&mut self) -> Progress {
        self.reporter.report(&self.meter, &self.step, Instant::now())
    }

    /// Updates the image's URLs. Returns `false` if the image was repacked; the data on the disk is
    /// then verified against the new pack.
    fn tell(&self, task: Option<&Task>) -> bool {
        let (Some(known), Some(told)) = (&self.pack, pack_of(task)) else { return true };
        if told.manifest_digest != known.manifest_digest {
            return false;
        }
        self.relay.order.send_replace(relay_of(task));
        self.urls.send_if_modified(|urls| {
            let is_new = !told.urls.is_empty() && *urls != told.urls;
            if is_new {
                let shown = permit::masked(&told.urls.join(" "));
                tracing::info!(
                    task.id = self.task_id,
                    urls = shown,
                    "received the image's location"
                );
                urls.clone_from(&told.urls);
            }
            is_new
        });
        true
    }

    fn stop(&self) {
        self.stop.cancel();
    }

    async fn ended(&mut self) -> TaskEnd<Update> {
        let outcome = (&mut self.work)
            .await
            .unwrap_or_else(|abnormal| Err(TaskError::Internal { message: abnormal.to_string() }));
        match outcome {
            Ok(result) => {
                tracing::info!(task.id = self.task_id, "task succeeded");
                TaskEnd::Final(Update::Succeeded(TaskSucceeded { result: Some(result) }))
            }
            Err(error) => {
                let reason = error.reason().to_owned();
                let disks = self.disks.get().map_or(&[][..], Vec::as_slice);
                let message = disk_names::identified(&permit::masked(&chain(&error)), disks);
                tracing::warn!(task.id = self.task_id, reason, message, "task failed");
                let update = Update::Failed(TaskFailed { reason, message });
                match error {
                    TaskError::Cancelled => TaskEnd::Cancelled(update),
                    _ => TaskEnd::Final(update),
                }
            }
        }
    }
}

/// The pack that a task writes.
const fn pack_of(task: Option<&Task>) -> Option<&PackSource> {
    match task {
        Some(Task::WriteImage(WriteImageTask { source: Some(Source::Pack(pack)), .. })) => {
            Some(pack)
        }
        _ => None,
    }
}

fn relay_of(task: Option<&Task>) -> Option<RelayOrder> {
    if let Some(Task::WriteImage(task)) = task { task.relay.clone() } else { None }
}

async fn perform(
    machine: Arc<Machine>,
    start: Start<Option<Task>>,
    locations: Locations,
    meter: Arc<Meter>,
    stop: CancellationToken,
) -> Result<TaskResult, TaskError> {
    let Start { task_id, resume, mut task, .. } = start;
    let policy = task.as_mut().and_then(disk_policy_of).and_then(Option::take);
    let chooses_disks = task.as_mut().and_then(disk_policy_of).is_some();
    let machine = machine.with_disk_policy(policy.unwrap_or_default());
    if chooses_disks && !machine.is_simulated() {
        let machine = machine.clone();
        blocking(move || {
            raid::assemble::all_arrays(&machine);
            Ok(())
        })
        .await?;
    }
    match task {
        Some(Task::FindRootDevice(task)) => {
            blocking(move || crate::image::find_root_device(&machine, &task))
                .await
                .map(TaskResult::RootDevice)
        }
        Some(Task::SurveyDisks(task)) => {
            wait_for_disks::survey(&machine, &task, &meter, &stop).await.map(TaskResult::Disks)
        }
        Some(Task::WaitForDisks(task)) => {
            wait_for_disks::run(&machine, task, &wait_for_disks::Awaited::default(), &meter, &stop)
                .await
                .map(TaskResult::Disks)
        }
        Some(Task::WriteImage(task)) => {
            let write = image::write(&machine, task, resume, locations, &meter, &stop);
            Box::pin(write).await.map(TaskResult::WriteImage)
        }
        Some(Task::EraseDevicesMetadata(task)) => {
            blocking(move || erase::erase_devices_metadata(&machine, &task, &meter, &stop))
                .await
                .map(TaskResult::Erase)
        }
        Some(Task::EraseDevices(task)) => {
            blocking(move || erase_machine(&machine, &task_id, &task, &meter, &stop)).await
        }
        Some(Task::CreateRaid(task)) => {
            blocking(move || raid::create(&machine, &task.arrays, resume))
                .await
                .map(TaskResult::Raid)
        }
        Some(Task::DeleteRaid(_)) => {
            blocking(move || raid::delete(&machine, resume)).await.map(TaskResult::Raid)
        }
        Some(Task::WriteConfigDrive(task)) => {
            blocking(move || config_drive::write(&machine, &task))
                .await
                .map(TaskResult::ConfigDrive)
        }
        Some(Task::Sync(_)) => {
            blocking(move || flush_disks(&machine)).await.map(|()| TaskResult::Sync(SyncReport {}))
        }
        Some(Task::LoadKernel(task)) => {
            blocking(move || crate::kexec::load(&machine, &task)).await.map(TaskResult::LoadKernel)
        }
        Some(Task::PlaybookAccess(task)) => {
            blocking(move || crate::playbook::access(&machine, &task))
                .await
                .map(TaskResult::PlaybookAccess)
        }
        Some(Task::Rescue(task)) => rescue::admit(&machine, &task, &stop)
            .await
            .map(|message| TaskResult::Rescue(RescueReport { message })),
        Some(Task::BootcInstall(task)) => {
            Box::pin(bootc::install(&machine, &task_id, &task, &meter, &stop))
                .await
                .map(TaskResult::BootcInstall)
        }
        Some(Task::Plugin(task)) => plugin::run(&machine, &task_id, &task, resume, &meter, &stop)
            .await
            .map(TaskResult::Plugin),
        None => Err(TaskError::invalid("task", "", "is of a kind that this agent does not know")),
    }
}

/// Erases the disks, and then the TPM, whose keys may unlock them.
fn erase_machine(
    machine: &Machine,
    task_id: &str,
    task: &EraseDevicesTask,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<TaskResult, TaskError> {
    let mut report = erase::erase_devices(machine, task_id, task, meter, stop)?;
    report.tpm = crate::tpm::after_erasure(machine, task).unwrap_or_default();
    Ok(TaskResult::Erase(report))
}

/// Runs disk I/O on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TaskError> + Send + 'static,
) -> Result<T, TaskError> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|abnormal| Err(TaskError::Internal { message: abnormal.to_string() }))
}

/// Flushes all disks. Skips those that cannot be opened, since a dead disk may be unrelated to the
/// deployment.
fn flush_disks(machine: &Machine) -> Result<(), TaskError> {
    let mut flushed = Ok(());
    for found in machine.all_disks() {
        match OpenDisk::open(&found.path) {
            Ok(disk) => {
                let done = disk.flush();
                flushed = flushed.and(done);
            }
            Err(error) => tracing::warn!(error = chain(&error), "disk not flushed"),
        }
    }
    // The machine is powered off next.
    telemetry::flush();
    Ok(flushed?)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser;

    use super::*;
    use crate::config::Config;

    #[test]
    fn flush_continues_past_dead_disk() {
        let disk = tempfile::NamedTempFile::new().unwrap();
        let flushed = |other: &str| {
            let mut arguments = vec![Path::new("agent"), Path::new("--api-url=unused")];
            for disk in [Path::new(other), disk.path()] {
                arguments.extend([Path::new("--disk"), disk]);
            }
            flush_disks(&Machine::new(&Config::parse_from(arguments)))
        };
        flushed("/nowhere").unwrap();
        // `/dev/full` can be opened but not flushed.
        assert_eq!(flushed("/dev/full").unwrap_err().reason(), "DISK_IO");
    }
}
