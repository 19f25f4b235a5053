//! One deployment is one trace: the request, its commit, the conductor's steps, the image cache and
//! the agent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::DeployNodeRequest;
use bessemer_proto::v1::node_service_client::NodeServiceClient;
use bessemer_testkit::{Cluster, Options, Pki, verb, wait_for};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{self, ResourceSpans};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use crate::images::{LARGE_DISK_BYTES, deployment};

/// A span with the name and the instance of its service.
type Span = (v1::Span, String, String);

/// Collects the exported spans.
#[derive(Debug, Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for resource in request.into_inner().resource_spans {
            let service = attribute(&resource, "service.name");
            let instance = attribute(&resource, "service.instance.id");
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            let spans = spans.map(|span| (span, service.clone(), instance.clone()));
            self.0.lock().extend(spans);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn attribute(resource: &ResourceSpans, key: &str) -> String {
    let attributes = resource.resource.iter().flat_map(|resource| &resource.attributes);
    let mut names = attributes.filter(|attribute| attribute.key == key);
    let value = names.next().and_then(|name| name.value.clone()).and_then(|value| value.value);
    if let Some(Value::StringValue(name)) = value { name } else { String::new() }
}

async fn collect() -> (String, Collector) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let collector = Collector::default();
    let server = Server::builder().add_service(TraceServiceServer::new(collector.clone()));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    (endpoint, collector)
}

/// Agents get no setting.
async fn traced_cluster() -> (Cluster, Collector) {
    let (endpoint, collector) = collect().await;
    let telemetry = format!("[telemetry]\notlp_endpoint = \"{endpoint}\"\n");
    let options = Options {
        conductors: 2,
        member_config: telemetry.clone(),
        conductor_config: telemetry.clone(),
        cache_config: telemetry,
        ..Options::site()
    };
    (Cluster::start(&options).await.unwrap(), collector)
}

/// Waits until the trace of the node's deployment is one tree, with spans of that many services.
async fn tree(collector: &Collector, node: bessemer_proto::v1::Node, services: usize) -> Vec<Span> {
    let id: Uuid = node.status.unwrap().deployment.unwrap().id.parse().unwrap();
    wait_for("whole trace", Duration::from_secs(60), async || {
        let mut spans = collector.0.lock().clone();
        spans.retain(|it| it.0.trace_id == id.as_bytes());
        let ids: BTreeSet<_> = spans.iter().map(|it| &it.0.span_id).collect();
        assert_eq!(ids.len(), spans.len(), "a span was sent twice");
        let tops = spans.iter().filter(|it| !ids.contains(&it.0.parent_span_id));
        let tops: Vec<_> = tops.map(|it| (it.0.name.as_str(), it.0.parent_span_id.len())).collect();
        let found: BTreeSet<_> = spans.iter().map(|it| &it.1).collect();
        if tops != [("deploy", 0)] || found.len() != services {
            return Err(format!("without a parent: {tops:?}; from {found:?}"));
        }
        Ok(spans)
    })
    .await
    .unwrap()
}

fn named<'a>(spans: &'a [Span], name: &str) -> &'a Span {
    spans.iter().find(|it| it.0.name == name).unwrap_or_else(|| panic!("no span {name}"))
}

