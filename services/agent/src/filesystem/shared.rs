//! Detects cluster file systems. A disk with one may be cabled to other machines too.

use bessemer_image::partition::{Extent, Table};
use uuid::{Uuid, uuid};

use crate::disk::{DiskError, OpenDisk};

const GPT_TYPES: [(&str, Uuid); 2] = [
    ("GPFS", uuid!("37affc90-ef7d-4e96-91c3-2d7ae055b174")),
    ("VMFS", uuid!("aa31e02a-400f-11db-9590-000c2911d1b8")),
];
const MBR_TYPE_VMFS: u8 = 0xfb;
/// Superblocks by their offset. That of OCFS2 is the third block, of 512 to 4,096 bytes.
const SIGNATURES: [(&str, &[u8], &[u64]); 3] = [
    ("GFS2", &[0x01, 0x16, 0x19, 0x70, 0, 0, 0, 1], &[65_536]),
    ("OCFS2", b"OCFSV2", &[1024, 2048, 4096, 8192]),
    ("VMFS", &[0x0d, 0xd0, 0x01, 0xc0], &[1 << 20]),
];

/// The name of a cluster file system on the disk or on one of its partitions.
pub(crate) fn find(
    disk: &OpenDisk,
    table: Option<&Table>,
    partitions: &[Extent],
) -> Result<Option<&'static str>, DiskError> {
    let by_type = match table {
        Some(Table::Gpt(gpt)) => GPT_TYPES.iter().find(|it| gpt.has_type(it.1)).map(|it| it.0),
        Some(Table::Mbr(mbr)) => mbr.types().any(|it| it == MBR_TYPE_VMFS).then_some("VMFS"),
        None => None,
    };
    for start in partitions.iter().map(|it| it.offset_bytes).chain([0]) {
        for (name, signature, offsets) in SIGNATURES {
            let mut found = [0; 8];
            let places = offsets.iter().map(|offset| start.saturating_add(*offset));
            for at in places.filter(|at| *at < disk.size_bytes().saturating_sub(8)) {
                disk.read_at(&mut found, at)?;
                if found.starts_with(signature) {
                    return Ok(Some(name));
                }
            }
        }
    }
    Ok(by_type)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn vmfs_without_a_partition_table_is_found_as_blkid_finds_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(8 << 20).unwrap();
        let found = || find(&OpenDisk::open(file.path()).unwrap(), None, &[]).unwrap();
        assert_eq!(found(), None);

        file.as_file().write_all_at(&0xc001_d00d_u32.to_le_bytes(), 1 << 20).unwrap();
        let blkid = Command::new("blkid").arg("--probe").arg(file.path()).output().unwrap();
        assert!(String::from_utf8_lossy(&blkid.stdout).contains("VMFS"), "{blkid:?}");
        assert_eq!(found(), Some("VMFS"));
    }
}
