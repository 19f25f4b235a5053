//! Reads a container's blobs as streams. It cannot be run for a check, because it is unpacked on
//! the disk that the check protects.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

use bessemer_image::format::{Content, probe};
use bessemer_proto::v1::ContainerBlob;
use bytes::{Buf, Bytes};
use tokio::runtime::Handle;

use crate::image::BlobReader;
use crate::machine::Machine;
use crate::task::{Meter, TaskError, blocking};

/// The uncompressed content of a blob.
pub(super) type Layer<'a> = dyn Read + 'a;

/// Passes the blob to a blocking function, which may stop before its end.
pub(super) async fn read<T: Send + 'static>(
    machine: &Machine,
    blob: &ContainerBlob,
    meter: &Arc<Meter>,
    read: impl FnOnce(&mut Layer<'_>) -> io::Result<T> + Send + 'static,
) -> Result<T, TaskError> {
    let reader = BlobReader::new(machine.transport(), blob, meter)?;
    let mut stream = Stream { reader, runtime: Handle::current(), rest: Bytes::new(), error: None };
    let digest = blob.digest.clone();
    blocking(move || {
        let result = unpack(&mut stream, read);
        result.map_err(|error| {
            let message = format!("layer {digest} cannot be read: {error}");
            stream.error.unwrap_or(TaskError::ContainerFailed { message })
        })
    })
    .await
}

fn unpack<T>(
    stream: &mut Stream,
    read: impl FnOnce(&mut Layer<'_>) -> io::Result<T>,
) -> io::Result<T> {
    let mut packed = BufReader::new(stream);
    match probe(packed.fill_buf()?) {
        Content::Compressed(compression) => read(&mut compression.decompress(packed)?),
        _ => read(&mut packed),
    }
}

/// The path of an archive's entry, relative to the root.
pub(super) fn normalized(path: &[u8]) -> String {
    String::from_utf8_lossy(path).trim_start_matches("./").trim_matches('/').to_owned()
}

/// A blob for a blocking reader.
struct Stream {
    reader: BlobReader,
    runtime: Handle,
    rest: Bytes,
    error: Option<TaskError>,
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            match self.runtime.block_on(self.reader.next()) {
                Ok(piece) => self.rest = piece.unwrap_or_default(),
                Err(error) => return Err(io::Error::other(self.error.insert(error).to_string())),
            }
        }
        let length = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
