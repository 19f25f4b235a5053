//! A member and a REST client for tests.

use std::time::Duration;

use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderName};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::member::Running;

const LIMIT: Duration = Duration::from_secs(120);

/// A member, and a client of its REST API.
pub(super) struct Ironic {
    pub(super) running: Running,
    pub(super) http: reqwest::Client,
    _directory: TempDir,
}

pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Value,
}

impl Answer {
    /// The decoded error, with its message and reason.
    pub(super) fn fault(&self) -> Value {
        let text = self.body["error_message"].as_str().unwrap();
        serde_json::from_str(text).unwrap()
    }

    pub(super) fn message(&self) -> String {
        let fault = self.fault();
        let message = fault.get("faultstring").or_else(|| fault.get("description")).unwrap();
        message.as_str().unwrap().to_owned()
    }

    pub(super) fn header(&self, name: &'static str) -> &str {
        self.headers.get(HeaderName::from_static(name)).map_or("", |it| it.to_str().unwrap())
    }

    #[track_caller]
    pub(super) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.body);
        self
    }
}

impl Ironic {
    pub(super) async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let running = Running::with_conductor(directory.path()).await;
        Self::of(running, directory)
    }

    pub(super) fn of(running: Running, directory: TempDir) -> Self {
        bessemer_runtime::install_tls_provider();
        let http = reqwest::Client::builder().timeout(LIMIT).build().unwrap();
        Self { running, http, _directory: directory }
    }

    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Answer {
        let url = format!("{}{path}", self.running.rest);
        let mut request = self.http.request(method, url);
        if !headers.iter().any(|(name, _)| *name == "x-openstack-ironic-api-version") {
            request = request.header("x-openstack-ironic-api-version", "1.115");
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if !body.is_null() {
            request = request.header("content-type", "application/json").body(body.to_string());
        }
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = response.text().await.unwrap();
        let body = if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() };
        Answer { status, headers, body }
    }

    pub(super) async fn get(&self, path: &str) -> Answer {
        self.ask(Method::GET, path, &[], &Value::Null).await
    }

    pub(super) async fn get_in(&self, version: &str, path: &str) -> Answer {
        self.ask(Method::GET, path, &[("x-openstack-ironic-api-version", version)], &Value::Null)
            .await
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> Answer {
        self.ask(Method::POST, path, &[], &body).await
    }

    pub(super) async fn put(&self, path: &str, body: Value) -> Answer {
        self.ask(Method::PUT, path, &[], &body).await
    }

    pub(super) async fn patch(&self, path: &str, body: Value) -> Answer {
        self.ask(Method::PATCH, path, &[], &body).await
    }

    pub(super) async fn delete(&self, path: &str) -> Answer {
        self.ask(Method::DELETE, path, &[], &Value::Null).await
    }

    pub(super) async fn create(&self, name: &str) -> String {
        let body = json!({"name": name, "driver": "fake-hardware", "automated_clean": false});
        let node = self.post("/v1/nodes", body).await.expect(201).body;
        node["uuid"].as_str().unwrap().to_owned()
    }
}
