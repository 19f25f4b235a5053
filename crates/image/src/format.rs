//! Detects a source image's format from its content, never from its name.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use crate::compression::Compression;

/// The `disk_format` with which a conductor has an image cache store a file unchanged: a kernel, an ISO or a container's blob.
pub const VERBATIM: &str = "file";

/// The prefix length that [`probe`] needs. It covers the farthest signature, ISO 9660's first
/// volume descriptor at 32 KiB. A shorter source is probed whole.
pub const PROBE_BYTES: usize = 36 << 10;

/// A disk format that can be prepared, as users declare it.
#[derive(
    Clone,
    Copy,
    Debug,
    Deserialize,
    Eq,
    Hash,
    PartialEq,
    Serialize,
    Display,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum DiskFormat {
    /// The bytes of the disk. GPT and MBR disks and ISO images are raw.
    Raw,
    /// QEMU's copy-on-write format, versions 2 and 3.
    Qcow2,
    /// VMware's format, in its single-file sparse variants.
    Vmdk,
    /// Microsoft's first format, fixed and dynamic. QEMU calls it `vpc`.
    Vhd,
    /// Microsoft's second format, fixed and dynamic.
    Vhdx,
    /// VirtualBox's format.
    Vdi,
}

/// An error from parsing a format name.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error("disk format `{name}` is not one of raw, qcow2, vmdk, vhd, vhdx, vdi")]
pub struct UnknownDiskFormat {
    pub name: String,
}

impl FromStr for DiskFormat {
    type Err = UnknownDiskFormat;

    fn from_str(name: &str) -> Result<Self, UnknownDiskFormat> {
        let lower = name.to_ascii_lowercase();
        let known = Self::VARIANTS.iter().copied().find(|format| format.into_str() == lower);
        match lower.as_str() {
            // Ironic's inspector calls partitioned raw disks `gpt` and users copy that.
            "gpt" | "mbr" | "iso" => Ok(Self::Raw),
            // QEMU's name.
            "vpc" => Ok(Self::Vhd),
            _ => known.ok_or_else(|| UnknownDiskFormat { name: name.to_owned() }),
        }
    }
}

/// The content type detected from the start of a source.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Content {
    /// A raw disk with a GPT.
    Gpt,
    /// A raw disk with a boot sector, partitioned by an MBR or not at all.
    Mbr,
    /// An ISO 9660 image, hybrid ones too.
    Iso,
    /// Unrecognised content, treated as raw.
    Plain,
    /// A disk image that is not raw. Excludes fixed VHDs, which start like raw disks.
    Image(DiskFormat),
    /// A compressed file.
    Compressed(Compression),
    /// The name of a recognised but unsupported format.
    Foreign(&'static str),
}

impl Content {
    /// A zip archive; see [`crate::archive`].
    pub const ZIP: Self = Self::Foreign("a zip archive");
    /// A tar archive, such as an OVA.
    pub const TAR: Self = Self::Foreign("a tar archive");

    /// Whether an image may be inside it.
    pub fn is_wrapper(self) -> bool {
        matches!(self, Self::Compressed(_)) || self == Self::ZIP || self == Self::TAR
    }

    /// Checks the content against the declared format, and returns the format to decode.
    pub fn check(self, declared: Option<DiskFormat>) -> Result<DiskFormat, FormatRefused> {
        let found = match self {
            // A fixed VHD's signature is at its end, where the decoder checks it.
            Self::Gpt | Self::Mbr | Self::Iso | Self::Plain => match declared {
                Some(DiskFormat::Vhd) => DiskFormat::Vhd,
                Some(_) | None => DiskFormat::Raw,
            },
            Self::Image(format) => format,
            Self::Compressed(_) | Self::Foreign(_) => {
                return Err(FormatRefused::Unsupported { content: self });
            }
        };
        match declared {
            Some(declared) if declared != found => {
                Err(FormatRefused::Mismatch { declared, content: self })
            }
            Some(_) | None => Ok(found),
        }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gpt => f.write_str("a raw disk with a GPT"),
            Self::Mbr => f.write_str("a raw disk with a boot sector"),
            Self::Iso => f.write_str("an ISO 9660 image (raw)"),
            Self::Plain => f.write_str("raw bytes of no known format"),
            Self::Image(format) => write!(f, "a {format} image"),
            Self::Compressed(compression) => write!(f, "{compression}-compressed"),
            Self::Foreign(name) => f.write_str(name),
        }
    }
}

