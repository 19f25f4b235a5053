//! A deploy ramdisk of Ironic's: the real ironic-python-agent, from PyPI, inspects and writes an image under our conductor. It is kept to a loop
//! device by a hardware manager of its own.

use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use bessemer_proto::v1::{CreateNodeRequest, DeploymentSpec, NodeSpec, RequestedStep};
use bessemer_testkit::redfish::{Boot, RedfishSimulator, Switched};
use bessemer_testkit::{Cluster, Options, digest_of_file, free_port, prost_struct, python, verb};
use tokio::sync::mpsc;

use crate::images::{IMAGE_BYTES, RAW_DIGEST, deployment};
use crate::loop_device::LoopDevice;

const AGENT: &str = "ironic-python-agent==13.0.0";
const ADDRESS: &str = "52:54:00:00:04:01";

/// Without it the agent would take this computer's disks for the machine's.
const ONE_DISK: &str = r#"
"""Keeps ironic-python-agent to the disk and the interface that it is told."""
import os
from ironic_python_agent import hardware


class OneDisk(hardware.HardwareManager):
    HARDWARE_MANAGER_NAME = "OneDisk"
    HARDWARE_MANAGER_VERSION = "1"

    def evaluate_hardware_support(self):
        return hardware.HardwareSupport.SERVICE_PROVIDER

    def list_network_interfaces(self):
        return [hardware.NetworkInterface("net0", os.environ["MACHINE_ADDRESS"])]

    def list_hardware_info(self):
        return {"interfaces": self.list_network_interfaces(), "disks": self.list_block_devices(),
                "cpu": hardware.CPU("Model", "2000", 4, "x86_64"), "memory": hardware.Memory(1 << 30, 1024),
                "boot": hardware.BootInfo("uefi")}

    def list_block_devices(self, include_partitions=False):
        disk = os.environ["MACHINE_DISK"]
        with open(disk, "rb") as device:
            size = device.seek(0, os.SEEK_END)
        return [hardware.BlockDevice(disk, "loop", size, False)]

    def get_os_install_device(self, permit_refresh=False):
        return os.environ["MACHINE_DISK"]

    def get_deploy_steps(self, node, ports):
        text = {"description": "What is written on it", "required": True}
        return [{"step": "label", "priority": 0, "interface": "deploy",
                 "reboot_requested": False, "argsinfo": {"text": text}}]

    def erase_devices_metadata(self, node, ports):
        with open(os.environ["MACHINE_DISK"], "r+b") as device:
            device.write(bytes(1 << 20))

    def label(self, node, ports, text):
        with open(os.path.join(os.environ["HOME"], "label"), "w") as label:
            label.write(f"{ports[0]['address']} {text}")
"#;

/// How Python finds the manager.
const ENTRY_POINTS: &str = "[ironic_python_agent.hardware_managers]\none_disk = one_disk:OneDisk\n";

/// The machine: it runs the agent while it is booted from its virtual CD.
struct Machine {
    home: PathBuf,
    python: PathBuf,
    disk: PathBuf,
    rest_url: String,
}

