//! The Raft state machine, which deterministically turns commands into events and state.

use std::io;
use std::sync::Arc;

use bessemer_domain::migrate::Reader;
use bessemer_domain::migrate::log::founding_level;
use bessemer_domain::{Command, FeatureLevel, Outcome, State, Tip};
use bessemer_runtime::chain;
use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::watch;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::entry::{Applied, Batch, BatchError};
use crate::raft::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::store::{SnapshotFile, Store};
use crate::view::{View, ViewWriter};
use crate::{OpenError, StoreError, conversion};

/// The number of commands that are decoded and then applied under one lock. It bounds the wait of
/// readers, and keeps the commands in the CPU cache.
const COMMANDS_AT_ONCE: usize = 16;

/// Yield after the entry that reaches this many commands, so that Raft stays responsive while a
/// member catches up.
const COMMANDS_IN_TURN: usize = 256;

/// The replicated state machine of one member.
#[derive(Debug)]
pub(crate) struct StateMachine {
    store: Arc<Store>,
    published: ViewWriter,
    /// The level of the data, until it is converted. Commands are skipped meanwhile.
    old_level: Option<FeatureLevel>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    tip: watch::Sender<Tip>,
    in_use: TaskTrackerToken,
}

/// Read handles of the state machine.
#[derive(Debug, Clone)]
pub(crate) struct Views {
    pub(crate) view: View,
    pub(crate) tip: watch::Receiver<Tip>,
}

impl StateMachine {
    /// Loads the latest snapshot; log replay supplies the rest. `in_use` is dropped after the last
    /// write.
    pub(crate) fn open(
        store: Arc<Store>,
        in_use: TaskTrackerToken,
    ) -> Result<(Self, Views), OpenError> {
        let (published, view) = ViewWriter::new();
        let (tip, tips) = watch::channel(Tip::default());
        let mut machine = Self {
            store,
            published,
            old_level: None,
            last_applied: None,
            membership: StoredMembership::default(),
            tip,
            in_use,
        };
        let snapshot = machine.store.snapshot()?;
        let reader = machine.store.read_snapshot(snapshot.as_ref())?;
        machine.adopt(reader, &snapshot.map(|it| it.record.meta).unwrap_or_default())?;
        Ok((machine, Views { view, tip: tips }))
    }

    fn adopt(&mut self, reader: Reader, meta: &SnapshotMeta) -> Result<(), OpenError> {
        self.old_level = old_level(conversion::level_of(&self.store, &reader)?)?;
        *self.published.change() = match self.old_level {
            None => reader.into_state(),
            Some(_) => conversion::site_of(&self.store, reader)?,
        };
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish();
        Ok(())
    }

    fn publish(&self) {
        self.published.publish(self.last_applied, self.old_level);
        if self.old_level.is_none() {
            let tip = self.published.state().tip();
            self.tip.send_if_modified(|published| std::mem::replace(published, tip) != tip);
        }
    }

    /// Installs the result of the first conversion that counts.
    async fn convert(&mut self, batch: &Batch, log_id: LogId) -> io::Result<()> {
        let Some(conversion) = conversion::counting(batch, log_id) else { return Ok(()) };
        let store = Arc::clone(&self.store);
        let state = blocking(move || conversion::install(&store, &conversion)).await?;
        tracing::info!(level = %FeatureLevel::CURRENT, revision = %state.tip().revision, "the data is converted");
        *self.published.change() = state;
        self.old_level = None;
        Ok(())
    }

    /// A member without a snapshot and events learns the level of its log from the first command.
    fn note_founding(&mut self, batch: &Batch) -> io::Result<()> {
        if self.old_level.is_none() && self.published.state().cluster_id().is_none() {
            let texts = batch.texts().map_err(io::Error::other)?;
            if let Some(level) = texts.iter().find_map(|json| founding_level(json)) {
                self.old_level = old_level(level).map_err(io::Error::other)?;
            }
        }
        Ok(())
    }

