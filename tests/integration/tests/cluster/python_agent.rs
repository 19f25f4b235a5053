//! The real ironic-python-agent, from PyPI, inspects and deploys under our conductor. A custom
//! hardware manager confines it to two loop devices.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use bessemer_proto::v1::{
    ConfigDrive, CreateNodeRequest, DeploymentSpec, Node, NodeSpec, RequestedStep,
};
use bessemer_testkit::redfish::{Boot, RedfishSimulator, Switched};
use bessemer_testkit::{Cluster, Options, free_port, prost_struct, python, verb};
use tokio::sync::mpsc;

use crate::baremetal::baremetal;
use crate::config_drive::drive_file;
use crate::image_digest::{DEFERRED_BYTES, large_deployment};
use crate::images::{IMAGE_BYTES, assert_disk_holds_image, deployment, placed};
use crate::loop_device::LoopDevice;
use crate::redfish_site::said;
use crate::safety::has_data;

const AGENT: &str = "ironic-python-agent==13.0.0";
const ADDRESS: &str = "52:54:00:00:04:01";

/// Keeps the agent away from the test host's own disks.
const ONE_DISK: &str = r#"
"""Keeps ironic-python-agent to the disks and the interface that it is told."""
import os
from ironic_python_agent import efi_utils, hardware


def loop_devices(*_, **__):
    disks = []
    with open(os.path.expanduser("~/serials")) as file:
        serials = file.read().split()
    for name, serial in zip(os.environ["MACHINE_DISKS"].split(":"), serials):
        with open(name, "rb") as device:
            disks.append(hardware.BlockDevice(name, "loop", device.seek(0, os.SEEK_END), False, serial=serial))
    return disks


# The agent's own choice of the root device, and its own erasing, see only these.
hardware.list_all_block_devices = loop_devices


def record_boot_entry(device, **_):
    with open(os.path.expanduser("~/boot-entry"), "w") as entry:
        entry.write(device)
    return True


# The real function would change the boot entries of the test's host.
efi_utils.manage_uefi = record_boot_entry
os.environ["PATH"] = os.path.expanduser("~/bin:") + os.environ["PATH"]


class OneDisk(hardware.HardwareManager):
    HARDWARE_MANAGER_NAME = "OneDisk"
    HARDWARE_MANAGER_VERSION = "1"

    def generate_tls_certificate(self, ip_address):
        # By default, the agents of all tests would write the same files.
        from ironic_python_agent import tls_utils
        paths = [os.path.expanduser(f"~/agent.{suffix}") for suffix in ("crt", "key")]
        text = tls_utils._generate_tls_certificate(*paths, "agent", ip_address)
        return tls_utils.TlsCertificate(text, *paths)

    def evaluate_hardware_support(self):
        return hardware.HardwareSupport.SERVICE_PROVIDER

    def get_boot_info(self):
        return hardware.BootInfo("uefi")

    def list_network_interfaces(self):
        return [hardware.NetworkInterface("net0", os.environ["MACHINE_ADDRESS"])]

    def list_hardware_info(self):
        return {"interfaces": self.list_network_interfaces(), "disks": self.list_block_devices(),
                "cpu": hardware.CPU("Model", "2000", 4, "x86_64"), "memory": hardware.Memory(1 << 30, 1024),
                "boot": hardware.BootInfo("uefi")}

    def list_block_devices(self, include_partitions=False, **_):
        return loop_devices()

    def get_deploy_steps(self, node, ports):
        text = {"description": "What is written on it", "required": True}
        step = {"interface": "deploy", "reboot_requested": False}
        return [{**step, "step": "label", "priority": 0, "argsinfo": {"text": text}},
                {**step, "step": "second", "priority": 70}, {**step, "step": "first", "priority": 90}]

    def erase_devices_metadata(self, node, ports):
        for disk in loop_devices():
            with open(disk.name, "r+b") as device:
                device.write(bytes(1 << 20))

    def first(self, node, ports):
        with open(os.path.join(os.environ["HOME"], "steps"), "w") as steps:
            steps.write(node["instance_info"]["image_source"])

    def second(self, node, ports):
        with open(os.path.join(os.environ["HOME"], "steps"), "a") as steps:
            steps.write(" then second")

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
    disks: [PathBuf; 2],
    rest_url: String,
    ca_file: PathBuf,
}

