//! The dashboard, through a browser's requests.

use std::time::Duration;

use bessemer_domain::order::Order;
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1;
use reqwest::{Client, Response, StatusCode};
use tokio::time::timeout;

use crate::member::{CONDUCTOR, Running, command_id, id_of, new_node, state_of};
use crate::rollouts::request;

const LIMIT: Duration = Duration::from_secs(120);

/// An HTML injection payload.
const HOSTILE: &str = "</td><script>alert(1)</script><img src=x onerror=alert(1)>";

const PAGES: [&str; 8] =
    ["/", "/doctor", "/stuck", "/rollouts", "/firmware", "/images", "/cluster", "/events"];

fn browser() -> Client {
    bessemer_runtime::install_tls_provider();
    let redirect = reqwest::redirect::Policy::none();
    Client::builder().redirect(redirect).timeout(LIMIT).build().unwrap()
}

impl Running {
    async fn page(&self, path: &str) -> (StatusCode, String) {
        let answer = browser().get(format!("{}{path}", self.dashboard)).send().await.unwrap();
        (answer.status(), answer.text().await.unwrap())
    }

    /// Sends a form as the page at `origin` would.
    async fn submit(&self, path: &str, origin: &str, fields: &[(&str, &str)]) -> Response {
        let body: Vec<_> = fields
            .iter()
            .map(|(name, value)| {
                format!("{name}={}", value.replace(':', "%3A").replace('/', "%2F"))
            })
            .collect();
        browser()
            .post(format!("{}{path}", self.dashboard))
            .header("origin", origin)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(body.join("&"))
            .send()
            .await
            .unwrap()
    }
}

/// A stream of server-sent events, as text.
struct Stream {
    answer: Response,
    heard: String,
}

impl Stream {
    async fn open(running: &Running, path: &str) -> Self {
        let answer = browser().get(format!("{}{path}", running.dashboard)).send().await.unwrap();
        assert_eq!(answer.headers()["content-type"], "text/event-stream");
        Self { answer, heard: String::new() }
    }

    /// Reads until `wanted` arrives, and returns the text received.
    async fn until(&mut self, wanted: &str) -> String {
        let hearing = async {
            while !self.heard.contains(wanted) {
                let chunk = self.answer.chunk().await.unwrap().expect("the stream goes on");
                self.heard.push_str(&String::from_utf8_lossy(&chunk));
            }
        };
        let heard = timeout(LIMIT, hearing).await;
        heard.unwrap_or_else(|_| panic!("`{wanted}` was not heard, but {}", self.heard));
        std::mem::take(&mut self.heard)
    }
}

#[tokio::test]
async fn pages_comply_with_content_security_policy() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    running.create("m1").await;
    let pages = PAGES.into_iter().chain(["/nodes/m1", "/nodes/m1/deploy", "/nodes/m1/maintenance"]);
    for path in pages {
        let url = format!("{}{path}", running.dashboard);
        let answer = browser().get(&url).send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK, "{path}");
        let policy = answer.headers()["content-security-policy"].to_str().unwrap().to_owned();
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(answer.headers()["x-content-type-options"], "nosniff");
        let page = answer.text().await.unwrap();
        for forbidden in ["<script>", " style=\"", " onclick=", "http://", "https://"] {
            let shown = page.replace("http://127.0.0.1", "").replace("http://www.w3.org", "");
            assert!(!shown.contains(forbidden), "{path} has {forbidden}");
        }
        assert!(page.contains("API service 1 leads"), "{path} does not say whose copy it shows");
    }
    for (path, status) in [("/nodes/nobody", 404), ("/nodes/m1/explode", 404), ("/x", 404)] {
        assert_eq!(running.page(path).await.0.as_u16(), status, "{path}");
    }
    running.stop().await;
}

#[tokio::test]
async fn assets_are_cacheable_only_for_matching_version() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    let page = running.page("/").await.1;
    let files: Vec<_> = page.split('"').filter(|part| part.starts_with("/assets/")).collect();
    assert!(files.len() >= 5, "{files:?}");
    for file in files {
        let kept = async |file: &str| {
            let url = format!("{}{file}", running.dashboard);
            let answer = browser().get(&url).send().await.unwrap();
            assert_eq!(answer.status(), StatusCode::OK, "{file}");
            answer.headers()["cache-control"].to_str().unwrap().contains("immutable")
        };
        assert!(kept(file).await, "{file}");
        assert!(!kept(&format!("{file}x")).await, "{file}");
    }
    running.stop().await;
}

