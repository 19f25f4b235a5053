//! The log's file operations, as traits so that tests can simulate power failures.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// A directory of files.
pub(super) trait Disk: Debug + Send + Sync {
    /// Lists the file names.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file. Fails if it exists.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes earlier creations and removals durable.
    fn sync_directory(&self) -> io::Result<()>;
}

pub(super) trait DiskFile: Debug + Send + Sync {
    fn length_bytes(&self) -> io::Result<u64>;

    /// Fills `buffer` from `offset` on.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`; durable after [`Self::sync_data`].
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes earlier writes durable.
    fn sync_data(&self) -> io::Result<()>;
}

/// A directory in the real file system.
#[derive(Debug)]
pub(super) struct RealDisk(pub(super) PathBuf);

impl Disk for RealDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let name = |file: io::Result<std::fs::DirEntry>| {
            file.map(|file| file.file_name().to_string_lossy().into_owned())
        };
        std::fs::read_dir(&self.0)?.map(name).collect()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file =
            File::options().read(true).write(true).create_new(true).open(self.0.join(name))?;
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(File::options().read(true).write(true).open(self.0.join(name))?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.0.join(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        File::open(&self.0)?.sync_all()
    }
}

impl DiskFile for File {
    fn length_bytes(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }
}
