//! Members on loopback in one process, and commands to give them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::time::{Duration, Instant};

use bessemer_domain::conductor::Registration;
use bessemer_domain::model::ids::{CommandId, ConductorId, Incarnation, NodeId};
use bessemer_domain::node::{FieldChange, NodeSpec};
use bessemer_domain::{ChainVerifier, Command, CommandBody, Timestamp, Tip};
use bessemer_ledger::{Config, Ledger, MemberId, OpenError};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpIncoming;
use uuid::Uuid;

/// The timeout of every wait in these tests.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);

/// A command with a fresh id.
pub(crate) fn command(body: CommandBody) -> Command {
    Command::new(CommandId::new(Uuid::new_v4()), "test", Timestamp::from_micros(1_000_000), body)
}

/// A conductor that has the hardware type `fake`, without which no node can be created.
pub(crate) fn register_conductor() -> Command {
    command(CommandBody::RegisterConductor {
        conductor: ConductorId::try_new("conductor-1").unwrap(),
        registration: Box::new(Registration {
            incarnation: Incarnation::new(Uuid::from_u128(1)),
            conductor_group: String::new(),
            hardware_types: BTreeSet::from(["fake".to_owned()]),
            address: "127.0.0.1:1".to_owned(),
            settings: Default::default(),
        }),
    })
}

pub(crate) fn node_id(n: u128) -> NodeId {
    NodeId::new(Uuid::from_u128(n))
}

pub(crate) fn create_node(n: u128) -> Command {
    let spec = NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() };
    command(CommandBody::CreateNode {
        node: node_id(n),
        name: None,
        spec: Box::new(spec),
        ports: Vec::new(),
        has_system: false,
        has_automatic_lessee: false,
    })
}

pub(crate) fn describe_node(n: u128, description: &str) -> Command {
    command(CommandBody::UpdateNode {
        node: node_id(n),
        expected_version: None,
        changes: vec![FieldChange::Description(description.to_owned())],
    })
}

/// Verifies the hash chain of a member's retained events, and returns its tip.
pub(crate) fn verify_chain(ledger: &Ledger) -> Tip {
    let mut verifier = ChainVerifier::after(ledger.dropped());
    loop {
        let events = ledger.events_after(verifier.tip().revision, usize::MAX).unwrap();
        if events.is_empty() {
            return verifier.tip();
        }
        for event in events {
            verifier.take(&event.record, event.hash).unwrap();
        }
    }
}

/// A member and its listener.
pub(crate) struct Member {
    pub(crate) ledger: Ledger,
    serving: JoinHandle<()>,
    stop: CancellationToken,
}

impl Member {
    pub(crate) async fn start(config: Config, listener: TcpListener) -> Self {
        Self::try_start(config, listener).await.unwrap()
    }

    async fn try_start(config: Config, listener: TcpListener) -> Result<Self, OpenError> {
        let (ledger, service) = Ledger::open(config, |_, _| ()).await?;
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let serving = tokio::spawn(async move {
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming_shutdown(incoming, stopped)
                .await
                .unwrap();
        });
        Ok(Self { ledger, serving, stop })
    }

    /// Drops incoming traffic only: an asymmetric partition.
    pub(crate) fn deafen(&self) {
        self.serving.abort();
    }

    /// Closes every connection, and stops the ledger abruptly.
    pub(crate) async fn crash(self) {
        self.serving.abort();
        let _ = self.serving.await;
        self.stop.cancel();
        self.ledger.shutdown().await;
    }
}

/// A cluster on loopback. Members can be crashed and started again on their data.
pub(crate) struct Cluster {
    pub(crate) dir: TempDir,
    pub(crate) members: BTreeMap<u64, Member>,
    addresses: BTreeMap<MemberId, String>,
    tune: fn(&mut Config),
}