#[tokio::test]
async fn escapes_user_input() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    let mut request = new_node("m1");
    let spec = request.spec.as_mut().unwrap();
    spec.description = HOSTILE.to_owned();
    spec.owner = HOSTILE.to_owned();
    spec.resource_class = HOSTILE.to_owned();
    let secret = prost_types::Value {
        kind: Some(prost_types::value::Kind::StringValue("hunter2".to_owned())),
    };
    spec.driver_info =
        Some(prost_types::Struct { fields: [("bmc_password".to_owned(), secret)].into() });
    running.client.create_node(request).await.unwrap();
    let maintenance = v1::SetNodeMaintenanceRequest {
        node: "m1".into(),
        maintenance: true,
        reason: HOSTILE.into(),
        ..Default::default()
    };
    running.client.set_node_maintenance(maintenance).await.unwrap();
    for path in PAGES.into_iter().chain(["/nodes/m1", "/nodes/m1/manage", "/events?actor=<script>"])
    {
        let page = running.page(path).await.1;
        assert!(!page.contains("<script>") && !page.contains("<img src=x"), "{path}: {page}");
    }
    for path in ["/nodes/m1", "/events", "/events.jsonl", "/fleet.json"] {
        let page = running.page(path).await.1;
        assert!(!page.contains("hunter2"), "{path} shows a secret: {page}");
    }
    let mut live = Stream::open(&running, "/nodes/m1/live").await;
    let heard = live.until("history").await;
    assert!(heard.contains("&lt;script&gt;") && !heard.contains("<script>"), "{heard}");
    running.stop().await;
}

#[tokio::test]
async fn the_search_neither_shows_nor_matches_the_secrets_of_a_bmc_address() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    running.register_with(&["redfish"]).await;
    for (name, address) in [
        ("query", "https://bmc1.example/redfish?sig=hunter2"),
        ("no-scheme", "bmc2.example/redfish?sig=hunter2"),
    ] {
        let mut request = new_node(name);
        let spec = request.spec.as_mut().unwrap();
        spec.driver = "redfish".to_owned();
        let fields = [("redfish_address".to_owned(), address.into())].into();
        spec.driver_info = Some(prost_types::Struct { fields });
        running.client.create_node(request).await.unwrap();
    }
    let fleet = running.page("/fleet.json").await.1;
    assert!(!fleet.contains("hunter2"), "{fleet}");
    assert!(fleet.contains("bmc1.example") && fleet.contains("bmc2.example"), "{fleet}");
    for (wanted, count) in [(".example", 2), ("hunter", 0)] {
        let page = running.page(&format!("/?q={wanted}")).await.1;
        let listed = ["query", "no-scheme"].map(|it| format!(">{it}</a>"));
        assert_eq!(listed.iter().filter(|it| page.contains(*it)).count(), count, "{page}");
    }
    running.stop().await;
}

#[tokio::test]
async fn forms_are_idempotent_and_same_origin_only() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    let id = id_of(&running.create("m1").await);
    let path = format!("/nodes/{id}/manage");
    let command = command_id();
    let fields = [("command_id", command.as_str())];

    let refused = running.submit(&path, "http://evil.example", &fields).await;
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    assert!(refused.text().await.unwrap().contains("nothing was done"));
    let rebound = browser().get(&running.dashboard).header("host", "evil.example:6387");
    let rebound = rebound.send().await.unwrap();
    assert_eq!(rebound.status(), StatusCode::MISDIRECTED_REQUEST);
    assert!(rebound.text().await.unwrap().contains("dashboard_hosts"));
    assert_eq!(state_of(&running.get("m1").await), "enroll");

    for _ in 0..2 {
        let done = running.submit(&path, &running.dashboard, &fields).await;
        assert_eq!(done.status(), StatusCode::SEE_OTHER);
        assert_eq!(done.headers()["location"], format!("/nodes/{id}"));
    }
    let node = running.get("m1").await;
    assert_eq!(state_of(&node), "verifying");
    // Four events: enrollment, operation, transition and plan. The repeat added none.
    assert_eq!(node.version, 4);
    assert!(running.page("/events").await.1.contains("dashboard/127.0.0.1"));

    let other = command_id();
    let refused = running.submit(&path, &running.dashboard, &[("command_id", &other)]).await;
    assert_eq!(refused.status(), StatusCode::CONFLICT);
    let page = refused.text().await.unwrap();
    assert!(page.contains("ILLEGAL_TRANSITION") && page.contains("does not allow"), "{page}");
    running.stop().await;
}

