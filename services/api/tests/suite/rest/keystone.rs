//! Keystone authentication, against a mock Keystone.

mod projects;

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::CONNECTION;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::{Answer, Ironic};
use crate::member::Running;

const PASSWORD: &str = "correct horse";

/// The expiry time of expired tokens.
const ENDED: &str = "2000-01-01T00:00:00.000000Z";

/// The mock's tokens and request counts.
#[derive(Debug, Default)]
struct MockState {
    /// The validation response for each user token.
    tokens: HashMap<&'static str, Value>,
    /// The number of service logins, which also names the only valid service token.
    signed_in: usize,
    asked: usize,
}

struct Keystone {
    url: String,
    known: Arc<Mutex<MockState>>,
    server: JoinHandle<()>,
}

impl Keystone {
    async fn start(tokens: &[(&'static str, Value)]) -> Self {
        let known = MockState { tokens: tokens.iter().cloned().collect(), ..MockState::default() };
        let known = Arc::new(Mutex::new(known));
        let route = get(tell).post(sign_in);
        let app = Router::new().route("/v3/auth/tokens", route).with_state(Arc::clone(&known));
        // No connection outlives the server.
        let app =
            app.layer(map_response(async |answer: Response| ([(CONNECTION, "close")], answer)));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self { url, known, server }
    }

    /// The numbers of logins and validations.
    fn counts(&self) -> (usize, usize) {
        let known = self.known.lock();
        (known.signed_in, known.asked)
    }
}

async fn sign_in(State(known): State<Arc<Mutex<MockState>>>, body: String) -> Response {
    let domain = json!({ "name": "Default" });
    let user = json!({ "name": "ironic", "domain": domain, "password": PASSWORD });
    let expected = json!({ "auth": {
        "identity": { "methods": ["password"], "password": { "user": user } },
        "scope": { "project": { "name": "service", "domain": domain } },
    } });
    if serde_json::from_str::<Value>(&body).unwrap() != expected {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let mut known = known.lock();
    known.signed_in += 1;
    let token = format!("service-{}", known.signed_in);
    (StatusCode::CREATED, [("x-subject-token", token)], "{}").into_response()
}

async fn tell(
    State(known): State<Arc<Mutex<MockState>>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let mut known = known.lock();
    if headers["x-auth-token"] != format!("service-{}", known.signed_in) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    known.asked += 1;
    let may_have_ended = query.unwrap().split('&').any(|pair| pair == "allow_expired=1");
    match known.tokens.get(headers["x-subject-token"].to_str().unwrap()) {
        Some(token) if may_have_ended || token["expires_at"] != ENDED => {
            json!({ "token": token }).to_string().into_response()
        }
        Some(_) | None => StatusCode::NOT_FOUND.into_response(),
    }
}

fn token(name: &str, role: &str, scope: (&str, Value)) -> Value {
    let (key, value) = scope;
    json!({
        "user": { "id": format!("{name}-id"), "name": name, "domain": { "id": "default", "name": "Default" } },
        "roles": [{ "id": "r", "name": role }, { "id": "s", "name": "reader" }],
        "expires_at": "2100-01-01T00:00:00.000000Z", "issued_at": "2026-01-01T00:00:00.000000Z", key: value,
    })
}

fn project(id: &str) -> (&'static str, Value) {
    ("project", json!({ "id": id, "name": id, "domain": { "id": "default", "name": "Default" } }))
}

impl Ironic {
    async fn by(&self, token: &str, method: Method, path: &str, body: Value) -> Answer {
        self.ask(method, path, &[("x-auth-token", token)], &body).await
    }

    async fn look(&self, token: &str, path: &str) -> Answer {
        self.by(token, Method::GET, path, Value::Null).await
    }
}

async fn start(keystone: &Keystone) -> Ironic {
    bessemer_runtime::install_tls_provider();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("password");
    std::fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    let table = json!({ "auth_url": keystone.url, "username": "ironic", "password_file": file });
    let running = Running::start_by(&directory.path().join("data"), |config| {
        config.rest_keystone = Some(serde_json::from_value(table).unwrap());
    })
    .await;
    running.register().await;
    Ironic::of(running, directory)
}

#[tokio::test]
async fn authorizes_by_token_roles_and_project() {
    let keystone = Keystone::start(&[
        ("root", token("root", "admin", ("system", json!({ "all": true })))),
        ("owner", token("olga", "member", project("a"))),
        ("lessee", token("leo", "member", project("b"))),
        ("reader", token("rita", "reader", project("a"))),
        ("nothing", token("nils", "admin", ("domain", json!({ "id": "default" })))),
    ])
    .await;
    let ironic = start(&keystone).await;

    // The version document is public, and causes no call to Keystone.
    ironic.look("nonsense", "/v1").await.expect(200);
    for stranger in [ironic.get("/v1/nodes").await, ironic.look("guess", "/v1/nodes").await] {
        let stranger = stranger.expect(401);
        let uri = format!("Keystone uri=\"{}\"", keystone.url);
        assert_eq!(stranger.header("www-authenticate"), uri);
        assert!(stranger.message().contains(&keystone.url), "{}", stranger.message());
    }
    assert_eq!(
        ironic.look("nothing", "/v1/nodes").await.expect(403).fault()["reason"],
        "PERMISSION_DENIED"
    );

    for (name, owner, lessee) in [("n1", "a", "b"), ("n2", "c", "c")] {
        let node = json!({
            "name": name, "driver": "fake-hardware", "owner": owner, "lessee": lessee, "automated_clean": false,
        });
        let node = ironic.by("root", Method::POST, "/v1/nodes", node).await.expect(201).body;
        let port = json!({ "node_uuid": node["uuid"], "address": format!("52:54:00:aa:00:0{}", &name[1..]) });
        ironic.by("root", Method::POST, "/v1/ports", port).await.expect(201);
    }
    let count = async |token: &str, path: &str| {
        let listed = ironic.look(token, path).await.expect(200).body;
        listed.as_object().unwrap().values().next().unwrap().as_array().unwrap().len()
    };
    for path in ["/v1/nodes", "/v1/nodes/detail", "/v1/ports", "/v1/ports/detail"] {
        assert_eq!(count("root", path).await, 2, "{path}");
        for held in ["owner", "lessee", "reader"] {
            assert_eq!(count(held, path).await, 1, "{path} by {held}");
        }
    }
    // Another project's node is indistinguishable from a missing one.
    for (there, nowhere) in [
        ("/v1/nodes/n2", "/v1/nodes/n3"),
        ("/v1/nodes/n2/states", "/v1/nodes/n3/states"),
        ("/v1/ports?node=n2", "/v1/ports?node=n3"),
    ] {
        let (there, nowhere) =
            (ironic.look("owner", there).await, ironic.look("owner", nowhere).await);
        assert_eq!(there.expect(404).message().replace("n2", "n3"), nowhere.expect(404).message());
    }

    let patch = async |token: &str| {
        let change = json!([{ "op": "add", "path": "/extra/by", "value": token }]);
        ironic.by(token, Method::PATCH, "/v1/nodes/n1", change).await
    };
    patch("owner").await.expect(200);
    patch("lessee").await.expect(403);
    patch("reader").await.expect(403);
    // Over REST, a lessee chooses its image through `instance_info`.
    let image =
        json!([{ "op": "add", "path": "/instance_info/image_source", "value": "http://a/b" }]);
    ironic.by("lessee", Method::PATCH, "/v1/nodes/n1", image).await.expect(200);
    let more = json!([
        { "op": "add", "path": "/instance_info/image_source", "value": "http://c/d" },
        { "op": "replace", "path": "/maintenance", "value": true },
    ]);
    ironic.by("lessee", Method::PATCH, "/v1/nodes/n1", more).await.expect(403);
    let node = ironic.look("lessee", "/v1/nodes/n1").await.expect(200).body;
    assert_eq!(node["instance_info"]["image_source"], "http://a/b", "all of a patch or nothing");
    let give = json!([{ "op": "replace", "path": "/owner", "value": "b" }]);
    ironic.by("owner", Method::PATCH, "/v1/nodes/n1", give).await.expect(403);
    let instance = uuid::Uuid::new_v4().to_string();
    let take = json!([{ "op": "add", "path": "/instance_uuid", "value": instance }]);
    ironic.by("lessee", Method::PATCH, "/v1/nodes/n1", take.clone()).await.expect(403);
    ironic.by("owner", Method::PATCH, "/v1/nodes/n1", take).await.expect(200);
    let another = json!({ "driver": "fake-hardware" });
    ironic.by("owner", Method::POST, "/v1/nodes", another).await.expect(403);
    let manage = json!({ "target": "manage" });
    let path = "/v1/nodes/n1/states/provision";
    ironic.by("lessee", Method::PUT, path, manage).await.expect(202);
    let history = ironic.look("reader", "/v1/nodes/n1/history?detail=true").await.expect(200).body;
    assert_eq!(history["history"][0]["user"], "leo");
}

#[tokio::test]
async fn cached_token_survives_keystone_outage() {
    let reader = || token("rita", "reader", ("system", json!({ "all": true })));
    let keystone =
        Keystone::start(&[("one", reader()), ("two", reader()), ("three", reader())]).await;
    let ironic = start(&keystone).await;
    assert_eq!(keystone.counts(), (0, 0), "it need not be there when the member starts");
    for _ in 0..3 {
        ironic.look("one", "/v1/nodes").await.expect(200);
    }
    assert_eq!(keystone.counts(), (1, 1));
    // The service's token has expired, and is renewed transparently.
    keystone.known.lock().signed_in += 1;
    ironic.look("two", "/v1/nodes").await.expect(200);
    assert_eq!(keystone.counts(), (3, 2));

    keystone.server.abort();
    keystone.server.await.unwrap_err();
    let away = ironic.look("three", "/v1/nodes").await.expect(503);
    assert_eq!(away.fault()["reason"], "NO_KEYSTONE");
    ironic.look("one", "/v1/nodes").await.expect(200);
}

#[tokio::test]
async fn service_token_permits_expired_user_token() {
    let mut ended = token("rita", "reader", ("system", json!({ "all": true })));
    ended["expires_at"] = ENDED.into();
    let keystone = Keystone::start(&[
        ("ended", ended),
        ("service", token("nova", "service", project("service"))),
        ("olga", token("olga", "member", project("a"))),
    ])
    .await;
    let ironic = start(&keystone).await;
    let with = async |service: &str| {
        let headers = [("x-auth-token", "ended"), ("x-service-token", service)];
        ironic.ask(Method::GET, "/v1/nodes", &headers, &Value::Null).await
    };
    with("service").await.expect(200);
    with("service").await.expect(200);
    assert_eq!(keystone.counts(), (1, 2), "it is asked once about each");
    ironic.look("ended", "/v1/nodes").await.expect(401);
    // A user's token, an expired one or an unknown one is not a service token.
    for other in ["olga", "ended", "guess"] {
        with(other).await.expect(401);
    }
}
