//! Builds the test system: a disk image with the deploy ramdisk, in which a script replaces the
//! agent. It boots by BIOS and by UEFI with Secure Boot, so no firmware setting has to change.
//!
//! An ISO 9660 file system starts at the first byte, and has the GPT in its unused first 32 KiB.
//! Partition 1 covers the rest of it. Partition 2 is the EFI system partition.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use gpt::disk::LogicalBlockSize;
use gpt::{GptConfig, mbr, partition_types};
use hadris_fat::FatOptions;
use hadris_fs::{Content, Node, Tree};
use hadris_iso::{BootEntry, BootInfo, ElTorito, IsoId, IsoLevel, IsoOptions};
use sha2::{Digest, Sha256};
use uuid::Uuid;

const MIB: usize = 1 << 20;
const ISO_SYSTEM_AREA_BYTES: usize = 32 << 10;
const ESP_BYTES: usize = 64 * MIB;
const RANDOM_BLOCK_BYTES: usize = 16 << 10;
const ISOLINUX: &str = "isolinux/isolinux.bin";

/// The boot code of a hybrid ISO. The address of [`ISOLINUX`] follows it.
const BOOT_CODE_BYTES: usize = 432;

pub(super) struct Request {
    pub(super) ramdisk: PathBuf,
    pub(super) path: PathBuf,
    pub(super) sector_bytes: u32,
    pub(super) is_for_bios: bool,
    /// The ramdisk's file `/network`, in place of DHCP.
    pub(super) network: Option<String>,
    pub(super) report_url: String,
}

pub(super) struct TestImage {
    pub(super) path: PathBuf,
    /// The SHA-256 of the whole file.
    pub(super) checksum: String,
    /// The size and SHA-256 of partition 1. The agent changes the GPT, and firmware may write to
    /// partition 2.
    pub(super) system_bytes: u64,
    pub(super) digest: String,
}

pub(super) fn build(request: &Request) -> io::Result<TestImage> {
    let sector = if request.sector_bytes == 4096 {
        LogicalBlockSize::Lb4096
    } else {
        LogicalBlockSize::Lb512
    };
    // No other medium has this name, and the image has no file that the deploy ISO searches for.
    let name = format!("qualify-{}", bessemer_random::hex::<8>());
    let esp_guid = uuid::Builder::from_random_bytes(bessemer_random::bytes()).into_uuid();
    let arguments = String::from_utf8_lossy(&read(&request.ramdisk, "cmdline")?).trim().to_owned();
    let arguments = format!("bessemer.api_urls=none {arguments}");
    let (mut iso, loader) = iso(request, &name, esp_guid, &arguments)?;
    iso.resize(iso.len().next_multiple_of(MIB), 0);

    let mut file = File::create_new(&request.path)?;
    let size = iso.len() + ESP_BYTES + MIB;
    file.set_len(size as u64)?;
    file.write_all_at(&iso, 0)?;
    file.write_all_at(&esp(request, sector, &name, &arguments)?, iso.len() as u64)?;

    let sectors = |bytes: usize| bytes as u64 / sector.as_u64();
    let length = u32::try_from(sectors(size) - 1).map_err(io::Error::other)?;
    let mut first = mbr::ProtectiveMBR::with_lb_size(length).to_bytes();
    if let Some(offset) = loader {
        let mut deploy_iso = File::open(request.ramdisk.join("bessemer-ramdisk.iso"))?;
        deploy_iso.read_exact(&mut first[..BOOT_CODE_BYTES])?;
        first[BOOT_CODE_BYTES..][..8].copy_from_slice(&(offset / 512).to_le_bytes());
    }
    // Some BIOSes need an active partition, and some UEFI firmware refuses one.
    first[446] = if request.is_for_bios { 0x80 } else { 0 };
    file.write_all_at(&first, 0)?;

    let system = &iso[ISO_SYSTEM_AREA_BYTES..];
    let partition = |name: &str, part_type_guid, part_guid, start: usize, bytes: usize| {
        gpt::partition::Partition {
            part_type_guid,
            part_guid,
            first_lba: sectors(start),
            last_lba: sectors(start + bytes) - 1,
            flags: 0,
            name: name.to_owned(),
        }
    };
    let partitions = [
        (
            1,
            partition(
                &name,
                partition_types::LINUX_FS,
                Uuid::now_v7(),
                ISO_SYSTEM_AREA_BYTES,
                system.len(),
            ),
        ),
        (2, partition("ESP", partition_types::EFI, esp_guid, iso.len(), ESP_BYTES)),
    ];
    let config = GptConfig::new().writable(true).logical_block_size(sector);
    let mut table = config.create_from_device(&mut file, None).map_err(io::Error::other)?;
    table.update_partitions(partitions.into()).map_err(io::Error::other)?;
    table.write().map_err(io::Error::other)?;
    Ok(TestImage {
        path: request.path.clone(),
        checksum: hex::encode(Sha256::digest(std::fs::read(&request.path)?)),
        system_bytes: system.len() as u64,
        digest: hex::encode(Sha256::digest(system)),
    })
}

