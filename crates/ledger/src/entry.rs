//! What a log entry carries: commands, encoded once where they are proposed, and decoded once by each member that did not.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use bessemer_domain::{Command, Outcome, Revision};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

/// First byte of an encoded batch.
const FORMAT: u8 = 1;

/// Bytes before each command: its length.
const LENGTH_BYTES: usize = 4;

/// A command that can be read, and its bytes.
#[derive(Debug, Clone)]
pub(crate) struct Encoded {
    command: Arc<Command>,
    json: Bytes,
}

impl Encoded {
    /// Encodes a command.
    pub(crate) fn new(command: Command) -> Self {
        let json = serde_json::to_vec(&command)
            .expect("commands hold only strings, numbers and string-keyed maps");
        Self { command: Arc::new(command), json: json.into() }
    }

    /// Reads a command that another member encoded.
    pub(crate) fn read(json: Bytes) -> Result<Self, serde_json::Error> {
        Ok(Self { command: decode(&json)?, json })
    }

    /// Has it say that it was sent before.
    pub(crate) fn mark_repeat(&mut self) {
        if self.command.first_sent_at.is_none() {
            let first_sent_at = Some(self.command.at);
            *self = Self::new(Command { first_sent_at, ..Command::clone(&self.command) });
        }
    }

    pub(crate) const fn json(&self) -> &Bytes {
        &self.json
    }

    /// Whether objects and lists are nested deeper in it than this.
    pub(crate) fn is_deeper_than(&self, levels_max: usize) -> bool {
        // Most have not even so many brackets, and to count them is quick: in sums of one byte, many are counted at once.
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

/// Looks once whether all of it is UTF-8, which is quicker than text by text.
fn decode(json: &[u8]) -> Result<Arc<Command>, serde_json::Error> {
    serde_json::from_str(str::from_utf8(json).map_err(serde::de::Error::custom)?).map(Arc::new)
}

/// Commands as they stand in the log: a format byte, then each command's length (u32, big endian) and JSON.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Batch {
    bytes: Bytes,
    /// The same, until they are applied, on the member that packed them.
    #[serde(skip)]
    commands: Arc<Mutex<Option<Vec<Arc<Command>>>>>,
}

/// An entry that this version cannot read: a newer one wrote it, or it is damaged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchError {
    #[error(
        "format {format} of a batch of commands is unknown, {FORMAT} is known; upgrade this member"
    )]
    Format { format: u8 },
    #[error("a batch of commands ends early")]
    Short,
    #[error("command {position} of a batch cannot be read")]
    Command { position: usize, source: serde_json::Error },
}

impl Batch {
    /// Packs commands.
    pub(crate) fn pack<'a>(commands: impl Iterator<Item = &'a Encoded> + Clone) -> Self {
        let size: usize = commands.clone().map(|command| command.json.len() + LENGTH_BYTES).sum();
        let mut bytes = BytesMut::with_capacity(size + 1);
        bytes.put_u8(FORMAT);
        for Encoded { json, .. } in commands.clone() {
            let length = u32::try_from(json.len());
            bytes.put_u32(length.expect("proposals are bounded far below 4 GiB"));
            bytes.put_slice(json);
        }
        let commands = commands.map(|encoded| Arc::clone(&encoded.command)).collect();
        Self { bytes: bytes.freeze(), commands: Arc::new(Mutex::new(Some(commands))) }
    }

    /// The commands, in order, to be applied.
    pub(crate) fn commands(&self) -> Result<Commands<'_>, BatchError> {
        let packed = self.commands.lock().unwrap_or_else(PoisonError::into_inner).take();
        match (packed, self.bytes.split_first()) {
            (Some(packed), _) => Ok(Commands::Packed(packed.into_iter())),
            (None, Some((&FORMAT, rest))) => Ok(Commands::Encoded { rest, position: 0 }),
            (None, Some((&format, _))) => Err(BatchError::Format { format }),
            (None, None) => Err(BatchError::Short),
        }
    }

    pub(crate) fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes, commands: Arc::default() }
    }

    pub(crate) const fn as_bytes(&self) -> &Bytes {
        &self.bytes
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

/// The commands of a batch, decoded as they are asked for. Nothing is to be made of what comes after an error.
pub(crate) enum Commands<'a> {
    /// As this member had them when it packed them.
    Packed(std::vec::IntoIter<Arc<Command>>),
    /// The bytes of those from `position` on.
    Encoded { rest: &'a [u8], position: usize },
}

impl Iterator for Commands<'_> {
    type Item = Result<Arc<Command>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Packed(commands) => commands.next().map(Ok),
            Self::Encoded { rest: [], .. } => None,
            Self::Encoded { rest, position } => {
                let command = take_command(rest, *position);
                *position += 1;
                Some(command)
            }
        }
    }
}

