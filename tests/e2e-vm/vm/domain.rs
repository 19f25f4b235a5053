//! A virtual machine with empty disks.

use std::fs::File;
use std::path::{Path, PathBuf};

use bessemer_testkit::BRIDGE;
use uuid::Uuid;

use crate::console::Console;

/// Room for the image, the config drive and some more.
const DISK_BYTES: u64 = 1 << 30;

/// How a machine is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// QEMU's user-mode network, with NAT and built-in DHCP.
    User,
    /// The test's bridge, with our DHCP server.
    Bridge,
}

/// A machine that libvirt defines and a BMC switches.
#[derive(Debug)]
pub(crate) struct Domain {
    pub(crate) name: String,
    pub(crate) uuid: Uuid,
    pub(crate) link: Link,
    memory_mib: u32,
    pub(crate) mac_address: String,
    pub(crate) disks: Vec<PathBuf>,
    pub(crate) nvme: Option<PathBuf>,
    pub(crate) console: Console,
}

impl Domain {
    /// Creates a machine's disks in `directory`, without defining it in libvirt.
    pub(crate) fn new(
        name: &str,
        link: Link,
        disks: usize,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let uuid = Uuid::new_v4();
        let [.., a, b, c] = *uuid.as_bytes();
        let disks: Vec<_> =
            (0..disks).map(|number| directory.join(format!("{name}-{number}.disk"))).collect();
        for disk in &disks {
            File::create(disk)?.set_len(DISK_BYTES)?;
        }
        Ok(Self {
            name: name.to_owned(),
            uuid,
            link,
            memory_mib: 1024,
            mac_address: format!("52:54:00:{a:02x}:{b:02x}:{c:02x}"),
            disks,
            nvme: None,
            console: Console::new(directory.join(format!("{name}.console"))),
        })
    }

    /// With other sizes of memory and disks.
    pub(crate) fn with_sizes(self, memory_mib: u32, disk_bytes: u64) -> anyhow::Result<Self> {
        for disk in &self.disks {
            File::create(disk)?.set_len(disk_bytes)?;
        }
        Ok(Self { memory_mib, ..self })
    }

    /// With an NVMe drive, too.
    pub(crate) fn with_nvme(self, directory: &Path) -> anyhow::Result<Self> {
        let drive = directory.join(format!("{}-nvme.disk", self.name));
        File::create(&drive)?.set_len(DISK_BYTES)?;
        Ok(Self { nvme: Some(drive), ..self })
    }

    /// The libvirt domain XML.
    pub(crate) fn xml(&self, directory: &Path) -> String {
        let interface = match self.link {
            Link::User => "<interface type='user'>".to_owned(),
            Link::Bridge => format!("<interface type='bridge'><source bridge='{BRIDGE}'/>"),
        };
        let disks = self.disks.iter().zip('a'..).map(|(disk, letter)| {
            include_str!("disk.xml")
                .replace("@DISK@", &disk.display().to_string())
                .replace("@LETTER@", &letter.to_string())
        });
        // libvirt does not support emulated NVMe drives.
        let nvme = self.nvme.as_ref().map(|drive| {
            include_str!("nvme.xml")
                .replace("@DISK@", &drive.display().to_string())
                .replace("@NAME@", &self.name)
        });
        include_str!("domain.xml")
            .replace("@DISKS@", &disks.collect::<String>())
            .replace("@NVME@", &nvme.unwrap_or_default())
            .replace("@INTERFACE@", &interface)
            .replace("@NAME@", &self.name)
            .replace("@MEMORY@", &self.memory_mib.to_string())
            .replace("@UUID@", &self.uuid.to_string())
            .replace("@MAC@", &self.mac_address)
            .replace("@DIRECTORY@", &directory.display().to_string())
    }
}
