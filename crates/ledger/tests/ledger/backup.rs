//! Backups detect their own damage. A restore keeps the events, under a new history id.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bessemer_domain::{EventRecord, Revision, Timestamp};
use bessemer_ledger::backup::{self, Header, RestoreError, SoleMember};
use bessemer_ledger::{Change, Config, Ledger, MemberId, OpenError};
use futures::StreamExt;

use crate::fixture::{
    Cluster, create_node, describe_node, node_id, register_conductor, until, verify_chain,
};

async fn back_up(ledger: &Ledger, file: &Path) -> Header {
    let mut slices = ledger.backup().await.unwrap().unwrap();
    let mut bytes = Vec::new();
    while let Some(slice) = slices.next().await {
        bytes.extend_from_slice(&slice.unwrap());
    }
    std::fs::write(file, bytes).unwrap();
    backup::verify(file).unwrap()
}

fn restore(
    file: &Path,
    dir: &Path,
    id: u64,
    address: &str,
) -> Result<backup::Restored, RestoreError> {
    backup::restore(file, dir, SoleMember { id: MemberId(id), address }, "tester", Vec::new())
}

async fn cluster_with_nodes(count: u128) -> Cluster {
    let cluster = Cluster::start(1, |_| ()).await;
    cluster.any().propose(vec![register_conductor()]).await.unwrap();
    cluster.any().propose((0..count).map(create_node).collect()).await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_has_acknowledged_writes_in_documented_format() {
    let cluster = cluster_with_nodes(40).await;
    let ledger = cluster.any();
    let file = cluster.dir.path().join("backup");
    let header = back_up(&ledger, &file).await;
    let state = ledger.state();
    assert_eq!((header.revision, header.hash), (state.tip().revision, state.tip().hash));
    assert_eq!(Some(header.cluster_id), state.cluster_id());
    assert_eq!((header.member_id, header.members.len()), (MemberId(1), 1));

    // The documented line format is readable by other tools.
    let text = std::fs::read_to_string(&file).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len() as u64, 1 + header.revision.0 + 2);
    let first: serde_json::Value = serde_json::from_str(lines[0]).unwrap();
    assert_eq!(first["format"], "bessemer-backup");
    for (line, event) in lines[1..].iter().zip(ledger.events_after(Revision(0), 1000).unwrap()) {
        let (hash, record) = line.split_once(' ').unwrap();
        assert_eq!((hash, record.as_bytes()), (event.hash.to_string().as_str(), &event.record[..]));
    }
    let stored: serde_json::Value = serde_json::from_str(lines[lines.len() - 2]).unwrap();
    assert_eq!(stored, serde_json::to_value(&state).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_detects_and_locates_damage() {
    let cluster = cluster_with_nodes(5).await;
    let file = cluster.dir.path().join("backup");
    let header = back_up(&cluster.any(), &file).await;
    let whole = std::fs::read(&file).unwrap();
    let dir = cluster.dir.path().join("restored");
    let line_starts: Vec<_> = std::iter::once(0)
        .chain(whole.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1))
        .collect();
    let refused = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        let error = restore(&file, &dir, 1, "127.0.0.1:1").unwrap_err().to_string();
        assert!(!dir.exists(), "something was made of it: {error}");
        error
    };
    // One bit in each line: header, events, state, trailer.
    for (number, start) in line_starts[..line_starts.len() - 1].iter().enumerate() {
        let mut bytes = whole.clone();
        bytes[start + 70] ^= 1;
        let error = refused(&bytes);
        let place = match number as u64 {
            0 => "line 1 is not the header".to_owned(),
            event if event <= header.revision.0 => {
                format!("event {event} (line {}) is damaged", event + 1)
            }
            line if line == header.revision.0 + 1 => "the state (line".to_owned(),
            _ => "its digest".to_owned(),
        };
        // The file's digest catches well-formed damage; an event's own hash catches it earlier.
        let by_digest = error.contains("its SHA-256 is") && !place.contains("event");
        assert!(error.contains(&place) || by_digest, "line {}: {error}", number + 1);
    }
    // Truncation at various offsets.
    for length in [0, 40, line_starts[3], line_starts[3] + 9, whole.len() - 90, whole.len() - 1] {
        let error = refused(&whole[..length]);
        assert!(error.contains("it ends before"), "{length}: {error}");
    }
    // An event is left out, or comes twice.
    let cut: Vec<_> = [&whole[..line_starts[3]], &whole[line_starts[4]..]].concat();
    assert!(refused(&cut).contains("event 3 (line 4) is damaged"));
    let doubled: Vec<_> = [&whole[..line_starts[4]], &whole[line_starts[3]..]].concat();
    assert!(refused(&doubled).contains("event 4 (line 5) is damaged"));
    let longer: Vec<_> = [&whole[..], b"more\n"].concat();
    assert!(refused(&longer).contains("something follows"));
    let other = String::from_utf8(whole).unwrap().replacen("\"version\":1", "\"version\":9", 1);
    assert!(refused(other.as_bytes()).contains("version 9 is unknown"));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_history_and_records_itself() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    cluster.any().propose(vec![register_conductor()]).await.unwrap();
    cluster.any().propose((0..30).map(create_node).collect()).await.unwrap();
    let repeated = describe_node(7, "before");
    cluster.any().propose(vec![repeated.clone()]).await.unwrap();
    let file = cluster.dir.path().join("backup");
    let header = back_up(&cluster.ledger(2), &file).await;
    let before = cluster.any().linearizable_state().await.unwrap();
    let history = cluster.any().events_after(Revision(0), 1000).unwrap();
    cluster.any().propose(vec![create_node(99)]).await.unwrap();
    for id in 1..=3 {
        cluster.crash(id).await;
        cluster.wipe(id).await;
    }

    let dir = cluster.dir.path().join("2");
    let restored = restore(&file, &dir, 2, &cluster.address(2)).unwrap();
    assert_eq!((&restored.backup, restored.revision), (&header, header.revision.next()));
    cluster.restart(2).await;
    let ledger = cluster.ledger(2);
    // A retried command still returns its original outcome.
    let again = until("a leader", || ledger.propose(vec![repeated.clone()])).await;
    assert_eq!(again.revision, restored.revision);
    let state = ledger.linearizable_state().await.unwrap();
    assert_eq!(state.cluster_id(), before.cluster_id());
    assert_eq!(state.node_count(), before.node_count());
    assert!(state.nodes().eq(before.nodes()));
    assert!(state.node(node_id(99)).is_none());
    assert_eq!(state.restored().map(|restored| restored.id), Some(restored.restoration));
    let now = ledger.events_after(Revision(0), 1000).unwrap();
    assert_eq!(now[..history.len()], history);
    let last = EventRecord::decode(&now.last().unwrap().record).unwrap();
    assert_eq!((last.event.name(), last.actor.as_str()), ("cluster.restored", "tester"));
    assert_eq!(verify_chain(&ledger), state.tip());

    // The others join with empty directories, and a second backup extends the first.
    for id in [1, 3] {
        cluster.restart(id).await;
        let add = Change::AddLearner { id: MemberId(id), address: cluster.address(id) };
        ledger.change(&add).await.unwrap();
        let promote = Change::Promote { id: MemberId(id) };
        until("a promotion", || async { ledger.change(&promote).await }).await;
    }
    cluster.crash(2).await;
    let ledger = cluster.ledger(1);
    until("another leader", || ledger.propose(vec![create_node(100)])).await;
    assert_eq!(verify_chain(&ledger), ledger.state().tip());
    let header = back_up(&ledger, &file).await;
    assert_eq!(header.restoration, Some(restored.restoration));
}

