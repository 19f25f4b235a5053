//! Loop devices as machines' disks.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_proto::v1::Node;
use bessemer_testkit::{Cluster, run};

/// A loop device, for as long as the test runs.
pub(crate) struct LoopDevice(pub(crate) PathBuf);

impl LoopDevice {
    pub(crate) fn of(file: &Path) -> Self {
        let mut losetup = Command::new("losetup");
        losetup.args(["--find", "--show", "--partscan"]).arg(file);
        Self(run(&mut losetup, "run the tests as root").trim().into())
    }

    /// Enrolls a simulated machine with a loop device as its disk, and makes it available.
    pub(crate) async fn machine(cluster: &Cluster, name: &str, bytes: u64) -> (Self, Node) {
        let file = cluster.home().join(format!("{name}.img"));
        fs::File::create(&file).unwrap().set_len(bytes).unwrap();
        let device = Self::of(&file);
        let node = cluster.enrol(name, bytes).await.unwrap();
        let disk = cluster.disk(&node);
        fs::create_dir_all(disk.parent().unwrap()).unwrap();
        // Replace it atomically: the simulator may be running, and would create a missing disk.
        let link = disk.with_extension("link");
        symlink(&device.0, &link).unwrap();
        fs::rename(link, disk).unwrap();
        cluster.make_available(name).await.unwrap();
        (device, node)
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        // Best effort.
        Command::new("losetup").arg("--detach").arg(&self.0).status().ok();
    }
}
