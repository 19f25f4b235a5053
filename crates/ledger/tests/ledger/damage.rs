//! Damages each stored file in each way. A member either recovers everything that was acknowledged, or refuses to start with
//! a message that names the file and the remedy.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::Tip;
use bessemer_ledger::{Config, Ledger};

use crate::fixture::{Cluster, LIMIT, create_node, register_conductor, until, verify_chain};

#[derive(Debug, Clone, Copy)]
enum Damage {
    Removed,
    Emptied,
    /// Cut to this many hundredths of its content.
    Truncated(usize),
    /// A byte flipped at this many hundredths of its content.
    Flipped(usize),
}

const DAMAGES: [Damage; 7] = [
    Damage::Removed,
    Damage::Emptied,
    Damage::Truncated(50),
    Damage::Truncated(99),
    Damage::Flipped(0),
    Damage::Flipped(50),
    Damage::Flipped(99),
];

/// The files of a data directory, by relative path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

impl Damage {
    fn apply(self, files: &Files, path: &Path) -> Files {
        let mut files = files.clone();
        let mut bytes = files.remove(path).unwrap();
        // Space that is reserved at the end is not content.
        let content = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        match self {
            Self::Removed => return files,
            Self::Emptied => bytes.clear(),
            Self::Truncated(percent) => bytes.truncate(content * percent / 100),
            Self::Flipped(percent) => {
                bytes.iter_mut().skip(content * percent / 100).take(1).for_each(|byte| *byte ^= 1)
            }
        }
        files.insert(path.to_owned(), bytes);
        files
    }
}

fn read_files(root: &Path) -> Files {
    let (mut files, mut directories) = (Files::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                directories.push(path);
            } else {
                files.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    files
}

fn write_files(root: &Path, files: &Files) {
    fs::remove_dir_all(root).unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), bytes).unwrap();
    }
}

fn tune(config: &mut Config) {
    config.keep_entries = 0;
    config.event_file_bytes = 8 << 10;
    config.heartbeat_interval = Duration::from_millis(40);
    config.election_timeout = Duration::from_millis(150)..Duration::from_millis(300);
}

async fn create_nodes(ledger: &Ledger, numbers: std::ops::Range<u128>) {
    for number in numbers {
        let command = create_node(number);
        until("a node to be created", || ledger.propose(vec![command.clone()])).await;
    }
}

/// A stopped cluster whose newest writes are on member 1 and not on member 3.
async fn stopped_cluster(size: u64, has_snapshot: bool) -> (Cluster, Tip) {
    let mut cluster = Cluster::start(size, tune).await;
    let ledger = cluster.ledger(1);
    let register = register_conductor();
    until("a conductor", || ledger.propose(vec![register.clone()])).await;
    create_nodes(&ledger, 0..20).await;
    cluster.level(&ledger).await;
    if has_snapshot {
        ledger.snapshot().await.unwrap();
    }
    if size == 3 {
        cluster.crash(3).await;
    }
    create_nodes(&ledger, 20..30).await;
    let acknowledged = ledger.linearizable_state().await.unwrap().tip();
    drop(ledger);
    stop(&mut cluster, size).await;
    (cluster, acknowledged)
}

async fn stop(cluster: &mut Cluster, size: u64) {
    for id in 1..=size {
        if cluster.members.contains_key(&id) {
            cluster.crash(id).await;
        }
        cluster.wait_until_closed(id).await;
    }
}

/// Starts member 1 with member 3, if there is one: the quorum that would lose the newest writes. Member 2 follows only if these
/// two do not elect a leader. Returns the refusal of member 1, if any.
async fn start(cluster: &mut Cluster, size: u64, acknowledged: Tip) -> Result<(), String> {
    if let Err(error) = cluster.try_restart(1).await {
        let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
        return Err(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    }
    let ledger = cluster.ledger(1);
    if size == 3 {
        cluster.restart(3).await;
        if ledger.linearizable_state().await.is_err() {
            cluster.restart(2).await;
        }
    }
    let state = tokio::select! {
        state = until("a leader", || ledger.linearizable_state()) => state,
        reason = ledger.failed() => return Err(reason),
    };
    assert_eq!((state.tip(), state.nodes().count()), (acknowledged, 30));
    let mut applied = ledger.applied();
    tokio::time::timeout(LIMIT, applied.wait_for(|tip| *tip == acknowledged))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(verify_chain(&ledger), acknowledged);
    Ok(())
}

async fn matrix(size: u64, has_snapshot: bool) {
    let (mut cluster, acknowledged) = stopped_cluster(size, has_snapshot).await;
    let directories: Vec<_> = (1..=size).map(|id| cluster.config(id).data_dir).collect();
    let whole: Vec<_> = directories.iter().map(|directory| read_files(directory)).collect();
    for path in whole[0].keys() {
        let top = path.iter().next().unwrap().to_str().unwrap();
        for damage in DAMAGES {
            println!("{} {damage:?}", path.display());
            directories
                .iter()
                .zip(&whole)
                .for_each(|(directory, files)| write_files(directory, files));
            write_files(&directories[0], &damage.apply(&whole[0], path));
            if let Err(refusal) = start(&mut cluster, size, acknowledged).await {
                println!("    {refusal}");
                assert!(
                    !["index", "checkpoint", "log-end"].contains(&top),
                    "derived data is rebuilt"
                );
                assert!(
                    refusal.replace(directories[0].to_str().unwrap(), "").contains(top),
                    "names the file"
                );
                assert!(
                    refusal.contains("restore") || refusal.contains("delete it"),
                    "names the remedy"
                );
                let left = read_files(&directories[0]);
                let mut others =
                    whole[0].keys().filter(|other| *other != path && !other.starts_with("index"));
                assert_eq!(
                    others.find(|other| !left.contains_key(*other)),
                    None,
                    "a refusal deletes nothing"
                );
            }
            stop(&mut cluster, size).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member() {
    matrix(1, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member_with_a_snapshot() {
    matrix(1, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members() {
    matrix(3, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_with_a_snapshot() {
    matrix(3, true).await;
}
