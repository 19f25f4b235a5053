//! Ironic's `inject_files` step. It is invoked like a plug-in, but is built in so that symlinks
//! cannot escape the target file system.

pub(crate) mod request;

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::agent::{Argument, ArgumentType, OfferedStep};
use bessemer_image::permit::masked;
use bessemer_proto::v1::PluginTask;
use bessemer_runtime::{Backoff, chain};
use request::{Content, InjectedFile, Request};
use reqwest::Client;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::disk::OpenDisk;
use crate::filesystem::mounted::MountedFs;
use crate::machine::Machine;
use crate::task::{Meter, TaskError, blocking};
use crate::{filesystem, inventory};

/// Download attempts, as in Ironic's agent, and the initial and maximum backoff.
const ATTEMPTS: u32 = 10;
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_LONGEST: Duration = Duration::from_secs(10);

const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The fallback for a partition without a known signature, such as the EFI system partition.
const FAT: &str = "vfat";

/// The step as a plug-in would describe it.
pub(crate) fn offered() -> OfferedStep {
    let argument = |name: &str, kind, description: &str| {
        let description = description.to_owned();
        (name.to_owned(), Argument { kind, required: false, description })
    };
    OfferedStep {
        name: "inject_files".to_owned(),
        description: "Writes files into the system on the root disk".to_owned(),
        args: BTreeMap::from([
            argument(
                "files",
                ArgumentType::Array,
                "objects with path, partition, content or deleted, mode, dirmode, owner, group",
            ),
            argument(
                "verify_ca",
                ArgumentType::Boolean,
                "whether servers must have certificates of known authorities",
            ),
        ]),
        repeatable: true,
        ..OfferedStep::default()
    }
}

