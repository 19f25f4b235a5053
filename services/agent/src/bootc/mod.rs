//! Deploy interface `bootc`: a container that installs itself on the root device, run by podman.
//!
//! It runs with all privileges: as with a disk image, the user who chooses it is trusted with the
//! machine. A repeated task starts from the beginning.

mod arguments;
mod bootable;
mod encryption;
mod grow;
mod layers;
mod podman;
mod scratch;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use arguments::{Install, Target};
use bessemer_proto::v1::{BootcInstallTask, InstallReport};
use podman::Podman;
use scratch::Scratch;
use tokio::io::AsyncWriteExt;
use tokio_util::sync::CancellationToken;

use crate::boot_loader;
use crate::disk::OpenDisk;
use crate::erase::erase_metadata_of;
use crate::image::BlobReader;
use crate::machine::Machine;
use crate::task::{Meter, TaskError, blocking};

/// Installs the task's container.
pub(crate) async fn install(
    machine: &Machine,
    task_id: &str,
    task: &BootcInstallTask,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<InstallReport, TaskError> {
    let started = Instant::now();
    let root = machine.root_device(&task.root_device)?;
    let mut installer = Installer {
        machine,
        task,
        meter,
        stop,
        podman: Podman::new(machine.podman(), task_id, meter, stop),
    };
    // This also fails for a ramdisk without podman, before the disk is changed.
    installer.podman.remove().await?;
    stop.run_until_cancelled(check(machine, task, meter)).await.ok_or(TaskError::Cancelled)??;
    if !machine.is_simulated() {
        scratch::check(&OpenDisk::open_read_only(&root.path)?, blob_bytes(task))?;
    }
    if task.check_only {
        return Ok(InstallReport::default());
    }
    if machine.is_simulated() {
        installer
            .run(&Target::simulated(&root.path, task)?, &machine.state_dir().join("container"))
            .await?;
    } else {
        installer.run_with_scratch(root.path.clone()).await?;
    }
    let machine = machine.clone();
    let boot_warnings = blocking(move || {
        let disk = OpenDisk::open(&root.path)?;
        disk.flush()?;
        disk.reread_partition_table();
        boot_loader::make_first(&machine, &disk)
    })
    .await?;
    Ok(InstallReport {
        device: root.disk.name,
        duration: started.elapsed().try_into().ok(),
        log: installer.podman.log(),
        boot_warnings,
    })
}

/// Finds what would fail the installation after the disk is wiped.
async fn check(
    machine: &Machine,
    task: &BootcInstallTask,
    meter: &Arc<Meter>,
) -> Result<(), TaskError> {
    bootable::check(machine, &task.blobs, meter).await?;
    if task.options.as_ref().is_some_and(|options| options.tpm2_luks) {
        encryption::check(machine, &task.blobs, meter).await?;
    }
    Ok(())
}

fn blob_bytes(task: &BootcInstallTask) -> u64 {
    task.blobs.iter().map(|blob| blob.size_bytes).sum()
}

struct Installer<'a> {
    machine: &'a Machine,
    task: &'a BootcInstallTask,
    meter: &'a Arc<Meter>,
    stop: &'a CancellationToken,
    podman: Podman<'a>,
}

impl Installer<'_> {
    /// Unpacks the container at the end of the disk, installs it on the rest, and then gives the end to the root file system.
    async fn run_with_scratch(&mut self, disk: PathBuf) -> Result<(), TaskError> {
        let blob_bytes = blob_bytes(self.task);
        let path = disk.clone();
        let scratch = blocking(move || Scratch::create(&path, blob_bytes)).await?;
        let installed = self
            .run(&Target::Loop(scratch.head.clone()), &Path::new(scratch::STORAGE).join("staging"))
            .await;
        let path = disk.clone();
        let released = blocking(move || scratch::release(&path)).await;
        if installed.is_err() {
            // A half installed system must not boot.
            blocking(move || erase_metadata_of(&disk)).await.ok();
            return installed;
        }
        released?;
        let outcome = blocking(move || grow::root(&disk)).await?;
        self.podman.note(&outcome);
        Ok(())
    }

    async fn run(&mut self, target: &Target, staging: &Path) -> Result<(), TaskError> {
        let keys = self.task.options.as_ref().map_or("", |options| &options.authorized_keys);
        let keys = self.machine.keep_secret("authorized-keys", keys)?;
        let ended = async {
            let image = self.load(staging).await?;
            let configuration = self.podman.output(arguments::print_configuration(&image)).await?;
            let install = Install {
                task: self.task,
                image: &image,
                configuration: &configuration,
                target,
                keys: &keys,
            };
            self.podman.run("bootc install", install.arguments(self.podman.name())).await
        }
        .await;
        std::fs::remove_file(&keys).ok();
        if ended.is_err()
            && let Err(error) = self.podman.remove().await
        {
            tracing::warn!(%error, "cannot remove the container");
        }
        ended
    }

    /// Puts the container into podman's storage, which verifies every blob, and returns its name there.
    async fn load(&mut self, staging: &Path) -> Result<String, TaskError> {
        let Some(configuration) = self.task.blobs.first() else {
            // The task has no blobs if the agent is to pull from the registry itself.
            let container = self.task.container.clone().unwrap_or_default();
            self.podman.pull(self.machine, &container, &self.task.pull_secret).await?;
            return Ok(container.reference);
        };
        let loaded = async {
            self.stop
                .run_until_cancelled(self.download(staging))
                .await
                .ok_or(TaskError::Cancelled)??;
            self.podman
                .run("podman pull", vec!["pull".to_owned(), format!("dir:{}", staging.display())])
                .await
        }
        .await;
        tokio::fs::remove_dir_all(staging).await.ok();
        loaded?;
        // An image's id is the digest of its configuration. bootc finds its own image only by a name.
        let name = format!("localhost/bessemer:{}", configuration.digest);
        self.podman
            .run("podman tag", vec!["tag".to_owned(), configuration.digest.clone(), name.clone()])
            .await?;
        Ok(name)
    }

    /// Writes the manifest and the blobs in the layout of podman's `dir:` transport.
    async fn download(&self, directory: &Path) -> Result<(), TaskError> {
        let failed = |error: std::io::Error| TaskError::ContainerFailed {
            message: format!("cannot store the container in {}: {error}", directory.display()),
        };
        self.meter.set_message("downloading the container");
        self.meter.set_total(blob_bytes(self.task));
        tokio::fs::create_dir_all(directory).await.map_err(failed)?;
        tokio::fs::write(directory.join("version"), "Directory Transport Version: 1.1\n")
            .await
            .map_err(failed)?;
        tokio::fs::write(directory.join("manifest.json"), &self.task.manifest)
            .await
            .map_err(failed)?;
        for blob in &self.task.blobs {
            if !blob.digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(TaskError::invalid("digest", &blob.digest, "is not hexadecimal"));
            }
            let file =
                tokio::fs::File::create(directory.join(&blob.digest)).await.map_err(failed)?;
            let mut file = tokio::io::BufWriter::with_capacity(1 << 20, file);
            let mut reader = BlobReader::new(self.machine.transport(), blob, self.meter)?;
            while let Some(piece) = reader.next().await? {
                file.write_all(&piece).await.map_err(failed)?;
                self.meter.add_done(piece.len() as u64);
            }
            file.flush().await.map_err(failed)?;
        }
        Ok(())
    }
}
