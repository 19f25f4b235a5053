//! Sites of `bessemer init` and `serve`, on loopback. `tests/site/systemd` runs them under systemd.

mod backups;
mod clocks;
mod credentials;
mod events;
mod files;
mod loss;
mod maintenance;
mod returns;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_testkit::{Process, binary, free_port, wait_for};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use crate::redfish_site::said;

const LIMIT: Duration = Duration::from_secs(180);

const NODE: &str = "node create --name kept --driver ipmi --driver-info ipmi_password=sealed-away";

struct Site {
    hosts: BTreeMap<u8, Process>,
    home: TempDir,
    /// The ports are fixed, so each site has addresses of its own.
    network: [u8; 2],
}

impl Site {
    async fn of(count: u8) -> Self {
        let mut site = Self {
            hosts: BTreeMap::new(),
            home: tempfile::tempdir().unwrap(),
            network: free_port().to_be_bytes(),
        };
        site.init(1, "").await.unwrap();
        for host in 1..=count {
            if host == 1 { site.serve(1).await } else { site.join(host, 1).await }
        }
        site
    }

    fn address(&self, host: u8) -> String {
        format!("127.{}.{}.{host}", self.network[0], self.network[1])
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn read(&self, host: u8, name: &str) -> String {
        std::fs::read_to_string(self.path(&format!("h{host}/etc/{name}"))).unwrap()
    }

    /// The standard output of a command on a host; all its output if it fails.
    async fn run(&self, host: u8, line: &str) -> Result<String, String> {
        let mut command = Command::new(binary("bessemer"));
        command
            .args(line.split_whitespace())
            .current_dir(self.home.path())
            .env("BESSEMER_CONTEXTS_FILE", self.path(&format!("contexts{host}.toml")));
        let output = command.kill_on_drop(true).output().await.unwrap();
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
            .ok_or_else(|| said(&output))
    }

    async fn must(&self, host: u8, line: &str) -> String {
        self.run(host, line).await.unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    async fn json(&self, host: u8, line: &str) -> Value {
        serde_json::from_str(&self.must(host, &format!("{line} -o json")).await).unwrap()
    }

    /// Repeats a command until its output holds a text.
    async fn until(&self, host: u8, line: &str, text: &str) {
        wait_for(&format!("`{text}` from {line}"), LIMIT, async || {
            let output = self.run(host, line).await.unwrap_or_else(|error| error);
            output.contains(text).then_some(()).ok_or(output)
        })
        .await
        .unwrap();
    }

    async fn init(&self, host: u8, options: &str) -> Result<String, String> {
        self.run(host, &format!("init --address {} --dir h{host} {options}", self.address(host)))
            .await
    }

    fn start(&self, host: u8) -> Process {
        let arguments =
            ["serve".to_owned(), format!("--dir={}/h{host}", self.home.path().display())];
        let name = format!("host-{host}-{}", uuid::Uuid::new_v4());
        let program = [binary("bessemer").display().to_string()];
        let arguments = [&self.clock_variables(host)[..], &program, &arguments].concat();
        Process::start(&name, "env".as_ref(), &arguments, self.home.path()).unwrap()
    }

    async fn serve(&mut self, host: u8) {
        let process = self.start(host);
        let is_ready = async || {
            process
                .log()
                .lines()
                .any(|it| it == "ready")
                .then_some(())
                .ok_or_else(|| process.last_words())
        };
        wait_for("the host", LIMIT, is_ready).await.unwrap();
        self.hosts.insert(host, process);
        self.until_file(host, "api.toml", "cluster_id").await;
    }

    async fn until_file(&self, host: u8, name: &str, text: &str) {
        let has_text = async || {
            self.read(host, name)
                .contains(text)
                .then_some(())
                .ok_or_else(|| self.hosts[&host].last_words())
        };
        wait_for(name, LIMIT, has_text).await.unwrap();
    }

    async fn join(&mut self, host: u8, through: u8) {
        let token = self.must(through, "host join-token").await;
        self.init(host, &format!("--join {token}")).await.unwrap();
        self.serve(host).await;
    }

    /// Starts hosts that need each other for a quorum.
    fn start_all(&mut self, hosts: &[u8]) {
        for host in hosts {
            self.hosts.insert(*host, self.start(*host));
        }
    }

    fn write(&self, host: u8, name: &str, text: &str) {
        std::fs::write(self.path(&format!("h{host}/etc/{name}")), text).unwrap();
    }

    fn kill(&mut self, host: u8) {
        self.hosts.remove(&host).unwrap().kill();
    }

    /// Waits until a host's REST API responds to curl with this status.
    async fn until_status(&self, host: u8, options: &str, status: &str) {
        let line = format!(
            "-so /dev/null -w %{{http_code}} --cacert h{host}/etc/ca.pem https://{}:6380/v1/nodes {options}",
            self.address(host)
        );
        wait_for(&line, LIMIT, async || {
            let output = Command::new("curl")
                .args(line.split_whitespace())
                .current_dir(self.home.path())
                .output()
                .await
                .unwrap();
            (output.stdout == status.as_bytes()).then_some(()).ok_or_else(|| said(&output))
        })
        .await
        .unwrap();
    }
}

#[track_caller]
fn assert_refused(result: Result<String, String>, reason: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(reason)), "{result:?}");
}