/// Runs the step, which is idempotent. Returns the number of files written or deleted per
/// partition.
pub(crate) async fn run(
    machine: &Machine,
    task: &PluginTask,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<Map<String, Value>, TaskError> {
    let Request { files, verify_ca } = Request::read(&task.input)?;
    let root = machine.root_device(&task.root_device)?;
    let injection = Injection {
        disk: root.path,
        http: client(machine, verify_ca)?,
        meter: Arc::clone(meter),
        stop: stop.clone(),
    };
    let counts = blocking(move || injection.all(&files)).await?;
    Ok(Map::from_iter([("files".to_owned(), json!(counts))]))
}

fn client(machine: &Machine, verify_ca: bool) -> Result<Client, TaskError> {
    let http = if verify_ca {
        crate::image::http_client(machine.transport())
    } else {
        bessemer_runtime::http_client().tls_danger_accept_invalid_certs(true)
    };
    machine
        .proxy()?
        .apply(http)
        .read_timeout(IDLE_LIMIT)
        .build()
        .map_err(|error| TaskError::Internal { message: chain(&error) })
}

struct Injection {
    disk: PathBuf,
    http: Client,
    meter: Arc<Meter>,
    stop: CancellationToken,
}

impl Injection {
    fn all(&self, files: &[InjectedFile]) -> Result<BTreeMap<String, usize>, TaskError> {
        // The kernel's view of the partitions may be stale.
        OpenDisk::open(&self.disk)?.reread_partition_table();
        let partitions = inventory::partitions(&self.disk);
        let mut counts = BTreeMap::<String, usize>::new();
        for file in files {
            self.meter.set_message(&format!("injecting /{}", file.path.display()));
            let (device, system) = self.place(file, &partitions)?;
            self.one(file, &system, device)?;
            tracing::info!(path = %file.path.display(), device = %device.display(), "file injected");
            *counts.entry(device.display().to_string()).or_default() += 1;
        }
        Ok(counts)
    }

    /// Finds and mounts the partition for `file`.
    fn place<'a>(
        &self,
        file: &InjectedFile,
        partitions: &'a BTreeMap<u32, PathBuf>,
    ) -> Result<(&'a PathBuf, MountedFs), TaskError> {
        let none = |wanted: String| {
            let known: Vec<_> = partitions.keys().map(u32::to_string).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            TaskError::NoPartition { disk: self.disk.display().to_string(), wanted, known }
        };
        if let Some(number) = file.partition {
            let device = partitions.get(&number).ok_or_else(|| none(format!("number {number}")))?;
            return Ok((device, mounted(device)?));
        }
        let directory = Path::new(file.path.iter().next().unwrap_or_default());
        let mut unreadable = String::new();
        for device in partitions.values() {
            match mounted(device) {
                Ok(system) if system.has_directory(directory) => return Ok((device, system)),
                Ok(_) => {}
                // Expected for swap, but it may be the wanted partition, so report it.
                Err(error) => unreadable.push_str(&format!("; {}", chain(&error))),
            }
        }
        Err(none(format!("with a directory /{}{unreadable}", directory.display())))
    }

    fn one(&self, file: &InjectedFile, system: &MountedFs, device: &Path) -> Result<(), TaskError> {
        let failed = |source| TaskError::Inject {
            path: file.path.display().to_string(),
            device: device.display().to_string(),
            source,
        };
        let Some(content) = &file.content else {
            return system.remove(&file.path).and_then(|()| system.sync()).map_err(failed);
        };
        let mut target = system.create(&file.path, file.directory_mode).map_err(failed)?;
        match content {
            Content::Bytes(bytes) => target.write_all(bytes),
            Content::Url(url) => self.fetch(url, &mut target)?,
        }
        .and_then(|()| set_owner_and_mode(&target, file))
        .and_then(|()| system.sync())
        .map_err(failed)
    }

    /// Downloads `url`. The inner error comes from writing `target`.
    fn fetch(&self, url: &str, target: &mut File) -> Result<io::Result<()>, TaskError> {
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_LONGEST);
        let mut attempt = 1;
        loop {
            let copied = self.unless_stopped(copy(&self.http, url, target))?;
            let error = match copied {
                Ok(written) => return Ok(written),
                Err(error) => error,
            };
            let is_refused = error.status().is_some_and(|status| status.is_client_error());
            let (url, message) = (masked(url), masked(&chain(&error)));
            if is_refused || attempt == ATTEMPTS {
                return Err(TaskError::SourceUnavailable { url, message });
            }
            self.meter.note_retry(&url, &message);
            attempt += 1;
            self.unless_stopped(tokio::time::sleep(backoff.next_delay()))?;
        }
    }

    fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, TaskError> {
        Handle::current().block_on(self.stop.run_until_cancelled(work)).ok_or(TaskError::Cancelled)
    }
}

/// Mounts the file system of a partition.
fn mounted(device: &Path) -> Result<MountedFs, TaskError> {
    // Close the device first: the kernel may refuse to mount one that is open for writing.
    let found = filesystem::probe(&OpenDisk::open(device)?)?;
    Ok(MountedFs::mount(device, found.map_or(FAT, |found| found.name))?)
}

/// Writes the response to `target`, from its start.
async fn copy(http: &Client, url: &str, target: &mut File) -> reqwest::Result<io::Result<()>> {
    let mut answer = http.get(url).send().await?.error_for_status()?;
    if let Err(error) = target.set_len(0).and_then(|()| target.rewind()) {
        return Ok(Err(error));
    }
    while let Some(part) = answer.chunk().await? {
        if let Err(error) = target.write_all(&part) {
            return Ok(Err(error));
        }
    }
    Ok(Ok(()))
}

/// Sets the owner, then the mode, because `chown` clears the setuid and setgid bits.
fn set_owner_and_mode(target: &File, file: &InjectedFile) -> io::Result<()> {
    if file.owner.is_some() || file.group.is_some() {
        fchown(target, file.owner, file.group)?;
    }
    match file.mode {
        Some(mode) => target.set_permissions(Permissions::from_mode(mode)),
        None => Ok(()),
    }
}
