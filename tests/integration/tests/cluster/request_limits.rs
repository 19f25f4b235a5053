//! The memory that a caller can make a member hold, for every RPC in the descriptors. The member
//! runs under a memory cap.

use std::error::Error;
use std::time::Duration;

use bessemer_access::Role;
use bessemer_access::table::{Need, RPCS};
use bessemer_proto::FILE_DESCRIPTOR_SET;
use bessemer_proto::v1::{ConfigDrive, ListNodesRequest};
use bessemer_runtime::tls::Transport;
use bessemer_testkit::{Cluster, wait_for};
use futures::future::join_all;
use prost::bytes::{Buf, BufMut, Bytes};
use prost::encoding::bytes::encode;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor, MethodDescriptor};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::time::timeout;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::access::alone;
use crate::images::deployment;
use crate::tenants::{admin, project, start};

const LIMIT: Duration = Duration::from_secs(50);
const CAP_BYTES: u64 = 2 << 30;
const GROWTH_BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Caps the member's memory, and returns a check of its peak.
fn cap(cluster: &Cluster) -> impl Fn(&str) {
    let member = &cluster.members[0];
    let pid = Pid::from_raw(member.id().unwrap().cast_signed());
    prlimit(pid, Resource::Data, Rlimit { current: Some(CAP_BYTES), maximum: Some(CAP_BYTES) })
        .unwrap();
    let before = member.peak_rss_bytes().unwrap();
    move |rpc| {
        let growth = member.peak_rss_bytes().unwrap() - before;
        assert!(growth < GROWTH_BYTES_MAX, "{rpc}: the peak has grown by {} MiB", growth >> 20);
    }
}

/// The member's RPCs that this role may call.
fn methods(role: Role, has_project: bool) -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET).unwrap();
    let is_allowed = |method: &MethodDescriptor| {
        RPCS.iter().any(|(rpc, need)| {
            *rpc == path(method)
                && match need {
                    Need::Nothing => true,
                    Need::One { roles, by_project } => {
                        roles.contains(&role) && (*by_project || !has_project)
                    }
                }
        })
    };
    pool.services().flat_map(|it| it.methods().collect::<Vec<_>>()).filter(is_allowed).collect()
}

fn path(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().full_name(), method.name())
}

async fn connect(cluster: &Cluster, transport: &Transport, window_bytes: u32) -> Channel {
    let endpoint = transport.endpoint(&cluster.api_urls()[0]).unwrap();
    transport.connect(&endpoint.initial_stream_window_size(window_bytes)).await.unwrap()
}

async fn call(channel: &Channel, rpc: &str, message: Bytes) -> Result<Streaming<Bytes>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let request = tonic::Request::new(futures::stream::iter([message]));
    Ok(grpc.streaming(request, format!("/{rpc}").parse().unwrap(), Raw).await?.into_inner())
}

fn field(number: u32, value: &Vec<u8>) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(number, value, &mut bytes);
    bytes
}

