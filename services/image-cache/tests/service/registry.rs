//! Images in container registries: Debian's own registry server, and one that asks for tokens.

use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bessemer_image_cache::CredentialsConfig;
use bessemer_proto::v1;
use http::{StatusCode, header};
use serde_json::json;
use tempfile::TempDir;

use crate::client::{Cache, ask, error_info, id, spec, wait_for};
use crate::heal::damage;
use crate::images::{disk, qcow2, sha256};
use crate::origin::{Origin, Served};
use crate::replicas::{held, pair_with};

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// Debian's `docker-registry`.
struct Registry {
    process: Child,
    host: String,
    client: reqwest::Client,
    _directory: TempDir,
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

impl Registry {
    fn start() -> Self {
        bessemer_runtime::install_tls_provider();
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config.yml");
        let storage = directory.path().join("storage");
        let text = format!(
            "version: 0.1\nlog: {{level: info}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: '127.0.0.1:0'}}\n",
            storage.display()
        );
        std::fs::write(&config, text).unwrap();
        let mut process = Command::new("docker-registry")
            .arg("serve")
            .arg(&config)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("docker-registry of the Debian package of that name");
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let host = lines
            .find_map(|line| {
                let line = line.unwrap();
                let (_, rest) = line.split_once("listening on ")?;
                Some(rest.split(['"', ' ', ',']).next().unwrap().to_owned())
            })
            .expect("the registry did not start");
        std::thread::spawn(move || lines.for_each(drop));
        Self { process, host, client: reqwest::Client::new(), _directory: directory }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v2/{path}", self.host)
    }

    /// Stores a blob and returns its digest.
    async fn put_blob(&self, repository: &str, content: &[u8]) -> String {
        let begun = self.client.post(self.url(&format!("{repository}/blobs/uploads/")));
        let begun = begun.send().await.unwrap();
        let location = begun.headers()[header::LOCATION].to_str().unwrap().to_owned();
        let digest = format!("sha256:{}", sha256(content));
        let upload = format!("{location}&digest={digest}");
        let ended = self.client.put(upload).body(content.to_vec()).send().await.unwrap();
        assert_eq!(ended.status(), StatusCode::CREATED);
        digest
    }

    /// Stores a manifest with these layers and returns its digest.
    async fn put_image(&self, repository: &str, tag: &str, layers: &[&[u8]]) -> String {
        let empty = self.put_blob(repository, b"{}").await;
        let mut descriptors = Vec::new();
        for layer in layers {
            let digest = self.put_blob(repository, layer).await;
            let media_type = "application/octet-stream";
            descriptors
                .push(json!({"mediaType": media_type, "digest": digest, "size": layer.len()}));
        }
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": {"mediaType": "application/vnd.oci.empty.v1+json", "digest": empty, "size": 2},
            "layers": descriptors,
        });
        self.put_manifest(repository, tag, MANIFEST_TYPE, &manifest).await
    }

    async fn put_manifest(
        &self,
        repository: &str,
        tag: &str,
        media_type: &str,
        manifest: &serde_json::Value,
    ) -> String {
        let content = serde_json::to_vec(manifest).unwrap();
        let digest = format!("sha256:{}", sha256(&content));
        let put = self.client.put(self.url(&format!("{repository}/manifests/{tag}")));
        let put = put.header(header::CONTENT_TYPE, media_type).body(content).send().await.unwrap();
        assert_eq!(put.status(), StatusCode::CREATED, "{:?}", put.text().await);
        digest
    }

    async fn put_index(&self, repository: &str, tag: &str, images: &[(&str, &str)]) {
        let manifests: Vec<_> = images
            .iter()
            .map(|(digest, architecture)| {
                let platform = json!({"architecture": architecture, "os": "linux"});
                json!({"mediaType": MANIFEST_TYPE, "digest": digest, "size": 1, "platform": platform})
            })
            .collect();
        let index = json!({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests});
        self.put_manifest(repository, tag, INDEX_TYPE, &index).await;
    }
}

