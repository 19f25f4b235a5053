//! The reasons why the agent cannot load a system's kernel.

use std::io;

/// Each message completes "firmware boot:".
#[derive(Debug, thiserror::Error)]
pub(crate) enum KexecError {
    #[error("the image's boot loader is not GRUB, systemd-boot or a unified kernel image")]
    UnknownLoader,
    #[error("no ext4, XFS or FAT partition has {0}")]
    NotFound(String),
    #[error("several partitions have {0}")]
    Ambiguous(String),
    #[error("{path} {problem}")]
    Unclear { path: String, problem: String },
    #[error("cannot read {path}")]
    Unreadable {
        path: String,
        #[source]
        source: io::Error,
    },
    #[error("the ramdisk's kernel refuses {kernel}{}", hint(source))]
    Refused {
        kernel: String,
        #[source]
        source: io::Error,
    },
    #[error("cloud-init, which confirms a kexec, was not found in the image")]
    NoCloudInit,
    #[error("a simulated machine cannot start {0}")]
    Simulated(String),
}

impl KexecError {
    /// A configuration that only the boot loader can follow.
    pub(super) fn unclear(path: &str, problem: impl Into<String>) -> Self {
        Self::Unclear { path: path.to_owned(), problem: problem.into() }
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.raw_os_error() {
        Some(libc::ENOKEY | libc::ENODATA | libc::EKEYREJECTED) => {
            ", because it has no signature that the ramdisk trusts"
        }
        Some(libc::EPERM) => ", because kexec is disabled or needs a trusted signature",
        Some(libc::ENOSYS) => ", because it has no kexec_file_load",
        _ => "",
    }
}