impl Machine {
    fn boot(&self) -> Child {
        let config = self.home.join("agent.conf");
        let (rest_url, port) = (&self.rest_url, free_port());
        let ca_file = self.ca_file.display();
        let settings = format!(
            "[DEFAULT]\napi_url = {rest_url}\nlisten_host = 127.0.0.1\nlisten_port = {port}\n\
             advertise_host = 127.0.0.1\nadvertise_port = {port}\n\
             cafile = {ca_file}\n\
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
            .env("MACHINE_DISKS", std::env::join_paths(&self.disks).unwrap())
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
    fs::create_dir(home.join("bin")).unwrap();
    std::os::unix::fs::symlink("/bin/true", home.join("bin/efibootmgr")).unwrap();
    fs::write(facts.join("METADATA"), "Metadata-Version: 2.1\nName: one_disk\nVersion: 1\n")
        .unwrap();
    fs::write(facts.join("entry_points.txt"), ENTRY_POINTS).unwrap();
}

/// Takes node `m` from `enroll` to `manageable` by way of an inspection.
async fn inspect(cluster: &Cluster, expected: [(&Path, u64); 2]) {
    cluster.client.manage_node(verb("m")).await.unwrap();
    cluster.until_state("m", "manageable").await.unwrap();
    cluster.client.inspect_node(verb("m")).await.unwrap();
    let inspected = cluster.until_state("m", "manageable").await.unwrap();
    let inventory = inspected.status.unwrap().inventory.unwrap();
    assert_eq!((inventory.cpu_count, inventory.memory_bytes), (4, 1 << 30));
    let disks: Vec<_> =
        inventory.disks.iter().map(|it| (Path::new(&it.name), it.size_bytes)).collect();
    assert_eq!(disks, expected);
}

const SMALL_BYTES: u64 = 16 << 20;
const LARGE_BYTES: u64 = IMAGE_BYTES + (128 << 20);

/// A manageable node `m` whose machine boots the agent, with a small disk and then a large one.
struct Site {
    cluster: Cluster,
    home: PathBuf,
    files: [PathBuf; 2],
    disks: [LoopDevice; 2],
    machine: tokio::task::JoinHandle<()>,
    _simulator: RedfishSimulator,
}

impl Site {
    async fn start(members: u64, large_bytes: u64) -> Self {
        Self::with_disks(members, [SMALL_BYTES, large_bytes]).await
    }

    async fn with_disks(members: u64, [small_bytes, large_bytes]: [u64; 2]) -> Self {
        let cluster = Cluster::start(&Options { members, ..Options::site() }).await.unwrap();
        let simulator = RedfishSimulator::start(1).unwrap();
        let home = cluster.home().join("python-agent");
        install_manager(&home);
        fs::write(home.join("serials"), "SN0 SN1").unwrap();
        let files =
            [("small.img", small_bytes), ("large.img", large_bytes)].map(|(name, bytes)| {
                let mut file = fs::File::create(home.join(name)).unwrap();
                file.write_all(&vec![0xa5; 2 << 20]).unwrap();
                file.set_len(bytes).unwrap();
                home.join(name)
            });
        let disks = files.each_ref().map(|file| LoopDevice::of(file));
        let environment =
            tokio::task::spawn_blocking(|| python(env!("CARGO_TARGET_TMPDIR").as_ref(), AGENT));
        let machine = Machine {
            home: home.clone(),
            python: environment.await.unwrap(),
            disks: disks.each_ref().map(|disk| disk.0.clone()),
            rest_url: cluster.rest_url(1).unwrap(),
            ca_file: cluster.pki.as_ref().unwrap().ca_file(),
        };
        let machine = tokio::spawn(machine.run(simulator.switched()));
        let driver_info = prost_struct([
            ("redfish_address", simulator.bmcs()[0].address.as_str()),
            ("deploy_iso", "http://images.example/ironic-python-agent.iso"),
        ]);
        let request = CreateNodeRequest {
            name: "m".into(),
            spec: Some(NodeSpec {
                driver: "redfish".into(),
                driver_info: Some(driver_info),
                ..NodeSpec::default()
            }),
            port_addresses: vec![ADDRESS.into()],
            ..CreateNodeRequest::default()
        };
        cluster.client.create_node(request).await.unwrap();
        Self { cluster, home, files, disks, machine, _simulator: simulator }
    }

    /// Gives the devices these serial numbers, in order. A device without one is absent.
    fn plug(&self, serials: &str) {
        fs::write(self.home.join("serials"), serials).unwrap();
    }

    /// Runs `bessemer node`, checks whether it succeeds, and returns its output.
    async fn node(&self, arguments: &str, succeeds: bool) -> String {
        let words: Vec<_> = std::iter::once("node").chain(arguments.split_whitespace()).collect();
        let mut command =
            tokio::process::Command::from(self.cluster.command(&[1], &words).unwrap());
        let output = command.output().await.unwrap();
        assert_eq!(output.status.success(), succeeds, "{arguments}: {}", said(&output));
        said(&output)
    }

    async fn facts(&self, order: &str) -> String {
        let preview = self.node(&format!("{order} --dry-run -o json"), true).await;
        let preview = serde_json::Deserializer::from_str(&preview).into_iter().next();
        let preview: serde_json::Value = preview.unwrap().unwrap();
        preview[0]["preview"]["facts"].as_str().unwrap().to_owned()
    }

    async fn until(&self, state: &str) -> Node {
        let node = self.cluster.until_state("m", state).await;
        node.unwrap_or_else(|error| {
            panic!(
                "{error:#}\n{}",
                fs::read_to_string(self.home.join("agent.log")).unwrap_or_default()
            )
        })
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.machine.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_inspects_and_deploys_to_the_hinted_disk_with_a_config_drive() {
    let site = Site::start(3, LARGE_BYTES).await;
    let (cluster, [small, large]) = (&site.cluster, &site.files);
    inspect(cluster, [(&site.disks[0].0, SMALL_BYTES), (&site.disks[1].0, LARGE_BYTES)]).await;
    cluster.client.provide_node(verb("m")).await.unwrap();
    site.until("available").await;
    let cleaned = fs::read(small).unwrap();
    assert_eq!((cleaned[0], cleaned[1 << 20]), (0, 0xa5), "only the metadata is erased");

    let label = RequestedStep {
        step: "label".into(),
        args: Some(prost_struct([("text", "rack 1")])),
        priority: Some(70),
        ..RequestedStep::default()
    };
    let spec = DeploymentSpec {
        deploy_steps: vec![label],
        root_device: [("serial".to_owned(), "SN1".to_owned())].into(),
        config_drive: Some(ConfigDrive {
            user_data: b"#cloud-config\n".to_vec(),
            ..ConfigDrive::default()
        }),
        ..deployment(cluster)
    };
    cluster.deploy("m", spec).await.unwrap();
    let write = site.until("active").await.status.unwrap().deployment.unwrap().write.unwrap();
    assert_eq!(fs::read_to_string(site.home.join("boot-entry")).unwrap(), write.device);
    assert_eq!(
        (write.device, write.image_bytes),
        (site.disks[1].0.display().to_string(), IMAGE_BYTES)
    );
    assert_disk_holds_image(large);
    assert_eq!(drive_file(large, "openstack/latest/user_data"), b"#cloud-config\n");
    assert!(fs::read(small).unwrap() == cleaned, "the other disk is unchanged");
    assert_eq!(fs::read_to_string(site.home.join("label")).unwrap(), format!("{ADDRESS} rack 1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_erases_devices_and_runs_its_own_deploy_steps() {
    let site = Site::start(1, LARGE_BYTES).await;
    let cluster = &site.cluster;
    assert!(
        cluster
            .bessemer(&[1], &["node", "set", "m", "--erase-devices", "true"])
            .unwrap()
            .status
            .success()
    );
    cluster.make_available("m").await.unwrap();
    for file in &site.files {
        assert_eq!(
            fs::read(file).unwrap()[1 << 20..2 << 20],
            [0; 1 << 20][..],
            "{}",
            file.display()
        );
    }

    let set =
        "node set m --deploy-interface custom-agent --instance-info image_source=file:///os.img";
    baremetal(cluster, &[set, "node deploy m"]).await;
    let plan = site.until("active").await.status.unwrap().plan.unwrap();
    let steps: Vec<_> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(
        steps,
        ["deploy", "first", "second", "prepare_instance_boot", "tear_down_agent", "boot_instance"]
    );
    assert_eq!(fs::read_to_string(site.home.join("steps")).unwrap(), "file:///os.img then second");
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_gets_the_digest_that_a_preparation_has_deferred() {
    // Without hints, the agent repeats its lookup, and takes a disk of at least 4 GiB.
    let site = Site::start(1, 5 * DEFERRED_BYTES).await;
    site.cluster.make_available("m").await.unwrap();
    let (deployment, _) = large_deployment(&site.cluster);
    site.cluster.deploy("m", deployment).await.unwrap();
    // The agent fails without a digest, and with a wrong one.
    site.until("active").await;
    assert_disk_holds_image(&site.files[1]);
}

/// Writes through the device, whose cache would otherwise hide a change of its file.
fn store_data(device: &LoopDevice) {
    let mut device = fs::File::options().write(true).open(&device.0).unwrap();
    device.write_all(crate::safety::DATA).unwrap();
    device.sync_all().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_rebuilds_the_same_disk_after_a_reordering() {
    let site = Site::with_disks(1, [LARGE_BYTES; 2]).await;
    inspect(&site.cluster, site.disks.each_ref().map(|it| (&*it.0, LARGE_BYTES))).await;
    site.plug("SN1 SN0");
    let image = format!("--image file://{}", placed(&site.cluster).display());
    site.node(&format!("deploy m --provide {image} --root-device serial=SN0 --wait"), true).await;
    store_data(&site.disks[0]);
    store_data(&site.disks[1]);

    site.node("rebuild m --wait", true).await;
    assert!(has_data(&site.files[0]) && !has_data(&site.files[1]));
    assert_disk_holds_image(&site.files[1]);

    site.plug("SN1");
    let failure = site.node("rebuild m --wait", false).await;
    assert!(failure.contains("--reset root-disk"), "{failure}");
    assert!(has_data(&site.files[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn ironic_python_agent_writes_only_the_previewed_disk_and_cannot_be_held_to_a_cleaning() {
    // The agent's own rule would choose the second disk.
    let site = Site::with_disks(1, [6 << 30, 5 << 30]).await;
    site.plug("SN0");
    site.node("manage m --wait", true).await;
    site.node("inspect m --wait", true).await;
    let facts = site.facts("provide m").await;
    let refusal = site.node(&format!("provide m --expect {facts}"), false).await;
    assert!(refusal.contains("cannot be verified with ironic-python-agent"), "{refusal}");
    site.node("provide m --wait", true).await;

    let order = format!("deploy m --image file://{}", placed(&site.cluster).display());
    let facts = site.facts(&order).await;
    site.plug("SN0 NEW");
    store_data(&site.disks[1]);
    site.node(&format!("{order} --expect {facts} --wait"), true).await;
    assert_disk_holds_image(&site.files[0]);
    assert!(has_data(&site.files[1]));
}
