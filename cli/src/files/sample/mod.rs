//! The demo's default image: a small, reproducible partitioned disk, built without external tools.

mod qcow2;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use gpt::disk::LogicalBlockSize;
use gpt::{GptConfig, mbr, partition_types};
use hadris_fat::FatOptions;
use hadris_fs::{Content, Node, Tree};
use uuid::Uuid;

/// Size of the disk that the image describes.
const DISK_BYTES: u64 = 256 * 1024 * 1024;

/// Incompressible data, like most of a real system's files.
const RANDOM_BYTES: usize = 40 * 1024 * 1024;

/// Compressible data.
const TEXT_BYTES: usize = 12 * 1024 * 1024;

/// The tables and the files end before this offset of the volume, and the rest stays a hole.
const USED_BYTES_MAX: usize = RANDOM_BYTES + TEXT_BYTES + 8 * 1024 * 1024;

/// Blocks of 512 bytes, as on the simulated machines' disks.
const BLOCK_BYTES: u64 = 512;

/// The image in both formats.
#[derive(Debug)]
pub(crate) struct Sample {
    /// The file to deploy.
    pub qcow2: PathBuf,
    /// The reference that deployed disks are compared with.
    pub raw: PathBuf,
}

/// Writes the image to a new file.
pub(crate) fn save(path: &Path) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    let directory = tempfile::tempdir()?;
    io::copy(&mut File::open(make(directory.path())?.qcow2)?, &mut file).map(drop)
}

/// Makes the image in a directory.
///
/// # Errors
/// When the files cannot be written.
pub(crate) fn make(directory: &Path) -> io::Result<Sample> {
    let sample =
        Sample { qcow2: directory.join("sample.qcow2"), raw: directory.join("sample.raw") };
    let disk = File::options().read(true).write(true).create_new(true).open(&sample.raw)?;
    disk.set_len(DISK_BYTES)?;
    let (offset_bytes, size_bytes) = partition(disk.try_clone()?)?;
    let mut tree = Tree::new();
    for (name, bytes) in
        [("README.TXT", README.into()), ("NUMBERS.TXT", text()), ("NOISE.BIN", random())]
    {
        tree.insert(name, Node::file(Content::bytes(bytes))).map_err(io::Error::other)?;
    }
    // The default time stamps are constant, which keeps the image reproducible.
    let mut volume = vec![0; size_bytes as usize];
    let options = FatOptions::new().with_partition_offset(offset_bytes);
    hadris_fat::sync::write(&mut volume, &tree, &options).map_err(io::Error::other)?;
    disk.write_all_at(&volume[..USED_BYTES_MAX], offset_bytes)?;
    qcow2::write(&disk, DISK_BYTES, &sample.qcow2)?;
    Ok(sample)
}

const README: &str = "This disk was written by Bessemer, and every byte of it was checked.\r\n";

/// Writes a GPT with one partition that fills the disk. Returns its offset and size in bytes.
fn partition(disk: File) -> io::Result<(u64, u64)> {
    // The protective MBR counts the blocks after itself.
    let blocks = u32::try_from(DISK_BYTES / BLOCK_BYTES - 1).unwrap_or(u32::MAX);
    let mut disk = Box::new(disk);
    mbr::ProtectiveMBR::with_lb_size(blocks).overwrite_lba0(&mut disk).map_err(io::Error::other)?;
    let mut table = GptConfig::new()
        .writable(true)
        .logical_block_size(LogicalBlockSize::Lb512)
        .create_from_device(disk, Some(Uuid::from_u128(0x6265_7373_656d_6572_0000_0000_0000_0001)))
        .map_err(io::Error::other)?;
    let size_bytes = DISK_BYTES - 2 * 1024 * 1024;
    let id = table
        .add_partition("sample", size_bytes, partition_types::BASIC, 0, Some(2048))
        .map_err(io::Error::other)?;
    let mut partitions = table.take_partitions();
    let sample = partitions.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
    // Replace the crate's random GUID, so that the image is reproducible.
    sample.part_guid = Uuid::from_u128(0x6265_7373_656d_6572_0000_0000_0000_0002);
    let offset_bytes = sample.first_lba * BLOCK_BYTES;
    table.update_partitions(partitions).map_err(io::Error::other)?;
    table.write().map_err(io::Error::other)?;
    Ok((offset_bytes, size_bytes))
}

/// Lines of numbers.
fn text() -> Vec<u8> {
    let mut text = Vec::with_capacity(TEXT_BYTES);
    for number in 0_u64.. {
        let line = format!("{number:>10} squared is {:>20}\r\n", number * number);
        if text.len() + line.len() > TEXT_BYTES {
            break;
        }
        text.extend_from_slice(line.as_bytes());
    }
    text
}

/// Pseudorandom bytes: SplitMix64 with a fixed seed.
fn random() -> Vec<u8> {
    let mut state = 0x6265_7373_656d_6572_u64;
    let mut random = Vec::with_capacity(RANDOM_BYTES);
    while random.len() < RANDOM_BYTES {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = state;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        random.extend_from_slice(&(word ^ (word >> 31)).to_le_bytes());
    }
    random
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use sha2::{Digest, Sha256};

    use super::*;

    fn run(program: &str, arguments: &[&std::ffi::OsStr]) -> String {
        let output = Command::new(program)
            .args(arguments)
            .env("PATH", format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap()))
            .output()
            .unwrap_or_else(|error| panic!("{program}: {error}; scripts/test installs it"));
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let complained = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{program} {arguments:?}: {said}{complained}");
        said
    }

    fn sha256(path: &Path) -> String {
        hex::encode(Sha256::digest(std::fs::read(path).unwrap()))
    }

    #[test]
    fn passes_third_party_checks() {
        let home = tempfile::tempdir().unwrap();
        let sample = make(home.path()).unwrap();

        let said = run("qemu-img", &["check".as_ref(), sample.qcow2.as_os_str()]);
        assert!(said.contains("No errors were found"), "{said}");
        let converted = home.path().join("converted.raw");
        run(
            "qemu-img",
            &[
                "convert".as_ref(),
                "-O".as_ref(),
                "raw".as_ref(),
                sample.qcow2.as_os_str(),
                converted.as_os_str(),
            ],
        );
        assert_eq!(sha256(&converted), sha256(&sample.raw));

        let said = run("sgdisk", &["-v".as_ref(), sample.raw.as_os_str()]);
        assert!(said.contains("No problems found"), "{said}");

        let volume = home.path().join("volume");
        let content = std::fs::read(&sample.raw).unwrap();
        std::fs::write(&volume, &content[1024 * 1024..content.len() - 1024 * 1024]).unwrap();
        let said = run("fsck.fat", &["-n".as_ref(), "-v".as_ref(), volume.as_os_str()]);
        assert!(said.contains("3 files"), "{said}");
        let copy = home.path().join("copy");
        for (name, content) in [("::NUMBERS.TXT", text()), ("::NOISE.BIN", random())] {
            run("mcopy", &["-noi".as_ref(), volume.as_os_str(), name.as_ref(), copy.as_os_str()]);
            assert!(std::fs::read(&copy).unwrap() == content, "{name}");
        }
    }

    #[test]
    fn image_is_reproducible_and_sparse() {
        let homes = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [one, two] = homes.each_ref().map(|home| make(home.path()).unwrap());
        assert_eq!(sha256(&one.qcow2), sha256(&two.qcow2));
        let size = std::fs::metadata(&one.qcow2).unwrap().len();
        assert!(size < DISK_BYTES / 4, "{size}");
    }
}
