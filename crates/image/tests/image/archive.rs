//! Archives that GNU tar makes.

use std::fs::{self, File};
use std::io::{self, Cursor, Read};
use std::os::unix::fs::FileExt;
use std::process::Command;

use bessemer_image::archive::disk_in_tar;

/// A sparse `disk.raw`, and what `script` prints in its directory.
fn archive(script: &str) -> (Vec<u8>, Vec<u8>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("disk.raw");
    let disk = File::create(&path).unwrap();
    disk.set_len(9 << 20).unwrap();
    // Enough for a map of several blocks.
    for index in 1..=120 {
        disk.write_all_at(&[index; 5000], u64::from(index) << 16).unwrap();
    }
    let output = Command::new("sh").args(["-ec", script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    (fs::read(path).unwrap(), output.stdout)
}

fn unpack(tar: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut disk = Vec::new();
    disk_in_tar(Cursor::new(tar)).read_to_end(&mut disk).map(|_| disk)
}

#[test]
fn extracts_every_sparse_format() {
    for format in ["gnu", "posix", "posix --sparse-version=0.0", "posix --sparse-version=0.1"] {
        let (disk, tar) = archive(&format!("tar -cS --format={format} disk.raw"));
        assert!(tar.len() < disk.len() / 4, "{format} is not sparse");
        unpack(tar[..tar.len() / 2].to_vec()).map(drop).unwrap_err();
        assert!(unpack(tar).unwrap() == disk, "{format}");
    }
}

#[test]
fn rejects_invalid_sparse_map() {
    let (_, tar) = archive("tar -cS --format=posix disk.raw | sed s/^131072$/031072/");
    assert_eq!(unpack(tar).map(drop).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn search_does_not_skip_compressed_disk() {
    for order in ["os.raw.gz disk.raw", "disk.raw os.raw.gz"] {
        let (_, tar) = archive(&format!("gzip <disk.raw >os.raw.gz; tar -c {order}"));
        assert!(unpack(tar).map(drop).unwrap_err().to_string().contains("os.raw.gz"));
    }
    let (disk, tar) = archive("echo text | gzip >notes.gz; tar -c notes.gz disk.raw");
    assert!(unpack(tar).unwrap() == disk);
}
