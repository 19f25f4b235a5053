//! Finds out how a disk image can boot: its partition table, sector size, BIOS boot code and EFI loaders.
//!
//! The image is untrusted, so every read is bounded. A boot mode is ruled out only where that is certain.

mod cloud_init;
mod el_torito;
mod fat;

use std::io;

use serde::{Deserialize, Serialize};

pub use self::cloud_init::has_cloud_init;
use crate::ReadAt;
use crate::format::{Content, PROBE_BYTES, probe};
use crate::partition::{Extent, Geometry, Gpt, Mbr, PartitionType};

/// The sector sizes of disks, in bytes.
const SECTOR_SIZES: [u32; 2] = [512, 4096];

/// The part of the first sector that a BIOS executes, in bytes.
const BOOT_CODE_BYTES: usize = 440;

/// The start of the code that parted puts into every new MBR. It only starts the active partition's boot sector.
const PARTED_BOOT_CODE: [u8; 9] = [0xfa, 0xb8, 0x00, 0x10, 0x8e, 0xd0, 0xbc, 0x00, 0xb0];

/// Partitions that are searched for loaders.
const PARTITIONS_MAX: usize = 32;

/// The MBR type of an EFI system partition.
const MBR_TYPE_ESP: u8 = 0xef;

/// Offset and bytes by which the content of a partition is recognised.
const SIGNATURES: [(u64, &[u8], &str); 10] = [
    (1080, b"\x53\xef", "ext4"),
    (0, b"XFSB", "XFS"),
    (0x1_0040, b"_BHRfS_M", "Btrfs"),
    (3, b"NTFS    ", "NTFS"),
    (54, b"FAT1", "FAT"),
    (82, b"FAT32", "FAT"),
    (512, b"LABELONE", "LVM"),
    (0, b"LUKS\xba\xbe", "LUKS"),
    (0, b"hsqs", "SquashFS"),
    (4086, b"SWAPSPACE2", "swap"),
];

/// The boot capabilities of a disk image.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Boot {
    /// `gpt` or `mbr`; empty when there is no partition table.
    pub partition_table: String,
    /// The sector size that the table was written for, if that can be determined.
    pub sector_bytes: Option<u32>,
    /// Whether the first sector has boot code.
    pub bios: bool,
    /// Whether it has an EFI loader, or may have one.
    pub uefi: bool,
    /// The architectures of its EFI loaders; empty when they are not known.
    pub architectures: Vec<String>,
    /// A human-readable summary.
    pub summary: String,
    /// The result of [`has_cloud_init`]. [`examine`] reads no file system, and leaves it unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cloud_init: Option<bool>,
    /// Whether it is an ISO that can also boot from a disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub iso: bool,
}

/// A partition, and whether its type is that of an EFI system partition.
struct Partition {
    extent: Extent,
    is_esp: bool,
}

/// The partition table of an image.
struct Layout {
    table: &'static str,
    sector_bytes: Option<u32>,
    partitions: Vec<Partition>,
}

/// Examines a raw disk image.
///
/// # Errors
/// When the image cannot be read.
pub fn examine(image: &(impl ReadAt + ?Sized)) -> io::Result<Boot> {
    let start = read(image, 0, PROBE_BYTES)?;
    let content = probe(&start);
    let has_signature = start.get(510..512) == Some(&[0x55, 0xaa]);
    let is_iso = start.get(0x8001..0x8006) == Some(b"CD001");
    let is_efi_iso = is_iso && el_torito::has_efi_entry(image)?;
    let Some(layout) = layout(image, &start)? else {
        let file_system = recognise(image, 0)?;
        // The boot sector of a FAT or NTFS has code too, if only to say that it does not boot.
        let bios = has_signature && has_boot_code(&start) && file_system.is_none();
        let summary = match file_system {
            Some(name) => format!("a bare {name} volume"),
            None if is_iso || content != Content::Plain => content.to_string(),
            None if !start.is_empty() && start.is_ascii() && !start.contains(&0) => {
                "text".to_owned()
            }
            None => "data of no known format".to_owned(),
        };
        return Ok(Boot { bios, uefi: is_efi_iso, iso: is_efi_iso, summary, ..Boot::default() });
    };
    let partition_table = layout.table.to_owned();
    let end_bytes = layout.partitions.iter().map(|it| it.extent.end_bytes()).max();
    // The table of a hybrid ISO can include padding that the file lacks.
    if let Some(end_bytes) = end_bytes.filter(|it| *it > image.source_bytes() && !is_iso) {
        let summary = format!(
            "a truncated disk: it has {} bytes, and its partitions need {end_bytes}",
            image.source_bytes()
        );
        return Ok(Boot { partition_table, summary, ..Boot::default() });
    }
    let bios = has_signature
        && has_boot_code(&start)
        && (!start.starts_with(&PARTED_BOOT_CODE)
            || active_partition_boots(image, &start, &layout)?);
    let (uefi, architectures, efi_summary) = loaders(image, &layout.partitions)?;
    let sectors = layout.sector_bytes.map(|bytes| format!(" for {bytes}-byte sectors"));
    let summary = format!(
        "{}{}, {}BIOS boot code, {efi_summary}",
        layout.table.to_uppercase(),
        sectors.unwrap_or_default(),
        if bios { "" } else { "no " },
    );
    Ok(Boot {
        partition_table,
        sector_bytes: layout.sector_bytes,
        bios,
        // Firmware can also start the El Torito image of a hybrid ISO.
        uefi: uefi || is_efi_iso,
        architectures,
        summary,
        cloud_init: None,
        iso: is_iso,
    })
}

