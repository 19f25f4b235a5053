//! Access control: every RPC and route for every role, tokens, and projects.

use std::fs;
use std::process::Output;
use std::time::Duration;

use bessemer_access::table::{Need, RPCS};
use bessemer_access::{Identity, Role};
use bessemer_api::{dashboard_routes, rest_routes};
use bessemer_client::Client;
use bessemer_proto::v1::{GetNodeRequest, ListNodesRequest, OpenConsole, UpdateNodeRequest};
use bessemer_runtime::tls::{Config, Transport};
use bessemer_testkit::{Cluster, Options, binary, verb, wait_for};
use reqwest::Method;
use serde_json::Value;
use strum::VariantArray;
use tonic::transport::Channel;
use tonic::{Code, Status};

const PATIENCE: Duration = Duration::from_secs(60);

/// A refusal is immediate. An authorized call may take longer, and is not awaited.
const REFUSAL_LIMIT: Duration = Duration::from_secs(3);

pub(crate) fn alone() -> Options {
    Options { conductors: 0, ..Options::site() }
}

/// A caller of each role, a project-scoped one, and an anonymous one.
fn everybody(cluster: &Cluster) -> Vec<(Option<Identity>, Transport)> {
    let pki = cluster.pki.as_ref().unwrap();
    let mut everybody = Vec::new();
    for &role in Role::VARIANTS {
        let listens = matches!(role, Role::Member | Role::Conductor | Role::ImageCache);
        let more: &[&str] = if listens { &["--host", "127.0.0.1"] } else { &[] };
        let config = pki.issue(role.into_str(), "somebody", more).unwrap();
        let identity = Identity::try_new(role, "somebody", None).unwrap();
        everybody.push((Some(identity), config.client(None).unwrap()));
    }
    let config = pki.issue("operator", "bound", &["--project", "team-a"]).unwrap();
    let identity = Identity::try_new(Role::Operator, "bound", Some("team-a")).unwrap();
    everybody.push((Some(identity), config.client(None).unwrap()));
    everybody.push((None, nobody(cluster)));
    everybody
}

pub(crate) fn nobody(cluster: &Cluster) -> Transport {
    let ca_file = cluster.pki.as_ref().map(|pki| pki.ca_file());
    Config { ca_file, ..Config::default() }.client(None).unwrap()
}

/// The result that the permission table prescribes for a caller.
fn expected(need: Need, who: Option<&Identity>) -> Result<(), Code> {
    match (need, who) {
        (Need::Nothing, _) => Ok(()),
        (Need::One { .. }, None) => Err(Code::Unauthenticated),
        (Need::One { roles, by_project }, Some(identity)) => {
            let has_role = roles.contains(&identity.role.calls_as());
            let is_free = identity.project.is_none() || by_project;
            if has_role && is_free { Ok(()) } else { Err(Code::PermissionDenied) }
        }
    }
}

async fn call(channel: Channel, rpc: &str) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = format!("/{rpc}").parse().unwrap();
    // An empty message decodes as any request type.
    let request = tonic::Request::new(futures::stream::iter([()]));
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let called = grpc.streaming(request, path, codec);
    match tokio::time::timeout(REFUSAL_LIMIT, called).await {
        Ok(answer) => answer.map(drop),
        Err(_elapsed) => Ok(()),
    }
}

