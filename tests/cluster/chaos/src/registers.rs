//! The linearizability check. Clients use nodes' descriptions as registers, and read and write them
//! through every member during the faults.
//!
//! The event history gives the order of the writes, so the check needs no search. A write without a
//! response may or may not have taken effect.
//!
//! Some clients use a single member, and time out while it is down. Others fail over between all
//! members, as applications do, and none of their calls may fail.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use bessemer_client::{Client, Error};
use bessemer_proto::v1::{
    CreateNodeRequest, Event, GetNodeRequest, Node, NodeSpec, UpdateNodeRequest,
};
use bessemer_runtime::tls::Transport;
use bessemer_testkit::Cluster;
use futures::future::try_join_all;
use prost_types::FieldMask;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// Few, so that clients contend.
const REGISTERS: usize = 3;

/// Clients of each member.
const CLIENTS_PER_MEMBER: usize = 2;

/// Clients that know all members.
const APPLICATIONS: usize = 2;

/// The request timeout of a single-member client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause between a client's operations. They still overlap, but leave CPU time for the rest.
const PAUSES_MILLISECONDS: std::ops::Range<u64> = 5..50;

/// A client's operation and its observed result.
#[derive(Debug, Clone)]
struct Operation {
    register: usize,
    by_application: bool,
    began: Instant,
    ended: Instant,
    seen: Observed,
}

#[derive(Debug, Clone)]
enum Observed {
    /// The register had this value at this version.
    Read { version: u64, value: String },
    /// The write was acknowledged, when the register had this version.
    Written { command_id: String, version: u64 },
    /// The write timed out, and may or may not have taken effect.
    Unanswered { command_id: String },
    /// The read timed out.
    Unread,
}

/// The operations of all clients.
#[derive(Debug, Default)]
pub(crate) struct Registers {
    nodes: Vec<Node>,
    operations: Vec<Operation>,
}

impl Registers {
    pub(crate) async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        let nodes = (0..REGISTERS).map(async |number| {
            let request = CreateNodeRequest {
                name: format!("register-{number}"),
                spec: Some(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
                ..CreateNodeRequest::default()
            };
            cluster.client.create_node(request).await
        });
        Ok(Self { nodes: try_join_all(nodes).await?, operations: Vec::new() })
    }

    /// Has clients of every member read and write until `stop`.
    pub(crate) async fn use_until(
        &mut self,
        transport: &Transport,
        api_urls: &[String],
        stop: &CancellationToken,
        seed: u64,
    ) -> anyhow::Result<()> {
        let ids: Vec<_> = self.nodes.iter().map(id_of).collect();
        let mut clients = Vec::new();
        for url in api_urls.iter().flat_map(|url| [url; CLIENTS_PER_MEMBER]) {
            clients.push((Client::over(transport, &[url])?.with_deadline(REQUEST_TIMEOUT), false));
        }
        for _ in 0..APPLICATIONS {
            clients.push((Client::over(transport, api_urls)?, true));
        }
        let mut living = Vec::new();
        for ((client, by_application), seed) in clients.into_iter().zip(seed..) {
            let (ids, random) = (ids.clone(), fastrand::Rng::with_seed(seed));
            let client = client.with_actor("register");
            let stop = stop.clone();
            // A separate task, which continues while the fault injector waits for a process.
            living.push(tokio::spawn(async move {
                live(&client, by_application, &ids, &stop, random).await
            }));
        }
        for client in living {
            self.operations.extend(client.await??);
        }
        Ok(())
    }

    /// Compares what the clients saw with history.
    pub(crate) fn check(&self, events: &[Event]) -> anyhow::Result<()> {
        let (mut reads, mut writes, mut unanswered, mut by_applications) = (0, 0, 0, 0);
        for (register, node) in self.nodes.iter().enumerate() {
            let history = History::of(&id_of(node), events)?;
            let operations =
                self.operations.iter().filter(|operation| operation.register == register);
            let operations: Vec<_> = operations.cloned().collect();
            check(&history, &operations).with_context(|| format!("register {register}"))?;
            for Operation { by_application, seen, began, ended, .. } in operations {
                by_applications += usize::from(by_application);
                match seen {
                    Observed::Read { .. } => reads += 1,
                    Observed::Written { .. } => writes += 1,
                    Observed::Unanswered { .. } | Observed::Unread => {
                        let waited = ended - began;
                        ensure!(!by_application, "an application's call failed after {waited:?}");
                        unanswered += 1;
                    }
                }
            }
        }
        ensure!(reads > 0 && writes > 0, "nothing was read or nothing was written");
        println!(
            "{reads} reads and {writes} writes ({unanswered} more timed out on single-member clients) are linearizable; \
             none of {by_applications} calls with failover has failed"
        );
        Ok(())
    }
}

