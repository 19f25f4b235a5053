//! The stored record of a prepared image, and its key.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_image::boot::Boot;
use bessemer_image::pack::CHUNK_BYTES;
use bessemer_proto::v1;
use serde::{Deserialize, Serialize};

use crate::boot;
use crate::request::{ImageSpec, Request};

/// The format of entries that this build writes and reads. An entry of another version is left
/// alone, with its image.
const ENTRY_VERSION: u32 = 1;

/// The identity of a request: its source, expected content and declared format, and the size and
/// time of a local file without a checksum. Prints as hexadecimal.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) struct Key(pub(super) String);

impl Key {
    /// A key as it is printed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        blake3::Hash::from_hex(text).ok().map(|hash| Self(hash.to_hex().to_string()))
    }

    pub(crate) fn of(parts: &[&str]) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            // Lengths keep ("ab", "c") and ("a", "bc") apart.
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part.as_bytes());
        }
        Self(hasher.finalize().to_hex().to_string())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A prepared image and the request that produced it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Entry {
    pub(crate) entry_version: u32,
    pub(crate) name: String,
    pub(crate) spec: ImageSpec,
    pub(crate) id: String,
    pub(crate) source_format: String,
    /// The verified digest of the source, in hexadecimal. A local file may have none.
    pub(crate) source_digest: Option<String>,
    pub(crate) source_bytes: u64,
    pub(crate) raw_bytes: u64,
    pub(crate) raw_hash_algo: String,
    /// Empty until [`crate::digests`] has computed it.
    pub(crate) raw_hash_value: String,
    pub(crate) pack_bytes: u64,
    pub(crate) manifest_bytes: u64,
    pub(crate) chunk_count: u64,
    pub(crate) zero_chunk_count: u64,
    /// Needed to re-encode a damaged frame.
    pub(crate) compression_level: i32,
    pub(crate) prepared_at_unix_seconds: u64,
    /// Exempt from eviction.
    #[serde(default)]
    pub(crate) pinned: bool,
    /// Whether a node runs it, as the leader has last said.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_deployed: bool,
    /// Its source was fetched with a caller's login, which is not kept.
    #[serde(default)]
    pub(crate) needs_pull_secret: bool,
    /// The source was fetched for a project, without the login that the cache has for the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_anonymous: bool,
    /// The project to which its size counts, until the site or another project asks for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) project: Option<String>,
    /// The boot capabilities. An older entry lacks them, and is examined when the cache starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) boot: Option<Boot>,
    /// The names that users have prepared it under, each with the time in microseconds since 1970.
    /// 0 marks a name that has moved to another image.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) names: BTreeMap<String, u64>,
}

impl Entry {
    pub(crate) const VERSION: u32 = ENTRY_VERSION;

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.pack_bytes + self.manifest_bytes
    }

    pub(crate) fn to_proto(&self, base_url: &str) -> v1::Image {
        v1::Image {
            name: self.name.clone(),
            spec: Some(self.spec.clone().into()),
            resolved: Some(v1::ResolvedImage {
                id: self.id.clone(),
                source_format: self.source_format.clone(),
                raw_size_bytes: self.raw_bytes,
                raw_hash_algo: self.raw_hash_algo.clone(),
                raw_hash_value: self.raw_hash_value.clone(),
                pack_size_bytes: self.pack_bytes,
            }),
            prepared_at: Some(
                (UNIX_EPOCH + Duration::from_secs(self.prepared_at_unix_seconds)).into(),
            ),
            source_size_bytes: self.source_bytes,
            chunk_size_bytes: CHUNK_BYTES as u32,
            chunk_count: self.chunk_count,
            zero_chunk_count: self.zero_chunk_count,
            urls: vec![format!("{base_url}/v1/images/{}", self.id)],
            manifest_digest: self.id.clone(),
            unreachable_caches: Vec::new(),
            pinned: self.pinned,
            named_at: self.named_at().map(Into::into),
            source_digest: self.source_digest.clone().unwrap_or_default(),
            boot: self.boot.as_ref().map(boot::to_proto),
        }
    }

    pub(crate) fn named_at(&self) -> Option<SystemTime> {
        self.names
            .get(&self.name)
            .filter(|at| **at > 0)
            .map(|at| UNIX_EPOCH + Duration::from_micros(*at))
    }

    /// The names that users gave it, each with its time. Version 0.1.0 kept no times, so there a
    /// name counts if it is not that of the source.
    pub(crate) fn user_names(&self) -> impl Iterator<Item = (String, u64)> {
        let file_name = Request::try_new(self.spec.clone(), String::new(), true).map(|it| it.name);
        let is_untimed =
            !self.names.contains_key(&self.name) && file_name.is_ok_and(|it| it != self.name);
        let untimed = is_untimed.then(|| (self.name.clone(), self.prepared_at_unix_seconds));
        self.names.clone().into_iter().filter(|(_, at)| *at > 0).chain(untimed)
    }

    /// Its rank among the images of this name. A user's choice comes before a file name that a
    /// deployment has brought along.
    pub(super) fn rank(&self, name: &str) -> Option<(u64, u64)> {
        match self.names.get(name) {
            Some(at) => (*at > 0).then_some((*at, 0)),
            None => (self.name == name).then_some((0, self.prepared_at_unix_seconds)),
        }
    }
}