impl Machine {
    fn boot(&self) -> Child {
        let config = self.home.join("agent.conf");
        let (rest_url, port) = (&self.rest_url, free_port());
        let settings = format!(
            "[DEFAULT]\napi_url = {rest_url}\nlisten_host = 127.0.0.1\nlisten_port = {port}\n\
             advertise_host = 127.0.0.1\nadvertise_port = {port}\n\
             disk_wait_attempts = 1\nip_lookup_attempts = 1\n\
             inspection_collectors = default\ninspection_dhcp_wait_timeout = 0\n"
        );
        fs::write(&config, settings).unwrap();
        let log = fs::File::create(self.home.join("agent.log")).unwrap();
        Command::new(&self.python)
            .args(["-c", "from ironic_python_agent.cmd.agent import run; run()", "--config-file"])
            .arg(config)
            .env("PYTHONPATH", &self.home)
            .env("HOME", &self.home)
            .env("TMPDIR", &self.home)
            .env("MACHINE_DISK", &self.disk)
            .env("MACHINE_ADDRESS", ADDRESS)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    async fn run(self, mut switched: mpsc::UnboundedReceiver<Switched>) {
        let mut agent: Option<Child> = None;
        while let Some(Switched { boots, .. }) = switched.recv().await {
            if let Some(mut before) = agent.take() {
                before.kill().unwrap();
                before.wait().unwrap();
            }
            agent = (boots == Some(Boot::Cd)).then(|| self.boot());
        }
    }
}

/// Puts the hardware manager where Python finds it.
fn install_manager(home: &Path) {
    let facts = home.join("one_disk-1.dist-info");
    fs::create_dir_all(&facts).unwrap();
    fs::write(home.join("one_disk.py"), ONE_DISK).unwrap();
    fs::write(facts.join("METADATA"), "Metadata-Version: 2.1\nName: one_disk\nVersion: 1\n")
        .unwrap();
    fs::write(facts.join("entry_points.txt"), ENTRY_POINTS).unwrap();
}

/// Takes node `m` from `enroll` to `manageable` by way of an inspection.
async fn inspect(cluster: &Cluster, disk: &Path) {
    cluster.client.manage_node(verb("m")).await.unwrap();
    cluster.until_state("m", "manageable").await.unwrap();
    cluster.client.inspect_node(verb("m")).await.unwrap();
    let inspected = cluster.until_state("m", "manageable").await.unwrap();
    let inventory = inspected.status.unwrap().inventory.unwrap();
    assert_eq!((inventory.cpu_count, inventory.memory_bytes), (4, 1 << 30));
    let disks: Vec<_> =
        inventory.disks.iter().map(|it| (Path::new(&it.name), it.size_bytes)).collect();
    assert_eq!(disks, [(disk, IMAGE_BYTES)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_inspects_and_deploys_under_our_conductor() {
    let options = Options { members: 3, conductors: 1, nats: false, ..Options::default() };
    let cluster = Cluster::start(&options).await.unwrap();
    let simulator = RedfishSimulator::start(1).unwrap();
    let home = cluster.home().join("python-agent");
    install_manager(&home);
    let file = home.join("disk.img");
    fs::File::create(&file).unwrap().set_len(IMAGE_BYTES).unwrap();
    fs::OpenOptions::new().write(true).open(&file).unwrap().write_all(b"somebody's").unwrap();
    let disk = LoopDevice::of(&file);
    let environment =
        tokio::task::spawn_blocking(|| python(env!("CARGO_TARGET_TMPDIR").as_ref(), AGENT));
    let machine = Machine {
        home: home.clone(),
        python: environment.await.unwrap(),
        disk: disk.0.clone(),
        rest_url: cluster.rest_url(1).unwrap(),
    };
    let machines = tokio::spawn(machine.run(simulator.switched()));

    let driver_info = prost_struct([
        ("redfish_address", simulator.bmcs()[0].address.as_str()),
        ("deploy_iso", "http://images.example/ironic-python-agent.iso"),
    ]);
    let spec = NodeSpec {
        driver: "redfish".into(),
        driver_info: Some(driver_info),
        ..NodeSpec::default()
    };
    let request = CreateNodeRequest {
        name: "m".into(),
        spec: Some(spec),
        port_addresses: vec![ADDRESS.into()],
        ..CreateNodeRequest::default()
    };
    cluster.client.create_node(request).await.unwrap();
    inspect(&cluster, &disk.0).await;
    cluster.client.provide_node(verb("m")).await.unwrap();
    cluster.until_state("m", "available").await.unwrap();
    let mut start = [1; 16];
    fs::File::open(&file).unwrap().read_exact(&mut start).unwrap();
    assert_eq!(start, [0; 16], "cleaned");
    let label = RequestedStep {
        step: "label".into(),
        args: Some(prost_struct([("text", "rack 1")])),
        priority: Some(70),
        ..RequestedStep::default()
    };
    let spec = DeploymentSpec { deploy_steps: vec![label], ..deployment(&cluster) };
    cluster.deploy("m", spec).await.unwrap();
    let deployed = cluster.until_state("m", "active").await;
    let log = fs::read_to_string(home.join("agent.log")).unwrap_or_default();
    let deployed = deployed.unwrap_or_else(|error| panic!("{error:#}\n{log}"));
    let write = deployed.status.unwrap().deployment.unwrap().write.unwrap();
    assert_eq!((write.device, write.image_bytes), (disk.0.display().to_string(), IMAGE_BYTES));
    assert_eq!(digest_of_file(&file).unwrap(), *RAW_DIGEST);
    assert_eq!(fs::read_to_string(home.join("label")).unwrap(), format!("{ADDRESS} rack 1"));
    machines.abort();
}