/// The list in a message whose items have the most fields: that count, and the list's path.
fn widest_list(message: &MessageDescriptor, depth: usize) -> Option<(usize, Vec<u32>)> {
    let lists = message.fields().filter_map(|field| {
        let is_list = field.is_list() || field.is_map();
        let (width, mut path) = match field.kind() {
            Kind::Message(item) if is_list => (item.fields().len(), Vec::new()),
            Kind::Message(inner) if depth < 4 => widest_list(&inner, depth + 1)?,
            Kind::String | Kind::Bytes if is_list => (0, Vec::new()),
            _ => return None,
        };
        path.push(field.number());
        Some((width, path))
    });
    lists.max()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_takes_much_more_memory_than_its_limit() {
    let cluster = Cluster::start(&alone()).await.unwrap();
    let check_peak = cap(&cluster);
    let transport = cluster.pki.as_ref().unwrap().transport("admin", "anna").unwrap();
    let channel = connect(&cluster, &transport, 1 << 20).await;
    let mut refused = 0;
    for method in methods(Role::Admin, false) {
        let rpc = path(&method);
        let text = method.input().fields().find(|it| it.kind() == Kind::String && !it.is_list());
        if let Some(text) = text {
            let message = field(text.number(), &vec![b'a'; 200_000]);
            if let Err(error) = call(&channel, &rpc, message.into()).await {
                // An error that the client cannot receive has the transport's as its source.
                assert!(error.message().len() <= 16 << 10 && error.source().is_none(), "{rpc}");
            }
        }
        if let Some((width, path)) = widest_list(&method.input(), 0) {
            let list = field(path[0], &Vec::new()).repeat((70 << 20) / (32 + 64 * width));
            let message = path[1..].iter().fold(list, |inner, number| field(*number, &inner));
            let error = call(&channel, &rpc, message.into()).await.unwrap_err();
            let is_over_limit = error.message().contains("too many values");
            let is_unread = [Code::OutOfRange, Code::Unimplemented].contains(&error.code());
            assert!(is_over_limit || is_unread, "{rpc}: {error}");
            refused += usize::from(is_over_limit);
        }
        check_peak(&rpc);
    }
    assert!(refused > 30, "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn project_that_reads_nothing_is_refused_and_others_are_served() {
    let cluster = start().await;
    admin(&cluster, "node set n --lessee red");
    let mut spec = deployment(&cluster);
    let lines = (0..20_000).map(|_| format!("# {}\n", uuid::Uuid::new_v4().simple()));
    let user_data = lines.collect::<String>().into_bytes();
    spec.config_drive = Some(ConfigDrive { user_data, ..Default::default() });
    cluster.deploy("n", spec).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();

    let check_peak = cap(&cluster);
    let blue = project(&cluster, "blue");
    let mut refusals = Vec::new();
    for (index, method) in methods(Role::Reader, true).into_iter().enumerate() {
        let rpc = path(&method);
        let node = method.input().get_field_by_name("node").filter(|it| it.kind() == Kind::String);
        let message =
            Bytes::from(node.map(|it| field(it.number(), &b"n".into())).unwrap_or_default());
        // The lease gives red its large node. Other streams are tried by a new project each.
        let name = if rpc.contains("Node") { "red".to_owned() } else { format!("p{index}") };
        let pki = cluster.pki.as_ref().unwrap();
        let config = pki.issue("operator", &format!("u{index}"), &["--project", &name]).unwrap();
        let transport = config.client(None).unwrap();
        let reader = connect(&cluster, &transport, 1 << 20).await;
        let Ok(mut response) = call(&reader, &rpc, message.clone()).await else { continue };
        if !method.is_server_streaming()
            && response.message().await.unwrap().unwrap().len() < 100_000
        {
            continue;
        }
        let stuck = connect(&cluster, &transport, 1024).await;
        let count = if name == "red" { 110 } else { 256 };
        let _unread = join_all((0..count).map(|_| call(&stuck, &rpc, message.clone()))).await;
        let is_refused = async || {
            let first = async { call(&reader, &rpc, message.clone()).await?.message().await };
            let refusal = timeout(LIMIT / 10, first).await.ok().and_then(Result::err);
            let refusal = refusal.map(|it| it.message().to_owned()).unwrap_or_default();
            refusal.contains(&format!("project {name} has reached")).then_some(()).ok_or(refusal)
        };
        wait_for(&format!("a refusal of {rpc}"), LIMIT, is_refused).await.unwrap();
        check_peak(&rpc);
        blue.list_nodes(ListNodesRequest::default()).await.unwrap();
        refusals.push(method.name().to_owned());
    }
    for name in ["GetNode", "ListNodes", "WatchNodes", "WatchOperations"] {
        assert!(refusals.iter().any(|it| it == name), "{name}: {refusals:?}");
    }
}