/// The servers enforce the permission table.
#[tokio::test(flavor = "multi_thread")]
async fn rpcs_enforce_permission_table_for_every_role() {
    let cluster = Cluster::start(&alone()).await.unwrap();
    let mut wrong = Vec::new();
    for (identity, transport) in everybody(&cluster) {
        let url = &cluster.api_urls()[0];
        let channel = transport.connect(&transport.endpoint(url).unwrap()).await.unwrap();
        for (rpc, need) in RPCS {
            let answer = call(channel.clone(), rpc).await;
            let code = answer.as_ref().err().map(Status::code);
            let refused =
                code.filter(|it| matches!(it, Code::Unauthenticated | Code::PermissionDenied));
            if refused != expected(*need, identity.as_ref()).err() {
                wrong.push(format!("{rpc} by {identity:?}: {answer:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // An RPC that is not in the table is denied to everyone.
    let config = cluster.pki.as_ref().unwrap().issue("admin", "curious", &[]).unwrap();
    let admin = config.client(None).unwrap();
    let channel = admin.connect(&admin.endpoint(&cluster.api_urls()[0]).unwrap()).await.unwrap();
    let status = call(channel, "bessemer.v1.NodeService/ExplodeNode").await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_enforce_permission_table_for_every_role() {
    let cluster = Cluster::start(&alone()).await.unwrap();
    let rest = cluster.rest_url(1).unwrap();
    let mut wrong = Vec::new();
    for (identity, transport) in everybody(&cluster) {
        let tls = transport.http_client().unwrap();
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).build().unwrap();
        for (method, route, need) in rest_routes() {
            let path: Vec<_> = route
                .split('/')
                .map(|part| if part.starts_with('{') { "nothing" } else { part })
                .collect();
            let method: Method = method.parse().unwrap();
            let url = format!("{rest}{}", path.join("/"));
            let request = http.request(method.clone(), url).body("{}");
            let request = request.header("x-openstack-ironic-api-version", "latest");
            let status = request.send().await.unwrap().status().as_u16();
            let refused = Some(status).filter(|it| matches!(it, 401 | 403));
            let wanted = expected(*need, identity.as_ref()).err();
            let wanted = wanted.map(|it| if it == Code::Unauthenticated { 401 } else { 403 });
            if refused != wanted {
                wrong.push(format!("{method} {route} by {identity:?}: {status}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_requires_sign_in() {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    let output = cluster.bessemer(&[1], &["node", "create", "--name", "n", "--driver", "fake"]);
    assert!(output.unwrap().status.success());
    let url = cluster.dashboard_url(1).unwrap();
    let mut wrong = Vec::new();
    for (identity, transport) in everybody(&cluster) {
        let http = browser(&transport);
        for (method, route, need) in dashboard_routes() {
            let path = route.replace("{node}", "n").replace("{action}", "manage");
            let path = path.replace("{name}", "style.css");
            let request = http.request(method.parse().unwrap(), format!("{url}{path}"));
            let request = request.header("sec-fetch-site", "same-origin");
            let answer = request.header("accept", "application/json").send().await.unwrap();
            let status = answer.status().as_u16();
            // A sign-in without a token gets the same status codes.
            let is_sign_in = *route == "/sign-in";
            let refused = Some(status).filter(|it| !is_sign_in && matches!(it, 401 | 403));
            let wanted = expected(*need, identity.as_ref()).err();
            let wanted = wanted.map(|it| if it == Code::Unauthenticated { 401 } else { 403 });
            if refused != wanted {
                wrong.push(format!("{method} {route} by {identity:?}: {status}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    // A user without a certificate is redirected to the form, and signs in with a token.
    let http = browser(&nobody(&cluster));
    let led = http.get(&url).header("accept", "text/html").send().await.unwrap();
    assert_eq!(
        (led.status().as_u16(), &led.headers()["location"]),
        (303, &"/sign-in".parse().unwrap())
    );
    let (reader, line) = issue(&["rita", "--role", "reader"]);
    fs::write(cluster.home().join("tokens"), format!("{line}\n")).unwrap();
    let sign_in = async |token: &str| {
        let request = http.post(format!("{url}/sign-in")).header("sec-fetch-site", "same-origin");
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        request.body(format!("token={token}")).send().await.unwrap()
    };
    assert_eq!(sign_in("bsm_guess").await.status(), 401);
    let cookie = wait_for("a token that is known", PATIENCE, async || {
        let answer = sign_in(&reader).await;
        let cookie = answer.headers().get("set-cookie");
        cookie.map(|it| it.to_str().unwrap().to_owned()).ok_or_else(|| answer.status().to_string())
    })
    .await
    .unwrap();
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
    assert!(cookie.contains("; Secure"), "{cookie}");
    let pair = cookie.split(';').next().unwrap();
    let page = http.get(format!("{url}/nodes/n")).header("cookie", pair).send().await.unwrap();
    assert_eq!(page.status(), 200);
    let text = page.text().await.unwrap();
    assert!(!text.contains("What can be done"), "readers are offered nothing");
    let post = http.post(format!("{url}/nodes/n/manage")).header("cookie", pair);
    let post = post.header("sec-fetch-site", "same-origin").send().await.unwrap();
    assert_eq!(post.status(), 403);
}

pub(crate) fn browser(transport: &Transport) -> reqwest::Client {
    let tls = transport.http_client().unwrap();
    let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
    client.timeout(PATIENCE).tls_backend_preconfigured(tls).build().unwrap()
}

#[test]
fn readers_can_only_get() {
    for (method, path, need) in rest_routes().iter().chain(dashboard_routes()) {
        let Need::One { roles, .. } = need else { continue };
        assert!(*method == "GET" || !roles.contains(&Role::Reader), "{method} {path}");
    }
}

fn issue(arguments: &[&str]) -> (String, String) {
    let mut command = std::process::Command::new(binary("bessemer"));
    let output = command
        .args(["-o", "json", "token", "issue", "--offline"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let issued: Value = serde_json::from_slice(&output.stdout).unwrap();
    (issued["token"].as_str().unwrap().to_owned(), issued["line"].as_str().unwrap().to_owned())
}

/// Runs the command with a token in a file, and without a certificate.
pub(crate) fn bessemer(cluster: &Cluster, token: &str, arguments: &[&str]) -> Output {
    let path = cluster.home().join("token-of-somebody");
    fs::write(&path, token).unwrap();
    let mut command = std::process::Command::new(binary("bessemer"));
    command.arg("--api").arg(&cluster.api_urls()[0]);
    command.arg("--ca-file").arg(cluster.pki.as_ref().unwrap().ca_file());
    command.arg("--token-file").arg(path).args(arguments);
    command.output().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_valid_while_listed_in_token_file() {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    let tokens = cluster.home().join("tokens");
    let (reader, reader_line) = issue(&["rita", "--role", "reader"]);
    let (operator, operator_line) = issue(&["oscar", "--role", "operator"]);
    let (late, late_line) = issue(&["lena", "--role", "admin", "--valid-for", "0s"]);
    fs::write(&tokens, format!("{reader_line}\n{operator_line}\n{late_line}\n")).unwrap();

    let create = |name: &str| {
        format!("node create --name {name} --driver fake").split(' ').map(str::to_owned).collect()
    };
    let run = |token: &str, arguments: Vec<String>| {
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        bessemer(&cluster, token, &arguments)
    };
    wait_for("the new tokens", PATIENCE, async || {
        let output = run(&operator, create("made"));
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await
    .unwrap();
    let actor = cluster.events("made").await.unwrap()[0].actor.clone();
    assert_eq!(actor, "oscar");
    assert!(bessemer(&cluster, &reader, &["node", "list"]).status.success());
    let refused = |output: Output, reason: &str| {
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && text.contains(reason), "{text}");
    };
    refused(run(&reader, create("more")), "reader rita may not call");
    refused(run(&late, create("more")), "has expired");
    refused(run("bsm_guess", create("more")), "is not in this service's token_file");
    // A token is neither printed nor sent in plaintext.
    let path = cluster.home().join("token-of-somebody");
    let mut plain = std::process::Command::new(binary("bessemer"));
    plain.args(["--api", "http://127.0.0.1:1", "node", "list", "--token-file"]).arg(path);
    refused(plain.output().unwrap(), "a token requires TLS");

    fs::write(&tokens, format!("{reader_line}\n")).unwrap();
    wait_for("a token that is taken back", PATIENCE, async || {
        let output = run(&operator, create("again"));
        if output.status.success() { Err("still good".to_owned()) } else { Ok(()) }
    })
    .await
    .unwrap();

    // Ironic's clients send the token in `X-Auth-Token`.
    let rest = cluster.rest_url(1).unwrap();
    let tls = nobody(&cluster).http_client().unwrap();
    let http = reqwest::Client::builder().tls_backend_preconfigured(tls).build().unwrap();
    let nodes = http.get(format!("{rest}/v1/nodes")).header("x-auth-token", &reader);
    let answer = nodes.send().await.unwrap();
    assert_eq!(answer.status(), 200);
    let text = answer.text().await.unwrap();
    assert!(text.contains("https://"), "{text}");
    let delete = http.delete(format!("{rest}/v1/nodes/made")).header("x-auth-token", &reader);
    let answer = delete.send().await.unwrap();
    assert_eq!(answer.status(), 403);
    let text = answer.text().await.unwrap();
    assert!(text.contains("reader rita may not call DELETE /v1/nodes/{node}"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_cannot_point_its_node_at_the_bmc_of_another() {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    let spec = |address| {
        Some(bessemer_proto::v1::NodeSpec {
            driver: "redfish".into(),
            driver_info: Some(bessemer_testkit::prost_struct([("redfish_address", address)])),
            ..Default::default()
        })
    };
    for (name, address) in [("team-a", "127.0.0.1:1"), ("team-b", "127.0.0.1:2")] {
        let spec =
            spec(address).map(|it| bessemer_proto::v1::NodeSpec { owner: name.into(), ..it });
        let request =
            bessemer_proto::v1::CreateNodeRequest { name: name.into(), spec, ..Default::default() };
        cluster.client.create_node(request).await.unwrap();
    }
    let config =
        cluster.pki.as_ref().unwrap().issue("operator", "owner", &["--project", "team-a"]).unwrap();
    let owner = Client::over(&config.client(None).unwrap(), cluster.api_urls()).unwrap();
    let set = |address| UpdateNodeRequest {
        node: "team-a".into(),
        update_mask: Some(prost_types::FieldMask { paths: vec!["spec.driver_info".into()] }),
        spec: spec(address),
        ..Default::default()
    };
    let error = owner.update_node(set("127.0.0.1:2")).await.unwrap_err();
    assert!(error.to_string().contains("another node has it"), "{error}");
    owner.update_node(set("127.0.0.1:3")).await.unwrap();
}

/// An owner manages its nodes, a lessee uses them, and neither sees other projects' nodes.
#[tokio::test(flavor = "multi_thread")]
async fn project_users_see_only_their_nodes() {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    for (name, change) in [("owned", "owner"), ("leased", "lessee"), ("foreign", "description")] {
        let output = cluster.bessemer(
            &[1],
            &["node", "create", "--name", name, "--driver", "fake", "--automated-clean=false"],
        );
        assert!(output.unwrap().status.success());
        let change = format!("--{change}");
        let output = cluster.bessemer(&[1], &["node", "set", name, &change, "team-a"]).unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let pki = cluster.pki.as_ref().unwrap();
    let config = pki.issue("operator", "bob", &["--project", "team-a"]).unwrap();
    let bob = Client::over(&config.client(None).unwrap(), cluster.api_urls()).unwrap();
    let bob = bob.with_deadline(PATIENCE);

    let seen = bob.list_nodes(ListNodesRequest::default()).await.unwrap().nodes;
    let mut names: Vec<_> = seen.into_iter().map(|node| node.metadata.unwrap().name).collect();
    names.sort();
    assert_eq!(names, ["leased", "owned"]);
    let get = |node: &str| GetNodeRequest { node: node.into(), ..GetNodeRequest::default() };
    bob.get_node(get("leased")).await.unwrap();
    let error = bob.get_node(get("foreign")).await.unwrap_err();
    assert_eq!(error.reason(), Some("NODE_NOT_FOUND"), "not even that it is there is told");
    for node in ["owned", "leased"] {
        bob.manage_node(verb(node)).await.unwrap();
    }
    let error = bob.manage_node(verb("foreign")).await.unwrap_err();
    assert_eq!(error.reason(), Some("NODE_NOT_FOUND"), "{error}");

    let set = |node: &str, field: &str| UpdateNodeRequest {
        node: node.into(),
        update_mask: Some(prost_types::FieldMask { paths: vec![format!("spec.{field}")] }),
        spec: Some(bessemer_proto::v1::NodeSpec {
            description: "mine".into(),
            owner: "team-b".into(),
            ..Default::default()
        }),
        ..UpdateNodeRequest::default()
    };
    let open = |node: &str| OpenConsole { node: node.into(), ..OpenConsole::default() };
    let error = bob.open_console(open("foreign")).await.unwrap_err();
    assert_eq!(error.reason(), Some("NODE_NOT_FOUND"), "{error}");
    let mut console = bob.open_console(open("leased")).await.unwrap();
    assert!(console.responses.message().await.unwrap().is_some(), "it is open");
    let lend = ["node", "set", "leased", "--lessee", "team-b"];
    assert!(cluster.bessemer(&[1], &lend).unwrap().status.success());
    let ended = tokio::time::timeout(PATIENCE, console.responses.message()).await.unwrap();
    assert_eq!(ended.unwrap_err().code(), Code::NotFound, "who has lost a node sees no more of it");
    tokio::time::timeout(PATIENCE, console.typed.closed()).await.expect("nor do they type on it");
    let lend = ["node", "set", "leased", "--lessee", "team-a"];
    assert!(cluster.bessemer(&[1], &lend).unwrap().status.success());

    bob.update_node(set("owned", "description")).await.unwrap();
    for (node, field) in [("leased", "description"), ("owned", "owner")] {
        let error = bob.update_node(set(node, field)).await.unwrap_err();
        assert_eq!(error.reason(), Some("PERMISSION_DENIED"), "{node} {field}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_issue_says_in_every_format_that_the_token_is_live() {
    let cluster = Cluster::start(&alone()).await.unwrap();
    let stderr = |line: &str| {
        let output = cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    for format in ["table", "json", "name"] {
        let note = stderr(&format!("token issue {format} --role reader -o {format}"));
        assert!(note.contains("the token is live") && note.contains("no expiry"), "{note}");
        stderr(note.split('`').nth(1).unwrap().trim_start_matches("bessemer "));
    }
    assert!(!stderr("token issue ada --role reader --offline").contains("live"));
}

#[tokio::test(flavor = "multi_thread")]
async fn auditor_verifies_the_history_and_other_roles_are_refused() {
    let cluster = Cluster::start(&Options { conductors: 1, ..alone() }).await.unwrap();
    let admin = |line: &str| cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
    let info = "--driver-info ipmi_password=hunter2 --extra url=https://a/b?signature=hunter2";
    assert!(admin(&format!("node create --name n --driver fake {info}")).status.success());
    for (role, code) in [("auditor", 0), ("reader", 2), ("operator", 2), ("admin --project a", 2)] {
        let issued = admin(&format!("token issue ada -o json --role {role}"));
        let issued: Value = serde_json::from_slice(&issued.stdout).unwrap();
        let run = |words: &[&str]| bessemer(&cluster, issued["token"].as_str().unwrap(), words);
        let verified = run(&["event", "verify"]);
        let stderr = String::from_utf8_lossy(&verified.stderr);
        assert_eq!(verified.status.code(), Some(code), "{role}: {stderr}");
        assert!(!stderr.contains("broken"), "{stderr}");
        assert_eq!(stderr.contains("--role auditor"), code == 2, "{stderr}");
        if role == "auditor" {
            assert_eq!(run(&["node", "delete", "n"]).status.code(), Some(2));
            let shown =
                String::from_utf8(run(&["node", "show", "n", "-o", "json"]).stdout).unwrap();
            assert!(shown.contains("https://a/b") && !shown.contains("hunter2"), "{shown}");
        }
    }
    assert_eq!(admin("token issue ada --role auditor --project a").status.code(), Some(2));
}
