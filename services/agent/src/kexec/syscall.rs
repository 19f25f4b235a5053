//! The system calls of kexec.
#![expect(unsafe_code, reason = "kexec_file_load has no safe wrapper")]

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use rustix::fs::{MemfdFlags, memfd_create};

use super::entry::Entry;

/// See `kexec_file_load(2)`. With Secure Boot, the kernel verifies the new one's signature.
pub(super) fn load(entry: &Entry) -> io::Result<()> {
    let kernel = in_memory(&entry.kernel)?;
    let initramfs = in_memory(&entry.initramfs)?;
    let command_line = CString::new(entry.command_line.as_str())?;
    let flags = if entry.initramfs.is_empty() { libc::KEXEC_FILE_NO_INITRAMFS } else { 0 };
    // SAFETY: both descriptors are open, and the string has that length with its final NUL.
    let result = unsafe {
        libc::syscall(
            libc::SYS_kexec_file_load,
            libc::c_long::from(kernel.as_raw_fd()),
            libc::c_long::from(initramfs.as_raw_fd()),
            command_line.as_bytes_with_nul().len(),
            command_line.as_ptr(),
            libc::c_long::from(flags),
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The kernel shuts its devices and arrays down first. Returns only if nothing is loaded.
pub(super) fn jump() -> io::Error {
    rustix::fs::sync();
    // SAFETY: the call takes no pointer.
    unsafe { libc::reboot(libc::LINUX_REBOOT_CMD_KEXEC) };
    io::Error::last_os_error()
}

fn in_memory(content: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("kexec", MemfdFlags::CLOEXEC)?);
    file.write_all(content)?;
    Ok(file)
}
