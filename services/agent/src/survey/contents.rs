//! Recognizes what is on a disk, by its partition table and the signatures of its partitions.

use std::ops::Range;
use std::path::Path;

use bessemer_domain::disk::survey::{ArrayId, Contents};
use bessemer_image::partition::{Extent, PartitionType, Table};
use bessemer_runtime::chain;

use super::superblock;
use crate::disk::{AlignedBuffer, DiskError, OpenDisk};
use crate::{filesystem, partition};

/// A disk is blank if this much of its start is zeros. Cleaning erases more.
const BLANK_BYTES: u64 = 1 << 20;

/// The start of a partition that has all of [`AT_START`].
const START_BYTES: u64 = 68 << 10;

/// Limits on what is reported of one disk.
const PARTITIONS_MAX: usize = 128;
const ARRAYS_MAX: usize = 16;

const MBR_TYPE_EFI: u8 = 0xef;

/// Names, offsets and signatures, beside those of [`filesystem::name_in`].
const AT_START: [(&str, usize, &[u8]); 12] = [
    ("LVM", 512, b"LABELONE"),
    ("LUKS", 0, b"LUKS\xba\xbe"),
    ("swap", 4086, b"SWAPSPACE2"),
    ("ZFS", 16_404, b"\0\0\0\x07version"),
    ("Ceph BlueStore", 0, b"bluestore block device"),
    ("bcache", 4120, b"\xc6\x85\x73\xf6\x4e\x1a\x45\xca"),
    ("NTFS", 3, b"NTFS    "),
    ("BitLocker", 3, b"-FVE-FS-"),
    ("exFAT", 3, b"EXFAT   "),
    ("FAT", 54, b"FAT1"),
    ("FAT", 82, b"FAT32   "),
    ("ISO 9660", 32_769, b"CD001"),
];

/// The metadata of firmware RAID: its name, its distance from the end of the disk, its signature,
/// and the place of the id that all members have.
const AT_END: [(&str, u64, &[u8], Range<usize>); 2] = [
    ("Intel RAID", 1024, b"Intel Raid ISM Cfg Sig. ", 40..44),
    ("DDF RAID", 512, b"\xde\x11\xde\x11", 8..32),
];

/// Stops at the first read that fails: each may take minutes on a faulty drive.
pub(crate) fn read(path: &Path) -> Contents {
    let mut contents = Contents::default();
    let examined = OpenDisk::open_read_only(path).and_then(|disk| examine(&disk, &mut contents));
    if let Err(error) = examined {
        tracing::warn!(error = chain(&error), "the disk's contents are unknown");
        contents.is_unreadable = true;
    }
    contents.signatures.sort();
    contents.signatures.dedup();
    contents.arrays.truncate(ARRAYS_MAX);
    contents
}

fn start_of(disk: &OpenDisk, area: Extent, bytes: u64) -> Result<AlignedBuffer, DiskError> {
    let mut start = AlignedBuffer::new(area.size_bytes.min(bytes) as usize);
    disk.read_at(&mut start, area.offset_bytes)?;
    Ok(start)
}

fn examine(disk: &OpenDisk, contents: &mut Contents) -> Result<(), DiskError> {
    // A write to a partition or an array does not update the cache of the whole disk.
    disk.drop_cache().ok();
    let whole = Extent { offset_bytes: 0, size_bytes: disk.size_bytes() };
    let start = start_of(disk, whole, START_BYTES)?;
    let table = partition::read(disk)?;
    let mut partitions = table.as_ref().map(Table::partitions).unwrap_or_default();
    match &table {
        Some(Table::Gpt(gpt)) => {
            contents.partition_table = "gpt".into();
            contents.boots_by_uefi = gpt.partitions_of_type(PartitionType::EfiSystem).count() > 0;
        }
        Some(Table::Mbr(mbr)) => {
            contents.partition_table = "mbr".into();
            contents.boots_by_uefi = mbr.types().any(|kind| kind == MBR_TYPE_EFI);
            let logical =
                mbr.logical_partitions(disk.geometry(), |into, at| disk.read_at(into, at))?;
            partitions.extend(logical.into_iter().map(|it| it.extent));
        }
        None => {}
    }
    contents.boots_by_bios = has_boot_code(&start, matches!(table, Some(Table::Gpt(_))));
    add_area(disk, whole, &start, contents)?;
    for area in partitions.iter().take(PARTITIONS_MAX).filter_map(|it| it.clipped_to(whole)) {
        add_area(disk, area, &start_of(disk, area, START_BYTES)?, contents)?;
    }
    for (name, distance, signature, id) in AT_END {
        let Some(offset_bytes) = whole.size_bytes.checked_sub(distance) else { continue };
        let end = start_of(disk, Extent { offset_bytes, size_bytes: distance }, distance)?;
        if end.starts_with(signature) {
            contents.signatures.push(name.to_owned());
            let array = ArrayId {
                uuid: end[id].iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat(),
                ..ArrayId::default()
            };
            contents.arrays.push(array);
        }
    }
    filesystem::shared::find(disk, table.as_ref(), &partitions)?
        .unwrap_or_default()
        .clone_into(&mut contents.cluster_file_system);
    contents.is_blank = *contents == Contents::default()
        && disk.first_set_byte(0..whole.size_bytes.min(BLANK_BYTES))?.is_none();
    Ok(())
}