async fn cache_of(host: &str) -> Cache {
    let host = host.to_owned();
    let change = move |config: &mut bessemer_image_cache::Config| {
        config.http.insecure_registries = vec![host];
    };
    Cache::start_in(tempfile::tempdir().unwrap(), change).await
}

#[tokio::test(flavor = "multi_thread")]
async fn resolves_tag_each_time_and_needs_no_checksum() {
    let registry = Registry::start();
    let cache = cache_of(&registry.host).await;
    let (first, second) = (qcow2(&disk(50), &[]), qcow2(&disk(51), &[]));
    let pinned = registry.put_image("os/debian", "12", &[&first]).await;
    let source = format!("oci://{}/os/debian:12", registry.host);

    let image = cache.prepare(spec(&source, "")).await.unwrap();
    assert_eq!(image.name, "debian");
    let resolved = image.resolved.clone().unwrap();
    assert_eq!(resolved.raw_hash_value, sha256(&disk(50)));
    let (_, pack) = cache.get(id(&image), "pack", "").await;
    assert!(zstd::decode_all(pack.as_slice()).unwrap() == disk(50));
    // An explicit checksum is allowed and verified.
    cache.prepare(spec(&source, &sha256(&first))).await.unwrap();
    let error = cache.prepare(spec(&source, &sha256(b"other"))).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_CHECKSUM_MISMATCH");

    registry.put_image("os/debian", "12", &[&second]).await;
    let newer = cache.prepare(spec(&source, "")).await.unwrap();
    assert_eq!(newer.resolved.unwrap().raw_hash_value, sha256(&disk(51)));
    let by_digest = format!("oci://{}/os/debian@{pinned}", registry.host);
    let same = cache.prepare(spec(&by_digest, "")).await.unwrap();
    assert_eq!(id(&same), id(&image));
    // The spec that a deployment of the first image would send.
    assert_eq!(image.spec.as_ref().unwrap().source, format!("{source}@{pinned}"));
    assert_eq!(cache.prepare(image.spec.clone().unwrap()).await.unwrap(), image);
}

#[tokio::test(flavor = "multi_thread")]
async fn selects_architecture_from_index() {
    let registry = Registry::start();
    let cache = cache_of(&registry.host).await;
    let amd64 = registry.put_image("os/a", "amd64", &[&disk(52)]).await;
    let arm64 = registry.put_image("os/a", "arm64", &[&disk(53)]).await;
    registry.put_index("os/a", "one", &[(&amd64, "amd64"), (&arm64, "unknown")]).await;
    registry.put_index("os/a", "two", &[(&amd64, "amd64"), (&arm64, "arm64")]).await;
    registry.put_image("os/a", "layers", &[b"one", b"two"]).await;
    let source = |tag: &str| spec(&format!("oci://{}/os/a:{tag}", registry.host), "");

    let image = cache.prepare(source("one")).await.unwrap();
    assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk(52)));
    let prepare = |tag, architecture: &str| {
        let (image, architecture) = (Some(source(tag)), architecture.to_owned());
        ask(&cache.grpc, v1::PrepareImageRequest { image, architecture, ..Default::default() })
    };
    for (architecture, seed) in [("x86_64", 52), ("aarch64", 53)] {
        let image = prepare("two", architecture).await.unwrap();
        assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk(seed)));
    }
    for (tag, architecture, said) in [
        ("two", "", format!("{arm64} (arm64)")),
        ("one", "aarch64", format!("no image for architecture `aarch64`, only {amd64} (amd64)")),
        ("layers", "", "it has 2 layers".to_owned()),
        ("none", "", "404".to_owned()),
    ] {
        let error = prepare(tag, architecture).await.unwrap_err();
        assert_eq!(error_info(&error).0, "IMAGE_SOURCE_REFUSED", "{error}");
        assert!(error.message().contains(&said), "{error}");
    }
}

