//! A cluster with machines behind Redfish BMCs. A machine that boots its virtual CD or the network
//! runs an agent.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use bessemer_proto::v1::NodeStatus;
use bessemer_testkit::redfish::{Boot, RedfishBmc, RedfishSimulator, Switched};
use bessemer_testkit::{Cluster, Options, binary, wait_for};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::images::LARGE_DISK_BYTES;

const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) simulator: RedfishSimulator,
    machines: JoinHandle<()>,
}

impl Site {
    pub(crate) async fn start(machines: usize) -> Self {
        Self::with_config(
            machines,
            "[redfish]\ndeploy_iso = \"http://images.example/deploy.iso\"\n".into(),
        )
        .await
    }

    pub(crate) async fn with_config(machines: usize, conductor_config: String) -> Self {
        let options = Options { conductor_config, ..Options::site() };
        let cluster = Cluster::start(&options).await.unwrap();
        let simulator = RedfishSimulator::start(machines).unwrap();
        let homes: Vec<_> = (0..machines).map(|machine| home(&cluster, machine)).collect();
        for home in &homes {
            fs::create_dir_all(home).unwrap();
            fs::File::create(home.join("a.img")).unwrap().set_len(LARGE_DISK_BYTES).unwrap();
        }
        let machines =
            tokio::spawn(run_machines(homes, cluster.agent_environment(), simulator.switched()));
        Self { cluster, simulator, machines }
    }

    pub(crate) fn bmc(&self, machine: usize) -> &RedfishBmc {
        &self.simulator.bmcs()[machine]
    }

    /// A file of a machine. Each `*.img` is a disk, the first being `a.img`; `uuid` holds the
    /// firmware's UUID.
    pub(crate) fn file(&self, machine: usize, name: &str) -> PathBuf {
        home(&self.cluster, machine).join(name)
    }

    /// Runs `bessemer`; the arguments are separated by spaces.
    pub(crate) async fn run(&self, arguments: &str) -> Output {
        let arguments: Vec<_> = arguments.split_whitespace().collect();
        let mut command = Command::from(self.cluster.command(&[1], &arguments).unwrap());
        command.kill_on_drop(true).output().await.unwrap()
    }

    pub(crate) async fn succeeds(&self, arguments: &str) -> String {
        let output = self.run(arguments).await;
        assert!(output.status.success(), "{arguments}: {}", said(&output));
        said(&output)
    }

    /// Runs a command that must fail and print each of `parts`.
    pub(crate) async fn fails(&self, arguments: &str, parts: &[&str]) {
        let output = self.run(arguments).await;
        let said = said(&output);
        assert!(
            !output.status.success() && parts.iter().all(|part| said.contains(part)),
            "{arguments}: {said}"
        );
    }

    /// Creates the node of a machine, with more `arguments`, and makes it manageable.
    pub(crate) async fn enroll(&self, machine: usize, name: &str, arguments: &str) {
        let address = &self.bmc(machine).address;
        self.succeeds(&format!("node create --name {name} --driver redfish --driver-info redfish_address={address} {arguments}")).await;
        self.succeeds(&format!("node manage {name} --wait")).await;
    }

    pub(crate) async fn status(&self, node: &str) -> NodeStatus {
        self.cluster.node(node).await.unwrap().status.unwrap()
    }

    pub(crate) async fn until(&self, node: &str, holds: fn(&NodeStatus) -> bool) -> NodeStatus {
        let look = async || {
            let status = self.status(node).await;
            if holds(&status) { Ok(status) } else { Err(format!("{status:?}")) }
        };
        wait_for("the node's status", TIMEOUT, look).await.unwrap()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.machines.abort();
    }
}

pub(crate) fn mac_address(machine: usize) -> String {
    format!("52:54:00:00:03:{machine:02x}")
}

/// Standard output and standard error.
pub(crate) fn said(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it).into_owned()).concat()
}

fn home(cluster: &Cluster, machine: usize) -> PathBuf {
    cluster.home().join("hosts").join(machine.to_string())
}

async fn run_machines(
    homes: Vec<PathBuf>,
    environment: Vec<(&'static str, OsString)>,
    mut switched: mpsc::UnboundedReceiver<Switched>,
) {
    let mut agents: Vec<Option<Child>> = homes.iter().map(|_| None).collect();
    while let Some(Switched { machine, boots }) = switched.recv().await {
        if let Some(mut agent) = agents[machine].take() {
            agent.kill().await.unwrap();
        }
        if matches!(boots, Some(Boot::Cd | Boot::Network)) {
            agents[machine] = Some(start_agent(machine, &homes[machine], &environment));
        }
    }
}

fn start_agent(machine: usize, home: &Path, environment: &[(&str, OsString)]) -> Child {
    let memory = home.join("memory");
    fs::remove_dir_all(&memory).ok();
    let mut agent = Command::new(binary("bessemer-agent"));
    agent.arg("--mac").arg(mac_address(machine)).arg("--state-dir").arg(memory);
    let mut files: Vec<_> =
        fs::read_dir(home).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    for disk in files.iter().filter(|file| file.extension().is_some_and(|it| it == "img")) {
        agent.arg("--disk").arg(disk);
    }
    if let Ok(uuid) = fs::read_to_string(home.join("uuid")) {
        agent.arg("--system-uuid").arg(uuid);
    }
    agent.arg("--steps-dir").arg(home.join("steps.d"));
    agent.envs(environment.to_vec());
    agent.stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap()
}