/// A source whose content cannot or must not be prepared.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub enum FormatRefused {
    /// The content does not match the declared format.
    #[error("disk_format `{declared}` was declared, the content is {content}")]
    Mismatch { declared: DiskFormat, content: Content },
    /// Recognised, but not a format that can be prepared.
    #[error(
        "the content is {content}; raw, qcow2, vmdk, vhd, vhdx and vdi images can be prepared, and \
         those compressed once by gzip, xz, lzma, zstd or bzip2, or alone in a tar, zip or OVA"
    )]
    Unsupported { content: Content },
}

/// A format signature and its offset.
struct Mark {
    offset_bytes: usize,
    bytes: &'static [u8],
    content: Content,
}

const fn mark(offset_bytes: usize, bytes: &'static [u8], content: Content) -> Mark {
    Mark { offset_bytes, bytes, content }
}

const fn foreign(offset_bytes: usize, bytes: &'static [u8], name: &'static str) -> Mark {
    mark(offset_bytes, bytes, Content::Foreign(name))
}

/// Known signatures; the first match wins. Foreign formats are listed so that they are rejected,
/// rather than written as raw and left to fail at boot.
const MARKS: [Mark; 23] = [
    foreign(0, b"QFI\xfb\0\0\0\x01", "a qcow version 1 image"),
    mark(0, b"QFI\xfb", Content::Image(DiskFormat::Qcow2)),
    mark(0, b"KDMV", Content::Image(DiskFormat::Vmdk)),
    mark(0, b"vhdxfile", Content::Image(DiskFormat::Vhdx)),
    mark(0, b"conectix", Content::Image(DiskFormat::Vhd)),
    mark(0x40, b"\x7f\x10\xda\xbe", Content::Image(DiskFormat::Vdi)),
    mark(0, b"\x1f\x8b", Content::Compressed(Compression::Gzip)),
    mark(0, b"\xfd7zXZ\0", Content::Compressed(Compression::Xz)),
    mark(0, b"\x28\xb5\x2f\xfd", Content::Compressed(Compression::Zstd)),
    mark(0, b"BZh", Content::Compressed(Compression::Bzip2)),
    foreign(0, b"QED\0", "a QED image"),
    foreign(0, b"COWD", "a VMDK image (ESX sparse)"),
    foreign(0, b"# Disk DescriptorFile", "a VMDK descriptor, whose data is in other files"),
    foreign(0, b"LUKS\xba\xbe", "a LUKS-encrypted volume"),
    foreign(0, b"WithoutFreeSpace", "a Parallels image"),
    foreign(0, b"WithouFreSpacExt", "a Parallels image"),
    foreign(0, b"\x04\x22\x4d\x18", "lz4-compressed"),
    mark(0, b"PK\x03\x04", Content::ZIP),
    mark(257, b"ustar", Content::TAR),
    foreign(0, b"7z\xbc\xaf\x27\x1c", "a 7z archive"),
    foreign(0, b"<!DOCTYPE", "an HTML page"),
    foreign(0, b"<!doctype", "an HTML page"),
    foreign(0, b"<html", "an HTML page"),
];

/// The sector size of a GPT image, inferred from its header's offset; `None` without a GPT. On a
/// disk with another sector size, the image does not boot and its partitions are not found.
pub fn gpt_sector_bytes(start: &[u8]) -> Option<u32> {
    // The sector after the protective MBR, of 512 or of 4096 bytes.
    [512, 4096].into_iter().find(|&sector_bytes| {
        start.get(sector_bytes as usize..).is_some_and(|rest| rest.starts_with(b"EFI PART"))
    })
}