/// A proxy that requires a valid token for the registry, and issues tokens for the right password.
#[derive(Clone)]
struct Guard {
    registry: String,
    own_host: String,
    client: reqwest::Client,
    /// The numbers of the valid tokens.
    tokens: Arc<parking_lot::Mutex<Range<u64>>>,
}

impl Guard {
    async fn start(registry: &Registry) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let guard = Self {
            registry: registry.host.clone(),
            own_host: listener.local_addr().unwrap().to_string(),
            client: reqwest::Client::new(),
            tokens: Arc::default(),
        };
        let router = Router::new()
            .route("/token", get(token))
            .layer(from_fn_with_state(guard.clone(), guarded))
            .with_state(guard.clone());
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        guard
    }

    fn revoke_tokens(&self) {
        let mut tokens = self.tokens.lock();
        tokens.start = tokens.end;
    }
}

async fn guarded(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let authorization = request.headers().get(header::AUTHORIZATION).cloned();
    let says = |text: &str| authorization.as_ref().is_some_and(|it| it == text);
    if request.uri().path() == "/token" {
        // "user:secret".
        return if says("Basic dXNlcjpzZWNyZXQ=") {
            next.run(request).await
        } else {
            StatusCode::FORBIDDEN.into_response()
        };
    }
    let tokens = guard.tokens.lock().clone();
    if tokens.into_iter().any(|token| says(&format!("Bearer token-{token}"))) {
        let url = format!("http://{}{}", guard.registry, request.uri());
        let mut passed = guard.client.get(url);
        for name in [header::ACCEPT, header::RANGE, header::IF_RANGE] {
            if let Some(value) = request.headers().get(&name) {
                passed = passed.header(name, value);
            }
        }
        let answer = passed.send().await.unwrap();
        let (status, headers) = (answer.status(), answer.headers().clone());
        let mut response = (status, answer.bytes().await.unwrap()).into_response();
        *response.headers_mut() = headers;
        return response;
    }
    let challenge = format!(
        r#"Bearer realm="http://{}/token",service="registry",scope="repository:os/b:pull""#,
        guard.own_host
    );
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, challenge)]).into_response()
}

