//! The rules for projects: their sources, a change of lessee, and a restore.

use bessemer_client::Client;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::node_watch_service_client::NodeWatchServiceClient;
use bessemer_proto::v1::{
    AllocationSpec, CreateAllocationRequest, DeployNodeRequest, DeploymentSpec, GetNodeRequest,
    ListEventsRequest, ListOperationsRequest, NodeOrder, OpenConsole, UpdateNodeRequest,
    WatchNodesRequest,
};
use bessemer_testkit::{Cluster, Options, Process, verb};
use futures::TryStreamExt;
use futures::future::ok;

use crate::access::{alone, nobody};
use crate::images::{LARGE_DISK_BYTES, deployment};
use crate::redfish_site::said;

pub(crate) async fn start() -> Cluster {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    cluster
}

pub(crate) fn admin(cluster: &Cluster, line: &str) {
    let output = cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(output.status.success(), "{line}: {}", said(&output));
}

pub(crate) fn project(cluster: &Cluster, name: &str) -> Client {
    let config = cluster.pki.as_ref().unwrap().issue("operator", name, &["--project", name]);
    Client::over(&config.unwrap().client(None).unwrap(), cluster.api_urls()).unwrap()
}

fn restore(cluster: &mut Cluster) {
    let file = cluster.home().join("cluster.backup").display().to_string();
    admin(cluster, &format!("cluster backup {file}"));
    cluster.members.iter_mut().chain(&mut cluster.conductors).for_each(Process::kill);
    let directory = cluster.member_directory(1);
    std::fs::remove_dir_all(&directory).unwrap();
    let member = format!("--member-id 1 --address {}", cluster.member_address(1));
    admin(cluster, &format!("cluster restore {file} --data-dir {} {member}", directory.display()));
    cluster.members[0].restart().unwrap();
}

