//! FAT, which firmware reads: made by `mkfs.fat`, filled by mtools, neither of which needs a partition or a mount.

use std::io;
use std::process::{ChildStdin, Command};

use super::FileSystemError;
use crate::disk::OpenDisk;
use crate::program::{output_of, run_checked, run_with_input};

/// The unit of `mkfs.fat`'s size argument.
const BLOCK_BYTES: u64 = 1024;

/// The output limit when reading an untrusted file system.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// Formats `part` as FAT.
pub(crate) fn make(part: &OpenDisk, label: &str) -> Result<(), FileSystemError> {
    let fault = |source| FileSystemError { action: "make a FAT", device: part.name(), source };
    let sector_bytes = part.sector_bytes();
    let cluster_bytes = cluster_bytes(part.size_bytes());
    let mut command = Command::new("mkfs.fat");
    command
        // `-I` is needed because `mkfs.fat` is given the whole disk.
        .args(["-I", "-n", &label.to_ascii_uppercase(), "-S", &sector_bytes.to_string()])
        .args(["-s", &(cluster_bytes / sector_bytes).to_string()])
        .args(["-F", number_bits(part.size_bytes() / cluster_bytes)])
        .args(["--offset", &(part.start_bytes() / sector_bytes).to_string()])
        .arg(part.path())
        .arg((part.size_bytes() / BLOCK_BYTES).to_string());
    run_checked(&mut command).map_err(fault)
}

/// `mkfs.fat`'s default cluster size. Left to itself, it would choose by the whole disk's size and
/// then fail with too few clusters.
const fn cluster_bytes(size_bytes: u64) -> u64 {
    match size_bytes >> 30 {
        0..8 => 4096,
        8..16 => 8192,
        16..32 => 16384,
        _ => 32768,
    }
}

/// The FAT type for a cluster count. `mkfs.fat` would also choose this by the whole disk's size.
const fn number_bits(clusters: u64) -> &'static str {
    match clusters {
        0..4096 => "12",
        4096..65_536 => "16",
        _ => "32",
    }
}

/// A FAT file system, accessed through mtools.
#[derive(Debug)]
pub(crate) struct Fat<'a> {
    part: &'a OpenDisk,
}

impl<'a> Fat<'a> {
    pub(crate) const fn on(part: &'a OpenDisk) -> Self {
        Self { part }
    }

    /// The parent directory must exist.
    pub(crate) fn create_dir(&self, path: &str) -> io::Result<()> {
        run_checked(self.tool("mmd").arg(within(path)))
    }

    /// Creates or replaces a file with the output of `feed`. The parent directory must exist.
    pub(crate) fn write(
        &self,
        path: &str,
        feed: impl FnOnce(&mut ChildStdin) -> io::Result<()>,
    ) -> io::Result<()> {
        run_with_input(self.tool("mcopy").args(["-o", "-", &within(path)]), feed)
    }

    /// All files, as paths.
    pub(crate) fn files(&self) -> io::Result<Vec<String>> {
        let list = output_of(self.tool("mdir").args(["-b", "-/", "::/"]), ANSWER_BYTES_MAX)?;
        let list = String::from_utf8_lossy(&list);
        let paths = list.lines().filter_map(|line| line.strip_prefix("::/"));
        Ok(paths.filter(|path| !path.ends_with('/')).map(str::to_owned).collect())
    }

    /// Reads a small file.
    pub(crate) fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        self.read_at_most(path, ANSWER_BYTES_MAX)
    }

    /// Reads a file, and fails if it is larger than the limit.
    pub(crate) fn read_at_most(&self, path: &str, limit_bytes: u64) -> io::Result<Vec<u8>> {
        output_of(self.tool("mcopy").args([&within(path), "-"]), limit_bytes)
    }

    fn tool(&self, name: &str) -> Command {
        let mut image = self.part.path().as_os_str().to_owned();
        image.push(format!("@@{}", self.part.start_bytes()));
        let mut command = Command::new(name);
        // mtools otherwise rejects geometries unlike a floppy disk's.
        command.env("MTOOLS_SKIP_CHECK", "1").arg("-i").arg(image);
        command
    }
}

fn within(path: &str) -> String {
    format!("::/{path}")
}
