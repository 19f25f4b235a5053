//! The write target: a loop device, or a file where loop devices are unavailable.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bessemer_proto::v1::Node;
use bessemer_testkit::Cluster;

use crate::run;

/// An empty disk. It is gone when this is dropped.
pub(super) struct Disk {
    file: PathBuf,
    device: Option<PathBuf>,
}

impl Disk {
    /// A disk of `bytes`, kept in `directory`.
    pub(super) fn make(directory: &Path, bytes: u64) -> anyhow::Result<Self> {
        let file = directory.join("target.img");
        File::create(&file)?.set_len(bytes)?;
        // Bypass the page cache, like a real disk.
        let device = run!("losetup", "--find", "--show", "--direct-io=on", &file);
        let device = match device {
            Ok(path) => Some(PathBuf::from(path.trim())),
            Err(error) => {
                eprintln!("writing to a file, as there is no loop device: {error:#}");
                None
            }
        };
        Ok(Self { file, device })
    }

    pub(super) fn path(&self) -> &Path {
        self.device.as_ref().unwrap_or(&self.file)
    }

    /// The allocated size, excluding holes.
    pub(super) fn allocated_bytes(&self) -> anyhow::Result<u64> {
        use std::os::unix::fs::MetadataExt as _;
        Ok(fs::metadata(&self.file)?.blocks() * 512)
    }

    /// Enrols a machine that has this disk, and makes it available.
    pub(super) async fn machine(&self, cluster: &Cluster, name: &str) -> anyhow::Result<Node> {
        let bytes = fs::metadata(&self.file)?.len();
        let node = cluster.enrol(name, bytes).await?;
        let disk = cluster.disk(&node);
        let machine = disk.parent().context("a disk belongs to a machine")?;
        fs::create_dir_all(machine)?;
        // Replace atomically: a concurrent poll of the machine would create its own disk.
        let link = machine.join("disk.link");
        symlink(self.path(), &link)?;
        fs::rename(link, disk)?;
        cluster.make_available(name).await?;
        Ok(node)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Some(device) = &self.device
            && let Err(error) = run!("losetup", "--detach", device)
        {
            eprintln!("{error:#}");
        }
        fs::remove_file(&self.file).ok();
    }
}