/// Recognises a source by its first [`PROBE_BYTES`] (or all of it, if it is shorter).
pub fn probe(start: &[u8]) -> Content {
    let has = |offset_bytes: usize, bytes: &[u8]| {
        start.get(offset_bytes..).is_some_and(|rest| rest.starts_with(bytes))
    };
    if let Some(mark) = MARKS.iter().find(|mark| has(mark.offset_bytes, mark.bytes)) {
        return mark.content;
    }
    // A skippable frame (RFC 8878, 3.1.2), with which pzstd begins.
    if matches!(start, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]) {
        return Content::Compressed(Compression::Zstd);
    }
    // It has no magic number: the usual properties, a dictionary size, and a length that is unknown or plausible.
    if matches!(start, [0x5d, 0, 0, a, b, _, _, _, _, _, _, 0, 0, 0, ..] | [0x5d, 0, 0, a, b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, ..] if a | b != 0)
    {
        return Content::Compressed(Compression::Lzma);
    }
    if has(0x8001, b"CD001") {
        return Content::Iso;
    }
    if gpt_sector_bytes(start).is_some() {
        return Content::Gpt;
    }
    if has(510, &[0x55, 0xaa]) { Content::Mbr } else { Content::Plain }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(offset_bytes: usize, bytes: &[u8]) -> Vec<u8> {
        let mut start = vec![0; PROBE_BYTES];
        start[offset_bytes..offset_bytes + bytes.len()].copy_from_slice(bytes);
        start
    }

    #[test]
    fn probe_detects_all_signatures_and_names_foreign_formats() {
        for mark in &MARKS {
            let content = probe(&with(mark.offset_bytes, mark.bytes));
            assert_eq!(content, mark.content);
            if let Content::Foreign(name) = content {
                let refused = content.check(None).unwrap_err().to_string();
                assert!(refused.contains(name), "{refused}");
            }
        }
        assert_eq!(probe(&with(0x8001, b"CD001")), Content::Iso);
        assert_eq!(probe(&with(512, b"EFI PART")), Content::Gpt);
        assert_eq!(probe(&with(4096, b"EFI PART")), Content::Gpt);
        let sector_bytes = |start: &[u8]| gpt_sector_bytes(start);
        assert_eq!(sector_bytes(&with(512, b"EFI PART")), Some(512));
        assert_eq!(sector_bytes(&with(4096, b"EFI PART")), Some(4096));
        assert_eq!(sector_bytes(&with(510, &[0x55, 0xaa])), None);
        assert_eq!(probe(&with(510, &[0x55, 0xaa])), Content::Mbr);
        assert_eq!(probe(&[0; 3]), Content::Plain);
        assert_eq!(probe(b""), Content::Plain);
    }

    #[test]
    fn rejects_wrong_declared_format() {
        let raw = [Content::Gpt, Content::Mbr, Content::Iso, Content::Plain];
        let images = DiskFormat::VARIANTS.iter().map(|&format| (Content::Image(format), format));
        let contents = raw.map(|content| (content, DiskFormat::Raw)).into_iter();
        for (content, found) in contents.chain(images.into_iter().skip(1)) {
            assert_eq!(content.check(None), Ok(found));
            for &declared in DiskFormat::VARIANTS {
                let may_be_fixed_vhd = found == DiskFormat::Raw && declared == DiskFormat::Vhd;
                let expected = match declared {
                    declared if declared == found || may_be_fixed_vhd => Ok(declared),
                    declared => Err(FormatRefused::Mismatch { declared, content }),
                };
                assert_eq!(content.check(Some(declared)), expected, "{content} as {declared}");
            }
        }
        let qcow2 = Content::Image(DiskFormat::Qcow2);
        let refused = qcow2.check(Some(DiskFormat::Raw)).unwrap_err().to_string();
        assert!(refused.contains("`raw`") && refused.contains("qcow2"), "{refused}");
    }

    #[test]
    fn parses_common_format_names() {
        for &format in DiskFormat::VARIANTS {
            assert_eq!(format.into_str().to_ascii_uppercase().parse(), Ok(format));
        }
        assert_eq!(("GPT".parse(), "vpc".parse()), (Ok(DiskFormat::Raw), Ok(DiskFormat::Vhd)));
        let unknown = "qed".parse::<DiskFormat>().unwrap_err().to_string();
        assert!(
            DiskFormat::VARIANTS.iter().all(|format| unknown.contains(format.into_str())),
            "{unknown}"
        );
    }
}
