//! The payload of a log entry. Commands are encoded once by the proposing member, and decoded once
//! by each other member.

use std::sync::Arc;
use std::{fmt, io};

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Command, CommandBody, FeatureLevel, Outcome, Revision, Timestamp, Tip};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::MemberId;

/// First byte of an encoded batch.
const PLAIN: u8 = 1;
const COMPRESSED: u8 = 2;
/// No commands follow, but a [`Conversion`] as JSON.
const CONVERSION: u8 = 3;

/// From this length on a batch is compressed. Shorter ones would save the disk a page at most.
const COMPRESSED_FROM_BYTES: usize = 8 << 10;

/// Commands are repetitive, so zstd's fastest regular level is enough.
const COMPRESSION_LEVEL: i32 = 1;

/// The limit on decompressed size: four times the largest proposal.
const PLAIN_BYTES_MAX: u64 = 16 << 20;

/// Bytes before each command: its length.
const LENGTH_BYTES: usize = 4;

/// A command and its JSON encoding.
#[derive(Debug, Clone)]
pub(crate) struct Encoded {
    command: Arc<Command>,
    json: Bytes,
}

impl Encoded {
    pub(crate) fn new(command: Command) -> Self {
        let json = serde_json::to_vec(&command)
            .expect("commands hold only strings, numbers and string-keyed maps");
        Self { command: Arc::new(command), json: json.into() }
    }

    /// A command whose actor is the member itself.
    pub(crate) fn own(member: MemberId, body: CommandBody) -> Self {
        let now = Timestamp::from(bessemer_runtime::clock::now());
        Self::new(Command::new(CommandId::new(Uuid::new_v4()), member.actor(), now, body))
    }

    /// Reads a command that another member encoded.
    pub(crate) fn read(json: Bytes) -> Result<Self, serde_json::Error> {
        Ok(Self { command: decode(&json)?, json })
    }

    /// Marks the command as a retry.
    pub(crate) fn mark_repeat(&mut self) {
        if self.command.first_sent_at.is_none() {
            let first_sent_at = Some(self.command.at);
            *self = Self::new(Command { first_sent_at, ..Command::clone(&self.command) });
        }
    }

    pub(crate) const fn json(&self) -> &Bytes {
        &self.json
    }

    /// Whether the JSON is nested deeper than `levels_max`.
    pub(crate) fn is_deeper_than(&self, levels_max: usize) -> bool {
        // Fast path: most commands have fewer brackets than the limit. Sums of `u8` vectorize.
        let count =
            |part: &[u8]| part.iter().map(|byte| u8::from(matches!(byte, b'{' | b'['))).sum::<u8>();
        let brackets: usize = self.json.chunks(128).map(|part| usize::from(count(part))).sum();
        brackets > levels_max && self.levels() > levels_max
    }

    fn levels(&self) -> usize {
        let (mut level, mut deepest, mut in_text, mut escaped) = (0_usize, 0, false, false);
        for byte in &self.json {
            match byte {
                _ if escaped => escaped = false,
                b'\\' => escaped = true,
                b'"' => in_text = !in_text,
                b'{' | b'[' if !in_text => {
                    level += 1;
                    deepest = deepest.max(level);
                }
                b'}' | b']' if !in_text => level -= 1,
                _ => {}
            }
        }
        deepest
    }
}

fn decode(json: &[u8]) -> Result<Arc<Command>, serde_json::Error> {
    Command::decode(json).map(Arc::new)
}

/// Commands as stored in the log: a format byte, then each command's length (u32, big endian) and
/// JSON. In format [`COMPRESSED`], everything after the format byte is one zstd frame.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Batch {
    bytes: Bytes,
    /// The decoded commands, which the packing member caches until it applies them.
    #[serde(skip)]
    commands: Arc<Mutex<Option<Vec<Arc<Command>>>>>,
}

/// The entry that fixes the result of a conversion. The result is too large for the log, so a member
/// receives it as a file before it receives the entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Conversion {
    /// The level of the result.
    pub(crate) level: FeatureLevel,
    /// The term in which the leader read its log.
    pub(crate) term: u64,
    /// The last event of the earlier release.
    pub(crate) base: Tip,
    /// SHA-256 of the file, hexadecimal.
    pub(crate) sha256: String,
}

