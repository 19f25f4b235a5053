//! Examines how a prepared image can boot, by reading from its pack.

use std::borrow::Borrow;
use std::fs::File;
use std::io;
use std::path::Path;

use bessemer_image::boot::{self, Boot};
use bessemer_image::pack::{ChunkDecoder, ChunkIndex, Manifest};
use bessemer_image::{ReadAt, SourceFile};
use bessemer_proto::v1;
use parking_lot::Mutex;

/// Examines an image. A pack that cannot be read gives `None`; serving it will find the damage and heal it.
pub(crate) fn examine(manifest: &Manifest, pack: &Path) -> Option<Boot> {
    let file = File::open(pack).and_then(SourceFile::new);
    let examined = file.and_then(|file| boot::examine(&RawImage::new(manifest, file)?));
    let warn =
        |error: &io::Error| tracing::warn!(pack = %pack.display(), %error, "image not examined");
    examined.inspect_err(warn).ok()
}

pub(crate) fn to_proto(boot: &Boot) -> v1::ImageBoot {
    v1::ImageBoot {
        partition_table: boot.partition_table.clone(),
        sector_bytes: boot.sector_bytes.unwrap_or_default(),
        bios: boot.bios,
        uefi: boot.uefi,
        architectures: boot.architectures.clone(),
        summary: boot.summary.clone(),
        cloud_init: boot.cloud_init,
        iso: boot.iso,
    }
}

/// The raw image in a pack.
pub(crate) struct RawImage<M, P> {
    manifest: M,
    pack: P,
    reading: Mutex<Reading>,
}

struct Reading {
    decoder: ChunkDecoder,
    /// The chunk that was read last.
    last: Option<(ChunkIndex, Vec<u8>)>,
}

impl<M: Borrow<Manifest>, P: ReadAt> RawImage<M, P> {
    pub(crate) fn new(manifest: M, pack: P) -> io::Result<Self> {
        let reading = Mutex::new(Reading { decoder: ChunkDecoder::new()?, last: None });
        Ok(Self { manifest, pack, reading })
    }

    fn decode(&self, index: ChunkIndex, decoder: &mut ChunkDecoder) -> io::Result<Vec<u8>> {
        let manifest = self.manifest.borrow();
        let chunk = manifest.chunk(index).ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut raw = vec![0; chunk.raw_bytes];
        if !chunk.is_zero {
            let mut frame = vec![0; chunk.frame_bytes];
            self.pack.read_exact_at(chunk.frame_offset_bytes, &mut frame)?;
            decoder.decode(manifest, index, &frame, &mut raw).map_err(io::Error::other)?;
        }
        Ok(raw)
    }
}

impl<M: Borrow<Manifest> + Sync, P: ReadAt> ReadAt for RawImage<M, P> {
    fn source_bytes(&self) -> u64 {
        self.manifest.borrow().raw_bytes()
    }

    fn read_exact_at(&self, mut offset_bytes: u64, mut into: &mut [u8]) -> io::Result<()> {
        let mut reading = self.reading.lock();
        let Reading { decoder, last } = &mut *reading;
        while !into.is_empty() {
            let index = ChunkIndex::at(offset_bytes);
            let (_, raw) = match last {
                Some(last) if last.0 == index => last,
                _ => last.insert((index, self.decode(index, decoder)?)),
            };
            let rest = raw.get((offset_bytes - index.raw_offset_bytes()) as usize..);
            let rest = rest.filter(|rest| !rest.is_empty()).ok_or(io::ErrorKind::UnexpectedEof)?;
            let (now, later) = into.split_at_mut(rest.len().min(into.len()));
            now.copy_from_slice(&rest[..now.len()]);
            offset_bytes += now.len() as u64;
            into = later;
        }
        Ok(())
    }
}