impl Cluster {
    pub(crate) async fn start(count: u64, tune: fn(&mut Config)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut addresses = BTreeMap::new();
        let mut listeners = BTreeMap::new();
        for id in 1..=count {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.insert(MemberId(id), listener.local_addr().unwrap().to_string());
            listeners.insert(id, listener);
        }
        let mut cluster = Self { dir, members: BTreeMap::new(), addresses, tune };
        for (id, listener) in listeners {
            let member = Member::start(cluster.config(id), listener).await;
            cluster.members.insert(id, member);
        }
        cluster
    }

    /// Starts a new member without adding it to the cluster.
    pub(crate) async fn join(&mut self, id: u64) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.addresses.insert(MemberId(id), listener.local_addr().unwrap().to_string());
        let member = Member::start(self.config(id), listener).await;
        self.members.insert(id, member);
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.addresses[&MemberId(id)].clone()
    }

    /// Gives another member's address to a new one.
    pub(crate) fn take_address(&mut self, from: u64, to: u64) {
        let address = self.addresses.remove(&MemberId(from)).unwrap();
        self.addresses.insert(MemberId(to), address);
    }

    /// Deletes a crashed member's data.
    pub(crate) async fn wipe(&self, id: u64) {
        self.wait_until_closed(id).await;
        std::fs::remove_dir_all(self.dir.path().join(id.to_string())).unwrap();
    }

    /// The history id in a member's file.
    pub(crate) fn history(&self, id: u64) -> Option<String> {
        let file = self.dir.path().join(id.to_string()).join("member");
        let identity: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        Some(identity["history"].as_str()?.to_owned())
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        let data_dir = self.dir.path().join(id.to_string());
        let mut config = Config::new(MemberId(id), data_dir, self.addresses.clone());
        (self.tune)(&mut config);
        config
    }

    pub(crate) fn ledger(&self, id: u64) -> Ledger {
        self.members[&id].ledger.clone()
    }

    pub(crate) fn any(&self) -> Ledger {
        self.members.values().next().unwrap().ledger.clone()
    }

    pub(crate) async fn crash(&mut self, id: u64) {
        self.members.remove(&id).unwrap().crash().await;
    }

    pub(crate) async fn restart(&mut self, id: u64) {
        self.try_restart(id).await.unwrap();
    }

    pub(crate) async fn try_restart(&mut self, id: u64) -> Result<(), OpenError> {
        self.wait_until_closed(id).await;
        let address = &self.addresses[&MemberId(id)];
        let listener = until("the address is free", || TcpListener::bind(address)).await;
        let member = Member::try_start(self.config(id), listener).await?;
        self.members.insert(id, member);
        Ok(())
    }

    /// The tasks of a crashed member end one after the other, and the last one may hold the store for a moment.
    pub(crate) async fn wait_until_closed(&self, id: u64) {
        let lock = self.dir.path().join(id.to_string()).join("index").join("db");
        let is_free = || async { File::open(&lock).map_or(Ok(()), |file| file.try_lock()) };
        until("the store to be free", is_free).await;
    }

    /// Waits until all running members agree on a leader, and returns it.
    pub(crate) async fn leader(&self) -> u64 {
        until("a leader", || async {
            let leaders: BTreeSet<_> =
                self.members.values().map(|member| member.ledger.status().leader).collect();
            match leaders.into_iter().collect::<Vec<_>>()[..] {
                [Some(leader)] if self.members.contains_key(&leader.0) => Ok(leader.0),
                _ => Err("none"),
            }
        })
        .await
    }

    /// Waits until every member that is up has applied what was acknowledged anywhere.
    pub(crate) async fn level(&self, ledger: &Ledger) {
        let tip = ledger.linearizable_state().await.unwrap().tip();
        for member in self.members.values() {
            let mut applied = member.ledger.applied();
            tokio::time::timeout(LIMIT, applied.wait_for(|at| at.revision >= tip.revision))
                .await
                .expect("a member does not catch up")
                .unwrap();
        }
    }
}

/// Tries until it succeeds.
pub(crate) async fn until<T, E, F>(what: &str, mut attempt: impl FnMut() -> F) -> T
where
    E: std::fmt::Debug,
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + LIMIT;
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) if Instant::now() > deadline => panic!("waited for {what}: {error:?}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}