/// Returns the file system, and the offset of the BIOS boot loader. arm64 has none.
fn iso(
    request: &Request,
    name: &str,
    esp_guid: Uuid,
    arguments: &str,
) -> io::Result<(Vec<u8>, Option<u64>)> {
    let script = include_str!("test-system.sh")
        .replace("@PARTITION@", name)
        .replace("@ESP_GUID@", &hex::encode(esp_guid.to_bytes_le()))
        .replace("@REPORT_URL@", &request.report_url);
    let mut initrd = read(&request.ramdisk, "initramfs.zst")?;
    append_file(&mut initrd, "bin/bessemer-agent", &script);
    request.network.iter().for_each(|it| append_file(&mut initrd, "network", it));
    append_file(&mut initrd, "TRAILER!!!", "");
    let mut files = vec![("vmlinuz", read(&request.ramdisk, "vmlinuz")?), ("initrd", initrd)];
    // The agent does not download what an earlier run has left on the disk. So half of the image
    // is new each time, which also keeps old data from passing the read-back.
    let blocks = files.iter().map(|it| it.1.len()).sum::<usize>().div_ceil(RANDOM_BLOCK_BYTES);
    let random: Vec<_> =
        (0..blocks).map(|_| bessemer_random::bytes::<RANDOM_BLOCK_BYTES>()).collect();
    files.push((name, random.into_flattened()));
    let mut options = IsoOptions::new()
        .with_id(IsoId::Volume, "BESSEMER_TEST")
        .with_level(IsoLevel::L3)
        .with_rock_ridge();
    let loaders = request.ramdisk.join("loaders");
    if loaders.join(ISOLINUX).is_file() {
        for path in [ISOLINUX, "isolinux/ldlinux.c32"] {
            files.push((path, read(&loaders, path)?));
        }
        let config = format!(
            "DEFAULT test\nLABEL test\nLINUX /vmlinuz\nINITRD /initrd\nAPPEND {arguments}\n"
        );
        files.push(("isolinux/isolinux.cfg", config.into_bytes()));
        let entry = BootEntry::bios(ISOLINUX).with_load_size(4).with_boot_info(BootInfo::Table);
        options = options.with_el_torito(ElTorito::new().with_entry(entry));
    }
    let mut bytes = Vec::new();
    let report =
        hadris_iso::sync::write(&mut bytes, &tree(files)?, &options).map_err(io::Error::other)?;
    Ok((bytes, report.extents(ISOLINUX).and_then(|it| Some(it.first()?.offset()))))
}

fn esp(
    request: &Request,
    sector: LogicalBlockSize,
    name: &str,
    arguments: &str,
) -> io::Result<Vec<u8>> {
    let loaders = read(&request.ramdisk, "loaders/esp.img")?;
    let loaders = bessemer_configdrive::read_files(&loaders).map_err(io::Error::other)?;
    let mut files: Vec<_> =
        loaders.iter().map(|(path, bytes)| (path.as_str(), bytes.to_vec())).collect();
    let quote = |word: &str| format!("'{}'", word.replace('\'', r"'\''"));
    let arguments = arguments.split_whitespace().map(quote).collect::<Vec<_>>().join(" ");
    let config = format!(
        "search --no-floppy --file --set=root /{name}\nlinux /vmlinuz {arguments}\ninitrd /initrd\nboot\n"
    );
    files.push(("boot/grub/grub.cfg", config.into_bytes()));
    let options =
        FatOptions::new().with_sector_size(if sector.as_u64() == 512 { 512 } else { 4096 });
    let mut bytes = vec![0; ESP_BYTES];
    hadris_fat::sync::write(&mut bytes, &tree(files)?, &options).map_err(io::Error::other)?;
    Ok(bytes)
}

fn tree(files: Vec<(&str, Vec<u8>)>) -> io::Result<Tree> {
    let mut tree = Tree::new();
    for (path, bytes) in files {
        tree.insert(path, Node::file(Content::bytes(bytes))).map_err(io::Error::other)?;
    }
    Ok(tree)
}

/// Appends an executable file in cpio's `newc` format. The kernel lets it replace an earlier one.
fn append_file(initramfs: &mut Vec<u8>, name: &str, content: &str) {
    // Inode, mode, user, group, links, time, size, four device numbers, name size and checksum.
    let fields = [0, 0o100_755, 0, 0, 1, 0, content.len(), 0, 0, 0, 0, name.len() + 1, 0];
    let header = format!("070701{}{name}\0", fields.map(|it| format!("{it:08X}")).concat());
    for part in ["", &header, content] {
        initramfs.extend(part.as_bytes());
        initramfs.resize(initramfs.len().next_multiple_of(4), 0);
    }
}

fn read(directory: &Path, name: &str) -> io::Result<Vec<u8>> {
    fs::read(directory.join(name))
        .map_err(|error| io::Error::new(error.kind(), format!("the ramdisk's {name}: {error}")))
}