async fn token(
    State(guard): State<Guard>,
    Query(asked): Query<std::collections::HashMap<String, String>>,
) -> String {
    assert_eq!(asked["scope"], "repository:os/b:pull");
    let mut tokens = guard.tokens.lock();
    tokens.end += 1;
    json!({"token": format!("token-{}", tokens.end - 1)}).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn authenticates_with_bearer_token() {
    let registry = Registry::start();
    registry.put_image("os/b", "1", &[&disk(54)]).await;
    let guard = Guard::start(&registry).await;
    let own_host = &guard.own_host;
    let source = format!("oci://{own_host}/os/b:1");

    let stranger = cache_of(own_host).await;
    let error = stranger.prepare(spec(&source, "")).await.unwrap_err();
    assert_eq!(error_info(&error).0, "IMAGE_SOURCE_REFUSED");
    assert!(error.message().contains("[[http.credentials]]"), "{error}");

    let secrets = tempfile::tempdir().unwrap();
    let password_file = secrets.path().join("password");
    std::fs::write(&password_file, "secret\n").unwrap();
    let credentials =
        CredentialsConfig { host: own_host.clone(), username: "user".to_owned(), password_file };
    let known = Cache::start_in(tempfile::tempdir().unwrap(), |config| {
        config.http.insecure_registries = vec![own_host.clone()];
        config.http.credentials = vec![credentials];
    })
    .await;
    let image = known.prepare(spec(&source, "")).await.unwrap();
    assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk(54)));
    guard.revoke_tokens();
    known.prepare(spec(&source, "")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn requires_pull_secret_for_cached_private_image() {
    // "user:secret" and "user:other".
    let (right, wrong) = ("dXNlcjpzZWNyZXQ=", "dXNlcjpvdGhlcg==");
    let registry = Registry::start();
    registry.put_image("os/b", "1", &[&disk(55)]).await;
    let host = Guard::start(&registry).await.own_host;
    let (a, b) = pair_with(|config| config.http.insecure_registries = vec![host.clone()]).await;
    let prepare = async |cache: &Cache, pull_secret: &str| {
        let image = Some(spec(&format!("oci://{host}/os/b:1"), ""));
        let pull_secret = pull_secret.to_owned();
        ask(&cache.grpc, v1::PrepareImageRequest { image, pull_secret, ..Default::default() }).await
    };

    let image = prepare(&a, right).await.unwrap();
    held(&b, id(&image)).await;
    for cache in [&a, &b] {
        for (pull_secret, reason) in
            [("", "IMAGE_SOURCE_REFUSED"), (wrong, "IMAGE_SOURCE_REFUSED"), ("?", "INVALID_FIELD")]
        {
            let error = prepare(cache, pull_secret).await.unwrap_err();
            assert_eq!(error_info(&error).0, reason, "{error}");
            assert!(error.message().contains("image_pull_secret"), "{error}");
        }
        let entry = cache.data("catalogue").join(&cache.stored("catalogue")[0]);
        assert!(!std::fs::read_to_string(entry).unwrap().contains(right));
    }

    // A damaged image is not reported as permanently lost: the next request prepares it again.
    damage(&a, id(&image));
    wait_for("the end of the damaged image", async || {
        (a.get(id(&image), "pack", "").await.0 != StatusCode::SERVICE_UNAVAILABLE).then_some(())
    })
    .await;
    assert_eq!(a.get(id(&image), "pack", "").await.0, StatusCode::NOT_FOUND);
    prepare(&a, right).await.unwrap();
    assert!(a.get(id(&image), "raw", "").await.1 == disk(55));
}

/// A server names another registry's token server as its realm, and must not get that registry's
/// token.
#[tokio::test(flavor = "multi_thread")]
async fn never_sends_token_to_other_registry() {
    let known = Origin::start().await;
    let content = r#"{"token": "of the known one"}"#.into();
    // "user:secret".
    let authorization = Some("Basic dXNlcjpzZWNyZXQ=");
    let realm = known.put("token", Served { content, authorization, ..Served::default() });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stranger = listener.local_addr().unwrap().to_string();
    let shown = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let seen = Arc::clone(&shown);
    let router = Router::new().fallback(move |request: Request| {
        seen.lock().extend(request.headers().get(header::AUTHORIZATION).cloned());
        let challenge = format!(r#"Bearer realm="{realm}",scope="repository:private/x:pull""#);
        let headers = [(header::WWW_AUTHENTICATE, challenge)];
        std::future::ready((StatusCode::UNAUTHORIZED, headers).into_response())
    });
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });

    let directory = tempfile::tempdir().unwrap();
    let password_file = directory.path().join("password");
    std::fs::write(&password_file, "secret").unwrap();
    let (host, username) = (known.host().to_owned(), "user".to_owned());
    let cache = Cache::start_in(directory, |config| {
        config.http.insecure_registries = vec![host.clone(), stranger.clone()];
        config.http.credentials = vec![CredentialsConfig { host, username, password_file }];
    })
    .await;
    for source in [format!("http://{stranger}/x"), format!("oci://{stranger}/x")] {
        let error = cache.prepare(spec(&source, &sha256(b"x"))).await.unwrap_err();
        assert_eq!(error_info(&error).0, "IMAGE_SOURCE_REFUSED", "{error}");
    }
    assert_eq!(known.requests("token").len(), 2);
    assert!(shown.lock().is_empty(), "{shown:?}");
}

