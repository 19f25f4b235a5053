//! Streaming extraction of compressed and archived sources.
//!
//! A raw image is converted as it is extracted. Other formats need random access, so they are
//! buffered in an unlinked file during the conversion.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::thread;

use bessemer_image::digest::Algorithm;
use bessemer_image::format::{Content, DiskFormat, PROBE_BYTES, probe};
use bessemer_image::pack::SequentialSource;
use bessemer_image::{SequentialReader, archive};

use super::child::Decoding;
use super::growing::GrowingFile;
use crate::error::PrepareError;
use crate::prepare::{Output, Packed};

const PIECE_BYTES: usize = 1 << 20;

/// Limits the decompressed size, as a defence against decompression bombs.
struct Bounded<R> {
    reader: R,
    rest_bytes: u64,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.reader.read(into)?;
        self.rest_bytes =
            self.rest_bytes.checked_sub(bytes as u64).ok_or(io::ErrorKind::FileTooLarge)?;
        Ok(bytes)
    }
}

impl Decoding<'_> {
    /// Extracts and converts the image. Also returns its format.
    pub(super) fn convert_compressed(
        &self,
        output: &Output,
        given: Option<Algorithm>,
        wrapper: Content,
    ) -> Result<(Packed, DiskFormat), PrepareError> {
        let failed = |error| self.not_unpacked(wrapper, &error);
        let (mut inside, is_archive) = self.unpack(wrapper).map_err(failed)?;
        let mut start = Vec::new();
        inside.by_ref().take(PROBE_BYTES as u64).read_to_end(&mut start).map_err(failed)?;
        let format = self.format(&start)?;
        let inside = Cursor::new(start).chain(inside);
        let raw_algorithm = Algorithm::for_raw(given, false);
        let packed = if format == DiskFormat::Raw {
            let raw = SequentialSource::new(inside, None);
            self.pack(output, raw_algorithm, &raw, failed)?
        } else {
            let expanded = self.expanded()?;
            let (unpacked, packed) = thread::scope(|scope| {
                let unpacking = scope.spawn(|| self.expand(inside, wrapper, &expanded));
                let packed = self.convert_disk(output, raw_algorithm, format, &expanded);
                // Only its end shows whether an archive has a second disk.
                if packed.is_err() || !is_archive {
                    expanded.abandon();
                }
                (unpacking.join().map_err(|_| PrepareError::Lost), packed)
            });
            // An extraction error is the root cause of any decoding error.
            unpacked??;
            packed?
        };
        Ok((packed, format))
    }

    /// The image inside a compressed source.
    pub(super) fn expand_whole(&self, wrapper: Content) -> Result<GrowingFile, PrepareError> {
        let (inside, _) =
            self.unpack(wrapper).map_err(|error| self.not_unpacked(wrapper, &error))?;
        let expanded = self.expanded()?;
        self.expand(inside, wrapper, &expanded)?;
        Ok(expanded)
    }

    /// The image inside, and whether it is in an archive.
    fn unpack(&self, wrapper: Content) -> io::Result<(impl Read + Send, bool)> {
        let (source, rest_bytes) = (Arc::clone(&self.source), self.job.max_image_bytes);
        let mut outer: Box<dyn Read + Send> = match wrapper {
            Content::Compressed(compression) => {
                compression.decompress(SequentialReader::new(source))?
            }
            _ if wrapper == Content::ZIP => Box::new(archive::disk_in_zip(source)),
            _ => Box::new(SequentialReader::new(source)),
        };
        let mut start = Vec::new();
        outer.by_ref().take(PROBE_BYTES as u64).read_to_end(&mut start)?;
        let is_tar = probe(&start) == Content::TAR;
        let mut reader: Box<dyn Read + Send> = Box::new(Cursor::new(start).chain(outer));
        if is_tar {
            reader = Box::new(archive::disk_in_tar(Bounded { reader, rest_bytes }));
        }
        Ok((Bounded { reader, rest_bytes }, is_tar || wrapper == Content::ZIP))
    }

    fn expanded(&self) -> Result<GrowingFile, PrepareError> {
        let file = self.expanded.try_clone();
        let file =
            file.map_err(|error| PrepareError::storage("write", &self.job.expanded, error))?;
        Ok(GrowingFile::new(file, None))
    }

    /// Extracts to `expanded` until the input ends or the file is abandoned.
    fn expand(
        &self,
        mut inside: impl Read,
        wrapper: Content,
        expanded: &GrowingFile,
    ) -> Result<(), PrepareError> {
        let mut piece = vec![0; PIECE_BYTES];
        let outcome = loop {
            match inside.read(&mut piece) {
                Ok(0) => break Ok(()),
                Ok(bytes) => match expanded.append(&piece[..bytes]) {
                    Ok(true) => {}
                    Ok(false) => break Ok(()),
                    Err(source) => {
                        break Err(PrepareError::storage("write", &self.job.expanded, source));
                    }
                },
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Err(self.not_unpacked(wrapper, &error)),
            }
        };
        expanded.end();
        outcome
    }

    fn not_unpacked(&self, wrapper: Content, error: &io::Error) -> PrepareError {
        let source_url = self.job.source_url.clone();
        let limit_bytes = self.job.max_image_bytes;
        let kind = if let Content::Compressed(compression) = wrapper {
            compression.into_str()
        } else {
            "archive"
        };
        match error.kind() {
            io::ErrorKind::FileTooLarge => {
                PrepareError::TooLarge { source_url, image_bytes: limit_bytes + 1, limit_bytes }
            }
            io::ErrorKind::UnexpectedEof => PrepareError::Truncated {
                source_url,
                message: format!("the {kind} stream ends prematurely"),
            },
            io::ErrorKind::Unsupported => {
                PrepareError::Archive { source_url, message: error.to_string() }
            }
            _ => PrepareError::NotUnpacked {
                source_url,
                compression: kind,
                message: error.to_string(),
            },
        }
    }
}
