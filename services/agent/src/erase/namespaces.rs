//! Attaches detached NVMe namespaces for an erasure. They hold data, but have no block device.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bessemer_domain::disk::erasure::{Medium, Outcome};
use bessemer_proto::v1::Disk;

use super::media;
use crate::inventory::{attribute, entries};
use crate::machine::{FoundDisk, Machine};
use crate::nvme;

const SCAN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A controller, by its directory in sysfs.
#[derive(Clone)]
struct Controller(PathBuf);

impl Controller {
    fn read(&self, name: &str) -> String {
        attribute(&self.0.join(name))
    }

    fn path(&self) -> PathBuf {
        Path::new("/dev").join(self.0.file_name().unwrap_or_default())
    }

    fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(self.path())
    }

    fn as_disk(&self) -> FoundDisk {
        let disk = Disk {
            name: self.path().display().to_string(),
            model: self.read("model"),
            serial: self.read("serial"),
            ..Disk::default()
        };
        FoundDisk { path: self.path(), disk }
    }

    /// The namespaces that this machine has attached to any controller of the drive.
    fn visible_namespaces(&self, local: &[Self]) -> Vec<u32> {
        let siblings = local.iter().filter(|it| it.read("subsysnqn") == self.read("subsysnqn"));
        siblings.filter_map(|it| nvme::active(&it.open().ok()?).ok()).flatten().collect()
    }

    fn has_block_device(&self, namespace: u32) -> bool {
        entries(Path::new("/sys/block")).iter().any(|disk| {
            attribute(&disk.join("nsid")) == namespace.to_string()
                && attribute(&disk.join("device/subsysnqn")) == self.read("subsysnqn")
                && Path::new("/dev").join(disk.file_name().unwrap_or_default()).exists()
        })
    }

    fn set_attached(&self, namespace: u32, is_attached: bool) -> io::Result<()> {
        nvme::set_attached(&self.open()?, namespace, is_attached)?;
        std::fs::write(self.0.join("rescan_controller"), "1")?;
        let deadline = Instant::now() + SCAN_TIMEOUT;
        while self.has_block_device(namespace) != is_attached {
            if Instant::now() >= deadline {
                return Err(io::Error::other("the kernel does not show the change"));
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "polls the kernel from a blocking thread"
            )]
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

fn local_controllers(machine: &Machine) -> Vec<Controller> {
    let all =
        if machine.is_simulated() { Vec::new() } else { entries(Path::new("/sys/class/nvme")) };
    all.into_iter().map(Controller).filter(|it| it.read("transport") == "pcie").collect()
}

/// The detached namespaces, for the report of an erasure that does not attach them.
pub(super) fn detached(machine: &Machine) -> Vec<Medium> {
    let local = local_controllers(machine);
    let mut found = BTreeMap::new();
    for controller in &local {
        let visible = controller.visible_namespaces(&local);
        let inactive = controller.open().and_then(|it| nvme::inactive(&it)).unwrap_or_default();
        for id in inactive.into_iter().filter(|id| !visible.contains(id)) {
            let note = format!("namespace {id} is detached, and only erase_devices attaches it");
            let medium = media::describe(&controller.as_disk()).with(Outcome::Skipped, note);
            found.insert((controller.read("subsysnqn"), id), medium);
        }
    }
    found.into_values().collect()
}

/// Dropping it detaches the namespaces again, so that the machine keeps its set of disks.
#[derive(Default)]
pub(super) struct Attached {
    namespaces: Vec<(Controller, u32)>,
    /// The namespaces that could not be listed or attached.
    pub(super) unreachable: Vec<Medium>,
}

impl Attached {
    pub(super) fn all(machine: &Machine) -> Self {
        let mut attached = Self::default();
        let local = local_controllers(machine);
        for controller in &local {
            let drive = controller.as_disk();
            let outcome = if machine.excludes(&drive) { Outcome::Skipped } else { Outcome::Failed };
            for note in attached.attach(controller, &local) {
                attached.unreachable.push(media::describe(&drive).with(outcome, note));
            }
        }
        attached
    }

    /// Returns a message for each namespace that is left out.
    fn attach(&mut self, controller: &Controller, local: &[Controller]) -> Vec<String> {
        let inactive = match controller.open().and_then(|it| nvme::inactive(&it)) {
            Ok(inactive) => inactive,
            Err(error) => return vec![format!("its namespaces cannot be listed: {error}")],
        };
        let visible = controller.visible_namespaces(local);
        if inactive.is_empty() && visible.is_empty() {
            return vec!["it has no namespace, but deleted ones may keep data; create one".into()];
        }
        let mut attach = |namespace| {
            // That controller may be another machine's.
            if nvme::has_controller(&controller.open()?, namespace)? {
                return Err(io::Error::other("another controller has it"));
            }
            self.namespaces.push((controller.clone(), namespace));
            controller.set_attached(namespace, true)
        };
        let hidden = inactive.into_iter().filter(|id| !visible.contains(id));
        hidden
            .filter_map(|id| {
                Some(format!("namespace {id} cannot be attached: {}", attach(id).err()?))
            })
            .collect()
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        for (controller, namespace) in &self.namespaces {
            if let Err(error) = controller.set_attached(*namespace, false) {
                tracing::warn!(namespace, %error, "cannot detach a namespace");
            }
        }
    }
}
