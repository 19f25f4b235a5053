//! One deployment is one trace: the request, its commit, the conductor's steps, the image cache and the agent.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_testkit::{Cluster, Options, Pki, wait_for};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use crate::images::{LARGE_DISK_BYTES, deployment};

/// Trace, service and name.
type Span = (Vec<u8>, String, String);

/// What was sent to it.
#[derive(Debug, Clone, Default)]
struct Collector(Arc<Mutex<BTreeSet<Span>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for resource in request.into_inner().resource_spans {
            let service = service_of(&resource);
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            let spans = spans.map(|span| (span.trace_id, service.clone(), span.name));
            self.0.lock().unwrap().extend(spans);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn service_of(resource: &ResourceSpans) -> String {
    let attributes = resource.resource.iter().flat_map(|resource| &resource.attributes);
    let mut names = attributes.filter(|attribute| attribute.key == "service.name");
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

#[tokio::test(flavor = "multi_thread")]
async fn one_deployment_is_one_trace() {
    let (endpoint, collector) = collect().await;
    let telemetry = format!("[telemetry]\notlp_endpoint = \"{endpoint}\"\n");
    let options = Options {
        nats: false,
        member_config: telemetry.clone(),
        conductor_config: telemetry.clone(),
        cache_config: telemetry,
        conductor_environment: vec![("BESSEMER_OTLP_ENDPOINT".to_owned(), endpoint)],
        ..Options::default()
    };
    let cluster = Cluster::start(&options).await.unwrap();
    cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    cluster.deploy("m", deployment(&cluster)).await.unwrap();
    let active = cluster.until_state("m", "active").await.unwrap();
    let id: Uuid = active.status.unwrap().deployment.unwrap().id.parse().unwrap();

    let expected = BTreeSet::from([
        ("bessemer-api", "provision"),
        ("bessemer-api", "ledger.commit"),
        ("bessemer-conductor", "deploy.prepare_image"),
        ("bessemer-conductor", "deploy.write_image"),
        ("bessemer-conductor", "deploy.boot_instance"),
        ("bessemer-image-cache", "image_cache.prepare"),
        ("bessemer-agent", "agent.deploy.write_image"),
    ]);
    wait_for("whole trace", Duration::from_secs(60), async || {
        let all = collector.0.lock().unwrap().clone();
        let of_deployment = all.iter().filter(|(trace, ..)| trace == id.as_bytes());
        let found: BTreeSet<_> =
            of_deployment.map(|(_, service, name)| (service.as_str(), name.as_str())).collect();
        if expected.is_subset(&found) { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await
    .unwrap();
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

    let options =
        Options { members: 1, conductors: 1, nats: false, member_config, ..Options::default() };
    let cluster = Cluster::start(&options).await.unwrap();
    cluster.enrol("m", LARGE_DISK_BYTES).await.unwrap();
    wait_for("span", Duration::from_secs(60), async || {
        let has_span =
            collector.0.lock().unwrap().iter().any(|(_, service, _)| service == "bessemer-api");
        has_span.then_some(()).ok_or_else(|| "none".to_owned())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_setting_gives_running_processes_a_collector() {
    let (endpoint, collector) = collect().await;
    let cluster =
        Cluster::start(&Options { members: 1, conductors: 1, nats: false, ..Options::default() })
            .await
            .unwrap();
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
        let services: BTreeSet<_> =
            collector.0.lock().unwrap().iter().map(|it| it.1.clone()).collect();
        (services.len() == 3).then_some(()).ok_or_else(|| format!("{services:?}"))
    })
    .await
    .unwrap();
}
