//! Populates the EFI system partition from a partition image's `/boot/efi`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use bessemer_image::ReadAt;
use bessemer_image::file_system::open_ext4;
use ext4_view::{Ext4, Ext4Error, PathBuf};

use super::loader::{LOADERS, removable_loader};
use crate::disk::OpenDisk;
use crate::filesystem::fat::{self, Fat};
use crate::filesystem::{self, FileSystemError};
use crate::task::TaskError;

/// The image's directory for the content of the EFI system partition.
const EFI_DIRECTORY: &str = "/boot/efi";

/// The firmware's fallback path, used without a boot entry (UEFI 2.10, 3.5.1.1).
const REMOVABLE_DIRECTORIES: [&str; 2] = ["EFI", "EFI/BOOT"];

/// Deepest directory that is followed: real ones have three levels, a damaged file system may have a loop.
const DEPTH_MAX: usize = 16;

const COPY_BYTES: usize = 1 << 20;

/// Refuses an image of one file system from which [`install`] could not copy a loader.
pub(crate) fn check_present(image: Arc<impl ReadAt + Send + 'static>) -> Result<(), TaskError> {
    let image = open_ext4(image).map_err(unreadable)?;
    Programs::of(&image).map(drop)
}

/// Makes `esp` an EFI system partition with the programs of the image on `root`.
pub(crate) fn install(esp: OpenDisk, root: OpenDisk) -> Result<(), TaskError> {
    check_readable(filesystem::probe(&root)?.map(|found| found.name))?;
    let image = open_ext4(Arc::new(root)).map_err(unreadable)?;
    let programs = Programs::of(&image)?;
    fat::make(&esp, "ESP")?;
    let mut copy = EfiCopy { image, volume: Fat::on(&esp), directories: BTreeSet::new() };
    copy.all(&programs).map_err(|error| match error {
        CopyError::Image(error) => unreadable(error),
        CopyError::Volume(source) => {
            FileSystemError { action: "copy EFI programs", device: esp.name(), source }.into()
        }
    })
}

fn unreadable(error: impl std::fmt::Display) -> TaskError {
    TaskError::NoBootLoader { reason: format!("its {EFI_DIRECTORY} cannot be read: {error}") }
}

/// The paths in an image's [`EFI_DIRECTORY`], relative to it. Links are left out: FAT has none.
#[derive(Default)]
struct Programs {
    /// Each after its parent.
    directories: Vec<String>,
    files: Vec<String>,
    /// The copies that put a loader where firmware looks for one.
    fallback: Vec<(String, String)>,
}

impl Programs {
    fn of(image: &Ext4) -> Result<Self, TaskError> {
        let mut programs = Self::default();
        programs.add_directory(image, "", 0)?;
        programs.fallback = removable_loader(&programs.files).ok_or_else(|| {
            let reason = format!(
                "its {EFI_DIRECTORY} has neither EFI/BOOT/BOOT*.EFI nor a known loader ({}*.efi)",
                LOADERS.join("*.efi, ")
            );
            TaskError::NoBootLoader { reason }
        })?;
        Ok(programs)
    }

    fn add_directory(&mut self, image: &Ext4, path: &str, depth: usize) -> Result<(), TaskError> {
        if depth > DEPTH_MAX {
            return Err(unreadable(format!("{path} is too deep")));
        }
        for entry in image.read_dir(&within(path)).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let file_name = entry.file_name();
            let Ok(name) = file_name.as_str() else { continue };
            if matches!(name, "." | "..") {
                continue;
            }
            let path = if path.is_empty() { name.to_owned() } else { format!("{path}/{name}") };
            let kind = entry.file_type().map_err(unreadable)?;
            if kind.is_dir() {
                self.directories.push(path.clone());
                self.add_directory(image, &path, depth + 1)?;
            } else if kind.is_regular_file() {
                self.files.push(path);
            }
        }
        Ok(())
    }
}

enum CopyError {
    /// The image cannot be read.
    Image(Ext4Error),
    /// The EFI system partition cannot be written.
    Volume(io::Error),
}

impl From<Ext4Error> for CopyError {
    fn from(error: Ext4Error) -> Self {
        Self::Image(error)
    }
}

impl From<io::Error> for CopyError {
    fn from(error: io::Error) -> Self {
        Self::Volume(error)
    }
}

/// Copies the image's [`EFI_DIRECTORY`].
struct EfiCopy<'a> {
    image: Ext4,
    volume: Fat<'a>,

    /// The directories created so far, case-folded as in FAT.
    directories: BTreeSet<String>,
}

impl EfiCopy<'_> {
    fn all(&mut self, programs: &Programs) -> Result<(), CopyError> {
        programs.directories.iter().try_for_each(|path| self.create_dir(path))?;
        programs.files.iter().try_for_each(|path| self.file(path, path))?;
        for (from, to) in &programs.fallback {
            for directory in REMOVABLE_DIRECTORIES {
                self.create_dir(directory)?;
            }
            self.file(from, to)?;
        }
        Ok(())
    }

    fn file(&self, from: &str, to: &str) -> Result<(), CopyError> {
        let mut source = self.image.open(&within(from))?;
        let mut buffer = vec![0; COPY_BYTES];
        self.volume.write(to, |target| {
            loop {
                let length = source.read_bytes(&mut buffer).map_err(io::Error::other)?;
                if length == 0 {
                    return Ok(());
                }
                target.write_all(&buffer[..length])?;
            }
        })?;
        Ok(())
    }

    fn create_dir(&mut self, path: &str) -> io::Result<()> {
        if self.directories.insert(path.to_ascii_lowercase()) {
            self.volume.create_dir(path)?;
        }
        Ok(())
    }
}

/// Maps a path on the EFI system partition to its path in the image.
fn within(path: &str) -> PathBuf {
    PathBuf::new(EFI_DIRECTORY).join(path)
}

/// Refuses a file system from which the programs cannot be copied.
pub(crate) fn check_readable(file_system: Option<&str>) -> Result<(), TaskError> {
    let reason = match file_system {
        Some("ext4") => return Ok(()),
        Some(name) => format!(
            "its file system is {name}, and {EFI_DIRECTORY} can only be read from ext2, ext3 and \
             ext4"
        ),
        None => "it has no recognised file system".to_owned(),
    };
    Err(TaskError::NoBootLoader { reason })
}