fn id_of(node: &Node) -> String {
    node.metadata.as_ref().map(|metadata| metadata.id.clone()).unwrap_or_default()
}

async fn live(
    client: &Client,
    by_application: bool,
    ids: &[String],
    stop: &CancellationToken,
    mut random: fastrand::Rng,
) -> anyhow::Result<Vec<Operation>> {
    let mut operations = Vec::new();
    while !stop.is_cancelled() {
        let register = random.usize(..ids.len());
        let began = Instant::now();
        let seen = if random.bool() {
            write(client, &ids[register], format!("{:016x}", random.u64(..))).await?
        } else {
            read(client, &ids[register]).await?
        };
        let ended = Instant::now();
        operations.push(Operation { register, by_application, began, ended, seen });
        sleep(Duration::from_millis(random.u64(PAUSES_MILLISECONDS))).await;
    }
    Ok(operations)
}

async fn read(client: &Client, id: &str) -> anyhow::Result<Observed> {
    let request = GetNodeRequest { node: id.to_owned(), ..GetNodeRequest::default() };
    match client.get_node(request).await {
        Ok(node) => {
            let value = node.spec.unwrap_or_default().description;
            Ok(Observed::Read { version: node.version, value })
        }
        Err(Error::Unreachable { .. }) => Ok(Observed::Unread),
        Err(refused) => Err(refused).context("a read"),
    }
}

async fn write(client: &Client, id: &str, value: String) -> anyhow::Result<Observed> {
    let command_id = Uuid::new_v4().to_string();
    let request = UpdateNodeRequest {
        command_id: command_id.clone(),
        node: id.to_owned(),
        spec: Some(NodeSpec { description: value, ..NodeSpec::default() }),
        update_mask: Some(FieldMask { paths: vec!["spec.description".to_owned()] }),
        ..UpdateNodeRequest::default()
    };
    match client.update_node(request).await {
        Ok(node) => Ok(Observed::Written { command_id, version: node.version }),
        Err(Error::Unreachable { .. }) => Ok(Observed::Unanswered { command_id }),
        Err(refused) => Err(refused).context("a write"),
    }
}

/// A register's writes in the order in which they took effect.
#[derive(Debug, Default)]
struct History {
    /// Its value from each version on.
    values: BTreeMap<u64, String>,
    /// The version that each command led to.
    versions: BTreeMap<String, u64>,
}

impl History {
    fn of(id: &str, events: &[Event]) -> anyhow::Result<Self> {
        let mut history = Self::default();
        let subject = format!("node/{id}");
        for event in events.iter().filter(|event| event.subject == subject) {
            let record: serde_json::Value = serde_json::from_slice(&event.record)?;
            let value = record.pointer("/event/data/spec/description");
            if let Some(value) = value.and_then(|value| value.as_str()) {
                history.values.insert(event.sequence, value.to_owned());
            }
            let before = history.versions.insert(event.command_id.clone(), event.sequence);
            ensure!(before.is_none(), "command {} took effect twice", event.command_id);
        }
        Ok(history)
    }
}

