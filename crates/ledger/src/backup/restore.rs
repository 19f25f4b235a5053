//! Restores a backup as the data directory of a one-member cluster, which others can then join.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bessemer_domain::model::ids::{CommandId, RestorationId};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::{Command, CommandBody, Revision, State, Timestamp};
use openraft::Membership;
use uuid::Uuid;

use super::Header;
use super::read::{DamagedBackup, file, read, unverified_header};
use crate::change::check_address;
use crate::data_dir::{self, RESTORING};
use crate::machine::old_level;
use crate::raft::{LogId, SnapshotMeta, StoredMembership};
use crate::standing::{MemberIdentity, history_of};
use crate::store::{FILE_BYTES, Store};
use crate::{ChangeError, MemberAddress, MemberId, OpenError, StoreError};

/// The snapshot's id in the new log. It cannot collide with a real entry: terms start at 1, and the
/// bootstrap entry has index 0.
const LOG_TERM: u64 = 0;
const LOG_INDEX: u64 = 1;

/// Memory for the event store while it is filled.
const CACHE_BYTES: u64 = 64 << 20;

/// The result of a restore.
#[derive(Debug, Clone)]
pub struct Restored {
    pub backup: Header,
    /// Distinguishes histories that have diverged since the backup.
    pub restoration: RestorationId,
    /// The latest revision after the restore.
    pub revision: Revision,
    pub state: State,
}

/// A restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Damaged(#[from] DamagedBackup),
    #[error("{} is not empty ({found} is in it); give a new directory", path.display())]
    NotEmpty { path: PathBuf, found: String },
    #[error(transparent)]
    Address(#[from] ChangeError),
    #[error("cannot write {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot fill the event store")]
    Store(#[from] StoreError),
    /// The data cannot be opened or converted.
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// The only member of a restored cluster.
#[derive(Debug, Clone, Copy)]
pub struct SoleMember<'a> {
    pub id: MemberId,
    /// `host:port`, as members that join will reach it.
    pub address: &'a str,
}

/// Restores a backup into `dir`, for a one-member cluster. No member can start there until the
/// restore is complete. Blocking. `actor` is recorded in the event history. The data of an earlier
/// release is converted, and `changes` are then applied to the site.
///
/// # Errors
/// If the backup is damaged, the directory is not empty, or a write fails.
pub fn restore(
    backup: &Path,
    dir: &Path,
    member: SoleMember<'_>,
    actor: &str,
    changes: Vec<SiteCommand>,
) -> Result<Restored, RestoreError> {
    check_address(member.address)?;
    expect_empty(dir)?;
    let is_new = !dir.exists();
    let building = dir.join(RESTORING);
    let io_at = |path: &Path| {
        let path = path.to_owned();
        move |source| RestoreError::Io { path, source }
    };
    if building.exists() {
        // An earlier restore was interrupted.
        fs::remove_dir_all(&building).map_err(io_at(&building))?;
    }
    data_dir::create(dir).and_then(|()| fs::create_dir(&building)).map_err(io_at(&building))?;
    let restored = fill(backup, &building, member, actor, changes);
    if restored.is_err() {
        fs::remove_dir_all(&building).map_err(io_at(&building))?;
        if is_new {
            fs::remove_dir(dir).map_err(io_at(dir))?;
        }
    }
    let restored = restored?;
    move_up(&building, dir).map_err(io_at(dir))?;
    Ok(restored)
}

/// Moves the contents of `building` into its parent `dir`. `building` is removed only after the
/// moves are durable.
pub(super) fn move_up(building: &Path, dir: &Path) -> io::Result<()> {
    data_dir::give_to_owner(building, &fs::metadata(dir)?)?;
    let names = fs::read_dir(building)?.map(|entry| entry.map(|entry| entry.file_name()));
    for name in names.collect::<io::Result<Vec<_>>>()? {
        fs::rename(building.join(&name), dir.join(&name))?;
    }
    File::open(dir)?.sync_all()?;
    fs::remove_dir(building)?;
    File::open(dir)?.sync_all()
}

fn expect_empty(dir: &Path) -> Result<(), RestoreError> {
    let io = |source| RestoreError::Io { path: dir.to_owned(), source };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io(error)),
    };
    for entry in entries {
        let name = entry.map_err(io)?.file_name();
        // A mount point has `lost+found`, and an interrupted restore leaves `RESTORING`.
        if name != "lost+found" && name != RESTORING {
            let found = name.to_string_lossy().into_owned();
            return Err(RestoreError::NotEmpty { path: dir.to_owned(), found });
        }
    }
    Ok(())
}

/// Verifies the backup while it fills `dir`, which the caller must discard after an error.
pub(super) fn fill(
    backup: &Path,
    dir: &Path,
    member: SoleMember<'_>,
    actor: &str,
    changes: Vec<SiteCommand>,
) -> Result<Restored, RestoreError> {
    let dropped = unverified_header(backup)?.after.unwrap_or_default();
    let store = Store::open(dir, CACHE_BYTES, FILE_BYTES)?;
    store.skip_to(dropped)?;
    let (header, reader) = read(backup, file(backup)?, |events| {
        store.wait_for_room()?;
        store.add(events).map_err(RestoreError::from)
    })?;
    let restoration = RestorationId::new(Uuid::new_v4());
    old_level(reader.level())?;
    let from_revision = reader.tip().revision;
    let (mut state, raised) = reader.convert(CommandId::new(Uuid::new_v4()), now(), actor);
    store.add(raised.into_iter().chain([state.restore(
        restoration,
        from_revision,
        now(),
        actor,
    )]))?;
    if !changes.is_empty() {
        let body = CommandBody::ChangeSite { changes };
        let command = Command::new(CommandId::new(Uuid::new_v4()), actor, now(), body);
        let (outcome, events) = state.apply(&command);
        outcome.map_err(|rejection| OpenError::Config { reason: rejection.to_string() })?;
        store.add(events)?;
    }
    let log_id = LogId::new(LOG_TERM.into(), LOG_INDEX);
    let address = MemberAddress { address: member.address.to_owned() };
    let membership = Membership::from(BTreeMap::from([(member.id, address)]));
    let last_membership = StoredMembership::new(Some(log_id), membership);
    // Its sync covers the events as well.
    store.write_snapshot(&state, SnapshotMeta { last_log_id: Some(log_id), last_membership })?;
    drop(store);
    let identity = MemberIdentity::open(dir, member.id)?;
    let history = history_of(&state).unwrap_or_default();
    identity
        .store_history(&history)
        .map_err(|source| RestoreError::Io { path: dir.to_owned(), source })?;
    Ok(Restored { backup: header, restoration, revision: state.tip().revision, state })
}

fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
