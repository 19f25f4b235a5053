//! Sources of raw bytes for a pack.

use std::error::Error;
use std::io::{self, Read};

use parking_lot::{Condvar, Mutex};

/// The result of reading from a [`RawSource`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RawBytes {
    /// All zero. The buffer was not touched.
    Zero,
    /// The buffer was filled, possibly with zeros.
    Data,
    /// A short, possibly empty read at the end of an image of unknown length.
    End { bytes: usize },
}

/// A raw image that several threads read at once.
///
/// [`super::write_pack`] reads every chunk exactly once and hands chunks out in order, so an
/// implementation may wait until all bytes before `offset_bytes` were asked for, but no longer.
pub trait RawSource: Sync {
    type Error: Error + Send + Sync + 'static;

    /// Bytes of the raw image, if that is known before it was read.
    fn raw_bytes(&self) -> Option<u64>;

    /// Reads exactly `into.len()` bytes at `offset_bytes`; both lie within an image of known
    /// length.
    fn read(&self, offset_bytes: u64, into: &mut [u8]) -> Result<RawBytes, Self::Error>;

    /// Counts the `length` bytes at `offset_bytes` that are known to be zero, without reading or
    /// waiting. [`super::write_pack`] does not read the chunks that lie within them.
    fn zero_bytes(&self, _offset_bytes: u64, _length: u64) -> u64 {
        0
    }

    /// Like [`Self::read`], but only if it costs no more than a copy, so that hashing need not wait
    /// for compression. Returns `None` if the read would cost more, block, fail or consume the
    /// data.
    fn copy(&self, _offset_bytes: u64, _into: &mut [u8]) -> Option<RawBytes> {
        None
    }
}

/// A streamed raw image. Reads are serialised in offset order.
#[derive(Debug)]
pub struct SequentialSource<R> {
    raw_bytes: Option<u64>,
    stream: Mutex<Stream<R>>,
    advanced: Condvar,
}

#[derive(Debug)]
struct Stream<R> {
    reader: R,
    position_bytes: u64,
    state: StreamState,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum StreamState {
    Open,
    Ended,
    Failed,
}

impl<R: Read + Send> SequentialSource<R> {
    /// `reader` must yield `raw_bytes`. If that is `None`, the image ends with the stream.
    pub fn new(reader: R, raw_bytes: Option<u64>) -> Self {
        let stream = Stream { reader, position_bytes: 0, state: StreamState::Open };
        Self { raw_bytes, stream: Mutex::new(stream), advanced: Condvar::new() }
    }
}

impl<R: Read + Send> RawSource for SequentialSource<R> {
    type Error = io::Error;

    fn raw_bytes(&self) -> Option<u64> {
        self.raw_bytes
    }

    fn read(&self, offset_bytes: u64, into: &mut [u8]) -> Result<RawBytes, io::Error> {
        let mut stream = self.stream.lock();
        let is_before = |stream: &mut Stream<R>| {
            stream.state == StreamState::Open && stream.position_bytes < offset_bytes
        };
        self.advanced.wait_while(&mut stream, is_before);
        if stream.state == StreamState::Ended && stream.position_bytes <= offset_bytes {
            return Ok(RawBytes::End { bytes: 0 });
        }
        if stream.state == StreamState::Failed || stream.position_bytes != offset_bytes {
            return Err(io::Error::other("an earlier part of the stream could not be read"));
        }
        let outcome = match self.raw_bytes {
            Some(_) => stream.reader.read_exact(into).map(|()| into.len()),
            None => read_to_end_of(&mut stream.reader, into),
        };
        stream.position_bytes += *outcome.as_ref().unwrap_or(&0) as u64;
        stream.state = match outcome {
            Ok(bytes) if bytes == into.len() => StreamState::Open,
            Ok(_) => StreamState::Ended,
            Err(_) => StreamState::Failed,
        };
        self.advanced.notify_all();
        let bytes = outcome?;
        Ok(if bytes == into.len() { RawBytes::Data } else { RawBytes::End { bytes } })
    }
}

/// Fills `into` as far as the stream goes.
fn read_to_end_of(reader: &mut impl Read, into: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < into.len() {
        match reader.read(&mut into[filled..]) {
            Ok(0) => break,
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}