#[tokio::test(flavor = "multi_thread")]
async fn backs_up_restores_and_replicates_truncated_history() {
    // Each write starts a new file, and a snapshot flushes all events.
    let mut cluster = Cluster::start(1, |config| config.event_file_bytes = 1).await;
    let ledger = cluster.any();
    ledger.propose(vec![register_conductor()]).await.unwrap();
    ledger.propose((0..20).map(create_node).collect()).await.unwrap();
    let oldest = ledger.state().tip();
    ledger.snapshot().await.unwrap();
    ledger.propose((20..40).map(create_node).collect()).await.unwrap();
    ledger.snapshot().await.unwrap();
    let all_are_older = Timestamp::from_micros(u64::MAX);
    ledger.drop_events(all_are_older).unwrap();
    let dropped = ledger.dropped();
    let first = dropped.revision.next();
    assert!(first > oldest.revision, "{dropped:?}");
    assert_eq!(ledger.events_after(Revision(0), 1).unwrap()[0].revision, first);
    let refused = ledger.events_after(Revision(1), 1).unwrap_err().to_string();
    assert!(refused.contains(&format!("from revision {first} on")), "{refused}");
    assert!(ledger.watch(Revision(1)).next().await.unwrap().is_err());
    assert_eq!(verify_chain(&ledger), ledger.state().tip());

    let file = cluster.dir.path().join("backup");
    let header = back_up(&ledger, &file).await;
    assert_eq!(header.after, Some(dropped));
    drop(ledger);
    cluster.crash(1).await;
    cluster.wipe(1).await;
    restore(&file, &cluster.dir.path().join("1"), 1, &cluster.address(1)).unwrap();
    cluster.restart(1).await;
    let restored = cluster.ledger(1);
    until("a leader", || restored.propose(vec![create_node(40)])).await;
    assert_eq!(restored.dropped(), dropped);
    assert_eq!(verify_chain(&restored), restored.state().tip());

    restored.snapshot().await.unwrap();
    restored.propose(vec![create_node(41)]).await.unwrap();
    restored.snapshot().await.unwrap();
    restored.drop_events(all_are_older).unwrap();
    assert!(restored.dropped().revision > header.revision);
    cluster.join(2).await;
    let add = Change::AddLearner { id: MemberId(2), address: cluster.address(2) };
    restored.change(&add).await.unwrap();
    cluster.level(&restored).await;
    let new = cluster.ledger(2);
    assert_eq!(new.dropped(), restored.dropped());
    assert_eq!(verify_chain(&new), restored.state().tip());
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_isolates_old_members() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.any().propose(vec![register_conductor(), create_node(1)]).await.unwrap();
    let file = cluster.dir.path().join("backup");
    back_up(&cluster.any(), &file).await;
    cluster.any().propose(vec![create_node(2)]).await.unwrap();
    // A lagging member has no history id yet, and would accept the restored member's report that it
    // was removed.
    for id in 1..=3 {
        until("a member to know its history", || async { cluster.history(id).ok_or("none") }).await;
    }
    for id in 1..=3 {
        cluster.crash(id).await;
    }
    cluster.wipe(1).await;
    restore(&file, &cluster.dir.path().join("1"), 1, &cluster.address(1)).unwrap();
    cluster.restart(1).await;
    let restored = cluster.ledger(1);
    until("a leader", || restored.propose(vec![create_node(3)])).await;

    // Two of the three old members return with their data. They form a quorum, and their membership
    // includes the restored member's address.
    cluster.restart(2).await;
    cluster.restart(3).await;
    let (old, other) = (cluster.ledger(2), cluster.ledger(3));
    until("the old majority", || async {
        let proposed = old.propose(vec![create_node(4)]).await;
        proposed.map_err(|error| (error, old.status(), other.status()))
    })
    .await;
    let nodes = |ledger: &Ledger| {
        (1..=4).filter(|n| ledger.state().node(node_id(*n)).is_some()).collect::<Vec<_>>()
    };
    let term = restored.status().term;
    restored.propose(vec![describe_node(3, "still here")]).await.unwrap();
    assert_eq!((nodes(&restored), nodes(&old)), (vec![1, 3], vec![1, 2, 4]));
    assert_eq!(restored.status().term, term, "the old members had a say");

    // Even after it is added, an old member rejects entries of the new history.
    let add = Change::AddLearner { id: MemberId(2), address: cluster.address(2) };
    restored.change(&add).await.unwrap();
    let promoted = restored.change(&Change::Promote { id: MemberId(2) }).await.unwrap_err();
    assert!(promoted.to_string().contains("API service 2 is not ready"), "{promoted}");
    assert_eq!(nodes(&old), [1, 2, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_rejects_nonempty_directory() {
    let cluster = cluster_with_nodes(1).await;
    let file = cluster.dir.path().join("backup");
    back_up(&cluster.any(), &file).await;
    let own = cluster.dir.path().join("1");
    let error = restore(&file, &own, 1, "127.0.0.1:1").unwrap_err();
    assert!(matches!(error, RestoreError::NotEmpty { .. }), "{error}");
    let error = restore(&file, &cluster.dir.path().join("new"), 1, "nowhere").unwrap_err();
    assert!(matches!(error, RestoreError::Address(_)), "{error}");
    let absent = PathBuf::from("/nonexistent/backup");
    let error = restore(&absent, &cluster.dir.path().join("new"), 1, "h:1").unwrap_err();
    assert!(error.to_string().contains("it cannot be read"), "{error}");

    // An empty directory is accepted, as is a new mount point, which cannot be replaced. An
    // interrupted restore does not prevent another, but does prevent a member from starting.
    let empty = cluster.dir.path().join("empty");
    let cut = empty.join(".restoring");
    std::fs::create_dir_all(cut.join("index")).unwrap();
    std::fs::create_dir(empty.join("lost+found")).unwrap();
    let config = || Config { data_dir: empty.clone(), ..cluster.config(1) };
    let error = Ledger::open(config(), |_, _| ()).await.unwrap_err();
    assert!(matches!(&error, OpenError::DataDir { path, .. } if *path == empty), "{error}");
    // Root can restore for the service's user; others restore for themselves.
    std::os::unix::fs::chown(&empty, Some(65534), None).ok();
    restore(&file, &empty, 1, "127.0.0.1:1").unwrap();
    let owner = |path: &Path| std::fs::metadata(path).unwrap().uid();
    assert_eq!(owner(&empty.join("index").join("db")), owner(&empty));
    assert!(empty.join("member").exists() && empty.join("lost+found").exists());
    assert!(!cut.exists());
    let (ledger, _service) = Ledger::open(config(), |_, _| ()).await.unwrap();
    ledger.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn takes_snapshot_on_request() {
    let cluster = cluster_with_nodes(3).await;
    let ledger = cluster.any();
    let first = ledger.snapshot().await.unwrap();
    assert_eq!(ledger.status().snapshot_index, Some(first));
    assert_eq!(ledger.snapshot().await.unwrap(), first, "nothing is new");
    ledger.propose(vec![create_node(9)]).await.unwrap();
    assert!(ledger.snapshot().await.unwrap() > first);
}