#[tokio::test]
async fn rollout_page_shows_progress_and_runs_actions() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    running.create("m1").await;
    running.make_available("m1").await;
    let begun = running.client.create_rollout(request("weekly", &["m1"])).await.unwrap();
    let path = format!("/rollouts/{}", begun.metadata.unwrap().id);
    assert!(running.page("/rollouts").await.1.contains(&format!("<a href=\"{path}\">weekly</a>")));
    let mut live = Stream::open(&running, &format!("{path}/live")).await;
    live.until("deploying").await;
    let done = running.submit(&format!("{path}/pause"), &running.dashboard, &[]).await;
    assert_eq!(done.status(), StatusCode::SEE_OTHER);
    live.until("paused").await;
    running.run_step("m1", StepResult::Done).await;
    live.until("completed").await;
    let refused = running.submit(&format!("{path}/abort"), &running.dashboard, &[]).await;
    assert_eq!(refused.status(), StatusCode::CONFLICT);
    let page = refused.text().await.unwrap();
    assert!(page.contains("ROLLOUT_NOT_RUNNING") && !page.contains("/abort\""), "{page}");
    running.stop().await;
}

#[tokio::test]
async fn incomplete_deployment_is_refused_with_the_labels_of_the_form() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    running.create("m1").await;
    running.make_available("m1").await;
    let deploy = async |fields: &[(&str, &str)]| {
        let answer = running.submit("/nodes/m1/deploy", &running.dashboard, fields).await;
        (answer.status().as_u16(), answer.text().await.unwrap())
    };
    let (status, page) = deploy(&[("image", "http://h/a.qcow2")]).await;
    assert!(status == 400 && page.contains("Checksum is required"), "{status} {page}");
    let (status, page) = deploy(&[("image", "debian-12")]).await;
    assert!(status == 400 && page.contains("Image `debian-12` is neither"), "{status} {page}");
    let (status, page) = deploy(&[]).await;
    assert!(status == 400 && page.contains("is required"), "{status} {page}");
    let (status, _) = deploy(&[("image", "http://h/a.qcow2"), ("checksm", "1")]).await;
    assert_eq!(status, 422);
    let (status, _) = deploy(&[
        ("image", "http://h/a.raw"),
        ("checksum", &"0".repeat(64)),
        ("hostname", "web-1"),
        ("kexec", "true"),
    ])
    .await;
    assert_eq!(status, 303);
    let filter =
        v1::EventFilter { types: vec!["node.kexec_advanced".into()], ..Default::default() };
    let events = v1::ListEventsRequest { filter: Some(filter), ..Default::default() };
    assert_eq!(running.client.list_events(events).await.unwrap().events.len(), 1);
    let status = running.get("m1").await.status.unwrap();
    assert_eq!(status.provision_state, "deploying");
    let drive = status.deployment.unwrap().spec.unwrap().config_drive.unwrap();
    assert!(drive.meta_data.unwrap().fields.contains_key("hostname"));
    running.stop().await;
}

#[tokio::test]
async fn map_stream_reports_every_change() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    let mut live = Stream::open(&running, "/fleet/live").await;
    live.until("event: begin").await;
    let id = id_of(&running.create("m1").await).to_string();
    let heard = live.until(&id).await;
    assert!(heard.contains("event: rows") && heard.contains("\"m1\""), "{heard}");
    running.make_available("m1").await;
    let fleet: serde_json::Value =
        serde_json::from_str(&running.page("/fleet.json").await.1).unwrap();
    let state = fleet["rows"][0][3].as_u64().unwrap();
    assert_eq!(fleet["states"][state as usize]["name"], "available");
    live.until(&format!("[\"{id}\",\"m1\",{}", fleet["rows"][0][2])).await;
    // A resumed stream gets the remaining changes, unless its tip is from another history.
    let status = running.client.get_status(v1::GetStatusRequest {}).await.unwrap();
    let from = |hash: &[u8]| {
        format!("/fleet/live?revision={}&hash={}", status.revision, hex::encode(hash))
    };
    let other = id_of(&running.create("m2").await).to_string();
    let heard = Stream::open(&running, &from(&status.hash)).await.until(&other).await;
    assert!(!heard.contains("event: begin") && !heard.contains(&id), "{heard}");
    Stream::open(&running, &from(&[0; 32])).await.until("event: begin").await;
    // The ring changes, so any node may have another conductor.
    let drain = v1::DrainConductorRequest {
        conductor: CONDUCTOR.into(),
        force: true,
        ..Default::default()
    };
    running.client.drain_conductor(drain).await.unwrap();
    live.until("event: reset").await;
    let delete = v1::DeleteNodeRequest { node: "m1".into(), ..Default::default() };
    running.client.delete_node(delete).await.unwrap();
    live.until(&format!("\"gone\":[\"{id}\"]")).await;
    running.stop().await;
}

