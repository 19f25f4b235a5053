//! python-ironicclient's `baremetal` command, and a web server for the files that it names.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bessemer_testkit::{Cluster, Process, free_port, python, wait_for};

/// Runs each argument as a command line, in one process: starting the client takes longer than a
/// command.
const SHELL: &str = r#"
import shlex, sys
from ironicclient.common import utils
# The client polls every 2 to 10 s in `--wait`.
utils.poll = lambda timeout, _, *rest, poll=utils.poll: poll(timeout, 0.25, *rest)
from ironicclient.shell import main
for line in sys.argv[1:]:
    if main(shlex.split(line)):
        sys.exit(f"failed: baremetal {line}")
"#;

/// Runs commands in order. Returns their output, or the errors once one fails.
pub(crate) async fn try_baremetal(cluster: &Cluster, lines: &[&str]) -> Result<String, String> {
    let environment = cluster.openstack_environment().unwrap();
    let (home, lines): (_, Vec<_>) =
        (cluster.home().to_owned(), lines.iter().map(|it| (*it).to_owned()).collect());
    let run = move || {
        let mut command = Command::new(python(
            env!("CARGO_TARGET_TMPDIR").as_ref(),
            "python-ironicclient==6.3.0",
        ));
        command.env("XDG_CACHE_HOME", &home).env("HOME", &home).envs(environment);
        command.args(["-c", SHELL]).args(lines).output().unwrap()
    };
    let output = tokio::task::spawn_blocking(run).await.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

pub(crate) async fn baremetal(cluster: &Cluster, lines: &[&str]) -> String {
    try_baremetal(cluster, lines)
        .await
        .unwrap_or_else(|errors| panic!("{errors}\n{}", cluster.last_words()))
}

/// Runs commands of which one must fail with each of `parts` in its message.
pub(crate) async fn refused(cluster: &Cluster, lines: &[&str], parts: &[&str]) {
    let errors = try_baremetal(cluster, lines).await.unwrap_err();
    assert!(parts.iter().all(|part| errors.contains(part)), "{parts:?} in {errors}");
}

/// Python's web server, on the cluster's directory.
pub(crate) struct WebServer {
    pub(crate) url: String,
    _process: Process,
}

impl WebServer {
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let (port, home) = (free_port(), cluster.home());
        let arguments = [
            "-m",
            "http.server",
            "--bind",
            "127.0.0.1",
            "--directory",
            home.to_str().unwrap(),
            &port.to_string(),
        ];
        let process = Process::start(
            "web",
            Path::new("/usr/bin/python3"),
            &arguments.map(str::to_owned),
            home,
        )
        .unwrap();
        let connect = async || {
            tokio::net::TcpStream::connect(("127.0.0.1", port))
                .await
                .map(drop)
                .map_err(|it| it.to_string())
        };
        wait_for("the web server", Duration::from_secs(60), connect).await.unwrap();
        Self { url: format!("http://127.0.0.1:{port}"), _process: process }
    }
}

pub(crate) async fn download(url: &str) -> Vec<u8> {
    reqwest::get(url).await.unwrap().error_for_status().unwrap().bytes().await.unwrap().into()
}
