//! A server of Ironic's REST API, ours or Ironic, and requests to it.

use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail};
use bessemer_testkit::{Process, binary, free_port, python, run as run_command, wait_for};
use prost::bytes::Bytes;
use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

const IRONIC: &str = "ironic==39.0.0";

/// How long a server may take to start.
const START_LIMIT: Duration = Duration::from_secs(180);

/// The request timeout.
const ANSWER_LIMIT: Duration = Duration::from_secs(300);

/// The delay before retrying a refused request.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Dropped connections after which one request fails.
const DROPS_MAX: u32 = 10;

/// Runs until it is dropped.
pub(super) struct Server {
    process: Process,
    http: reqwest::Client,
    base: String,
    /// Its deploy interface that writes nothing.
    pub(super) deploy_interface: &'static str,
    /// The number of 409 and 503 responses, each of which was retried.
    pub(super) refused: Cell<usize>,
    /// Connections that it closed without a complete response.
    pub(super) dropped: Cell<usize>,
    _home: TempDir,
}

impl Server {
    /// With the environment in which Ironic is installed beside the bench.
    pub(super) async fn start_ironic() -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let environments = binary("bessemer");
        let environments = environments.parent().context("a program is in a directory")?;
        let python = python(environments, IRONIC);
        let port = free_port().to_string();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers/ironic/peer.py");
        let arguments =
            [script.display().to_string(), port.clone(), "sleep".to_owned(), "infinity".to_owned()];
        let process = Process::start("ironic", &python, &arguments, home.path())?;
        Self::ready(process, format!("http://127.0.0.1:{port}"), "fake", home).await
    }

    pub(super) async fn start_ours() -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let rest = format!("127.0.0.1:{}", free_port());
        let data = home.path().join("data").display().to_string();
        let arguments = ["dev", "--listen", "127.0.0.1:0", "--dashboard", "127.0.0.1:0"];
        let arguments = arguments.into_iter().chain(["--rest", &rest, "--data", &data]);
        let arguments: Vec<_> = arguments.map(str::to_owned).collect();
        let process = Process::start("dev", &binary("bessemer"), &arguments, home.path())?;
        Self::ready(process, format!("http://{rest}"), "noop", home).await
    }

    async fn ready(
        process: Process,
        base: String,
        deploy_interface: &'static str,
        home: TempDir,
    ) -> anyhow::Result<Self> {
        // Under load, Ironic stalls connections for longer than the default TCP user timeout of 30
        // s.
        let http =
            reqwest::Client::builder().timeout(ANSWER_LIMIT).tcp_user_timeout(None).build()?;
        let server = Self {
            process,
            http,
            base,
            deploy_interface,
            refused: Cell::new(0),
            dropped: Cell::new(0),
            _home: home,
        };
        wait_for("conductor", START_LIMIT, async || {
            let found = server.get("/v1/drivers").await;
            let found = found.map_err(|_| server.process.last_words())?;
            if found["drivers"][0].is_object() { Ok(()) } else { Err(found.to_string()) }
        })
        .await?;
        Ok(server)
    }

    pub(super) async fn get(&self, path: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_slice(&self.send(Method::GET, path, None).await?)?)
    }

    /// Reads the response and returns its length. It is not parsed, to keep client overhead low.
    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<usize> {
        Ok(self.send(method, path, body).await?.len())
    }

    /// Repeats a request after 409, 503 or a dropped connection. Returns the body of the response.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Bytes> {
        let mut drops = 0;
        loop {
            let request = self.http.request(method.clone(), format!("{}{path}", self.base));
            let mut request = request.header("x-openstack-ironic-api-version", "1.109");
            if let Some(body) = body {
                request = request.header("content-type", "application/json").body(body.to_string());
            }
            let exchange = async {
                let response = request.send().await?;
                Ok::<_, reqwest::Error>((response.status().as_u16(), response.bytes().await?))
            };
            match exchange.await {
                Ok((200..300, body)) => return Ok(body),
                // The dropped request took effect: the node exists or is gone, or has left the state for that verb.
                Ok((status, body)) if drops > 0 && is_repeat(&method, status) => return Ok(body),
                Ok((409 | 503, _)) => self.refused.update(|refused| refused + 1),
                Ok((status, body)) => {
                    bail!("{method} {path}: {status} {}", String::from_utf8_lossy(&body))
                }
                Err(error) if error.is_connect() || drops == DROPS_MAX => return Err(error.into()),
                Err(_) => {
                    drops += 1;
                    self.dropped.update(|dropped| dropped + 1);
                }
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }

    /// The sum of the peak memory of the server's processes.
    pub(super) fn memory_bytes(&self) -> anyhow::Result<u64> {
        let own = self.process.peak_rss_bytes()?;
        let mut list = Command::new("ps");
        let pids = run_command(list.args(["-eo", "pid=,ppid="]), "apt-get install procps");
        let pairs: Vec<(u32, u32)> = pids
            .lines()
            .filter_map(|line| {
                let mut numbers = line.split_whitespace().map(str::parse);
                Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
            })
            .collect();
        let mut family = vec![self.process.id().context("it is gone")?];
        let mut at = 0;
        while let Some(parent) = family.get(at).copied() {
            family.extend(pairs.iter().filter(|(_, of)| *of == parent).map(|(pid, _)| *pid));
            at += 1;
        }
        let children = family.iter().skip(1);
        let children: u64 =
            children.filter_map(|pid| bessemer_testkit::peak_rss_bytes(*pid).ok()).sum();
        Ok(own + children)
    }
}

fn is_repeat(method: &Method, status: u16) -> bool {
    [(Method::POST, 409), (Method::PUT, 400), (Method::DELETE, 404)]
        .contains(&(method.clone(), status))
}