async fn console_error(client: &Client) -> String {
    let open = OpenConsole { node: "n".into(), ..OpenConsole::default() };
    client.open_console(open).await.map(drop).unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn next_lessee_cannot_reach_the_disks_by_aborting_their_cleaning() {
    let cluster = start().await;
    admin(&cluster, "node set n --lessee red");
    cluster.deploy("n", deployment(&cluster)).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();
    admin(&cluster, r#"runbook create CUSTOM_HOLD --steps [{"step":"hold"}]"#);
    admin(&cluster, "cluster settings cleaning.runbook_validate_traits=false");
    admin(&cluster, "node set n --lessee blue --driver-info cleaning_runbook=CUSTOM_HOLD");

    let blue = project(&cluster, "blue");
    blue.undeploy_node(verb("n")).await.unwrap();
    cluster.until_state("n", "clean hold").await.unwrap();
    blue.abort_node(verb("n")).await.unwrap();
    blue.manage_node(verb("n")).await.unwrap();
    let noop = DeploymentSpec { deploy_interface: "noop".into(), ..DeploymentSpec::default() };
    let adopt =
        DeployNodeRequest { node: "n".into(), deployment: Some(noop), ..Default::default() };
    for error in [blue.adopt_node(adopt).await.unwrap_err().to_string(), console_error(&blue).await]
    {
        assert!(error.contains("has not been cleaned"), "{error}");
    }
    blue.provide_node(verb("n")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_of_a_previewed_order_gets_the_first_outcome() {
    let cluster = start().await;
    admin(&cluster, "node set n --owner green");
    let green = project(&cluster, "green");
    let deployment = Some(deployment(&cluster));
    let request = DeployNodeRequest { node: "n".into(), deployment, ..Default::default() };
    let mut order = NodeOrder::new(Action::Deploy(request), &[]);
    order.expected_facts = vec![green.preview_order(order.clone()).await.unwrap().facts];

    order.command_id = "00000000-0000-4000-8000-000000000001".into();
    for lessee in ["blue", ""] {
        admin(&cluster, &format!("node set n --lessee={lessee}"));
        let error = green.submit_order(order.clone()).await.unwrap_err().to_string();
        assert!(error.contains("differs from the preview in: occupant"), "{error}");
    }

    order.command_id = "00000000-0000-4000-8000-000000000002".into();
    let mut deployments = Vec::new();
    for _ in 0..2 {
        let node = green.submit_order(order.clone()).await.unwrap();
        deployments.push(node.status.unwrap().deployment.unwrap().id);
    }
    assert_eq!(deployments[0], deployments[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_cannot_drop_the_erase_level_or_the_runbook() {
    let cluster = start().await;
    admin(&cluster, "node set n --owner green --property erase_minimum_level=clear");
    admin(&cluster, "cluster settings cleaning.runbook=CUSTOM_A");
    admin(&cluster, "cluster settings cleaning.runbook_by_resource_class=lab:off");

    let green = project(&cluster, "green");
    let update = |path: &str, class: &str| UpdateNodeRequest {
        node: "n".into(),
        update_mask: Some(prost_types::FieldMask { paths: vec![path.into()] }),
        spec: Some(bessemer_proto::v1::NodeSpec {
            resource_class: class.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    for path in ["spec.properties", "spec.resource_class"] {
        let error = green.update_node(update(path, "lab")).await.unwrap_err().to_string();
        assert!(error.contains("reduce the cleaning"), "{path}: {error}");
    }
    green.update_node(update("spec.resource_class", "gold")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn held_node_gives_a_project_neither_its_console_nor_an_allocation() {
    let mut cluster = start().await;
    admin(&cluster, "node set n --owner green --resource-class gold");
    cluster.deploy("n", deployment(&cluster)).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();
    restore(&mut cluster);

    let green = project(&cluster, "green");
    let spec = Some(AllocationSpec { resource_class: "gold".into(), ..AllocationSpec::default() });
    let request = CreateAllocationRequest { node: "n".into(), spec, ..Default::default() };
    let allocation = green.create_allocation(request).await.unwrap_err().to_string();
    for error in [allocation, console_error(&green).await] {
        assert!(error.contains("has not released it"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_serves_a_project_only_with_a_grant() {
    let cluster = start().await;
    admin(&cluster, "node set n --lessee red");
    let mut spec = deployment(&cluster);
    let mut image = spec.image.take().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::copy(image.source.trim_start_matches("file://"), file.path()).unwrap();
    image.source = format!("file://{}", file.path().display());
    let image = Box::pin(cluster.client.upload_if_needed(file.path(), image, drop)).await.unwrap();
    let upload = image.source.clone();
    spec.image = Some(image);
    let request =
        DeployNodeRequest { node: "n".into(), deployment: Some(spec), ..Default::default() };

    let red = project(&cluster, "red");
    red.deploy_node(request.clone()).await.unwrap();
    let node = cluster.until_state("n", "deploy failed").await.unwrap();
    let error = node.status.unwrap().last_error;
    assert!(error.contains("projects.sources"), "{error}");
    admin(&cluster, &format!("cluster settings projects.sources=red:{upload}"));
    red.deploy_node(request).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_ends_the_tokens_console_and_streams() {
    let cluster = start().await;
    admin(&cluster, "node set n --lessee red --automated-clean=false");
    let issue = ["token", "issue", "anna", "--role", "operator", "--project", "red"];
    let token = String::from_utf8(cluster.bessemer(&[1], &issue).unwrap().stdout).unwrap();
    let client = Client::over(&nobody(&cluster), cluster.api_urls()).unwrap();
    let client = client.with_token(token.trim()).unwrap();
    let open = OpenConsole { node: "n".into(), ..OpenConsole::default() };
    let mut console = client.open_console(open).await.unwrap();
    let transport = nobody(&cluster);
    let channel = transport.connect(&transport.endpoint(&cluster.api_urls()[0]).unwrap()).await;
    let mut request = tonic::Request::new(WatchNodesRequest::default());
    request
        .metadata_mut()
        .insert("authorization", format!("Bearer {}", token.trim()).parse().unwrap());
    let nodes = NodeWatchServiceClient::new(channel.unwrap()).watch_nodes(request).await.unwrap();

    admin(&cluster, "token revoke anna");
    for end in [
        (&mut console.responses).try_for_each(|_| ok(())).await,
        nodes.into_inner().try_for_each(|_| ok(())).await,
    ] {
        assert_eq!(end.unwrap_err().code(), tonic::Code::Unauthenticated);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_history_begins_with_the_ownership() {
    let cluster = start().await;
    admin(&cluster, "node set n --owner red");
    let url = format!("{}/v1/nodes/n/history", cluster.rest_url(1).unwrap());
    let [red, blue] = ["red", "blue"].map(|name| {
        let config = cluster.pki.as_ref().unwrap().issue("operator", name, &["--project", name]);
        let tls = config.unwrap().client(None).unwrap().http_client().unwrap();
        reqwest::Client::builder().tls_backend_preconfigured(tls).build().unwrap()
    });
    let entries_for = async |http: &reqwest::Client| {
        let request = http.get(&url).header("x-openstack-ironic-api-version", "1.78");
        let text = request.send().await.unwrap().text().await.unwrap();
        let list: serde_json::Value = serde_json::from_str(&text).unwrap();
        list["history"].as_array().expect(&text).len()
    };
    assert!(entries_for(&red).await > 0);
    admin(&cluster, "node set n --owner blue");
    assert_eq!(entries_for(&blue).await, 0);
    admin(&cluster, "node manage n");
    assert_eq!(entries_for(&blue).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_owner_reads_nothing_of_the_earlier_owners_deployment() {
    let cluster = start().await;
    admin(&cluster, "node set n --owner red");
    let spec = deployment(&cluster);
    let source = spec.image.clone().unwrap().source;
    cluster.deploy("n", spec).await.unwrap();
    cluster.until_state("n", "active").await.unwrap();
    admin(&cluster, "node set n --owner blue");
    admin(&cluster, "node set n --description changed");
    let at_revision = cluster.events("n").await.unwrap().last().unwrap().revision;

    let blue = project(&cluster, "blue");
    for _ in 0..2 {
        let past = GetNodeRequest { node: "n".into(), at_revision, ..Default::default() };
        assert!(blue.get_node(past).await.unwrap_err().to_string().contains("at_revision"));
        let events = blue.list_events(ListEventsRequest::default()).await.unwrap().events;
        assert!(events.iter().all(|it| !String::from_utf8_lossy(&it.record).contains(&source)));
        let operations =
            blue.list_operations(ListOperationsRequest::default()).await.unwrap().operations;
        assert!(operations.len() <= 1, "{operations:?}");
        if blue.undeploy_node(verb("n")).await.is_ok() {
            cluster.until_state("n", "available").await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_of_a_former_lessee_is_referred_to_its_operation() {
    let cluster = start().await;
    admin(&cluster, "node set n --lessee red");
    admin(&cluster, "node deploy n --deploy-interface fake --wait");
    let red = project(&cluster, "red");
    let mut order = NodeOrder::new(Action::Undeploy(verb("n")), &[]);
    order.command_id = uuid::Uuid::new_v4().to_string();
    for _attempt in 0..2 {
        red.submit_order(order.clone()).await.unwrap();
    }
    assert_eq!(red.wait_for_operation(&order.command_id).await.unwrap().state, "succeeded");
    admin(&cluster, "node set n --lessee blue");
    assert_eq!(
        red.submit_order(order.clone()).await.unwrap_err().cause(),
        Some("OPERATION_EXISTS")
    );
    let error = project(&cluster, "green").submit_order(order).await.unwrap_err();
    assert_eq!((error.reason(), error.cause()), (Some("NODE_NOT_FOUND"), None));
}