fn has_boot_code(start: &[u8]) -> bool {
    start.iter().take(BOOT_CODE_BYTES).any(|byte| *byte != 0)
}

/// Whether an active partition of the MBR has a boot sector, other than the one of `mkfs.fat`, which only prints a message.
fn active_partition_boots(
    image: &(impl ReadAt + ?Sized),
    mbr: &[u8],
    layout: &Layout,
) -> io::Result<bool> {
    const MESSAGE: &[u8] = b"not a bootable disk";
    for entry in mbr[446..510].as_chunks::<16>().0.iter().filter(|entry| entry[0] == 0x80) {
        let first_sector = u32::from_le_bytes([entry[8], entry[9], entry[10], entry[11]]);
        let sector = read(
            image,
            u64::from(first_sector) * u64::from(layout.sector_bytes.unwrap_or(512)),
            512,
        )?;
        if sector.ends_with(&[0x55, 0xaa])
            && !sector.windows(MESSAGE.len()).any(|text| text == MESSAGE)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn layout(image: &(impl ReadAt + ?Sized), start: &[u8]) -> io::Result<Option<Layout>> {
    let geometry =
        |sector: u32| Geometry { size_bytes: image.source_bytes(), sector_bytes: sector.into() };
    let read_at = |into: &mut [u8], offset| image.read_exact_at(offset, into);
    for sector_bytes in SECTOR_SIZES {
        let Some(gpt) = Gpt::read(geometry(sector_bytes), read_at)? else { continue };
        let esps: Vec<_> = gpt.partitions_of_type(PartitionType::EfiSystem).collect();
        // EFI system partitions come first, because the search is limited.
        let others = gpt.partitions().filter(|partition| !esps.contains(partition));
        let partitions = esps.iter().cloned().chain(others).take(PARTITIONS_MAX);
        let partitions =
            partitions.map(|it| Partition { extent: it.extent, is_esp: esps.contains(&it) });
        let (sector_bytes, partitions) = (Some(sector_bytes), partitions.collect());
        return Ok(Some(Layout { table: "gpt", sector_bytes, partitions }));
    }
    // An MBR does not state its sector size. It is the one with which the partitions have recognisable content, or else the
    // only one with which they fit into the image.
    let (mut fitting, mut first) = (Vec::new(), None);
    for sector_bytes in SECTOR_SIZES {
        let Some(mbr) = Mbr::parse(start, geometry(sector_bytes)) else { continue };
        let primary = mbr.partitions().zip(mbr.types());
        let primary =
            primary.map(|(extent, kind)| Partition { extent, is_esp: kind == MBR_TYPE_ESP });
        let logical = mbr.logical_partitions(geometry(sector_bytes), read_at)?;
        let logical = logical.into_iter().map(|it| Partition { extent: it.extent, is_esp: false });
        let partitions: Vec<_> = primary.chain(logical).take(PARTITIONS_MAX).collect();
        let layout = Layout { table: "mbr", sector_bytes: Some(sector_bytes), partitions };
        for Partition { extent, .. } in &layout.partitions {
            if extent.offset_bytes > 0 && recognise(image, extent.offset_bytes)?.is_some() {
                return Ok(Some(layout));
            }
        }
        if layout.partitions.iter().all(|it| it.extent.end_bytes() <= image.source_bytes()) {
            fitting.push(sector_bytes);
        }
        first = first.or(Some(layout));
    }
    let sector_bytes = if let [only] = fitting[..] { Some(only) } else { None };
    Ok(first.map(|layout| Layout { sector_bytes, ..layout }))
}

/// Whether UEFI may find a loader, the architectures of those that were found, and a summary. Most
/// firmware searches every FAT, whatever the partition's type.
fn loaders(
    image: &(impl ReadAt + ?Sized),
    partitions: &[Partition],
) -> io::Result<(bool, Vec<String>, String)> {
    let (mut architectures, mut is_complete) = (Vec::new(), true);
    for Partition { extent, is_esp } in partitions {
        match fat::loaders(image, *extent)? {
            Some(found) => {
                is_complete &= found.is_complete;
                architectures.extend(found.architectures.into_iter().map(str::to_owned));
            }
            None => is_complete &= !is_esp,
        }
    }
    architectures.sort();
    architectures.dedup();
    Ok(if !is_complete {
        (true, Vec::new(), "an EFI system partition that could not be examined".to_owned())
    } else if !architectures.is_empty() {
        let summary = format!("EFI loaders for {}", architectures.join(" and "));
        (true, architectures, summary)
    } else if partitions.iter().any(|partition| partition.is_esp) {
        (false, architectures, "an EFI system partition without a loader".to_owned())
    } else {
        (false, architectures, "no EFI system partition".to_owned())
    })
}

/// The name of the file system or volume format that begins at `offset_bytes`.
pub(crate) fn recognise(
    image: &(impl ReadAt + ?Sized),
    offset_bytes: u64,
) -> io::Result<Option<&'static str>> {
    for (at, signature, name) in SIGNATURES {
        if read(image, offset_bytes.saturating_add(at), signature.len())? == signature {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Up to `length` bytes; fewer at the end of the image.
fn read(image: &(impl ReadAt + ?Sized), offset_bytes: u64, length: usize) -> io::Result<Vec<u8>> {
    let left = image.source_bytes().saturating_sub(offset_bytes);
    let mut bytes = vec![0; usize::try_from(left).map_or(length, |left| left.min(length))];
    if !bytes.is_empty() {
        image.read_exact_at(offset_bytes, &mut bytes)?;
    }
    Ok(bytes)
}
