//! Writing a config drive: an ISO 9660 volume in a partition at the end of the root device. Where Linux could not mount
//! that, it is a FAT with the same files.
//!
//! The content is written before the table that makes it a partition, so a visible partition is
//! always complete. The task is idempotent.

mod placement;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use bessemer_configdrive::{LABEL, MAX_SIZE_BYTES, read_files};
use bessemer_image::partition::{Extent, Table};
use bessemer_proto::v1::{ConfigDriveReport, WriteConfigDriveTask};

use crate::disk::OpenDisk;
use crate::filesystem::FileSystemError;
use crate::filesystem::fat::{self, Fat};
use crate::machine::Machine;
use crate::partition;
use crate::task::TaskError;

pub(crate) use placement::DiskView;
use placement::{Addition, TableChange};

/// Where the primary volume descriptor of ISO 9660 is, in bytes.
const DESCRIPTOR_OFFSET_BYTES: u64 = 32 * 1024;

/// Linux mounts ISO 9660 only if the disk's sectors are no larger than its blocks.
const ISO_SECTOR_BYTES_MAX: u64 = 2048;

/// Writes the task's volume.
pub(crate) fn write(
    machine: &Machine,
    task: &WriteConfigDriveTask,
) -> Result<ConfigDriveReport, TaskError> {
    let drive_bytes = task.iso.len() as u64;
    if drive_bytes == 0 || drive_bytes > MAX_SIZE_BYTES {
        let reason = format!("is not within 1..={MAX_SIZE_BYTES}");
        return Err(TaskError::invalid("iso length", drive_bytes.to_string(), reason));
    }
    let root = machine.root_device(&task.root_device)?;
    write_to(&OpenDisk::open(&root.path)?, &task.iso)
}