#[tokio::test]
async fn a_nodes_page_follows_its_progress() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    let id = id_of(&running.create("m1").await).to_string();
    running.make_available("m1").await;
    running
        .submit(
            "/nodes/m1/deploy",
            &running.dashboard,
            &[("image", "http://h/a.raw"), ("checksum", &"0".repeat(64))],
        )
        .await;
    running.start_step("m1").await;
    let mut live = Stream::open(&running, "/nodes/m1/live").await;
    live.until("the image cache to prepare the image").await;
    let progress = v1::Progress {
        step: "deploy.prepare_image".into(),
        done_bytes: 512 << 20,
        total_bytes: 1 << 30,
        bytes_per_second: 64 << 20,
        ..Default::default()
    };
    let told = v1::NodeProgress { node_id: id, progress: Some(progress) };
    assert!(running.heartbeat(vec![told]).await);
    let heard = live.until("512 MiB of 1.0 GiB, 64 MiB/s, 8.0s left").await;
    assert!(heard.contains("50 %"), "{heard}");
    assert!(running.page("/images").await.1.contains("Being prepared"));
    assert!(running.page("/stuck").await.1.contains("the image cache to prepare the image"));
    running.run_step("m1", StepResult::Done).await;
    live.until("deploy.prepare_image done").await;
    running.stop().await;
}

#[tokio::test]
async fn event_search_filters_and_paginates() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    for number in 0..120 {
        running.create(&format!("m{number}")).await;
    }
    running.make_available("m7").await;
    let page = running.page("/events?kind=node.created").await.1;
    assert_eq!(page.matches("enrolled with driver fake").count(), 100);
    let older = page.split('"').find(|part| part.contains("to=")).unwrap().replace("&amp;", "&");
    let page = running.page(&older).await.1;
    assert_eq!(page.matches("enrolled with driver fake").count(), 20);
    assert!(!page.contains("rel=\"next\""));
    let page = running.page("/events?node=m7&actor=TEST&kind=node.provision").await.1;
    assert!(
        page.contains("enroll → verifying (manage)") && !page.contains("verifying → manageable")
    );
    let newest = running.revision().await;
    let page = running.page(&format!("/events?from={newest}")).await.1;
    assert_eq!(page.matches("<details>").count(), 1);
    let (status, page) = running.page("/events?from=yesterday").await;
    assert!(status == 400 && page.contains("`yesterday` is not a revision"), "{page}");
    let lines = running.page("/events.jsonl?kind=node.created&from=3").await.1;
    assert_eq!(lines.lines().count(), 120);
    let first: serde_json::Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!(first["event"]["type"], "node.created");
    running.stop().await;
}

#[tokio::test]
async fn a_node_is_enrolled_and_edited_without_its_password_being_shown() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    running.register_with(&["redfish"]).await;
    let mut fields = vec![
        ("name", "m1"),
        ("driver", "redfish"),
        ("address", "10.0.7.1"),
        ("username", "root"),
        ("password", "hunter2"),
        ("mac_addresses", "wrong"),
    ];
    let refused = running.submit("/enroll", &running.dashboard, &fields).await;
    assert_eq!(refused.status(), 400);
    let page = refused.text().await.unwrap();
    assert!(page.contains("10.0.7.1") && !page.contains("hunter2"), "{page}");
    fields.pop();
    assert_eq!(running.submit("/enroll", &running.dashboard, &fields).await.status(), 303);
    assert_eq!(running.get("m1").await.status.unwrap().provision_state, "verifying");
    let (_, form) = running.page("/nodes/m1/edit").await;
    assert!(form.contains("10.0.7.1") && !form.contains("hunter2"), "{form}");

    let edit =
        [("name", "m1"), ("address", "10.0.7.1"), ("username", "root"), ("resource_class", "gold")];
    let saved = running.submit("/nodes/m1/edit", &running.dashboard, &edit).await;
    assert_eq!(saved.status(), 303, "{}", saved.text().await.unwrap());
    let spec = running.get("m1").await.spec.unwrap();
    assert!(
        spec.resource_class == "gold"
            && spec.driver_info.unwrap().fields.contains_key("redfish_password")
    );
    running.stop().await;
}

