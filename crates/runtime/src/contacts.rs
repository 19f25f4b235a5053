//! This process's recent contacts with booting machines, by which a conductor explains a boot that
//! never ends. Most of them cannot be tied to a node where they happen.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// Anyone can cause a contact, so their number and size are bounded.
const CONTACTS_MAX: usize = 1000;
const TEXT_CHARS_MAX: usize = 300;

static RECENT: Mutex<VecDeque<(Instant, Contact)>> = Mutex::new(VecDeque::new());

/// The kind of a failed TLS handshake.
pub const TLS: &str = "tls";
/// The kind of a refused lookup.
pub const LOOKUP: &str = "lookup";
/// The kind of a boot script that a conductor has served for another's node.
pub const SCRIPT: &str = "script";
/// The kind of a boot file that a conductor is serving for another's node.
pub const DOWNLOAD: &str = "download";

/// A contact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contact {
    /// [`TLS`], [`LOOKUP`], [`SCRIPT`] or [`DOWNLOAD`].
    pub kind: String,
    /// The peer, if it is known.
    pub address: Option<IpAddr>,
    /// The node's id. Empty if it is not known.
    pub node: String,
    /// The error, if there is one, or a download's position.
    pub text: String,
    /// A download's file, the end of the piece that was served, and the file's size.
    pub download: Option<(String, u64, u64)>,
}

impl Contact {
    /// A contact, with a text that is cut and has no control characters.
    #[must_use]
    pub fn new(kind: &str, address: Option<IpAddr>, node: &str, text: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            address: address.map(|it| it.to_canonical()),
            node: node.to_owned(),
            text: bounded(text),
            download: None,
        }
    }

    /// Adds the position of a download.  An empty `file` means that there is none.
    #[must_use]
    pub fn with_download(mut self, file: &str, end: u64, size: u64) -> Self {
        self.download = (!file.is_empty()).then(|| (bounded(file), end, size));
        self
    }

    /// Records it. A repetition replaces the earlier one.
    pub fn record(self) {
        let mut recent = lock();
        let is_download = |it: &Self| it.kind == DOWNLOAD && it.node == self.node;
        recent.retain(|(_, other)| *other != self && !(is_download(&self) && is_download(other)));
        if recent.len() == CONTACTS_MAX {
            recent.pop_front();
        }
        recent.push_back((Instant::now(), self));
    }
}

/// The contacts within this time that are of this node or of no known one, latest first.
#[must_use]
pub fn recent(node: &str, within: Duration) -> Vec<Contact> {
    let recent = lock();
    let recent = recent.iter().rev().take_while(|(at, _)| at.elapsed() <= within).map(|it| &it.1);
    recent.filter(|it| it.node.is_empty() || it.node == node).cloned().collect()
}

fn bounded(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS_MAX).collect()
}

fn lock() -> MutexGuard<'static, VecDeque<(Instant, Contact)>> {
    RECENT.lock()
}