fn has_error(span: &Span) -> bool {
    span.0.status.as_ref().is_some_and(|it| it.code() == v1::status::StatusCode::Error)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleaning_and_its_deployment_are_one_tree_with_a_link_to_the_caller() {
    let (cluster, collector) = traced_cluster().await;
    cluster.enrol("m", LARGE_DISK_BYTES).await.unwrap();
    cluster.client.manage_node(verb("m")).await.unwrap();
    cluster.until_state("m", "manageable").await.unwrap();
    let mut request = Request::new(DeployNodeRequest {
        node: "m".into(),
        deployment: Some(deployment(&cluster)),
        ..Default::default()
    });
    let caller = format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8));
    request.metadata_mut().insert("traceparent", caller.parse().unwrap());
    let endpoint = cluster.transport().endpoint(&cluster.api_urls()[0]).unwrap();
    let mut client = NodeServiceClient::new(cluster.transport().channel(&endpoint));
    client.provide_and_deploy_node(request).await.unwrap();
    let active = cluster.until_state("m", "active").await.unwrap();
    wait_for("the agent's span", Duration::from_secs(60), async || {
        let spans = collector.0.lock();
        spans
            .iter()
            .any(|it| it.0.name == "agent.deploy.write_image")
            .then_some(())
            .ok_or_else(String::new)
    })
    .await
    .unwrap();
    let spans = tree(&collector, active, 4).await;

    for (service, name, parent) in [
        ("bessemer-api", "provide_and_deploy", "deploy"),
        ("bessemer-api", "ledger.commit", "provide_and_deploy"),
        ("bessemer-conductor", "deploy.erase_devices_metadata", "deploy"),
        ("bessemer-conductor", "deploy.boot_instance", "deploy"),
        ("bessemer-image-cache", "image_cache.prepare", "deploy.prepare_image"),
        ("bessemer-agent", "agent.deploy.write_image", "deploy.write_image"),
    ] {
        let span = named(&spans, name);
        assert_eq!(span.1, service);
        assert_eq!(span.0.parent_span_id, named(&spans, parent).0.span_id, "{name}");
    }
    let link = &named(&spans, "provide_and_deploy").0.links[0];
    assert_eq!((&link.trace_id, &link.span_id), (&vec![0xab; 16], &vec![0xcd; 8]));
    assert!(!spans.iter().any(has_error));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_marks_the_root_the_step_and_the_cause() {
    let (cluster, collector) = traced_cluster().await;
    cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    let wrong = bessemer_testkit::deployment_of(&crate::images::placed(&cluster), &"0".repeat(64));
    cluster.deploy("m", wrong).await.unwrap();
    let spans = tree(&collector, cluster.until_state("m", "deploy failed").await.unwrap(), 3).await;
    for name in ["deploy", "deploy.prepare_image", "image_cache.prepare"] {
        assert!(has_error(named(&spans, name)), "{name}");
    }
    assert!(
        format!("{:?}", named(&spans, "deploy").0.attributes).contains("IMAGE_CHECKSUM_MISMATCH")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_successor_of_a_killed_conductor_completes_the_trace() {
    let (mut cluster, collector) = traced_cluster().await;
    cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    let mut spec = deployment(&cluster);
    spec.deploy_steps.push(bessemer_proto::v1::RequestedStep {
        step: "hold".into(),
        priority: Some(90),
        ..Default::default()
    });
    cluster.deploy("m", spec).await.unwrap();
    let first = cluster.until_state("m", "deploy hold").await.unwrap().status.unwrap().conductor;
    wait_for("the first conductor's spans", Duration::from_secs(60), async || {
        let spans = collector.0.lock();
        spans.iter().any(|it| it.0.name == "deploy.deploy").then_some(()).ok_or_else(String::new)
    })
    .await
    .unwrap();
    cluster.conductors[usize::from(first.ends_with('1'))].kill();
    wait_for("a takeover", Duration::from_secs(60), async || {
        let claim = cluster.node("m").await.unwrap().status.unwrap().claim;
        claim.filter(|it| it.conductor_id != first).ok_or_else(String::new)
    })
    .await
    .unwrap();
    cluster.client.unhold_node(verb("m")).await.unwrap();
    let spans = tree(&collector, cluster.until_state("m", "active").await.unwrap(), 4).await;
    let root = named(&spans, "deploy");
    let early = named(&spans, "deploy.deploy");
    assert!(early.2 == first && root.2 != first);
    assert!(root.0.start_time_unix_nano <= early.0.start_time_unix_nano);
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_reach_a_collector_by_https() {
    let home = tempfile::tempdir().unwrap();
    let pki = Pki::init(&home.path().join("pki")).unwrap();
    let files = pki.issue("image-cache", "collector", &["--host", "127.0.0.1"]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let member_config = format!(
        "[telemetry]\notlp_endpoint = \"https://{}\"\notlp_ca_file = \"{}\"\n",
        listener.local_addr().unwrap(),
        pki.ca_file().display()
    );
    let collector = Collector::default();
    let server = Server::builder().add_service(TraceServiceServer::new(collector.clone()));
    tokio::spawn(server.serve_with_incoming(files.service(&[]).unwrap().grpc(listener).incoming()));

    let options = Options { member_config, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    cluster.enrol("m", LARGE_DISK_BYTES).await.unwrap();
    wait_for("span", Duration::from_secs(60), async || {
        let has_span = collector.0.lock().iter().any(|(_, service, _)| service == "bessemer-api");
        has_span.then_some(()).ok_or_else(|| "none".to_owned())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_setting_gives_running_processes_a_collector() {
    let (endpoint, collector) = collect().await;
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let run =
        |arguments: &[&str]| assert!(cluster.bessemer(&[1], arguments).unwrap().status.success());
    run(&["cluster", "settings", &format!("telemetry.otlp_endpoint={endpoint}")]);
    let image = crate::images::placed(&cluster);
    wait_for("a span of each service", Duration::from_secs(120), async || {
        run(&["image", "prepare", image.to_str().unwrap()]);
        cluster
            .available_node(&format!("m{}", Uuid::new_v4().simple()), LARGE_DISK_BYTES)
            .await
            .unwrap();
        let services: BTreeSet<_> = collector.0.lock().iter().map(|it| it.1.clone()).collect();
        (services.len() == 4).then_some(()).ok_or_else(|| format!("{services:?}"))
    })
    .await
    .unwrap();
}