/// Calls `inspect` with a view of the disk.
fn viewing<T>(disk: &OpenDisk, inspect: impl FnOnce(&DiskView<'_>) -> T) -> T {
    let read = |into: &mut [u8], offset_bytes| Ok(disk.read_at(into, offset_bytes)?);
    inspect(&DiskView { name: disk.name(), geometry: disk.geometry(), read: &read })
}

/// The partitions that hold a config drive.
pub(crate) fn existing(disk: &OpenDisk, table: &Table) -> Result<Vec<Extent>, TaskError> {
    viewing(disk, |view| view.existing(table))
}

fn write_to(disk: &OpenDisk, iso: &[u8]) -> Result<ConfigDriveReport, TaskError> {
    let drive_bytes = iso.len() as u64;
    let no_table = || viewing(disk, |view| view.no_room(drive_bytes, "it has no partition table"));
    let table = partition::read(disk)?.ok_or_else(no_table)?;

    let existing = existing(disk, &table)?;
    let extent =
        if let Some(&extent) = existing.iter().find(|extent| extent.size_bytes >= drive_bytes) {
            fill(disk, extent, iso)?;
            extent
        } else {
            let Addition { extent, table } = viewing(disk, |view| view.add(table, drive_bytes))?;
            fill(disk, extent, iso)?;
            match table {
                TableChange::Replace(Table::Gpt(gpt)) => partition::write_gpt(&gpt, disk)?,
                TableChange::Replace(Table::Mbr(mbr)) => partition::write_mbr(&mbr, disk)?,
                TableChange::Sectors(sectors) => {
                    for (offset_bytes, sector) in sectors {
                        disk.write_at(&sector, offset_bytes)?;
                        disk.flush()?;
                    }
                }
            }
            disk.reread_partition_table();
            extent
        };
    // The image's own config drives would compete with this one.
    for stale in existing.into_iter().filter(|other| *other != extent) {
        disk.zero(stale.offset_bytes, stale.size_bytes.min(2 * DESCRIPTOR_OFFSET_BYTES))?;
    }
    disk.flush()?;
    verify(disk, extent, iso)?;
    Ok(ConfigDriveReport {
        device: disk.name(),
        offset_bytes: extent.offset_bytes,
        size_bytes: extent.size_bytes,
    })
}

/// Reads the table and the volume again.
fn verify(disk: &OpenDisk, extent: Extent, iso: &[u8]) -> Result<(), TaskError> {
    let table = partition::read(disk)?;
    table.iter().try_for_each(|table| viewing(disk, |view| view.check_visible(table)))?;
    let listed = table.map(|table| existing(disk, &table)).transpose()?;
    let mut content = vec![0; iso.len()];
    disk.read_at(&mut content, extent.offset_bytes)?;
    let is_intact = if disk.sector_bytes() > ISO_SECTOR_BYTES_MAX {
        viewing(disk, |view| view.holds_config_drive(extent))?
    } else {
        content == iso
    };
    if is_intact && listed.is_some_and(|it| it.contains(&extent)) {
        return Ok(());
    }
    Err(TaskError::StepFailed {
        message: format!("the config drive on {} does not read back as written", disk.name()),
    })
}

/// Writes the volume and clears the rest of the extent, so that no stale signature remains.
fn fill(disk: &OpenDisk, extent: Extent, iso: &[u8]) -> Result<(), TaskError> {
    if disk.sector_bytes() > ISO_SECTOR_BYTES_MAX {
        return fill_with_fat(&disk.part(extent.range())?, iso);
    }
    disk.write_at(iso, extent.offset_bytes)?;
    let iso_bytes = iso.len() as u64;
    disk.zero(extent.offset_bytes + iso_bytes, extent.size_bytes - iso_bytes)?;
    Ok(disk.flush()?)
}

/// Formats `part` as FAT and copies the files of `iso` into it.
fn fill_with_fat(part: &OpenDisk, iso: &[u8]) -> Result<(), TaskError> {
    let files = read_files(iso)
        .map_err(|error| TaskError::invalid("iso", "", format!("cannot be read: {error}")))?;
    // Sorted, so that a directory comes before those in it.
    let directories: BTreeSet<_> = files
        .keys()
        .flat_map(|path| path.match_indices('/').map(|(end, _)| &path[..end]))
        .collect();
    part.zero(0, part.size_bytes())?;
    fat::make(part, LABEL)?;
    let volume = Fat::on(part);
    let copy = || -> io::Result<()> {
        directories.iter().try_for_each(|path| volume.create_dir(path))?;
        files
            .iter()
            .try_for_each(|(path, content)| volume.write(path, |target| target.write_all(content)))
    };
    copy().map_err(|source| FileSystemError {
        action: "copy the config drive's files",
        device: part.name(),
        source,
    })?;
    Ok(part.flush()?)
}

/// Whether the disk is a config drive, or has one as a partition.
pub(crate) fn is_on(path: &Path) -> Result<bool, TaskError> {
    let disk = OpenDisk::open_read_only(path)?;
    match partition::read(&disk)? {
        Some(table) => Ok(!existing(&disk, &table)?.is_empty()),
        None => {
            let whole = Extent { offset_bytes: 0, size_bytes: disk.size_bytes() };
            viewing(&disk, |view| view.holds_config_drive(whole))
        }
    }
}

#[cfg(test)]
mod tests {
    use bessemer_configdrive::read_file;
    use std::path::Path;
    use std::process::{Command, Stdio};

    use bessemer_configdrive::ConfigDrive;
    use bessemer_image::partition::Gpt;
    use clap::Parser;
    use uuid::Uuid;

    use super::*;
    use crate::config::Config;

    const MIB: u64 = 1 << 20;

    /// A file disk with the partitions that `script` describes to sfdisk.
    fn disk(mebibytes: u64, script: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(mebibytes * MIB).unwrap();
        let mut sfdisk = Command::new("sfdisk")
            .arg("--quiet")
            .arg(file.path())
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        sfdisk.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
        assert!(sfdisk.wait().unwrap().success());
        file
    }

    fn drive(name: &str) -> Vec<u8> {
        let meta_data = serde_json::json!({ "name": name }).as_object().unwrap().clone();
        ConfigDrive { meta_data, ..ConfigDrive::default() }.build().unwrap()
    }

    fn write_drive(disk: &Path, iso: Vec<u8>) -> Result<ConfigDriveReport, TaskError> {
        let arguments =
            [Path::new("agent"), Path::new("--api-url=unused"), Path::new("--disk"), disk];
        let machine = Machine::new(&Config::parse_from(arguments));
        write(
            &machine,
            &WriteConfigDriveTask { disk_policy: None, iso, root_device: Default::default() },
        )
    }

    fn name_on(disk: &Path, report: &ConfigDriveReport) -> String {
        let content = std::fs::read(disk).unwrap();
        let end = report.offset_bytes + report.size_bytes;
        let partition = &content[report.offset_bytes as usize..end as usize];
        let meta_data = read_file(partition, "openstack/latest/meta_data.json").unwrap();
        let meta_data: serde_json::Value = serde_json::from_slice(&meta_data).unwrap();
        meta_data["name"].as_str().unwrap().to_owned()
    }

    /// sfdisk's line for the partition at `offset_bytes`.
    fn partition_line(disk: &Path, offset_bytes: u64) -> String {
        let dump = Command::new("sfdisk").arg("--dump").arg(disk).output().unwrap();
        let dump = String::from_utf8(dump.stdout).unwrap();
        let start = format!("start={:>12},", offset_bytes / 512);
        let line = dump.lines().find(|line| line.contains(&start));
        line.unwrap_or_else(|| panic!("no {start} in {dump}")).to_owned()
    }

    #[test]
    fn appends_gpt_partition_idempotently() {
        let disk = disk(200, "label: gpt\nsize=50MiB, name=root\n");
        let report = write_drive(disk.path(), drive("one")).unwrap();

        assert_eq!(report.size_bytes, MAX_SIZE_BYTES);
        assert_eq!(name_on(disk.path(), &report), "one");
        assert!(partition_line(disk.path(), report.offset_bytes).contains("name=\"config-2\""));
        let verdict = Command::new("sgdisk").arg("--verify").arg(disk.path()).output().unwrap();
        assert!(
            String::from_utf8_lossy(&verdict.stdout).contains("No problems found"),
            "{verdict:?}"
        );

        let before = std::fs::read(disk.path()).unwrap();
        assert_eq!(write_drive(disk.path(), drive("one")).unwrap(), report);
        assert!(before == std::fs::read(disk.path()).unwrap(), "the second time changed something");
        // A second config drive reuses the partition.
        assert_eq!(write_drive(disk.path(), drive("two")).unwrap(), report);
        assert_eq!(name_on(disk.path(), &report), "two");
    }

    #[test]
    fn uses_primary_mbr_entry() {
        let disk = disk(200, "label: dos\nsize=20MiB\nsize=20MiB\nsize=20MiB\n");
        let report = write_drive(disk.path(), drive("one")).unwrap();
        assert_eq!((report.offset_bytes % MIB, report.size_bytes), (0, MAX_SIZE_BYTES));
        assert!(partition_line(disk.path(), report.offset_bytes).contains("type=83"));
        assert_eq!(name_on(disk.path(), &report), "one");
        // An MBR has no partition names, so the drive is recognised by its content.
        assert_eq!(write_drive(disk.path(), drive("two")).unwrap(), report);
        assert_eq!(name_on(disk.path(), &report), "two");
    }

    /// Linux cannot mount ISO 9660 on such a disk.
    #[test]
    fn writes_fat_on_4096_byte_sectors() {
        let object = |json: serde_json::Value| json.as_object().unwrap().clone();
        let given = ConfigDrive {
            meta_data: object(serde_json::json!({ "name": "two" })),
            network_data: Some(object(serde_json::json!({ "links": [] }))),
            user_data: b"#cloud-config\n".to_vec(),
            vendor_data: Some(object(serde_json::json!({ "of": "vendor" }))),
        };
        // Use a realistic size, because `mkfs.fat` sees the whole disk. The MBR is taken from
        // another disk with the same sector count.
        let mbr = disk(600, "label: dos\nsize=1MiB\n");
        let gpt = tempfile::NamedTempFile::new().unwrap();
        gpt.as_file().set_len(600 * MIB).unwrap();
        let open = |file: &tempfile::NamedTempFile| {
            OpenDisk::open(file.path()).unwrap().with_sectors_of(4096)
        };
        let table = Gpt::new(open(&gpt).geometry(), Uuid::new_v4());
        partition::write_gpt(&table, &open(&gpt)).unwrap();

        for file in [&gpt, &mbr] {
            let disk = open(file);
            let report = write_to(&disk, &drive("one")).unwrap();
            // A second write finds the partition and replaces its content.
            assert_eq!(write_to(&disk, &given.build().unwrap()).unwrap(), report);
            let place = report.offset_bytes..report.offset_bytes + report.size_bytes;
            let part = disk.part(place).unwrap();
            for (name, content) in given.documents() {
                let found = Fat::on(&part).read(&format!("openstack/latest/{name}")).unwrap();
                assert_eq!(found, content, "{name}");
            }
            let label = Command::new("blkid")
                .args(["-p", "-o", "value", "-s", "LABEL"])
                .args(["-O", &report.offset_bytes.to_string()])
                .args(["-S", &report.size_bytes.to_string()])
                .arg(file.path())
                .output()
                .unwrap();
            assert_eq!(label.stdout, b"CONFIG-2\n", "{label:?}");
        }
    }

    #[test]
    fn shrinks_to_remaining_space() {
        let disk = disk(100, "label: gpt\nsize=60MiB\n");
        let report = write_drive(disk.path(), drive("one")).unwrap();
        assert!(report.size_bytes < MAX_SIZE_BYTES);
        assert_eq!(name_on(disk.path(), &report), "one");
    }

    #[test]
    fn fails_without_space_and_leaves_disk_unchanged() {
        let cases = [
            ("label: gpt\n,\n", "behind its last partition"),
            ("label: dos\nsize=9MiB\nsize=9MiB\nsize=9MiB\nsize=9MiB\n", "4 primary entries"),
        ];
        for (script, why) in cases {
            let disk = disk(200, script);
            let table = std::fs::read(disk.path()).unwrap()[..34 * 512].to_vec();
            let error = write_drive(disk.path(), drive("one")).unwrap_err();
            assert_eq!(error.reason(), "NO_ROOM_FOR_CONFIG_DRIVE");
            assert!(error.to_string().contains(why), "{error}");
            assert!(table == std::fs::read(disk.path()).unwrap()[..34 * 512]);
        }
        let bare = tempfile::NamedTempFile::new().unwrap();
        bare.as_file().set_len(100 * MIB).unwrap();
        let error = write_drive(bare.path(), drive("one")).unwrap_err();
        assert!(error.to_string().contains("no partition table"), "{error}");
    }

    #[test]
    fn enforces_size_limits() {
        let disk = disk(200, "label: gpt\nsize=50MiB\n");
        for iso in [Vec::new(), vec![1; MAX_SIZE_BYTES as usize + 1]] {
            assert_eq!(write_drive(disk.path(), iso).unwrap_err().reason(), "INVALID_TASK");
        }
    }

    /// The offsets of the partitions, as sfdisk reads them, in which blkid finds a config drive.
    fn found_by_blkid(disk: &Path) -> Vec<u64> {
        let output = Command::new("sfdisk").arg("--json").arg(disk).output().unwrap();
        let table: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let offsets = table["partitiontable"]["partitions"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["start"].as_u64().unwrap() * 512);
        let is_drive = |offset: &u64| {
            let arguments = ["-p", "-s", "LABEL", "-o", "value", "--offset", &offset.to_string()];
            Command::new("blkid")
                .args(arguments)
                .arg(disk)
                .output()
                .unwrap()
                .stdout
                .eq_ignore_ascii_case(b"config-2\n")
        };
        offsets.filter(is_drive).collect()
    }

    #[test]
    fn adds_logical_partition_to_full_mbr() {
        for logical in ["", "size=5MiB\nsize=5MiB\n"] {
            let disk = disk(
                200,
                &format!(
                    "label: dos\nsize=9MiB\nsize=9MiB\nsize=9MiB\nsize=20MiB, type=5\n{logical}"
                ),
            );
            let report = write_drive(disk.path(), drive("one")).unwrap();
            assert_eq!(write_drive(disk.path(), drive("two")).unwrap(), report);
            assert_eq!(found_by_blkid(disk.path()), [report.offset_bytes]);
        }
    }

    #[test]
    fn replaces_config_drives_of_image() {
        use std::os::unix::fs::FileExt;

        for script in [
            "label: gpt\nsize=2MiB\nsize=2MiB\n",
            "label: dos\nstart=2048, size=40KiB\nstart=6144, size=40KiB\n",
        ] {
            let disk = disk(200, script);
            for offset in [MIB, 3 * MIB] {
                disk.as_file().write_all_at(&drive("stale")[..40 << 10], offset).unwrap();
            }
            let report = write_drive(disk.path(), drive("one")).unwrap();
            assert_eq!(found_by_blkid(disk.path()), [report.offset_bytes]);
            assert_eq!(name_on(disk.path(), &report), "one");
        }
    }

    #[test]
    fn uses_table_that_linux_reads_on_hybrid_iso() {
        for options in [
            "-isohybrid-mbr mbr -e efi -no-emul-boot -isohybrid-gpt-basdat",
            "-append_partition 2 0xef efi",
            "-append_partition 2 0xef efi -appended_part_as_gpt",
        ] {
            let directory = tempfile::tempdir().unwrap();
            let script = format!(
                "truncate -s 1M efi; truncate -s 432 mbr
                 (head -c 64 mbr; printf '\\373\\300\\170\\160'; head -c 1980 efi) >bios
                 xorriso -as mkisofs -o disk -b bios -no-emul-boot -eltorito-alt-boot {options} efi bios
                 truncate -s 100M disk"
            );
            let made =
                Command::new("sh").args(["-ec", &script]).current_dir(&directory).output().unwrap();
            assert!(made.status.success(), "{made:?}");
            let path = directory.path().join("disk");
            let disk = OpenDisk::open(&path).unwrap();
            let mut table = partition::read(&disk).unwrap().unwrap();
            if let Table::Gpt(gpt) = &mut table {
                gpt.stretch_to(disk.geometry());
                partition::write_gpt(gpt, &disk).unwrap();
            }
            let starts = || {
                let partx = Command::new("partx").args(["-gro", "START"]).arg(&path).output();
                String::from_utf8(partx.unwrap().stdout).unwrap()
            };
            let before = starts();
            let report = write_drive(&path, drive("one")).unwrap();
            assert_eq!(starts(), format!("{before}{}\n", report.offset_bytes / 512), "{options}");
        }
    }

    #[test]
    fn rejects_gpt_that_linux_ignores() {
        let disk = disk(100, "label: gpt\nsize=9MiB\n");
        std::os::unix::fs::FileExt::write_all_at(disk.as_file(), &[0; 64], 446).unwrap();
        let error = write_drive(disk.path(), drive("one")).unwrap_err();
        assert!(error.to_string().contains("no protective MBR"), "{error}");
    }
}
