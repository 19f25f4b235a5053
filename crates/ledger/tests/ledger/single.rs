//! A one-member cluster: acknowledged writes survive a restart unchanged.

use std::collections::BTreeSet;
use std::path::Path;

use bessemer_domain::node::FieldChange;
use bessemer_domain::{CommandBody, ErrorKind, EventHash, Revision, Subject};
use bessemer_ledger::{OpenError, ProposeError, StoreError};
use futures::{StreamExt, TryStreamExt};
use serde_json::Value;

use crate::fixture::{
    Cluster, command, create_node, describe_node, node_id, register_conductor, until, verify_chain,
};

#[tokio::test(flavor = "multi_thread")]
async fn restart_keeps_state_revisions_and_hashes() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    let ledger = cluster.ledger(1);
    ledger.propose(vec![register_conductor()]).await.unwrap();
    let proposed = ledger.propose((0..50).map(create_node).collect()).await.unwrap();
    assert!(proposed.outcomes.iter().all(Result::is_ok));
    let before = ledger.state();
    let events = ledger.events_after(Revision(0), 1000).unwrap();
    assert_eq!(before.tip().revision, proposed.revision);
    drop(ledger);

    cluster.crash(1).await;
    cluster.restart(1).await;
    let ledger = cluster.ledger(1);
    let after = ledger.linearizable_state().await.unwrap();
    assert_eq!(after.tip(), before.tip());
    assert_eq!(after.cluster_id(), before.cluster_id());
    assert_eq!(serde_json::to_value(&after).unwrap(), serde_json::to_value(&before).unwrap());
    assert_eq!(ledger.events_after(Revision(0), 1000).unwrap(), events);
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_from_snapshot_keeps_history() {
    let mut cluster = Cluster::start(1, |config| {
        config.snapshot_every_entries = 20;
        config.keep_entries = 0;
    })
    .await;
    let ledger = cluster.ledger(1);
    ledger.propose(vec![register_conductor()]).await.unwrap();
    for n in 0..100 {
        ledger.propose(vec![create_node(n)]).await.unwrap();
    }
    let snapshot = until("a snapshot", || async {
        ledger.status().snapshot_index.filter(|index| *index >= 60).ok_or("none")
    })
    .await;
    let before = ledger.state();
    drop(ledger);

    cluster.crash(1).await;
    cluster.restart(1).await;
    let ledger = cluster.ledger(1);
    until("the snapshot again", || async {
        ledger.status().snapshot_index.filter(|index| *index >= snapshot).ok_or("none")
    })
    .await;
    let after = ledger.linearizable_state().await.unwrap();
    assert_eq!(serde_json::to_value(&after).unwrap(), serde_json::to_value(&before).unwrap());
    assert_eq!(verify_chain(&ledger), after.tip());
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_restart_returns_first_outcome() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    let (conductor, create) = (register_conductor(), create_node(1));
    let first = cluster.any().propose(vec![conductor, create.clone()]).await.unwrap();
    cluster.any().propose(vec![describe_node(1, "moved on")]).await.unwrap();
    cluster.crash(1).await;
    cluster.restart(1).await;
    let again = cluster.any().propose(vec![create]).await.unwrap();
    assert_eq!(again.outcomes[0], first.outcomes[1]);
    assert_eq!(
        cluster.any().subject_events_after(&Subject::Node(node_id(1)), 0, 10).unwrap().len(),
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_command_changes_nothing() {
    let cluster = Cluster::start(1, |_| ()).await;
    let ledger = cluster.any();
    ledger.propose(vec![register_conductor()]).await.unwrap();
    let before = ledger.state().tip();
    let proposed = ledger.propose(vec![describe_node(7, "not there")]).await.unwrap();
    assert!(
        matches!(&proposed.outcomes[..], [Err(it)] if matches!(it.kind(), ErrorKind::NotFound { .. }))
    );
    assert_eq!(ledger.state().tip(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_proposals_each_get_their_own_outcomes() {
    let cluster = Cluster::start(1, |_| ()).await;
    let ledger = cluster.any();
    ledger.propose(vec![register_conductor()]).await.unwrap();
    let proposals = (0..500).map(|n| {
        let ledger = ledger.clone();
        async move {
            let proposed = ledger.propose(vec![create_node(n)]).await.unwrap();
            let accepted = proposed.outcomes[0].clone().unwrap();
            assert_eq!(accepted.subject.unwrap().to_string(), format!("node/{}", node_id(n)));
            accepted.revision
        }
    });
    let revisions: BTreeSet<_> = futures::future::join_all(proposals).await.into_iter().collect();
    assert_eq!(revisions.len(), 500);
    assert_eq!(ledger.state().node_count(), 500);
    assert!(ledger.status().last_log_index.unwrap() < 500, "nothing shared a log entry");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_replays_then_follows() {
    let cluster = Cluster::start(1, |_| ()).await;
    let ledger = cluster.any();
    ledger.propose(vec![register_conductor()]).await.unwrap();
    ledger.propose((0..600).map(create_node).collect()).await.unwrap();
    let watched = ledger
        .watch(Revision(10))
        .map_ok(|events| futures::stream::iter(events).map(Ok::<_, bessemer_ledger::WatchError>));
    let mut watched = std::pin::pin!(watched.try_flatten());
    for n in 11..=602 {
        assert_eq!(watched.next().await.unwrap().unwrap().revision, Revision(n));
    }
    let follow = tokio::spawn({
        let ledger = ledger.clone();
        async move {
            for n in 0..100 {
                ledger.propose(vec![describe_node(n, "later")]).await.unwrap();
            }
        }
    });
    for n in 603..=702 {
        assert_eq!(watched.next().await.unwrap().unwrap().revision, Revision(n));
    }
    follow.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_oversized_proposal() {
    let cluster = Cluster::start(1, |_| ()).await;
    let refused = cluster.any().propose((0..3000).map(create_node).collect()).await.unwrap_err();
    assert!(refused.to_string().contains("3000 commands"), "{refused}");
    assert!(refused.to_string().contains("2048 commands"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_deeply_nested_command() {
    let cluster = Cluster::start(1, |_| ()).await;
    let ledger = cluster.any();
    let nested = |levels: usize| {
        let value = (0..levels).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
        command(CommandBody::UpdateNode {
            node: node_id(1),
            expected_version: None,
            changes: vec![FieldChange::ExtraKey("nested".to_owned(), Some(value))],
        })
    };
    let proposed = ledger.propose(vec![register_conductor(), create_node(1), nested(20)]).await;
    assert!(proposed.unwrap().outcomes.iter().all(Result::is_ok));
    let refused = ledger.propose(vec![nested(125)]).await.unwrap_err();
    assert!(matches!(refused, ProposeError::TooDeep { .. }), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn orderly_stop_leaves_nothing_to_replay() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor(), create_node(1)]).await.unwrap();
    let applied = cluster.any().status().applied_index;
    cluster.any().close().await;
    cluster.crash(1).await;
    cluster.restart(1).await;
    cluster.any().linearizable_state().await.unwrap();
    assert!(applied.is_some() && cluster.any().status().snapshot_index >= applied);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_removes_incomplete_files() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor(), create_node(1)]).await.unwrap();
    let dir = cluster.config(1).data_dir;
    cluster.crash(1).await;
    let index = dir.join("index").join("snap.7FFFFFFFFFFFFFFF.generating");
    let unfinished = [dir.join("snapshot.building"), dir.join("snapshot.receiving"), index];
    unfinished.iter().for_each(|file| std::fs::write(file, "cut off").unwrap());
    cluster.restart(1).await;
    let state = cluster.any().linearizable_state().await.unwrap();
    assert!(state.node(node_id(1)).is_some());
    assert!(unfinished.iter().all(|file| !file.exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn open_rejects_damaged_log() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor()]).await.unwrap();
    cluster.any().propose((0..200).map(create_node).collect()).await.unwrap();
    let config = cluster.config(1);
    cluster.crash(1).await;
    let log = std::fs::read_dir(config.data_dir.join("log")).unwrap();
    let file = log
        .map(|file| file.unwrap().path())
        .find(|path| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log-"))
        })
        .unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    let name = b"register_conductor";
    let at = bytes.windows(name.len()).position(|window| window == name).unwrap();
    bytes[at] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let error = bessemer_ledger::Ledger::open(config.clone(), |_, _| ()).await.unwrap_err();
    assert!(matches!(&error, OpenError::Log { path, .. } if *path == config.data_dir.join("log")));
}

#[tokio::test(flavor = "multi_thread")]
async fn open_rejects_damaged_snapshot() {
    let mut cluster = Cluster::start(1, |config| config.snapshot_every_entries = 5).await;
    let ledger = cluster.any();
    ledger.propose(vec![register_conductor()]).await.unwrap();
    for n in 0..10 {
        ledger.propose(vec![create_node(n)]).await.unwrap();
    }
    until("a snapshot", || async { ledger.status().snapshot_index.ok_or("none") }).await;
    drop(ledger);
    let config = cluster.config(1);
    cluster.crash(1).await;
    let file = std::fs::read_dir(&config.data_dir)
        .unwrap()
        .map(|file| file.unwrap().path())
        .find(|path| path.extension().is_some_and(|extension| extension == "json"))
        .unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let error = bessemer_ledger::Ledger::open(config, |_, _| ()).await.unwrap_err();
    let OpenError::Store(StoreError::Corrupt { record, .. }) = error else { panic!("{error}") };
    assert!(record.contains(file.to_str().unwrap()), "{record}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stops_if_log_contradicts_stored_events() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor()]).await.unwrap();
    cluster.any().propose(vec![create_node(1)]).await.unwrap();
    let config = cluster.config(1);
    cluster.crash(1).await;
    // The event stays well-formed, but differs from the one that log replay produces.
    alter_last_block(&config.data_dir.join("events").join(format!("{:016x}", 1)), |plain| {
        let created = plain.windows(12).rposition(|bytes| bytes == b"node.created").unwrap();
        let actor = b"\"actor\":\"test";
        let actor_at = plain[..created].windows(actor.len()).rposition(|bytes| bytes == actor);
        plain[actor_at.unwrap() + actor.len() - 1] = b's';
    });
    let error = bessemer_ledger::Ledger::open(config, |_, _| ()).await.unwrap_err();
    assert!(error.to_string().contains("corrupt at event 3"), "{error}");
}

/// Alters the content of an event file's last block, and keeps its checksums valid.
fn alter_last_block(file: &Path, alter: impl FnOnce(&mut Vec<u8>)) {
    // A block: length, first revision, count, check; format, length when plain, compressed.
    const HEADER_BYTES: usize = 20;
    let bytes = std::fs::read(file).unwrap();
    let length = |at: usize| u32::from_be_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
    let mut at = 8;
    while at + HEADER_BYTES + length(at) < bytes.len() {
        at += HEADER_BYTES + length(at);
    }
    let body = &bytes[at + HEADER_BYTES..];
    let mut plain = zstd::bulk::decompress(&body[5..], 1 << 20).unwrap();
    alter(&mut plain);
    let last = last_hash(&plain);
    plain[32..64].copy_from_slice(&last.0);
    let mut altered = body[..5].to_vec();
    altered.extend(zstd::bulk::compress(&plain, 1).unwrap());
    let mut block = u32::try_from(altered.len()).unwrap().to_be_bytes().to_vec();
    block.extend(&bytes[at + 4..at + 16]);
    let check = crc32fast::hash(&[&block[..], &altered].concat());
    block.extend(check.to_be_bytes());
    block.extend(altered);
    std::fs::write(file, [&bytes[..at], &block].concat()).unwrap();
}

/// Computes the hash of a block's last event from its first hash and the later records.
fn last_hash(plain: &[u8]) -> EventHash {
    let mut hash = EventHash(plain[..32].try_into().unwrap());
    let (mut rest, mut is_first) = (&plain[64..], true);
    while let Some((length, records)) = rest.split_first_chunk() {
        let (record, behind) = records.split_at(u32::from_be_bytes(*length) as usize);
        if !std::mem::take(&mut is_first) {
            hash = hash.chain(record);
        }
        rest = behind;
    }
    hash
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_repairs_torn_event_file() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor()]).await.unwrap();
    for n in 0..50 {
        cluster.any().propose(vec![create_node(n)]).await.unwrap();
    }
    let tip = cluster.any().linearizable_state().await.unwrap().tip();
    let file = cluster.config(1).data_dir.join("events").join(format!("{:016x}", 1));
    for lost_bytes in [1, 300, 100_000] {
        cluster.crash(1).await;
        let events = std::fs::OpenOptions::new().write(true).open(&file).unwrap();
        let left_bytes = events.metadata().unwrap().len().saturating_sub(lost_bytes);
        events.set_len(left_bytes).unwrap();
        cluster.restart(1).await;
        let ledger = cluster.any();
        assert_eq!(ledger.linearizable_state().await.unwrap().tip(), tip);
        assert_eq!(verify_chain(&ledger), tip);
        let of_node = ledger.subject_events_after(&Subject::Node(node_id(49)), 0, 9).unwrap();
        assert_eq!(of_node.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_large_event_in_synced_file() {
    let mut cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor(), create_node(1)]).await.unwrap();
    let large = "x".repeat(1 << 20);
    for n in 0..20 {
        let description = format!("{n} {large}");
        cluster.any().propose(vec![describe_node(1, &description)]).await.unwrap();
    }
    cluster.crash(1).await;
    cluster.restart(1).await;
    let ledger = cluster.any();
    let tip = ledger.linearizable_state().await.unwrap().tip();
    assert_eq!(verify_chain(&ledger), tip);
    let events = ledger.subject_events_after(&Subject::Node(node_id(1)), 1, 1).unwrap();
    assert!(events[0].record.len() > 1 << 20);
    let unsynced = cluster.config(1).data_dir.join("index").join("blobs");
    assert_eq!(std::fs::read_dir(unsynced).unwrap().count(), 0);
}