fn take_command(rest: &mut &[u8], position: usize) -> Result<Arc<Command>, BatchError> {
    let length = rest.try_get_u32().map_err(|_| BatchError::Short)? as usize;
    let json = rest.split_off(..length).ok_or(BatchError::Short)?;
    decode(json).map_err(|source| BatchError::Command { position, source })
}

/// What became of a batch.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Applied {
    /// One for each command, in order. None for entries that Raft wrote for itself.
    pub(crate) outcomes: Vec<Outcome>,
    /// The newest revision after it.
    pub(crate) revision: Revision,
}

#[cfg(test)]
mod tests {
    use bessemer_domain::ids::{ClusterId, CommandId};
    use bessemer_domain::{CommandBody, FeatureLevel, Timestamp};
    use uuid::Uuid;

    use super::*;

    fn command(n: u128) -> Command {
        Command::new(
            CommandId::new(Uuid::from_u128(n)),
            "test",
            Timestamp::from_micros(7),
            CommandBody::InitialiseCluster {
                cluster_id: ClusterId::new(Uuid::nil()),
                feature_level: FeatureLevel::SUPPORTED,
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

    #[test]
    fn the_same_commands_are_read_from_the_log_and_from_memory() {
        let commands: Vec<_> = (0..3).map(command).collect();
        let packed: Vec<_> = commands.iter().cloned().map(Encoded::new).collect();
        let packed = Batch::pack(packed.iter());
        let wanted: Vec<_> = commands.into_iter().map(Arc::new).collect();
        assert_eq!(packed.all().unwrap(), wanted);
        assert_eq!(packed.all().unwrap(), wanted, "once they were taken, they are read");
        assert_eq!(Batch::from_bytes(packed.as_bytes().clone()).all().unwrap(), wanted);
        assert_eq!(Batch::pack([].iter()).all().unwrap(), []);
    }

    #[test]
    fn brackets_in_text_are_no_levels() {
        let plain = command(1);
        let brackets = Command { actor: r#"[{"[\"[{"#.to_owned(), ..plain.clone() };
        assert_eq!(Encoded::new(plain).levels(), 3, "the command, its body, the body's data");
        assert_eq!(Encoded::new(brackets).levels(), 3);
    }

    #[test]
    fn refuses_what_it_cannot_read() {
        let whole = Batch::pack([Encoded::new(command(1))].iter()).bytes;
        let cut = Batch::from_bytes(whole.slice(..whole.len() - 1));
        assert!(matches!(cut.all(), Err(BatchError::Short)));
        assert!(matches!(batch(&[]).all(), Err(BatchError::Short)));
        assert!(matches!(batch(&[9]).all(), Err(BatchError::Format { format: 9 })));
        let lying = batch(&[FORMAT, 0xff, 0xff, 0xff, 0xff, 1]);
        assert!(matches!(lying.all(), Err(BatchError::Short)));
        let garbage = batch(&[FORMAT, 0, 0, 0, 2, b'{', b'x']);
        assert!(matches!(garbage.all(), Err(BatchError::Command { position: 0, .. })));
    }
}