/// An entry that this version cannot read: a newer one wrote it, or it is damaged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchError {
    #[error(
        "format {format} of a batch of commands is unknown, {CONVERSION} is the newest known; upgrade this API service"
    )]
    Format { format: u8 },
    #[error("a batch of commands ends early")]
    Short,
    #[error("a batch of commands cannot be decompressed")]
    Compressed(#[source] io::Error),
    #[error("command {position} of a batch cannot be read")]
    Command { position: usize, source: serde_json::Error },
}

impl Batch {
    /// Encodes commands.
    pub(crate) fn pack<'a>(commands: impl Iterator<Item = &'a Encoded> + Clone) -> Self {
        let size: usize = commands.clone().map(|command| command.json.len() + LENGTH_BYTES).sum();
        let mut bytes = BytesMut::with_capacity(size + 1);
        bytes.put_u8(PLAIN);
        for Encoded { json, .. } in commands.clone() {
            let length = u32::try_from(json.len());
            bytes.put_u32(length.expect("proposals are bounded far below 4 GiB"));
            bytes.put_slice(json);
        }
        let commands = commands.map(|encoded| Arc::clone(&encoded.command)).collect();
        let compressed = (size >= COMPRESSED_FROM_BYTES).then(|| compress(&bytes[1..])).flatten();
        let bytes = compressed.unwrap_or_else(|| bytes.freeze());
        Self { bytes, commands: Arc::new(Mutex::new(Some(commands))) }
    }

    /// The commands, in order, to be applied.
    pub(crate) fn commands(&self) -> Result<Commands, BatchError> {
        let packed = self.commands.lock().take();
        if let Some(packed) = packed {
            return Ok(Commands::Packed(packed.into_iter()));
        }
        Ok(Commands::Encoded { rest: self.plain()?, position: 0 })
    }

    /// The JSON of each command, which may be in the form of an earlier release.
    pub(crate) fn texts(&self) -> Result<Vec<Bytes>, BatchError> {
        let (mut rest, mut texts) = (self.plain()?, Vec::new());
        while !rest.is_empty() {
            texts.push(take_text(&mut rest)?);
        }
        Ok(texts)
    }

    fn plain(&self) -> Result<Bytes, BatchError> {
        let mut rest = self.bytes.clone();
        match rest.try_get_u8().map_err(|_| BatchError::Short)? {
            PLAIN => Ok(rest),
            COMPRESSED => decompress(&rest).map_err(BatchError::Compressed),
            CONVERSION => Ok(Bytes::new()),
            format => Err(BatchError::Format { format }),
        }
    }

    pub(crate) fn of_conversion(conversion: &Conversion) -> Self {
        let json = serde_json::to_vec(conversion).expect("it holds only numbers and text");
        Self::from_bytes([&[CONVERSION], json.as_slice()].concat().into())
    }

    pub(crate) fn conversion(&self) -> Option<Conversion> {
        serde_json::from_slice(self.bytes.strip_prefix(&[CONVERSION])?).ok()
    }

    pub(crate) fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes, commands: Arc::default() }
    }

    pub(crate) const fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// Encodes a batch in format [`COMPRESSED`]; `None` if zstd runs out of memory.
fn compress(commands: &[u8]) -> Option<Bytes> {
    let frame = zstd::bulk::compress(commands, COMPRESSION_LEVEL).ok()?;
    Some([&[COMPRESSED], frame.as_slice()].concat().into())
}

fn decompress(frame: &[u8]) -> io::Result<Bytes> {
    match zstd::zstd_safe::get_frame_content_size(frame) {
        Ok(Some(length)) if length <= PLAIN_BYTES_MAX => {
            zstd::bulk::decompress(frame, length as usize).map(Bytes::from)
        }
        Ok(_) | Err(_) => Err(io::Error::other("its batch length is invalid")),
    }
}

impl PartialEq for Batch {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.bytes.len())
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Lazily decodes the commands of a batch. Items after an error are meaningless.
pub(crate) enum Commands {
    /// Cached by the member that packed the batch.
    Packed(std::vec::IntoIter<Arc<Command>>),
    /// The encoded commands from `position` on.
    Encoded { rest: Bytes, position: usize },
}

