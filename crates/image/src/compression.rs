//! Whole-file compression (`.img.xz`, `.qcow2.gz`).

use std::io::{self, BufReader, Read};

use liblzma::stream::CONCATENATED;
use strum::{Display, IntoStaticStr};

/// How a source is compressed as a whole.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Display, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Compression {
    /// RFC 1952, including multi-member files.
    Gzip,
    /// Includes multi-stream files.
    Xz,
    /// RFC 8878, including multi-frame files.
    Zstd,
    /// Includes multi-stream files.
    Bzip2,
    /// The older format of xz's tools.
    Lzma,
}

/// The size of the input buffer.
const READ_BYTES: usize = 256 << 10;

/// Memory that a stream may demand of its decompressor. `xz -9` takes 65 MiB, `zstd -19` 8 MiB
/// and `zstd --long` 128 MiB.
const XZ_MEMORY_BYTES: u64 = 128 << 20;
const ZSTD_WINDOW_LOG: u32 = 27;

impl Compression {
    /// Returns a decompressing reader that verifies the trailer: a truncated or damaged source is
    /// an error of kind `UnexpectedEof`, `InvalidData` or `InvalidInput`.
    ///
    /// # Errors
    ///
    /// No memory for a decompressor.
    pub fn decompress<'a>(
        self,
        source: impl Read + Send + 'a,
    ) -> io::Result<Box<dyn Read + Send + 'a>> {
        let source = BufReader::with_capacity(READ_BYTES, source);
        Ok(match self {
            Self::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(source)),
            Self::Xz => {
                let stream =
                    liblzma::stream::Stream::new_stream_decoder(XZ_MEMORY_BYTES, CONCATENATED)?;
                Box::new(liblzma::bufread::XzDecoder::new_stream(source, stream))
            }
            Self::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(source)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Box::new(decoder)
            }
            Self::Lzma => {
                let stream = liblzma::stream::Stream::new_lzma_decoder(XZ_MEMORY_BYTES)?;
                Box::new(liblzma::bufread::XzDecoder::new_stream(source, stream))
            }
            Self::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(source)),
        })
    }
}
