//! Our members, each a process of its own, and writes to the leader through the call that members forward commands with.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail};
use bessemer_domain::conductor::Registration;
use bessemer_domain::ids::{CommandId, ConductorId, Incarnation, NodeId};
use bessemer_domain::node::NodeSpec;
use bessemer_domain::{Command, CommandBody, Rejection, Timestamp};
use bessemer_ledger::{Config, Ledger, MemberId};
use bessemer_proto::raft::v1::ForwardRequest;
use bessemer_proto::raft::v1::raft_service_client::RaftServiceClient;
use clap::Args;
use prost::bytes::{BufMut, Bytes, BytesMut};
use serde::de::IgnoredAny;
use tokio::process::Child;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use uuid::Uuid;

use super::{Cluster, SUBJECTS, free_port, load, start};

/// Nodes that are created with one call before the measurement.
const CREATED_AT_ONCE: u64 = 500;

/// Length of the description that a write sets: a whole command has about 300 bytes then.
const DESCRIPTION_BYTES: usize = 60;

/// Room for such a command.
const COMMAND_BYTES_USUAL: usize = 384;

/// How long a cluster may take to elect a leader.
const START_LIMIT: Duration = Duration::from_secs(30);

/// One member of a cluster on loopback.
#[derive(Debug, Args)]
pub(crate) struct MemberArguments {
    /// Its place in `addresses`, from 1.
    #[arg(long)]
    id: u64,
    /// Where it keeps its data.
    #[arg(long)]
    data_dir: PathBuf,
    /// The addresses of all members.
    #[arg(long, value_delimiter = ',')]
    addresses: Vec<String>,
}

pub(super) async fn run_member(arguments: MemberArguments) -> anyhow::Result<()> {
    let members: BTreeMap<_, _> = (1..).map(MemberId).zip(arguments.addresses).collect();
    let id = MemberId(arguments.id);
    let address: std::net::SocketAddr = members.get(&id).context("no such member")?.parse()?;
    let (ledger, service) = Ledger::open(Config::new(id, arguments.data_dir, members)).await?;
    let incoming = TcpIncoming::bind(address)?.with_nodelay(Some(true));
    let serving = Server::builder()
        .max_frame_size(256 << 10)
        .add_service(service)
        .serve_with_incoming(incoming);
    tokio::select! {
        served = ledger.serve(serving) => Ok(served??),
        reason = ledger.failed() => bail!("member {id}: {reason}"),
    }
}

/// Starts a cluster, and enrols the nodes that are written to.
pub(super) async fn cluster(members: usize) -> anyhow::Result<Cluster> {
    let dir = tempfile::tempdir()?;
    let (running, addresses) = start_cluster(members, dir.path())?;
    let leader = load::connect(&leader(&addresses).await?).await?;
    let first = leader.first().context("no connection")?;
    for from in (0..SUBJECTS).step_by(CREATED_AT_ONCE as usize) {
        let nodes = from..SUBJECTS.min(from + CREATED_AT_ONCE);
        commit(first.clone(), nodes.map(create).collect()).await?;
    }
    Ok(Cluster { leader, _running: running, _dir: dir })
}

/// Updates a node for each number, in one call.
pub(super) async fn write(channel: Channel, numbers: Range<u64>) -> anyhow::Result<()> {
    let mut json = BytesMut::with_capacity(numbers.clone().count() * COMMAND_BYTES_USUAL);
    let at = Timestamp::from(SystemTime::now()).as_micros().to_string();
    let updates = numbers.map(|number| {
        put_update(&mut json, number, &at);
        json.split().freeze()
    });
    commit(channel, updates.collect()).await
}

fn start_cluster(
    members: usize,
    dir: &std::path::Path,
) -> anyhow::Result<(Vec<Child>, Vec<String>)> {
    let addresses = (0..members)
        .map(|_| Ok(format!("127.0.0.1:{}", free_port()?)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let mut running = Vec::new();
    for id in 1..=members {
        let mut command = tokio::process::Command::new(std::env::current_exe()?);
        command
            .arg("ledger-member")
            .args(["--id", &id.to_string(), "--addresses", &addresses.join(",")])
            .arg("--data-dir")
            .arg(dir.join(id.to_string()));
        running.push(start(&mut command, &dir.join(format!("{id}.log")))?);
    }
    Ok((running, addresses))
}

/// The address of the member that leads: the only one that takes what is forwarded to it.
async fn leader(addresses: &[String]) -> anyhow::Result<String> {
    let deadline = Instant::now() + START_LIMIT;
    loop {
        for address in addresses {
            let Ok(channels) = load::connect(address).await else { continue };
            let channel = channels.first().context("no connection")?.clone();
            if commit(channel, vec![register_conductor()]).await.is_ok() {
                return Ok(address.clone());
            }
        }
        if Instant::now() > deadline {
            bail!("the cluster has no leader after {START_LIMIT:?}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Commits commands; a rejected one is an error. As of etcd's answers, no more is read of the outcomes than that.
async fn commit(channel: Channel, commands: Vec<Bytes>) -> anyhow::Result<()> {
    let response =
        RaftServiceClient::new(channel).forward(ForwardRequest { commands }).await?.into_inner();
    for outcome in serde_json::from_slice::<Vec<Result<IgnoredAny, Rejection>>>(&response.outcomes)?
    {
        outcome?;
    }
    Ok(())
}

fn command(body: CommandBody) -> Bytes {
    let command =
        Command::new(CommandId::new(Uuid::new_v4()), "bench", SystemTime::now().into(), body);
    serde_json::to_vec(&command).expect("commands are plain data").into()
}

fn node_id(number: u64) -> NodeId {
    NodeId::new(Uuid::from_u128(u128::from(number % SUBJECTS) + 1))
}

fn register_conductor() -> Bytes {
    command(CommandBody::RegisterConductor {
        conductor: ConductorId::try_new("bench").expect("a valid name"),
        registration: Box::new(Registration {
            incarnation: Incarnation::new(Uuid::nil()),
            conductor_group: String::new(),
            hardware_types: BTreeSet::from(["fake".to_owned()]),
            address: "127.0.0.1:1".to_owned(),
        }),
    })
}

fn create(number: u64) -> Bytes {
    command(CommandBody::CreateNode {
        node: node_id(number),
        name: None,
        spec: Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
        ports: Vec::new(),
    })
}

/// Appends an `UpdateNode`. Not by way of [`Command`]: clients share the processors with the members, and etcd's has no more to do
/// for a write than to put its key and value together.
fn put_update(json: &mut BytesMut, number: u64, at: &str) {
    let (mut id, mut node) = (Uuid::encode_buffer(), Uuid::encode_buffer());
    let parts = [
        r#"{"id":""#,
        Uuid::new_v4().hyphenated().encode_lower(&mut id),
        r#"","fingerprint":0,"actor":"bench","at":"#,
        at,
        r#","body":{"type":"update_node","data":{"node":""#,
        node_id(number).as_uuid().hyphenated().encode_lower(&mut node),
        r#"","expected_version":null,"changes":[{"field":"description","to":""#,
    ];
    parts.iter().for_each(|part| json.put_slice(part.as_bytes()));
    // Random: our members compress what they write, and etcd's do not.
    for half in [Uuid::new_v4(), Uuid::new_v4()] {
        json.put_slice(&half.simple().encode_lower(&mut id).as_bytes()[..DESCRIPTION_BYTES / 2]);
    }
    json.put_slice(br#""}]}}}"#);
}