#[tokio::test]
async fn selection_is_handed_over_completely_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    running.create("m1").await;
    running.create("m2").await;
    let chosen = [("action", "hand-over"), ("node", "m1"), ("node", "m2")];
    let form = running.submit("/selection", &running.dashboard, &chosen).await;
    assert!(form.text().await.unwrap().contains("action=\"/hand-over\""));
    for (nodes, project, status, lessee) in
        [("m1 m3", "red", 404, ""), ("m1 m2", "", 400, ""), ("m1 m2", "red", 200, "red")]
    {
        let fields = [("nodes", nodes), ("role", "lessee"), ("project", project)];
        let response = running.submit("/hand-over", &running.dashboard, &fields).await;
        assert_eq!(response.status(), status, "{}", response.text().await.unwrap());
        for node in ["m1", "m2"] {
            assert_eq!(running.get(node).await.spec.unwrap().lessee, lessee);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selection_is_acted_on_and_the_table_is_sorted_and_paged() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    for number in 0..101 {
        running.create(&format!("m{number:03}")).await;
    }
    for (query, shown) in [("page=1", ">m100<"), ("page=9&sort=-name", ">m000<")] {
        let (_, page) = running.page(&format!("/?{query}")).await;
        assert!(
            page.contains("101 to 101 of 101 nodes")
                && page.contains(shown)
                && !page.contains(">m050<"),
            "{page}"
        );
    }

    running.make_available("m000").await;
    let chosen = [("action", "deploy"), ("node", "m000"), ("node", "m001")];
    let asked =
        running.submit("/selection", &running.dashboard, &chosen).await.text().await.unwrap();
    assert!(asked.contains("Deploy 1 node?") && asked.contains("m001 (enroll)"), "{asked}");
    let fields =
        [("nodes", "m000,m001"), ("image", "http://h/a.raw"), ("checksum", &"0".repeat(64))];
    let done = running
        .submit("/selection/deploy", &running.dashboard, &fields)
        .await
        .text()
        .await
        .unwrap();
    assert!(done.contains("1 of 2 refused") && done.contains(">m001<"), "{done}");
    assert_eq!(running.get("m000").await.status.unwrap().provision_state, "deploying");
    running.stop().await;
}

#[tokio::test]
async fn bulk_action_leaves_allocated_nodes_out_unless_they_are_included() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    for name in ["m1", "m2"] {
        running.create(name).await;
        running.make_available(name).await;
    }
    let allocation = v1::CreateAllocationRequest {
        node: "m1".into(),
        spec: Some(Default::default()),
        ..Default::default()
    };
    running.client.create_allocation(allocation).await.unwrap();
    let page = async |path: &str, fields: &[(&str, &str)]| {
        running.submit(path, &running.dashboard, fields).await.text().await.unwrap()
    };
    let mut chosen = vec![("action", "deploy"), ("node", "m1"), ("node", "m2")];
    let asked = page("/selection", &chosen).await;
    assert!(asked.contains("Deploy 1 node?") && asked.contains("allocated: m1"), "{asked}");
    chosen.push(("include_skipped", "true"));
    assert!(page("/selection", &chosen).await.contains("Deploy 2 nodes?"));

    let checksum = "0".repeat(64);
    let mut fields = vec![("nodes", "m1"), ("image", "http://h/a.raw"), ("checksum", &checksum)];
    assert!(page("/selection/deploy", &fields).await.contains("is allocated to"));
    fields.push(("include_skipped", "true"));
    page("/selection/deploy", &fields).await;
    assert_eq!(running.get("m1").await.status.unwrap().provision_state, "deploying");
    running.stop().await;
}