/// Checks that the history's order respects real time: an operation that ended before another began
/// must take effect first.
fn check(history: &History, operations: &[Operation]) -> anyhow::Result<()> {
    let mut placed = Vec::new();
    for operation in operations {
        let (place, is_write, ended) = match &operation.seen {
            Observed::Read { version, value } => {
                let held = history.values.range(..=version).next_back().map(|(_, value)| value);
                ensure!(held == Some(value), "`{value}` was read, version {version} has {held:?}");
                (*version, false, Some(operation.ended))
            }
            Observed::Written { command_id, version } => {
                let place = history.versions.get(command_id);
                let place = *place.with_context(|| format!("write {command_id} was lost"))?;
                ensure!(place <= *version, "acknowledged at version {version}, done at {place}");
                (place, true, Some(operation.ended))
            }
            Observed::Unanswered { command_id } => match history.versions.get(command_id) {
                Some(place) => (*place, true, None),
                None => continue,
            },
            Observed::Unread => continue,
        };
        placed.push((operation.began, ended, place, is_write));
    }
    let mut ends: Vec<_> =
        placed.iter().filter_map(|(_, ended, place, _)| Some(((*ended)?, *place))).collect();
    ends.sort_unstable();
    placed.sort_unstable_by_key(|(began, ..)| *began);
    let mut ends = ends.into_iter().peekable();
    // The latest position among the completed operations.
    let mut reached = 0;
    for (began, _, place, is_write) in placed {
        while let Some((_, ended_place)) = ends.next_if(|(ended, _)| *ended < began) {
            reached = reached.max(ended_place);
        }
        if is_write {
            ensure!(place > reached, "version {place} was written after {reached} had been seen");
        } else {
            ensure!(place >= reached, "version {place} was read after {reached} had been seen");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Versions 1 to 3, each with its number as value and command.
    fn history() -> History {
        let numbers = || (1..=3_u64).map(|number| (number, number.to_string()));
        History {
            values: numbers().collect(),
            versions: numbers().map(|(number, text)| (text, number)).collect(),
        }
    }

    fn at(base: Instant, milliseconds: (u64, u64), seen: Observed) -> Operation {
        let at = |milliseconds| base + Duration::from_millis(milliseconds);
        let (began, ended) = (at(milliseconds.0), at(milliseconds.1));
        Operation { register: 0, by_application: false, began, ended, seen }
    }

    fn read(version: u64) -> Observed {
        Observed::Read { version, value: version.to_string() }
    }

    fn written(version: u64) -> Observed {
        Observed::Written { command_id: version.to_string(), version }
    }

    fn complaint(operations: &[((u64, u64), Observed)]) -> Option<String> {
        let base = Instant::now();
        let operations: Vec<_> =
            operations.iter().map(|(time, seen)| at(base, *time, seen.clone())).collect();
        check(&history(), &operations).err().map(|error| error.to_string())
    }

    #[test]
    fn accepts_linearizable_history() {
        let unanswered = Observed::Unanswered { command_id: "3".to_owned() };
        let lost = Observed::Unanswered { command_id: "9".to_owned() };
        assert_eq!(
            complaint(&[
                ((0, 10), written(1)),
                ((5, 15), read(1)),
                // During a write, either value may be read.
                ((20, 40), written(2)),
                ((21, 25), read(1)),
                ((26, 30), read(2)),
                ((31, 35), read(2)),
                ((32, 33), unanswered),
                ((32, 33), lost),
                ((50, 60), read(3)),
            ]),
            None
        );
    }

    #[test]
    fn detects_stale_read() {
        let found = complaint(&[((0, 10), written(2)), ((11, 20), read(1))]);
        assert_eq!(found.unwrap(), "version 1 was read after 2 had been seen");
        // A read is also stale if an earlier read saw a newer value.
        let found = complaint(&[((0, 50), written(2)), ((5, 10), read(2)), ((11, 20), read(1))]);
        assert_eq!(found.unwrap(), "version 1 was read after 2 had been seen");
    }

    #[test]
    fn detects_lost_or_reordered_write() {
        assert_eq!(complaint(&[((0, 10), written(4))]).unwrap(), "write 4 was lost");
        let found = complaint(&[((0, 10), read(2)), ((11, 20), written(2))]);
        assert_eq!(found.unwrap(), "version 2 was written after 2 had been seen");
        let late = Observed::Unanswered { command_id: "1".to_owned() };
        let found = complaint(&[((0, 10), read(2)), ((11, 20), late)]);
        assert_eq!(found.unwrap(), "version 1 was written after 2 had been seen");
    }

    #[test]
    fn detects_read_of_unwritten_value() {
        let never = Observed::Read { version: 2, value: "1".to_owned() };
        assert!(complaint(&[((0, 10), never)]).unwrap().contains("version 2 has Some(\"2\")"));
    }
}
