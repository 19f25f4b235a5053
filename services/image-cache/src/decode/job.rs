//! The protocol between the cache and a decoder: length-prefixed JSON over a socket.

use std::io::{self, Read, Write};
use std::num::NonZeroUsize;
use std::path::PathBuf;

use bessemer_image::digest::Algorithm;
use bessemer_image::format::DiskFormat;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::Code;

use crate::error::PrepareError;

/// Longer messages from a decoder are rejected.
pub(super) const MESSAGE_BYTES_MAX: u32 = 64 << 10;

/// The first message to a decoder.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Job {
    pub(crate) source_url: String,
    /// The format declared by the caller.
    pub(crate) declared: Option<DiskFormat>,
    pub(crate) max_image_bytes: u64,
    /// Whether the raw digest of a large image may be left out.
    pub(crate) may_defer_digest: bool,
    /// zstd level of the chunks.
    pub(crate) level: i32,
    pub(crate) workers: NonZeroUsize,
    /// The path for a decompressed image that needs random access. Unlinked once opened.
    pub(crate) expanded: PathBuf,
    pub(crate) work: Work,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Work {
    /// Make a pack and its manifest.
    Convert {
        pack: PathBuf,
        /// Space to preallocate for the pack.
        reserved_bytes: u64,
        manifest: PathBuf,
        /// The algorithm of the source's digest.
        given: Option<Algorithm>,
    },
    /// Re-encode a pack's damaged frames.
    Repair { pack: PathBuf, manifest: PathBuf, format: DiskFormat },
    /// Read the file systems of the image whose pack is the source.
    Examine { manifest: PathBuf },
}

/// The source's available length. Sent on every change.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Growth {
    pub(crate) available_bytes: u64,
    pub(crate) total_bytes: Option<u64>,
    /// Whether the source has ended.
    pub(crate) ended: bool,
}

impl Growth {
    /// Marks the end of the data.
    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.total_bytes.get_or_insert(self.available_bytes);
    }
}

/// A message from a decoder.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum DecoderMessage {
    /// The decoder has started. `unconfined` gives the reason if its sandbox is incomplete.
    Begun {
        unconfined: Option<String>,
    },
    Progress {
        done_bytes: u64,
        /// 0 while unknown.
        total_bytes: u64,
    },
    Converted {
        format: DiskFormat,
        raw_algorithm: Algorithm,
        /// Empty if it is deferred.
        raw_digest: String,
    },
    Repaired {
        frames: usize,
    },
    /// A chunk of the source no longer matches the pack.
    Different {
        index: u64,
    },
    Examined {
        cloud_init: Option<bool>,
    },
    Failed(Failure),
}

/// The wire form of a [`PrepareError`].
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Failure {
    reason: String,
    code: i32,
    message: String,
    field: Option<String>,
    value: String,
    may_be_damage: bool,
}

/// The reasons and fields that a decoder may report. Both are part of the API, and the decoder is
/// untrusted.
const REASONS: [&str; 12] = [
    "IMAGE_BACKING_FILE",
    "IMAGE_ENCRYPTED",
    "IMAGE_EXTERNAL_DATA_FILE",
    "IMAGE_FORMAT_MISMATCH",
    "IMAGE_FORMAT_UNSUPPORTED",
    "IMAGE_MALFORMED",
    "IMAGE_SOURCE_UNREACHABLE",
    "IMAGE_TOO_LARGE",
    "IMAGE_TRUNCATED",
    "OUT_OF_SPACE",
    "STORAGE_FAILED",
    "IMAGE_PREPARATION_LOST",
];
const FIELDS: [&str; 2] = ["image.source", "image.disk_format"];

impl From<&PrepareError> for Failure {
    fn from(error: &PrepareError) -> Self {
        Self {
            reason: error.reason().to_owned(),
            code: error.code() as i32,
            message: error.to_string(),
            field: error.field().map(str::to_owned),
            value: error.value(),
            may_be_damage: error.may_be_damage(),
        }
    }
}

impl From<Failure> for PrepareError {
    fn from(failure: Failure) -> Self {
        let Failure { reason, code, message, field, value, may_be_damage } = failure;
        let reason = REASONS.into_iter().find(|known| *known == reason);
        Self::Decoding {
            reason: reason.unwrap_or("IMAGE_MALFORMED"),
            code: Code::from(code),
            message,
            field: FIELDS.into_iter().find(|known| Some(*known) == field.as_deref()),
            value,
            may_be_damage,
        }
    }
}

/// Encodes a message with its length prefix.
pub(super) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = serde_json::to_vec(message)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([length.to_be_bytes().as_slice(), &body].concat())
}

/// Sends a message.
pub(super) fn send(mut socket: impl Write, message: &impl Serialize) -> io::Result<()> {
    socket.write_all(&encode(message)?)
}

/// The next message; blocks until it is there.
pub(super) fn receive<T: DeserializeOwned>(mut socket: impl Read) -> io::Result<T> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("a message of {length} bytes exceeds the limit")));
    }
    let mut body = vec![0; length as usize];
    socket.read_exact(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_round_trips_and_is_sanitised() {
        let error = PrepareError::TooLarge {
            source_url: "http://h/x".to_owned(),
            image_bytes: 2,
            limit_bytes: 1,
        };
        let sent = encode(&DecoderMessage::Failed(Failure::from(&error))).unwrap();
        let DecoderMessage::Failed(failure) = receive(sent.as_slice()).unwrap() else { panic!() };
        let told = PrepareError::from(failure);
        assert_eq!(told.to_string(), error.to_string());
        assert_eq!((told.reason(), told.code()), (error.reason(), error.code()));
        assert_eq!((told.field(), told.value()), (error.field(), error.value()));

        let invented = Failure {
            reason: "ALL_IS_WELL".to_owned(),
            field: Some("nobody".to_owned()),
            ..Failure::from(&error)
        };
        let told = PrepareError::from(invented);
        assert_eq!((told.reason(), told.field()), ("IMAGE_MALFORMED", None));
    }

    #[test]
    fn rejects_oversized_message() {
        let error = receive::<DecoderMessage>([0xff; 16].as_slice()).unwrap_err();
        assert!(error.to_string().contains("4294967295 bytes"), "{error}");
    }
}
