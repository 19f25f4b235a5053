//! The file `checkpoint`: all that the index holds which cannot be derived from the events. With it, a lost or damaged index
//! is rebuilt.

use std::fs;
use std::path::Path;

use bessemer_domain::{Revision, Tip};
use serde::{Deserialize, Serialize};

use super::history::History;
use super::snapshot::{self, SnapshotRecord};
use super::tree::{self, Opened, Tree};
use crate::{StoreError, checked_file};

const FILE: &str = "checkpoint";

/// The newest snapshot, and where history begins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) snapshot: Option<SnapshotRecord>,
    /// The newest event that is no longer kept.
    pub(super) dropped: Tip,
}

/// The content has a field of its own: serde cannot read the numeric keys of a membership from beside a tag.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "format", content = "checkpoint")]
enum Stored {
    #[serde(rename = "1")]
    V1(Checkpoint),
}

impl Checkpoint {
    /// The checkpoint as the index has it.
    pub(super) fn of(tree: &Tree) -> Result<Self, StoreError> {
        Ok(Self {
            snapshot: snapshot::newest(tree)?.map(|file| file.record),
            dropped: tree.dropped()?,
        })
    }

    /// Writes the file durably. It is written before the index is changed, and so is behind the index only after a version
    /// without it has run.
    pub(super) fn write(self, tree: &Tree) -> Result<(), StoreError> {
        checked_file::encode(&Stored::V1(self))
            .and_then(|bytes| checked_file::replace(&tree.dir().join(FILE), &bytes))
            .map_err(|error| tree.io("cannot write the checkpoint", &error))
    }

    /// The events up to this one were synced.
    fn synced(&self) -> Revision {
        self.snapshot.as_ref().map_or(Revision(0), |record| record.tip.revision)
    }

    fn is_ahead_of(&self, other: &Self, dir: &Path) -> bool {
        // A snapshot can be replaced by another one of the same entry.
        let has_file =
            |it: &Self| it.snapshot.as_ref().is_some_and(|record| dir.join(&record.file).exists());
        let entry = |it: &Self| it.snapshot.as_ref().map(|record| record.meta.last_log_id);
        (entry(self), has_file(self)) > (entry(other), has_file(other))
            || self.dropped.revision > other.dropped.revision
    }
}

/// Opens the events in `dir`, and rebuilds their index if it is damaged or behind the checkpoint.
pub(super) fn open_history(
    dir: &Path,
    cache_bytes: u64,
    file_bytes: u64,
) -> Result<History, StoreError> {
    let stored = checked_file::read(&dir.join(FILE))
        .map_err(|error| tree::io(dir, "cannot read the checkpoint", &error))?;
    let mut stored = stored.map(|Stored::V1(checkpoint)| checkpoint);
    let reason = match Tree::open_checked(dir, cache_bytes)? {
        Opened::Damaged(reason) => reason,
        Opened::Whole(tree) => {
            let indexed = Checkpoint::of(&tree)?;
            if stored.as_ref().is_some_and(|stored| stored.is_ahead_of(&indexed, dir)) {
                "it is behind the checkpoint".to_owned()
            } else {
                let history = History::open(dir, tree, indexed.synced(), file_bytes)?;
                if stored.clone().unwrap_or_default() != indexed {
                    indexed.clone().write(history.tree())?;
                }
                // After a conversion, other events would have the revisions of the lost ones.
                if history.tree().indexed()? <= history.tip()?.revision {
                    return Ok(history);
                }
                stored = Some(indexed);
                "it is ahead of the events".to_owned()
            }
        }
    };
    let Some(checkpoint) = stored.or(snapshot::none_exists(dir)?.then(Checkpoint::default)) else {
        let reason = format!("{reason}, and there is no `{FILE}` to rebuild it from");
        return Err(StoreError::Corrupt {
            path: dir.to_owned(),
            record: tree::DIR.to_owned(),
            reason,
        });
    };
    tracing::warn!(path = %dir.display(), reason, "rebuilding the index of events");
    rebuild(dir, cache_bytes, file_bytes, &checkpoint)
}

fn rebuild(
    dir: &Path,
    cache_bytes: u64,
    file_bytes: u64,
    checkpoint: &Checkpoint,
) -> Result<History, StoreError> {
    fs::remove_dir_all(dir.join(tree::DIR))
        .map_err(|error| tree::io(dir, "cannot remove the index", &error))?;
    let tree = Tree::open(dir, cache_bytes)?;
    tree.set_dropped(checkpoint.dropped)?;
    let history = History::open(dir, tree, checkpoint.synced(), file_bytes)?;
    // Last: an index that a crash leaves without it is behind the checkpoint, and is rebuilt again.
    if let Some(record) = &checkpoint.snapshot {
        snapshot::index(history.tree(), record)?;
    }
    Ok(history)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::State;

    use super::*;
    use crate::raft::SnapshotMeta;
    use crate::store::fixture::open;

    #[test]
    fn index_that_names_a_replaced_snapshot_is_rebuilt() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let write = || store.write_snapshot(&State::default(), SnapshotMeta::default()).unwrap();
        let (first, second) = (write(), write());
        snapshot::index(store.tree(), &first.record).unwrap();
        drop(store);
        assert_eq!(open(dir.path()).snapshot().unwrap().unwrap().record, second.record);
    }
}
