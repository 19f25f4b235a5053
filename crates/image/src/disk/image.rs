//! The guest's view of an image, whatever its format.

use std::fmt;

use super::layout::{Extent, read};
use super::unpack::{Packed, Unpacker};
use super::{
    DiskError, DiskFault, Layout, Origin, check_within, flat, qcow2, vdi, vhd, vhdx, vmdk,
};
use crate::ReadAt;
use crate::format::DiskFormat;
use crate::pack::{RawBytes, RawSource};
use crate::read_at::Arrived;

/// A disk image over a source, read as the raw disk that its guest sees.
pub struct Disk<S> {
    source: S,
    format: DiskFormat,
    layout: Box<dyn Layout>,
}

impl<S: ReadAt> Disk<S> {
    /// Opens an image whose virtual size is at most `max_virtual_bytes`. Refuses images that are
    /// not self-contained, see the module.
    pub fn open(format: DiskFormat, source: S, max_virtual_bytes: u64) -> Result<Self, DiskError> {
        let layout = match format {
            DiskFormat::Raw => Ok(flat::whole(&source)),
            DiskFormat::Qcow2 => qcow2::open(&source),
            DiskFormat::Vmdk => vmdk::open(&source),
            DiskFormat::Vhd => vhd::open(&source),
            DiskFormat::Vhdx => vhdx::open(&source),
            DiskFormat::Vdi => vdi::open(&source),
        }
        .map_err(|fault| fault.of(format))?;
        let virtual_bytes = layout.raw_bytes();
        if virtual_bytes > max_virtual_bytes {
            let fault = DiskFault::TooLarge { virtual_bytes, limit_bytes: max_virtual_bytes };
            return Err(fault.of(format));
        }
        Ok(Self { source, format, layout })
    }

    /// Bytes of the guest's disk.
    pub fn virtual_bytes(&self) -> u64 {
        self.layout.raw_bytes()
    }

    /// Maps a guest range to extents, merging adjacent ones.
    fn extents(
        &self,
        source: &dyn ReadAt,
        guest_offset: u64,
        bytes: u64,
    ) -> Result<Vec<Extent>, DiskFault> {
        let mut extents: Vec<Extent> = Vec::new();
        let (mut offset, end) = (guest_offset, guest_offset + bytes);
        while offset < end {
            let extent = self.layout.locate(source, offset, end - offset)?;
            offset += extent.bytes;
            if !extents.last_mut().is_some_and(|last| last.join(extent)) {
                extents.push(extent);
            }
        }
        Ok(extents)
    }

    /// Reads `extents`, which make up the guest's bytes from `offset_bytes` on.
    fn read_extents(
        source: &dyn ReadAt,
        offset_bytes: u64,
        extents: Vec<Extent>,
        into: &mut [u8],
    ) -> Result<RawBytes, DiskFault> {
        if extents.iter().all(|extent| extent.origin == Origin::Zero) {
            return Ok(RawBytes::Zero);
        }
        let mut unpacking = Unpacking::default();
        let mut guest_offset = offset_bytes;
        let mut rest = into;
        for Extent { origin, bytes } in extents {
            let (part, behind) = rest.split_at_mut(bytes as usize);
            match origin {
                Origin::Zero => part.fill(0),
                Origin::Data { offset_bytes } => {
                    read(source, "data", offset_bytes, part)?;
                }
                Origin::Packed(packed) => {
                    unpacking.read(source, guest_offset, packed, part)?;
                }
            }
            guest_offset += bytes;
            rest = behind;
        }
        Ok(RawBytes::Data)
    }
}

/// Per-read decompression state.
#[derive(Default)]
struct Unpacking {
    unpacker: Option<Unpacker>,
    stored: Vec<u8>,
    block: Vec<u8>,
}

impl Unpacking {
    fn read(
        &mut self,
        source: &dyn ReadAt,
        guest_offset_bytes: u64,
        packed: Packed,
        into: &mut [u8],
    ) -> Result<(), DiskFault> {
        let Packed { codec, block_bytes, offset_bytes, stored_bytes, start } = packed;
        const WHAT: &str = "compressed block";
        // qcow2 counts sectors, which the last block of a file need not fill.
        let source_bytes = source.source_bytes();
        let present_bytes = stored_bytes.min(source_bytes.saturating_sub(offset_bytes));
        let failed = |message| {
            let whole = check_within(WHAT, offset_bytes, stored_bytes, source_bytes);
            whole.err().unwrap_or(DiskFault::Unpack { guest_offset_bytes, message })
        };
        // The layout bounds it by the block's length.
        self.stored.resize(present_bytes as usize, 0);
        read(source, WHAT, offset_bytes, &mut self.stored)?;
        let unpacker = match &mut self.unpacker {
            Some(unpacker) => unpacker,
            none => none.insert(Unpacker::new(codec).map_err(|it| failed(it.to_string()))?),
        };
        let short = |unpacked_bytes: usize, needed_bytes: usize| match unpacked_bytes {
            enough if enough >= needed_bytes => Ok(()),
            _ => Err(failed(format!("{unpacked_bytes} bytes, expected {needed_bytes}"))),
        };
        if into.len() == block_bytes {
            let unpacked_bytes =
                unpacker.unpack(&self.stored, into).map_err(|it| failed(it.to_string()))?;
            return short(unpacked_bytes, block_bytes);
        }
        self.block.resize(block_bytes, 0);
        let unpacked_bytes =
            unpacker.unpack(&self.stored, &mut self.block).map_err(|it| failed(it.to_string()))?;
        let end = start + into.len();
        short(unpacked_bytes, end)?;
        into.copy_from_slice(&self.block[start..end]);
        Ok(())
    }
}

impl<S: ReadAt> RawSource for Disk<S> {
    type Error = DiskError;

    fn raw_bytes(&self) -> Option<u64> {
        Some(self.virtual_bytes())
    }

    fn read(&self, offset_bytes: u64, into: &mut [u8]) -> Result<RawBytes, DiskError> {
        self.extents(&self.source, offset_bytes, into.len() as u64)
            .and_then(|extents| Self::read_extents(&self.source, offset_bytes, extents, into))
            .map_err(|fault| fault.of(self.format))
    }

    fn zero_bytes(&self, offset_bytes: u64, length: u64) -> u64 {
        let source = Arrived(&self.source);
        let mut zeros = 0;
        while zeros < length
            && let Ok(Extent { origin: Origin::Zero, bytes }) =
                self.layout.locate(&source, offset_bytes + zeros, length - zeros)
        {
            zeros += bytes;
        }
        zeros
    }

    fn copy(&self, offset_bytes: u64, into: &mut [u8]) -> Option<RawBytes> {
        // A raw source's digest must come from the same read as the packed bytes.
        if self.format == DiskFormat::Raw {
            return None;
        }
        let source = Arrived(&self.source);
        let extents = self.extents(&source, offset_bytes, into.len() as u64).ok()?;
        if extents.iter().any(|extent| matches!(extent.origin, Origin::Packed(_))) {
            return None;
        }
        Self::read_extents(&source, offset_bytes, extents, into).ok()
    }
}

impl<S> fmt::Debug for Disk<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").field("format", &self.format).finish_non_exhaustive()
    }
}
