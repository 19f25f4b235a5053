//! Benchmark images of several kinds and formats.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use bessemer_testkit::digest_of_file;

use crate::disk::FILES;
use crate::{origin, run};

/// The file system block size.
const BLOCK_BYTES: usize = 4096;

/// An image behind a web server.
pub(super) struct Image {
    pub(super) directory: PathBuf,
    origin: String,
    pub(super) raw: PathBuf,
    pub(super) raw_bytes: u64,
    pub(super) raw_sha256: String,
}

/// The same disk as a qcow2, behind the same server.
pub(super) struct Qcow2 {
    pub(super) url: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

impl Image {
    /// The raw disk at `directory/disk.raw`.
    pub(super) fn of(directory: &Path) -> anyhow::Result<Self> {
        let raw = directory.join("disk.raw");
        Ok(Self {
            directory: directory.to_owned(),
            origin: format!("http://{}", origin::serve(directory)?),
            raw_bytes: fs::metadata(&raw)?.len(),
            raw_sha256: digest_of_file(&raw)?,
            raw,
        })
    }

    /// Converts the disk, with more options for `qemu-img`. Compression takes minutes for gigabytes.
    pub(super) fn qcow2(&self, name: &str, options: &[&str]) -> anyhow::Result<Qcow2> {
        let path = self.directory.join(name);
        let words = ["convert", "-f", "raw", "-O", "qcow2"].iter().chain(options).map(OsStr::new);
        crate::disk::run(
            "qemu-img",
            &words.chain([self.raw.as_os_str(), path.as_os_str()]).collect::<Vec<_>>(),
        )?;
        let (bytes, sha256) = (fs::metadata(&path)?.len(), digest_of_file(&path)?);
        Ok(Qcow2 { url: self.url(name), bytes, sha256 })
    }

    /// Makes `disk.raw.zst` and its block map, `disk.bmap`. Returns the size of the former.
    pub(super) fn zstd_with_bmap(&self) -> anyhow::Result<u64> {
        let compressed = self.directory.join("disk.raw.zst");
        run!("zstd", "-q", "-3", "-T0", "-o", &compressed, &self.raw)?;
        run!("bmaptool", "-q", "create", "-o", &self.directory.join("disk.bmap"), &self.raw)?;
        Ok(fs::metadata(compressed)?.len())
    }

    pub(super) fn url(&self, file: &str) -> String {
        format!("{}/{file}", self.origin)
    }

    /// The size of the non-zero data after `zstd -3`: the baseline for transferred bytes.
    pub(super) fn zstd_bytes(&self) -> anyhow::Result<u64> {
        let compressed = self.directory.join("data.zst");
        let mut zstd = Command::new("zstd")
            .args(["-q", "-3", "-f", "-o"])
            .arg(&compressed)
            .stdin(Stdio::piped())
            .spawn()
            .context("cannot run zstd")?;
        let mut data = zstd.stdin.take().context("no standard input")?;
        let mut raw = File::open(&self.raw)?;
        let mut piece = vec![0; 1 << 20];
        loop {
            let length = raw.read(&mut piece)?;
            if length == 0 {
                break;
            }
            for block in piece[..length].chunks(BLOCK_BYTES) {
                if block.iter().any(|byte| *byte != 0) {
                    data.write_all(block)?;
                }
            }
        }
        drop(data);
        ensure!(zstd.wait()?.success(), "zstd failed");
        let bytes = fs::metadata(&compressed)?.len();
        fs::remove_file(compressed)?;
        Ok(bytes)
    }
}

/// Makes `directory/disk.raw` a disk with a partition table and no zeros: files from its beginning to its end.
pub(super) fn make_full(directory: &Path, bytes: u64) -> anyhow::Result<()> {
    let path = directory.join("disk.raw");
    let disk = File::create(&path)?;
    let mut filled = 0;
    while filled < bytes {
        let before = filled;
        for root in FILES {
            fill(Path::new(root), &disk, &mut filled, bytes)?;
        }
        ensure!(filled > before, "there are no files in {FILES:?}");
    }
    disk.set_len(bytes)?;
    run!("sgdisk", "--new=1:2048:0", &path)?;
    Ok(())
}

/// Appends the blocks of all files below a directory that are not zero, until `end`.
fn fill(directory: &Path, disk: &File, filled: &mut u64, end: u64) -> anyhow::Result<()> {
    let mut entries: Vec<_> = fs::read_dir(directory)?.collect::<Result<_, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        if *filled >= end {
            return Ok(());
        }
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            fill(&path, disk, filled, end)?;
        } else if kind.is_file() {
            let Ok(mut content) = fs::read(&path) else { continue };
            content.truncate(content.len() / BLOCK_BYTES * BLOCK_BYTES);
            let (blocks, _) = content.as_chunks::<BLOCK_BYTES>();
            let full: Vec<u8> = blocks
                .iter()
                .filter(|block| block.iter().any(|byte| *byte != 0))
                .flatten()
                .copied()
                .collect();
            disk.write_all_at(&full, *filled)?;
            *filled += full.len() as u64;
        }
    }
    Ok(())
}
