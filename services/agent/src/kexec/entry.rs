//! A kernel, with the initramfs and the command line that its boot loader would give it.

use super::KexecError;
use super::volume::Volume;

/// The limit of a kernel or a unified kernel image, and that of all initrds together.
pub(super) const KERNEL_BYTES_MAX: u64 = 512 << 20;

/// The limit of a configuration file.
pub(super) const TEXT_BYTES_MAX: u64 = 1 << 20;

/// The arguments with which an initramfs finds its system. Without one it asks the boot loader's
/// EFI variables, which a kexec does not set.
const ROOT_ARGUMENTS: [&str; 4] = ["root=", "roothash=", "usrhash=", "mount.usr="];

/// The kernel expects each archive of an initramfs at a multiple of this.
const ARCHIVE_ALIGNMENT: usize = 4;

#[derive(Debug)]
pub(super) struct Entry {
    /// The kernel's path.
    pub(super) name: String,
    pub(super) kernel: Vec<u8>,
    /// All initrds, joined.
    pub(super) initramfs: Vec<u8>,
    pub(super) command_line: String,
}

impl Entry {
    /// Reads the files of an entry.
    pub(super) fn read(
        volume: &Volume,
        kernel: &str,
        initrds: &[String],
        command_line: String,
    ) -> Result<Self, KexecError> {
        let name = kernel.to_owned();
        let kernel = volume.read(kernel, KERNEL_BYTES_MAX)?;
        let mut entry = Self { name, kernel, initramfs: Vec::new(), command_line };
        for path in initrds {
            let left_bytes = KERNEL_BYTES_MAX.saturating_sub(entry.initramfs.len() as u64);
            entry.add_initrd(volume.read(path, left_bytes)?);
        }
        Ok(entry)
    }

    pub(super) fn add_initrd(&mut self, initrd: Vec<u8>) {
        if self.initramfs.is_empty() {
            self.initramfs = initrd;
        } else {
            self.initramfs.resize(self.initramfs.len().next_multiple_of(ARCHIVE_ALIGNMENT), 0);
            self.initramfs.extend(initrd);
        }
    }

    /// Refuses an entry that depends on its boot loader.
    pub(super) fn checked(self) -> Result<Self, KexecError> {
        let mut arguments = self.command_line.split_whitespace();
        let names_root = |argument: &str| {
            ROOT_ARGUMENTS.iter().any(|it| argument.starts_with(it)) && argument != "root=gpt-auto"
        };
        if arguments.any(names_root) {
            return Ok(self);
        }
        Err(KexecError::unclear(&self.name, "has no argument root=, and so needs its boot loader"))
    }
}