fn add_area(
    disk: &OpenDisk,
    area: Extent,
    start: &[u8],
    contents: &mut Contents,
) -> Result<(), DiskError> {
    let is_there =
        |at: usize, signature| start.get(at..).is_some_and(|it| it.starts_with(signature));
    let found = AT_START.into_iter().filter(|(_, at, signature)| is_there(*at, signature));
    let names = found.map(|(name, ..)| name).chain(filesystem::name_in(start));
    contents.signatures.extend(names.map(str::to_owned));
    if let Some(member) = superblock::read(disk, area)? {
        let array = ArrayId { uuid: member.uuid, name: member.name };
        if !contents.arrays.contains(&array) {
            contents.arrays.push(array);
        }
    }
    Ok(())
}

/// Partitioning tools put code into every MBR. That starts only an active partition, unlike GRUB.
fn has_boot_code(start: &[u8], is_gpt: bool) -> bool {
    let Some(sector) = start.first_chunk::<512>() else { return false };
    let code = &sector[..440];
    let has_active_partition = [446, 462, 478, 494].iter().any(|at| sector[*at] == 0x80);
    sector.ends_with(&[0x55, 0xaa])
        && code.iter().any(|byte| *byte != 0)
        && (is_gpt || has_active_partition || code.windows(4).any(|it| it == b"GRUB"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::process::Command;

    use super::*;

    /// The contents of a disk after a shell script, which has its path as `$0`.
    fn after(script: &str) -> Contents {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(64 << 20).unwrap();
        let made = Command::new("sh").args(["-ec", script]).arg(file.path()).output().unwrap();
        assert!(made.status.success(), "{script}: {made:?}");
        read(file.path())
    }

    #[test]
    fn read_recognizes_what_real_tools_make() {
        let in_partition =
            "echo 1M,20M | sfdisk -q --label gpt $0; mke2fs -qF -E offset=1048576 $0 9M";
        let in_logical_partition = "printf ',,5\\n8192,9M' | sfdisk -q $0; \
                                    echo OCFSV2 | dd of=$0 seek=8208 conv=notrunc";
        for (script, expected) in [
            ("true", "nothing"),
            ("echo secret | dd of=$0 seek=99 conv=notrunc", "unrecognized data"),
            ("echo secret | dd of=$0 seek=2047 conv=notrunc", "unrecognized data"),
            ("mkswap $0", "swap"),
            ("mkfs.fat $0", "FAT"),
            (in_partition, "gpt, ext4"),
            ("echo ,,U | sfdisk -q --label gpt $0", "gpt, a boot loader"),
            ("echo ,,ef | sfdisk -q $0", "mbr, a boot loader"),
            // parted writes boot code to every MBR.
            ("parted -s $0 mklabel msdos mkpart primary 1M 9M", "mbr"),
            ("parted -s $0 mklabel msdos mkpart primary 1M 9M set 1 boot on", "mbr, a boot loader"),
            (in_logical_partition, "mbr, OCFS2"),
            ("echo ,,fb | sfdisk -q $0", "mbr, VMFS"),
            ("echo ,,37AFFC90-EF7D-4E96-91C3-2D7AE055B174 | sfdisk -q --label gpt $0", "gpt, GPFS"),
        ] {
            assert_eq!(after(script).to_string(), expected, "{script}");
        }
    }

    #[test]
    fn read_finds_a_superblock_of_each_version() {
        const SIZE: u64 = 8 << 20;
        for (at, version, name) in
            [(0, 1, "data"), (4096, 1, "data"), (SIZE - 8192, 1, "data"), (SIZE - 65_536, 0, "0")]
        {
            let mut block = [0; 256];
            block[..5].copy_from_slice(&[0xfc, 0x4e, 0x2b, 0xa9, version]);
            block[20] = 7;
            block[32..41].copy_from_slice(b"web1:data");
            block[144..152].copy_from_slice(&(at / 512).to_le_bytes());
            let file = tempfile::NamedTempFile::new().unwrap();
            file.as_file().set_len(SIZE).unwrap();
            file.as_file().write_all_at(&block, at).unwrap();
            let contents = read(file.path());
            assert_eq!(contents.to_string(), format!("array `{name}`"), "at {at}");
            assert!(!contents.is_blank && !contents.arrays[0].uuid.is_empty(), "at {at}");
        }
    }

    #[test]
    fn members_of_a_firmware_array_have_the_same_id() {
        let member = |family: u8| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let mut anchor = [0; 1024];
            anchor[..30].copy_from_slice(b"Intel Raid ISM Cfg Sig. 1.1.00");
            anchor[40] = family;
            file.as_file().write_all_at(&anchor, 8 << 20).unwrap();
            read(file.path())
        };
        assert_eq!(member(1).to_string(), "Intel RAID");
        assert_eq!(member(1).arrays, member(1).arrays);
        assert_ne!(member(1).arrays, member(2).arrays);
    }

    #[test]
    fn read_reports_a_disk_that_fails() {
        let contents = read(Path::new("/nowhere"));
        assert!(contents.is_unreadable && !contents.is_blank);
    }
}
