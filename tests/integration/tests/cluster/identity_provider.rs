//! A mock OpenID Connect provider on loopback: discovery, keys, signed tokens, and an authorization
//! page that signs in every visitor.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::{get, post};
use axum::{Form, Router};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD as BASE64};
use bessemer_testkit::Pki;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// The provider's state, including the number of key requests.
#[derive(Debug, Default)]
struct ProviderState {
    issuer: String,
    keys: Mutex<Vec<Value>>,
    asked: AtomicUsize,
    /// The token for the next visitor.
    visitor: Mutex<String>,
    /// Each code's authorization request and token.
    codes: Mutex<BTreeMap<String, (Parameters, String)>>,
}

type Parameters = BTreeMap<String, String>;

pub(crate) struct IdentityProvider {
    told: Arc<ProviderState>,
    key: EcdsaKeyPair,
    pki: Pki,
    server: JoinHandle<std::io::Result<()>>,
    home: TempDir,
}

impl IdentityProvider {
    /// Starts the provider with its own CA.
    pub(crate) async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let pki = Pki::init(home.path()).unwrap();
        std::fs::write(home.path().join("client-secret"), "s%cret/+\n").unwrap();
        let files = pki.issue("member", "identity", &["--host", "127.0.0.1"]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("https://{}/realms/metal", listener.local_addr().unwrap());
        let told = Arc::new(ProviderState { issuer, ..ProviderState::default() });
        let router = Router::new()
            .route("/realms/metal/.well-known/openid-configuration", get(discovery))
            .route("/keys", get(keys))
            .route("/authorize", get(authorize))
            .route("/token", post(token))
            .with_state(Arc::clone(&told));
        let listener = files.service(&[]).unwrap().http(listener);
        let server = tokio::spawn(async move { axum::serve(listener, router).await });
        let mut provider = Self { told, key: new_key(), pki, server, home };
        provider.change_key();
        provider
    }

    pub(crate) fn issuer(&self) -> &str {
        &self.told.issuer
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.pki.ca_file()
    }

    /// The file with the secret of the client `metal`.
    pub(crate) fn secret_file(&self) -> PathBuf {
        self.home.path().join("client-secret")
    }

    /// A client that trusts the provider's certificate and follows no redirects.
    pub(crate) fn browser(&self) -> reqwest::Client {
        let pem = std::fs::read(self.ca_file()).unwrap();
        let authority = reqwest::Certificate::from_pem(&pem).unwrap();
        let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
        client.tls_certs_only([authority]).build().unwrap()
    }

    /// The number of key requests.
    pub(crate) fn asked(&self) -> usize {
        self.told.asked.load(Ordering::Relaxed)
    }

    /// Replaces the signing key, and stops publishing the old one.
    pub(crate) fn change_key(&mut self) {
        self.key = new_key();
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        *self.told.keys.lock() = vec![
            json!({"kty": "oct", "kid": "secret", "k": "c2VjcmV0"}),
            json!({"kty": "EC", "crv": "P-256", "use": "sig", "alg": "ES256", "kid": self.key_id(),
                "x": BASE64.encode(x), "y": BASE64.encode(y)}),
        ];
    }

    pub(crate) async fn stop(&mut self) {
        self.server.abort();
        assert!((&mut self.server).await.is_err());
    }

    /// A user's claims for audience `metal`, valid for five minutes.
    pub(crate) fn claims(&self, name: &str, groups: &[&str]) -> Value {
        let issued = now();
        json!({"iss": self.issuer(), "aud": ["account", "metal"], "sub": "f:1", "iat": issued,
            "exp": issued + 300, "preferred_username": name, "groups": groups})
    }

    pub(crate) fn token(&self, claims: &Value) -> String {
        self.signed(&json!({"alg": "ES256", "typ": "JWT", "kid": self.key_id()}), claims)
    }

    /// The next visitor of `page` gets a token with these claims and the page's nonce.
    pub(crate) fn expect_visitor(&self, mut claims: Value, page: &str) -> String {
        let page = reqwest::Url::parse(page).unwrap();
        claims["nonce"] = page.query_pairs().find(|(key, _)| key == "nonce").unwrap().1.into();
        let token = self.token(&claims);
        self.told.visitor.lock().clone_from(&token);
        token
    }

    /// Signs with the provider's key, regardless of the header.
    pub(crate) fn signed(&self, header: &Value, claims: &Value) -> String {
        let message = message(header, claims);
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }

    /// An algorithm confusion token: HS256 with the public key as the secret.
    pub(crate) fn forged(&self, claims: &Value) -> String {
        let message = message(&json!({"alg": "HS256", "kid": self.key_id()}), claims);
        let secret = hmac::Key::new(hmac::HMAC_SHA256, self.key.public_key().as_ref());
        format!("{message}.{}", BASE64.encode(hmac::sign(&secret, message.as_bytes())))
    }

    fn key_id(&self) -> String {
        hex::encode(&self.key.public_key().as_ref()[1..9])
    }
}

pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn new_key() -> EcdsaKeyPair {
    let (method, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let document = EcdsaKeyPair::generate_pkcs8(method, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(method, document.as_ref(), &random).unwrap()
}

fn message(header: &Value, claims: &Value) -> String {
    format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()))
}

async fn discovery(State(told): State<Arc<ProviderState>>) -> String {
    let base = told.issuer.trim_end_matches("/realms/metal");
    json!({
        "issuer": told.issuer,
        "jwks_uri": format!("{base}/keys"),
        "authorization_endpoint": format!("{base}/authorize?ui=plain"),
        "token_endpoint": format!("{base}/token"),
    })
    .to_string()
}

async fn keys(State(told): State<Arc<ProviderState>>) -> String {
    told.asked.fetch_add(1, Ordering::Relaxed);
    json!({"keys": *told.keys.lock()}).to_string()
}

/// RFC 6749, 4.1.1 and 4.1.2.
async fn authorize(
    State(told): State<Arc<ProviderState>>,
    Query(asked): Query<Parameters>,
) -> Redirect {
    let mut codes = told.codes.lock();
    let code = format!("code-{}", codes.len());
    let back = format!("{}?code={code}&state={}", asked["redirect_uri"], asked["state"]);
    codes.insert(code, (asked, told.visitor.lock().clone()));
    Redirect::to(&back)
}

/// RFC 6749, 4.1.3, with RFC 7636, 4.6. A code is single-use.
async fn token(
    State(told): State<Arc<ProviderState>>,
    headers: HeaderMap,
    Form(shown): Form<Parameters>,
) -> (StatusCode, String) {
    let refused = |error: &str| (StatusCode::BAD_REQUEST, json!({"error": error}).to_string());
    let client = format!("Basic {}", STANDARD.encode("metal:s%25cret%2F%2B"));
    if headers.get("authorization").is_none_or(|shown| *shown != *client) {
        return refused("invalid_client");
    }
    let Some((asked, token)) = told.codes.lock().remove(&shown["code"]) else {
        return refused("invalid_grant");
    };
    let challenge = BASE64.encode(digest(&SHA256, shown["code_verifier"].as_bytes()));
    let is_whole = asked["response_type"] == "code"
        && asked["scope"] == "openid profile"
        && asked["code_challenge_method"] == "S256"
        && asked["code_challenge"] == challenge
        && asked["redirect_uri"] == shown["redirect_uri"]
        // As at Okta, the header must be the only credential.
 && !shown.contains_key("client_id");
    if !is_whole {
        return refused("invalid_grant");
    }
    (StatusCode::OK, json!({"token_type": "Bearer", "id_token": token}).to_string())
}
