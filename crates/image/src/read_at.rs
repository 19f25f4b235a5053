//! Random access to source images.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A source image of known length that supports concurrent positional reads.
pub trait ReadAt: Sync {
    /// Bytes of the source.
    fn source_bytes(&self) -> u64;

    /// Fills `into` from `offset_bytes`. Fails with `UnexpectedEof` past the end. May block until
    /// the bytes have been downloaded.
    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()>;

    /// The length of the prefix that can be read without blocking.
    fn arrived_bytes(&self) -> u64 {
        self.source_bytes()
    }
}

/// A non-blocking view of a source: reads of missing data fail with `WouldBlock`.
pub(crate) struct Arrived<S>(pub(crate) S);

impl<S: ReadAt> ReadAt for Arrived<S> {
    fn source_bytes(&self) -> u64 {
        self.0.source_bytes()
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        if offset_bytes.saturating_add(into.len() as u64) > self.0.arrived_bytes() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.0.read_exact_at(offset_bytes, into)
    }
}

/// A file whose length is captured when it is opened.
#[derive(Debug)]
pub struct SourceFile {
    file: File,
    source_bytes: u64,
}

impl SourceFile {
    pub fn new(file: File) -> io::Result<Self> {
        let source_bytes = file.metadata()?.len();
        Ok(Self { file, source_bytes })
    }
}

impl ReadAt for SourceFile {
    fn source_bytes(&self) -> u64 {
        self.source_bytes
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset_bytes)
    }
}

impl ReadAt for [u8] {
    fn source_bytes(&self) -> u64 {
        self.len() as u64
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        let start = usize::try_from(offset_bytes).ok();
        let found = start
            .and_then(|start| self.get(start..)?.get(..into.len()))
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        into.copy_from_slice(found);
        Ok(())
    }
}

impl<S: ReadAt + ?Sized> ReadAt for &S {
    fn source_bytes(&self) -> u64 {
        (**self).source_bytes()
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        (**self).read_exact_at(offset_bytes, into)
    }

    fn arrived_bytes(&self) -> u64 {
        (**self).arrived_bytes()
    }
}

impl<S: ReadAt + Send + ?Sized> ReadAt for Arc<S> {
    fn source_bytes(&self) -> u64 {
        (**self).source_bytes()
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        (**self).read_exact_at(offset_bytes, into)
    }

    fn arrived_bytes(&self) -> u64 {
        (**self).arrived_bytes()
    }
}

/// A source read from its beginning to its end.
#[derive(Debug)]
pub struct SequentialReader<S> {
    source: S,
    position_bytes: u64,
}

impl<S: ReadAt> SequentialReader<S> {
    pub fn new(source: S) -> Self {
        Self { source, position_bytes: 0 }
    }
}

impl<S: ReadAt> Read for SequentialReader<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let rest_bytes = self.source.source_bytes().saturating_sub(self.position_bytes);
        let bytes = rest_bytes.min(into.len() as u64) as usize;
        self.source.read_exact_at(self.position_bytes, &mut into[..bytes])?;
        self.position_bytes += bytes as u64;
        Ok(bytes)
    }
}
