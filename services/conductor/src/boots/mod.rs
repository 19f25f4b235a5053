//! Observes the boots that this conductor waits for: the files that it serves for them, and the
//! contacts that their machines have with the cluster.

mod contacts;
mod downloads;
mod evidence;
mod installers;

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_runtime::contacts::Contact;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::contacts::RemoteBoot;

pub(crate) use self::downloads::{Served, observe_downloads};
pub(crate) use self::evidence::{Evidence, Route, is_self_test};
pub(crate) use self::installers::Heard;
use crate::cluster::Members;

/// Firmware may restart twice to apply settings. Beyond that, a repeated sign is a boot loop, or a
/// BMC that checks its connection.
const REPEATS_MAX: u8 = 3;

/// Bounds the memory of one boot. A BMC reads an ISO in at most some ten thousand ranges.
const SIGNS_MAX: usize = 200_000;

/// The record of a boot whose step was cancelled is dropped after this time without progress.
const ABANDONED_AFTER: Duration = Duration::from_hours(7 * 24);

#[derive(Debug)]
pub(crate) struct Boot {
    pub(crate) evidence: Evidence,
    pub(crate) started_at: Instant,
    pub(crate) progress_at: Instant,
    /// Whether a step of this conductor waits for it.
    pub(crate) is_awaited: bool,
    /// The latest stage that the BMC has shown.
    pub(crate) stage: Option<String>,
    /// The number of times that each sign was seen, by its hash.
    signs: HashMap<u64, u8>,
    /// The furthest byte that another conductor has served.
    remote_end_max: u64,
}

impl Boot {
    fn new(evidence: Evidence) -> Self {
        let now = Instant::now();
        Self {
            evidence,
            started_at: now,
            progress_at: now,
            is_awaited: false,
            stage: None,
            signs: HashMap::new(),
            remote_end_max: 0,
        }
    }

    /// See [`Evidence::add_contacts`]. The files of other conductors count as progress.
    pub(crate) fn add_contacts(&mut self, contacts: Vec<Contact>, is_shared: bool) {
        let had_script = self.evidence.script.is_some();
        let before = self.evidence.remote_download.clone();
        self.evidence.add_contacts(contacts, is_shared);
        if !had_script && self.evidence.script.is_some() {
            self.note_sign("script of another conductor");
        }
        let download = self.evidence.remote_download.clone();
        let Some(download) = download.filter(|it| Some(it) != before.as_ref()) else { return };
        if download.end > self.remote_end_max {
            self.remote_end_max = download.end;
            self.progress_at = Instant::now();
        } else {
            // By tenths, because the samples of a boot loop never repeat exactly.
            self.note_sign((download.name, download.end / download.size.div_ceil(10).max(1)));
        }
    }

    /// Notes a stage, or a piece of a file. It counts as progress unless it has often been seen.
    pub(crate) fn note_sign(&mut self, sign: impl Hash) {
        if self.signs.len() >= SIGNS_MAX {
            return;
        }
        let hash = self.signs.hasher().hash_one(sign);
        let count = self.signs.entry(hash).or_default();
        *count = count.saturating_add(1);
        if *count <= REPEATS_MAX {
            self.progress_at = Instant::now();
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Boots {
    by_node: Arc<Mutex<HashMap<NodeId, Boot>>>,
    remote: Arc<Mutex<HashMap<NodeId, RemoteBoot>>>,
    installers: Arc<Mutex<HashMap<NodeId, Heard>>>,
    members: Option<Arc<Members>>,
    /// The URL at which agents reach this conductor.
    pub(crate) conductor_address: String,
}

impl Boots {
    pub(crate) fn new(members: Arc<Members>, conductor_address: String) -> Self {
        Self { members: Some(members), conductor_address, ..Self::default() }
    }

    /// Starts the record of a boot, before the BMC is given anything to fetch.
    pub(crate) fn begin(&self, node: NodeId, evidence: Evidence) {
        let mut by_node = self.lock();
        by_node.retain(|_, boot| boot.progress_at.elapsed() < ABANDONED_AFTER);
        by_node.insert(node, Boot::new(evidence));
    }

    /// Reads or changes the record. One is made if another conductor has started the boot.
    pub(crate) fn with<T>(&self, node: NodeId, change: impl FnOnce(&mut Boot) -> T) -> T {
        let inherited = || {
            let mut boot = Boot::new(Evidence::default());
            boot.evidence.is_inherited = true;
            boot
        };
        change(self.lock().entry(node).or_insert_with(inherited))
    }

    pub(crate) fn end(&self, node: NodeId) {
        self.lock().remove(&node);
    }

    fn remote(&self) -> MutexGuard<'_, HashMap<NodeId, RemoteBoot>> {
        self.remote.lock()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Boot>> {
        self.by_node.lock()
    }
}
