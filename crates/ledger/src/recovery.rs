//! Cross-checks a member's log, vote, snapshot and events when it starts. A member that lost acknowledged data must not vote:
//! with another that never had the data, it would form a quorum that overwrites it.

use std::io;

use bessemer_domain::Revision;
use futures::stream;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, RaftLogReader};

use crate::OpenError;
use crate::error::REMEDY;
use crate::log::LogStore;
use crate::machine::StateMachine;
use crate::raft::LogId;
use crate::store::Store;
use crate::view::View;

/// Applies the entries that the log knows to be committed, and refuses data that shows that the log was once longer.
pub(crate) async fn recover(
    mut log: LogStore,
    machine: &mut StateMachine,
    store: &Store,
    view: &View,
) -> Result<(), OpenError> {
    let path = log.dir().to_owned();
    let failed = |source| OpenError::Log { path: path.clone(), source };
    let stored = store.tip().revision;
    check_snapshot(&mut log, machine, store).await.map_err(failed)?;
    apply_committed(&mut log, machine)
        .await
        .map_err(|error| OpenError::Raft { reason: error.to_string() })?;
    // With other members, events can be ahead of an undamaged log: they are sent before a snapshot, and an entry that a quorum
    // has is applied before it is synced here. The end mark tells these cases from a loss.
    let (applied, membership) = machine.applied_state().await.map_err(failed)?;
    // Old commands cannot be decided here. Their events count, even if the log has lost them.
    if view.reached().unconverted.is_some()
        || stored <= view.look(|state| state.tip().revision)
        || (log.has_mark() && membership.nodes().count() > 1)
    {
        return Ok(());
    }
    let reached = revision_at_end(&mut log, applied, view).await.map_err(failed)?;
    if stored <= reached {
        return Ok(());
    }
    let reason = format!(
        "it ends at event {reached}, but events/ goes on to {stored}: acknowledged writes are lost"
    );
    Err(failed(damaged(&reason)))
}

/// The log must begin where the snapshot ends, or before. A snapshot that Raft made or received implies a vote.
async fn check_snapshot(
    log: &mut LogStore,
    machine: &mut StateMachine,
    store: &Store,
) -> io::Result<()> {
    let snapshot = machine.applied_state().await?.0;
    if let Some(purged) =
        log.get_log_state().await?.last_purged_log_id.filter(|purged| Some(*purged) > snapshot)
    {
        let dir = store.dir().display();
        let reason = format!(
            "it begins after entry {}, and neither {dir}/checkpoint nor {dir}/index records a snapshot up to there",
            purged.index
        );
        return Err(damaged(&reason));
    }
    // The snapshot of a restored backup has term 0, and no log yet.
    if snapshot.is_some_and(|id| id.leader_id.term > 0) && log.read_vote().await?.is_none() {
        return Err(damaged(
            "it has no vote, though there is a snapshot: its files are missing or empty",
        ));
    }
    Ok(())
}

async fn apply_committed(log: &mut LogStore, machine: &mut StateMachine) -> io::Result<()> {
    let committed = log.read_committed().await?;
    apply_through(log, machine, committed).await
}

pub(crate) async fn apply_through(
    log: &mut LogStore,
    machine: &mut StateMachine,
    last: Option<LogId>,
) -> io::Result<()> {
    let end = next_index(last);
    loop {
        let start = next_index(machine.applied_state().await?.0);
        let entries = log.limited_get_log_entries(start, end).await?;
        if entries.first().is_none_or(|first| first.log_id.index != start) {
            return Ok(());
        }
        machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await?;
    }
}

/// The revision that the rest of the log would lead to, were all of it committed.
async fn revision_at_end(
    log: &mut LogStore,
    applied: Option<LogId>,
    view: &View,
) -> io::Result<Revision> {
    let mut state = view.state();
    for entry in log.try_get_log_entries(next_index(applied)..).await? {
        let EntryPayload::Normal(batch) = entry.payload else { continue };
        for command in batch.commands().map_err(io::Error::other)? {
            drop(state.apply(command.map_err(io::Error::other)?.as_ref()));
        }
    }
    Ok(state.tip().revision)
}

fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{reason}; {REMEDY}"))
}