/// As public registries do, it requires a User-Agent, limits the rate, and answers 400 to an expired token.
#[tokio::test(flavor = "multi_thread")]
async fn renews_token_early_and_honours_retry_after() {
    use std::time::{Duration, Instant};

    let registry = Registry::start();
    registry.put_image("os/b", "1", &[&disk(57)]).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let (own, behind, start) = (host.clone(), registry.host.clone(), Instant::now());
    let limited_until = Arc::new(std::sync::OnceLock::new());
    let front = async move |request: Request| -> Response {
        let text = |name| {
            request.headers().get(name).map_or("", |it: &http::HeaderValue| it.to_str().unwrap())
        };
        if !text(header::USER_AGENT).starts_with("bessemer-image-cache/") {
            return StatusCode::FORBIDDEN.into_response();
        }
        let now = start.elapsed().as_millis();
        if request.uri().path() == "/token" {
            return json!({"token": (now + 10_000).to_string(), "expires_in": 2})
                .to_string()
                .into_response();
        }
        let Some(expiry) = text(header::AUTHORIZATION).strip_prefix("Bearer ") else {
            let challenge = format!(r#"Bearer realm="http://{own}/token",service="registry""#);
            return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, challenge)])
                .into_response();
        };
        if expiry.parse::<u128>().unwrap() < now {
            return StatusCode::BAD_REQUEST.into_response();
        }
        // The pause outlasts the token, and all retries that ignore it.
        if Instant::now() < *limited_until.get_or_init(|| Instant::now() + Duration::from_secs(11))
        {
            return (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, "11")]).into_response();
        }
        (
            StatusCode::TEMPORARY_REDIRECT,
            [(header::LOCATION, format!("http://{behind}{}", request.uri()))],
        )
            .into_response()
    };
    tokio::spawn(
        async move { axum::serve(listener, Router::new().fallback(front)).await.unwrap() },
    );

    let image =
        cache_of(&host).await.prepare(spec(&format!("oci://{host}/os/b:1"), "")).await.unwrap();
    assert_eq!(image.resolved.unwrap().raw_hash_value, sha256(&disk(57)));
}

/// Serves `handler`, which is given the server's own host.
async fn serve(
    handler: impl Fn(&str, http::request::Parts, String) -> Response + Clone + Send + Sync + 'static,
) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let own = host.clone();
    let router = Router::new().fallback(async move |head, body| handler(&own, head, body));
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    host
}

#[tokio::test(flavor = "multi_thread")]
async fn identity_token_is_exchanged_at_a_token_server_that_fails_at_first() {
    let registry = Registry::start();
    registry.put_image("os/b", "1", &[&disk(58)]).await;
    let behind = registry.host.clone();
    let faults = Arc::new(parking_lot::Mutex::new(vec![503, 429, 200]));
    let host = serve(move |own, head, form| {
        if head.uri.path() == "/token" {
            if let Some(status) = faults.lock().pop() {
                return (StatusCode::from_u16(status).unwrap(), "<html>").into_response();
            }
            if form.contains("service=r&grant_type=refresh_token&refresh_token=t") {
                return json!({"access_token": "good"}).to_string().into_response();
            }
            let error = json!({"errors": [{"code": "DENIED"}]}).to_string();
            return (StatusCode::UNAUTHORIZED, error).into_response();
        }
        let Some(authorization) = head.headers.get(header::AUTHORIZATION) else {
            let challenge = format!(r#"Bearer realm="http://{own}/token",service="r""#);
            return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, challenge)])
                .into_response();
        };
        assert_eq!(authorization, "Bearer good");
        axum::response::Redirect::temporary(&format!("http://{behind}{}", head.uri)).into_response()
    })
    .await;
    let cache = cache_of(&host).await;
    let image = spec(&format!("oci://{host}/os/b:1"), "");
    let request = v1::PrepareImageRequest {
        image: Some(image.clone()),
        pull_secret: "PHRva2VuPjp0".to_owned(),
        ..Default::default()
    };
    ask(&cache.grpc, request).await.unwrap();
    let error = cache.prepare(image).await.unwrap_err();
    let expected = "its token server returned 401 Unauthorized (DENIED); no login was sent";
    assert!(error.message().contains(expected), "{error}");
}