    /// Applies the commands of an entry, and reports each outcome.
    fn apply_batch(
        &self,
        batch: &Batch,
        log_id: LogId,
        mut on_outcome: impl FnMut(Outcome),
    ) -> io::Result<()> {
        self.store.wait_for_room().map_err(io::Error::other)?;
        let unreadable = |error: BatchError| {
            let reason = format!("log entry {log_id}: {}", chain(&error));
            io::Error::new(io::ErrorKind::InvalidData, reason)
        };
        let mut commands = batch.commands().map_err(unreadable)?.peekable();
        while commands.peek().is_some() {
            let some = commands.by_ref().take(COMMANDS_AT_ONCE);
            let some = some.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
            self.settle(some, &mut on_outcome)?;
        }
        Ok(())
    }

    /// Applies commands. The new state and its events become visible atomically.
    fn settle(
        &self,
        commands: Vec<Arc<Command>>,
        mut on_outcome: impl FnMut(Outcome),
    ) -> io::Result<()> {
        let mut state = self.published.change();
        let events = commands.into_iter().flat_map(|command| {
            let (outcome, events) = state.apply(&command);
            on_outcome(outcome);
            events
        });
        self.store.add(events).map_err(io::Error::other)
    }
}

/// The level, if it is lower than this version's. Fails if it is higher.
pub(crate) fn old_level(level: FeatureLevel) -> Result<Option<FeatureLevel>, OpenError> {
    let supported = FeatureLevel::CURRENT;
    if level > supported {
        return Err(OpenError::TooOld { level, supported });
    }
    Ok((level < supported).then_some(level))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut applied_in_turn = 0;
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let mut outcomes = Vec::new();
            if let EntryPayload::Normal(batch) = &entry.payload {
                self.note_founding(batch)?;
            }
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(batch) if self.old_level.is_some() => {
                    self.convert(&batch, entry.log_id).await?
                }
                EntryPayload::Normal(batch) => {
                    let is_awaited = responder.is_some();
                    self.apply_batch(&batch, entry.log_id, |outcome| {
                        applied_in_turn += 1;
                        outcomes.extend(is_awaited.then_some(outcome));
                    })?;
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
            }
            self.last_applied = Some(entry.log_id);
            self.publish();
            if let Some(responder) = responder {
                responder.send(Applied { outcomes, revision: self.tip.borrow().revision });
            }
            if applied_in_turn >= COMMANDS_IN_TURN {
                applied_in_turn = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if self.old_level.is_some() && !force {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            store: Arc::clone(&self.store),
            state: self.old_level.is_none().then(|| Arc::new(self.published.state().clone())),
            meta: SnapshotMeta {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
            },
            _in_use: self.in_use.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let store = Arc::clone(&self.store);
        let meta = meta.clone();
        let (reader, meta) = blocking(move || {
            let reader = store.read_snapshot(Some(&snapshot))?;
            store.install_snapshot(&snapshot, &meta)?;
            Ok((reader, meta))
        })
        .await?;
        self.adopt(reader, &meta).map_err(io::Error::other)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>>> {
        let snapshot = self.store.snapshot().map_err(io::Error::other)?;
        Ok(snapshot
            .map(|snapshot| openraft::Snapshot { meta: snapshot.record.meta.clone(), snapshot }))
    }
}

/// Writes the state as of the builder's creation, without blocking the state machine.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder {
    store: Arc<Store>,
    /// `None` until the data is converted.
    state: Option<Arc<State>>,
    meta: SnapshotMeta,
    _in_use: TaskTrackerToken,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(
        &mut self,
    ) -> io::Result<openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>> {
        let state =
            self.state.clone().ok_or_else(|| io::Error::other("the data is not converted yet"))?;
        let store = Arc::clone(&self.store);
        let meta = self.meta.clone();
        let snapshot = blocking(move || store.write_snapshot(&state, meta)).await?;
        Ok(openraft::Snapshot { meta: snapshot.record.meta.clone(), snapshot })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> io::Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(io::Error::other)?.map_err(io::Error::other)
}
