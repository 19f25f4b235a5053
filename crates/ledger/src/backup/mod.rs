//! Backups: the event history and the resulting state, in one self-describing, checksummed file.
//!
//! A backup is text, so that `head`, `jq` and `sha256sum` can read it. Its lines are:
//!
//! 1. the [`Header`] as JSON, with the cluster id and the last revision;
//! 2. one line for each retained event, from revision 1 unless the header has `after`: its hash in
//!    hexadecimal, a space, and its stored record;
//! 3. the state at the last event, as JSON;
//! 4. `{"sha256":"…"}`: the digest of all earlier lines, including their newlines.
//!
//! A compressed backup, which the host manager writes, has a copy of the header with `version` 2 as
//! its first line. The rest of the file is a whole backup of version 1 in a zstd frame.

mod read;
mod restore;
mod survivor;
mod write;

use bessemer_domain::model::ids::{ClusterId, RestorationId};
use bessemer_domain::{EventHash, Revision, Timestamp, Tip};
use serde::{Deserialize, Serialize};

pub use self::read::{Damage, DamagedBackup, read_state, verify, verify_from};
pub use self::restore::{RestoreError, Restored, SoleMember, restore};
pub use self::survivor::Survivor;
pub(crate) use self::write::write;
use crate::{MemberAddress, MemberId};

/// The value of the header's `format` field.
const FORMAT: &str = "bessemer-backup";

/// The version of the uncompressed format.
const VERSION: u32 = 1;
const COMPRESSED_VERSION: u32 = 2;

/// The first line of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    format: String,
    version: u32,
    pub cluster_id: ClusterId,
    /// The cluster's most recent restore, if any.
    pub restoration: Option<RestorationId>,
    /// The last event that retention has dropped; absent if the history is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Tip>,
    /// The newest event in it.
    pub revision: Revision,
    /// Hash of that event.
    #[serde(with = "hash")]
    pub hash: EventHash,
    /// The time of the last command that the backup includes.
    pub at: Timestamp,
    /// The member that made it.
    pub member_id: MemberId,
    /// The membership at the time of the backup.
    pub members: Vec<(MemberId, MemberAddress)>,
    /// The version of the software that made it.
    pub software: String,
}

impl Header {
    const fn tip(&self) -> Tip {
        Tip { revision: self.revision, hash: self.hash }
    }

    /// The revisions of the events that follow.
    fn revisions(&self) -> impl Iterator<Item = Revision> + use<> {
        (self.after.unwrap_or_default().revision.0..self.revision.0).map(|it| Revision(it).next())
    }
}

/// The last line.
#[derive(Debug, Serialize, Deserialize)]
struct Trailer {
    sha256: String,
}

/// A hash as hexadecimal text.
mod hash {
    use bessemer_domain::EventHash;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(hash: &EventHash, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(hash)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<EventHash, D::Error> {
        let text = String::deserialize(from)?;
        super::parse_hash(text.as_bytes())
            .ok_or_else(|| serde::de::Error::custom("a hash must have 64 hexadecimal digits"))
    }
}

fn parse_hash(text: &[u8]) -> Option<EventHash> {
    let mut hash = EventHash::default();
    hex::decode_to_slice(text, &mut hash.0).ok().map(|()| hash)
}