impl Iterator for Commands {
    type Item = Result<Arc<Command>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Packed(commands) => commands.next().map(Ok),
            Self::Encoded { rest, .. } if rest.is_empty() => None,
            Self::Encoded { rest, position } => {
                let command = take_command(rest, *position);
                *position += 1;
                Some(command)
            }
        }
    }
}

fn take_command(rest: &mut Bytes, position: usize) -> Result<Arc<Command>, BatchError> {
    decode(&take_text(rest)?).map_err(|source| BatchError::Command { position, source })
}

fn take_text(rest: &mut Bytes) -> Result<Bytes, BatchError> {
    let length = rest.try_get_u32().map_err(|_| BatchError::Short)? as usize;
    (length <= rest.len()).then(|| rest.split_to(length)).ok_or(BatchError::Short)
}

/// The result of applying a batch.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Applied {
    /// One for each command, in order. Empty for Raft's internal entries.
    pub(crate) outcomes: Vec<Outcome>,
    /// The newest revision after it.
    pub(crate) revision: Revision,
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::ids::ClusterId;

    use super::*;

    fn command(n: u128) -> Command {
        Command::new(
            CommandId::new(Uuid::from_u128(n)),
            "test",
            Timestamp::from_micros(7),
            CommandBody::InitialiseCluster {
                cluster_id: ClusterId::new(Uuid::nil()),
                feature_level: FeatureLevel::CURRENT,
            },
        )
    }

    impl Batch {
        fn all(&self) -> Result<Vec<Arc<Command>>, BatchError> {
            self.commands()?.collect()
        }
    }

    fn batch(bytes: &'static [u8]) -> Batch {
        Batch::from_bytes(Bytes::from_static(bytes))
    }

    fn packed(count: u128) -> Batch {
        let encoded: Vec<_> = (0..count).map(command).map(Encoded::new).collect();
        Batch::pack(encoded.iter())
    }

    #[test]
    fn decodes_same_commands_as_cached() {
        for count in [0, 3, 300] {
            let packed = packed(count);
            let wanted: Vec<_> = (0..count).map(command).map(Arc::new).collect();
            assert_eq!(packed.all().unwrap(), wanted);
            assert_eq!(packed.all().unwrap(), wanted, "once they were taken, they are read");
            assert_eq!(Batch::from_bytes(packed.as_bytes().clone()).all().unwrap(), wanted);
        }
    }

    #[test]
    fn compresses_large_batches() {
        let [small, large] = [3, 300].map(|count| packed(count).bytes);
        assert_eq!([small[0], large[0]], [PLAIN, COMPRESSED]);
        let plain = zstd::decode_all(&large[1..]).unwrap();
        assert!(large.len() < plain.len() / 4, "{} of {}", large.len(), plain.len());
        assert!(plain.starts_with(&small[1..]));
    }

    #[test]
    fn rejects_truncated_or_oversized_frame() {
        let whole = packed(300).bytes;
        let bomb = compress(&vec![0; PLAIN_BYTES_MAX as usize + 1]).unwrap();
        for bytes in (1..whole.len()).map(|length| whole.slice(..length)).chain([bomb]) {
            assert!(matches!(Batch::from_bytes(bytes).all(), Err(BatchError::Compressed(_))));
        }
    }

    #[test]
    fn depth_ignores_brackets_in_strings() {
        let plain = command(1);
        let brackets = Command { actor: r#"[{"[\"[{"#.to_owned(), ..plain.clone() };
        assert_eq!(Encoded::new(plain).levels(), 3, "the command, its body, the body's data");
        assert_eq!(Encoded::new(brackets).levels(), 3);
    }

    #[test]
    fn rejects_malformed_batches() {
        let whole = packed(1).bytes;
        let cut = Batch::from_bytes(whole.slice(..whole.len() - 1));
        assert!(matches!(cut.all(), Err(BatchError::Short)));
        assert!(matches!(batch(&[]).all(), Err(BatchError::Short)));
        assert!(matches!(batch(&[9]).all(), Err(BatchError::Format { format: 9 })));
        let lying = batch(&[PLAIN, 0xff, 0xff, 0xff, 0xff, 1]);
        assert!(matches!(lying.all(), Err(BatchError::Short)));
        let garbage = batch(&[PLAIN, 0, 0, 0, 2, b'{', b'x']);
        assert!(matches!(garbage.all(), Err(BatchError::Command { position: 0, .. })));
    }
}
