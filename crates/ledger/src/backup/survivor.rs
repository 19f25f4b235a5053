//! Turns the data directory of a cluster's last member into that of a one-member cluster.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bessemer_domain::site::{HostState, SiteCommand};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use tokio_util::task::TaskTracker;

use super::restore::{fill, move_up};
use super::{RestoreError, Restored, SoleMember};
use crate::conversion::local;
use crate::conversion::staged::{self, Unapplied};
use crate::data_dir::RESTORING;
use crate::ledger::open::open_storage;
use crate::log::LogStore;
use crate::machine::StateMachine;
use crate::store::{Store, interrupted};
use crate::view::View;
use crate::{Config, MemberAddress, MemberId, OpenError, StoreError, recovery, standing};

/// Holds the new data until it is complete. Unlike [`RESTORING`], it leaves the old data usable, so
/// an interrupted recovery can be repeated.
const RECOVERING: &str = ".recovering";

/// The data of a stopped member. The member cannot start while this exists.
pub struct Survivor {
    dir: PathBuf,
    id: MemberId,
    members: Vec<(MemberId, MemberAddress)>,
    log: LogStore,
    store: Arc<Store>,
    machine: StateMachine,
    view: View,
    in_use: TaskTracker,
}

impl std::fmt::Debug for Survivor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Survivor").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Survivor {
    /// Opens a data directory.
    ///
    /// # Errors
    /// If it is in use, empty or damaged.
    pub async fn open(dir: &Path) -> Result<Self, OpenError> {
        let failed = |source| OpenError::DataDir { path: dir.to_owned(), source };
        let id = standing::owner_of(dir).map_err(failed)?;
        let in_use = TaskTracker::new();
        let (store, log) =
            open_storage(&Config::new(id, dir, BTreeMap::new()), in_use.token()).await?;
        let (mut machine, views) = StateMachine::open(Arc::clone(&store), in_use.token())?;
        recovery::recover(log.clone(), &mut machine, &store, &views.view).await?;
        let (_, membership) = machine.applied_state().await.map_err(failed)?;
        let members = membership.nodes().map(|(id, member)| (*id, member.clone())).collect();
        Ok(Self { dir: dir.to_owned(), id, members, log, store, machine, view: views.view, in_use })
    }

    /// The other members that it knew.
    pub fn others(&self) -> impl Iterator<Item = &(MemberId, MemberAddress)> {
        self.members.iter().filter(|(id, _)| *id != self.id)
    }

    /// Gives the member another address in the recovered cluster.
    pub fn move_to(&mut self, address: String) {
        if let Some((_, own)) = self.members.iter_mut().find(|(id, _)| *id == self.id) {
            own.address = address;
        }
    }

    /// Writes its data to the new file `backup`, and restores that in its place with `changes`.
    /// Entries that are not known to be committed are kept: they may have been acknowledged.
    ///
    /// # Errors
    /// If a file cannot be written. The old data is removed only when the new is complete.
    pub async fn recover(
        mut self,
        backup: &Path,
        actor: &str,
        changes: Vec<SiteCommand>,
    ) -> Result<Restored, RestoreError> {
        let host_state = self.view.look(|state| Some(state.site().hosts.get(&self.id.0)?.state));
        // Its data ends before the site's does.
        let has_left = host_state >= Some(HostState::Leaving);
        let own = self.members.iter().find(|(id, _)| *id == self.id && !has_left).cloned();
        let removed = || OpenError::Config {
            reason: format!("API service {} was removed or retired", self.id),
        };
        let (id, MemberAddress { address }) = own.ok_or_else(removed)?;
        let unapplied = self.export(backup).await?;
        let dir = self.dir.clone();
        let failed = |source| RestoreError::Io { path: dir.clone(), source };
        let building = dir.join(RECOVERING);
        if building.exists() {
            fs::remove_dir_all(&building).map_err(failed)?;
        }
        fs::create_dir(&building).map_err(failed)?;
        let restored =
            fill(backup, &building, SoleMember { id, address: &address }, actor, changes);
        if restored.is_err() {
            fs::remove_dir_all(&building).and_then(|()| fs::remove_file(backup)).map_err(failed)?;
        }
        self.close().await.map_err(failed)?;
        let restored = restored?;
        staged::keep_unapplied(&building, &unapplied).map_err(failed)?;
        let built = dir.join(RESTORING);
        fs::rename(&building, &built)
            .and_then(|()| File::open(&dir)?.sync_all())
            .map_err(failed)?;
        remove_old_data(&dir, &built).and_then(|()| move_up(&built, &dir)).map_err(failed)?;
        Ok(restored)
    }

    /// Closes the directory, and gives any new file to its owner.
    ///
    /// # Errors
    /// If the owner of a file cannot be changed.
    pub async fn close(self) -> io::Result<()> {
        let dir = self.dir.clone();
        let in_use = self.in_use.clone();
        drop(self);
        in_use.close();
        in_use.wait().await;
        crate::data_dir::give_to_owner(&dir, &fs::metadata(&dir)?)
    }

    /// Returns the commands that a conversion could not apply.
    async fn export(&mut self, path: &Path) -> Result<Vec<Unapplied>, RestoreError> {
        let failed = |source| RestoreError::Io { path: path.to_owned(), source };
        let last = self.log.get_log_state().await.map_err(failed)?.last_log_id;
        recovery::apply_through(&mut self.log, &mut self.machine, last).await.map_err(failed)?;
        let (state, unstored, unapplied) = if self.view.reached().unconverted.is_some() {
            // The lost members may have answered any command of the tail, so it is decided.
            let converted =
                local::fold(&self.store, &self.log, last)?.convert(&self.store, self.id)?;
            (converted.state, converted.events, converted.unapplied)
        } else {
            (self.view.state(), Vec::new(), Vec::new())
        };
        let slices =
            super::write(Arc::clone(&self.store), state, unstored, self.id, self.members.clone());
        let slices =
            slices.ok_or_else(|| failed(io::Error::other("the API service has no history")))?;
        let file =
            File::options().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
        // A truncated file would look like a backup, and keep a full disk full.
        save(slices, file).await.inspect_err(|_| drop(fs::remove_file(path))).map_err(failed)?;
        Ok(unapplied)
    }
}

async fn save(
    mut slices: BoxStream<'_, Result<Bytes, StoreError>>,
    mut file: File,
) -> io::Result<()> {
    while let Some(slice) = slices.try_next().await.map_err(io::Error::other)? {
        file.write_all(&slice)?;
    }
    file.sync_all()
}

/// Removes the log, and all that `building` replaces. Files of the operator stay.
fn remove_old_data(dir: &Path, building: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if ["log", "log-end", crate::catch_up::FILE, interrupted::FILE, staged::DIR]
            .iter()
            .all(|it| name != *it)
            && !building.join(&name).exists()
        {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