#[tokio::test]
async fn a_confirmation_is_refused_when_its_preview_is_out_of_date() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    let path = format!("/nodes/{}/power-off", id_of(&running.create("m1").await));
    let (_, page) = running.page(&path).await;
    assert!(page.contains("What happens to m1"), "{page}");
    let facts = page.split(r#"name="facts" value=""#).nth(1).unwrap().split('"').next().unwrap();

    let stale = facts.replace(facts.split('-').nth(2).unwrap(), "0");
    let refused = running.submit(&path, &running.dashboard, &[("facts", &stale)]).await;
    assert!(refused.text().await.unwrap().contains("differs from the preview in: occupant"));
    let accepted = running.submit(&path, &running.dashboard, &[("facts", facts)]).await;
    assert_eq!(accepted.status(), StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn a_confirmation_is_refused_when_its_page_had_no_preview() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::with_conductor(dir.path()).await;
    running.create("m1").await;
    running.make_available("m1").await;
    let set_maintenance = async |maintenance| {
        let request =
            v1::SetNodeMaintenanceRequest { node: "m1".into(), maintenance, ..Default::default() };
        running.client.set_node_maintenance(request).await.unwrap();
    };
    let page = async |path: &str, fields: &[(&str, &str)]| {
        running.submit(path, &running.dashboard, fields).await.text().await.unwrap()
    };
    set_maintenance(true).await;
    let asked = page("/selection", &[("action", "deploy"), ("node", "m1")]).await;
    let facts = asked.split(r#"name="facts" value=""#).nth(1).unwrap().split('"').next().unwrap();
    set_maintenance(false).await;

    let checksum = "0".repeat(64);
    let fields =
        [("nodes", "m1"), ("image", "http://h/a.raw"), ("checksum", &checksum), ("facts", facts)];
    assert!(page("/selection/deploy", &fields).await.contains("has no preview of node m1"));
    assert_eq!(running.get("m1").await.status.unwrap().provision_state, "available");
    running.stop().await;
}

#[tokio::test]
async fn network_form_sets_the_interface_and_a_port() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    running.register_with(&["fake"]).await;
    let port = "52:54:00:00:00:01";
    let node = [("name", "m1"), ("driver", "fake"), ("mac_addresses", port)];
    assert_eq!(running.submit("/enroll", &running.dashboard, &node).await.status(), 303);
    let abort = bessemer_proto::v1::NodeVerbRequest { node: "m1".into(), ..Default::default() };
    running.client.abort_node(abort).await.unwrap();
    let save = async |fields: &[(&str, &str)]| {
        running.submit("/nodes/m1/network", &running.dashboard, fields).await
    };
    assert_eq!(
        save(&[("change", "interface"), ("interface", "ironic-networking")]).await.status(),
        303
    );

    let link =
        [("change", "port"), ("port", port), ("switch_id", "02:00:00:00:00:01"), ("port_id", "p7")];
    let refused = save(&[&link[..], &[("switchport", "100")]].concat()).await;
    assert_eq!(refused.status(), 400);
    assert!(refused.text().await.unwrap().contains("needs the mode"));
    assert_eq!(
        save(&[&link[..], &[("switchport", "access/native_vlan=123")]].concat()).await.status(),
        303
    );
    let (_, form) = running.page("/nodes/m1/network").await;
    assert!(form.contains(r#"value="p7""#) && form.contains("native_vlan=123"), "{form}");
    assert!(running.page("/nodes/m1").await.1.contains("not moved yet"));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_is_offered_after_a_failure_and_not_after_an_abort() {
    use bessemer_domain::CommandBody;
    use bessemer_domain::order::Action::{Abort, Clean, Inspect, Manage};
    use bessemer_domain::plan::{Step, StepReport};

    let clean = Clean(vec![Step::EraseDevices]);
    for (order, is_aborted, button) in [
        (Inspect, false, Some("Retry inspect")),
        (Inspect, true, None),
        (clean.clone(), false, Some("Manage")),
        (clean, true, None),
    ] {
        let home = tempfile::tempdir().unwrap();
        let running = Running::with_conductor(home.path()).await;
        let node = crate::member::id_of(&running.create("m1").await);
        running.make_available("m1").await;
        for verb in [Manage, order].into_iter().chain(is_aborted.then_some(Abort)) {
            running.command(CommandBody::from(Order::new(node, verb))).await.unwrap();
        }
        if !is_aborted {
            let failure = StepReport::Failed { reason: "HARDWARE".into(), message: "no".into() };
            running.report("m1", failure).await;
        }
        let page = running.page("/").await.1;
        assert!(page.contains("Failures by cause"));
        let offered = page.split_once(" (1)…").and_then(|(before, _)| before.rsplit('>').next());
        assert_eq!(offered, button);
        running.stop().await;
    }
}
