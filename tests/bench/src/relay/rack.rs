//! A cluster, and machines in namespaces that its Redfish BMCs power.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use bessemer_proto::v1::{
    CreateNodeRequest, DeploymentSpec, ListImagesRequest, Node, NodeSpec, Step,
};
use bessemer_testkit::redfish::{Boot, RedfishSimulator, Switched};
use bessemer_testkit::{
    Cluster, Cut, Host, Network, Options, PartitionedImage, binary, deployment_of, digest_of_file,
    prost_struct, verb, wait_for,
};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::machines::mac_address;

/// The first BMC, at the benchmark's own address on the bridge.
const BMC_ADDRESS: &str = "10.231.0.1:8001";

const TIMEOUT: Duration = Duration::from_secs(3600);

/// Rare, because the machines need the processors.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// One deployment to several machines.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Case {
    pub(super) machines: usize,
    pub(super) is_relayed: bool,
    /// The time between the first agent's start and the last one's.
    pub(super) boot_spread: Duration,
    pub(super) fault: Option<Fault>,
}

/// A fault of one machine. It ends when all others have finished, and the machine is not timed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// Its link has a tenth of the rate.
    Slow(usize),
    /// Its link drops every packet after this time.
    Cut(usize, Duration),
}

pub(super) struct Measured {
    pub(super) machines: usize,
    /// From the start of the first write to the end of the last.
    pub(super) seconds: f64,
    /// The bytes on the cache's link, divided by the size of the pack.
    pub(super) copies: f64,
    pub(super) peak_rss_bytes: u64,
}

#[derive(Default)]
struct Power {
    wants_agent: bool,
    agent: Option<Child>,
}

pub(super) struct Rack {
    pub(super) cluster: Cluster,
    pub(super) hosts: Vec<Host>,
    pub(super) pack: PathBuf,
    pub(super) memory: TempDir,
    link_bits: u64,
    deployment: DeploymentSpec,
    raw_bytes: u64,
    raw_sha256: String,
    power: Arc<Mutex<Vec<Power>>>,
    _simulator: RedfishSimulator,
}

fn name(number: usize) -> String {
    format!("m{number}")
}

impl Power {
    fn switch(&mut self, wants_agent: bool) {
        if let Some(mut agent) = self.agent.take() {
            agent.kill().ok();
            agent.wait().ok();
        }
        self.wants_agent = wants_agent;
    }
}

async fn follow_bmcs(power: Arc<Mutex<Vec<Power>>>, mut orders: mpsc::UnboundedReceiver<Switched>) {
    while let Some(Switched { machine, boots }) = orders.recv().await {
        power.lock()[machine].switch(boots == Some(Boot::Cd));
    }
}

impl Rack {
    pub(super) async fn start(count: usize, data_mib: u64, link_bits: u64) -> anyhow::Result<Self> {
        let options = Options {
            members: 1,
            nats: false,
            proxied: false,
            network: Network::Hosts,
            ..Options::default()
        };
        let cluster = Cluster::start(&options).await?;
        let image = PartitionedImage::build(cluster.home(), data_mib * 2, data_mib)?;
        let deployment = deployment_of(&image.qcow2, &digest_of_file(&image.qcow2)?);
        crate::agent::prefetch(&cluster, deployment.image.clone().unwrap_or_default()).await?;
        let prepared = cluster.client.list_images(ListImagesRequest {}).await?.images;
        let id = &prepared.first().context("no image is prepared")?.manifest_digest;
        let simulator = RedfishSimulator::start(count)?;
        simulator.serve_at(BMC_ADDRESS.parse()?).await?;
        let power = Arc::new(Mutex::new((0..count).map(|_| Power::default()).collect()));
        tokio::spawn(follow_bmcs(Arc::clone(&power), simulator.switched()));
        let rack = Self {
            hosts: (0..count).map(|_| Host::add()).collect::<anyhow::Result<_>>()?,
            pack: cluster.home().join(format!("image-cache-0/images/{id}.pack")),
            memory: tempfile::tempdir_in("/dev/shm")?,
            link_bits,
            deployment,
            raw_bytes: image.raw_bytes,
            raw_sha256: image.converted_digest()?,
            power,
            _simulator: simulator,
            cluster,
        };
        rack.hosts.iter().chain([rack.cache()]).try_for_each(|host| host.shape(link_bits))?;
        rack.set("automated_clean=false")?;
        for number in 0..count {
            rack.enroll(number).await?;
        }
        Ok(rack)
    }

    pub(super) fn cache(&self) -> &Host {
        self.cluster.caches[0].process.host()
    }

    fn set(&self, setting: &str) -> anyhow::Result<()> {
        let output = self.cluster.bessemer(&[1], &["cluster", "settings", setting])?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    async fn enroll(&self, number: usize) -> anyhow::Result<()> {
        let mut bmc: SocketAddr = BMC_ADDRESS.parse()?;
        bmc.set_port(bmc.port() + u16::try_from(number)?);
        let driver_info = prost_struct([
            ("redfish_address", format!("http://{bmc}").as_str()),
            ("deploy_iso", "http://images.example/deploy.iso"),
        ]);
        let spec = NodeSpec {
            driver: "redfish".to_owned(),
            driver_info: Some(driver_info),
            ..NodeSpec::default()
        };
        let request = CreateNodeRequest {
            name: name(number),
            spec: Some(spec),
            port_addresses: vec![mac_address(number)],
            ..CreateNodeRequest::default()
        };
        self.cluster.client.create_node(request).await?;
        self.cluster.make_available(&name(number)).await
    }

    fn directory(&self, number: usize) -> PathBuf {
        self.memory.path().join(name(number))
    }

    /// Deploys, compares every disk with the image, and makes the machines available again.
    pub(super) async fn deploy(&self, case: Case) -> anyhow::Result<Measured> {
        eprintln!("{case:?}");
        self.set(&format!("image_relay={}", case.is_relayed))?;
        for number in 0..case.machines {
            fs::create_dir_all(self.directory(number))?;
            File::create(self.directory(number).join("disk"))?.set_len(self.raw_bytes)?;
            self.cluster.deploy(&name(number), self.deployment.clone()).await?;
        }
        wait_for("all machines on", TIMEOUT, async || {
            let power = self.power.lock();
            let on = power.iter().filter(|it| it.wants_agent).count();
            if on == case.machines { Ok(()) } else { Err(format!("{on} are")) }
        })
        .await?;
        let measured = self.measure(case).await?;
        eprintln!("{:.1} s, {:.2} copies", measured.seconds, measured.copies);
        for number in 0..case.machines {
            self.until_active(number).await?;
            let found = digest_of_file(&self.directory(number).join("disk"))?;
            ensure!(found == self.raw_sha256, "the disk of {} is not the image", name(number));
            fs::remove_dir_all(self.directory(number))?;
            self.cluster.client.undeploy_node(verb(&name(number))).await?;
        }
        for number in 0..case.machines {
            self.cluster.until_state(&name(number), "available").await?;
        }
        Ok(measured)
    }

    async fn measure(&self, case: Case) -> anyhow::Result<Measured> {
        let sent_before = self.cache().sent_bytes()?;
        let faulty = case.fault.map(|(Fault::Slow(number) | Fault::Cut(number, _))| number);
        if let Some(Fault::Slow(number)) = case.fault {
            self.hosts[number].shape(self.link_bits / 10)?;
        }
        for number in 0..case.machines {
            self.boot(number)?;
            sleep(case.boot_spread / u32::try_from(case.machines)?).await;
        }
        if let Some(Fault::Cut(number, after)) = case.fault {
            sleep(after).await;
            self.hosts[number].cut(Cut::Whole)?;
        }
        let mut nodes = Vec::new();
        for number in (0..case.machines).filter(|number| Some(*number) != faulty) {
            nodes.push(self.until_active(number).await?);
        }
        let sent_bytes = self.cache().sent_bytes()? - sent_before;
        match case.fault {
            Some(Fault::Slow(number)) => self.hosts[number].shape(self.link_bits)?,
            Some(Fault::Cut(number, _)) => self.hosts[number].mend(Cut::Whole)?,
            None => {}
        }
        summarize(&nodes, case.machines, sent_bytes as f64 / fs::metadata(&self.pack)?.len() as f64)
    }

    /// Starts a machine's agent, if its BMC has booted the ramdisk and none runs.
    fn boot(&self, number: usize) -> anyhow::Result<()> {
        let power = &mut self.power.lock()[number];
        if !power.wants_agent || power.agent.is_some() {
            return Ok(());
        }
        let state = self.directory(number).join(uuid::Uuid::new_v4().to_string());
        fs::create_dir(&state)?;
        let mut command = self.hosts[number].command(&binary("bessemer-agent"));
        command.args(["--api-url", &self.cluster.api_urls()[0], "--mac", &mac_address(number)]);
        command.arg("--disk").arg(self.directory(number).join("disk"));
        command.arg("--state-dir").arg(state).stdin(Stdio::null());
        let log = File::create(self.cluster.home().join(format!("{}.log", name(number))))?;
        power.agent = Some(command.stderr(log).spawn()?);
        Ok(())
    }

    async fn until_active(&self, number: usize) -> anyhow::Result<Node> {
        loop {
            let node = self.cluster.node(&name(number)).await?;
            let status = node.status.as_ref().context("the node has no status")?;
            if status.provision_state == "active" {
                return Ok(node);
            }
            // The steps' own timeouts end this loop.
            ensure!(status.last_error.is_empty(), "{}: {}", name(number), status.last_error);
            self.boot(number)?;
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for Rack {
    fn drop(&mut self) {
        let mut power = self.power.lock();
        power.iter_mut().for_each(|machine| machine.switch(false));
    }
}

fn summarize(nodes: &[Node], machines: usize, copies: f64) -> anyhow::Result<Measured> {
    let mut times = Vec::new();
    let mut peak_rss_bytes = 0;
    for status in nodes.iter().flat_map(|node| &node.status) {
        let mut steps = status.plan.iter().flat_map(|plan| &plan.steps);
        let Step { started_at, finished_at, notes, .. } =
            steps.find(|step| step.name == "write_image").context("no write_image step")?;
        for time in [started_at, finished_at] {
            times.push(SystemTime::try_from(time.context("the step has not ended")?)?);
        }
        notes.iter().filter(|note| note.contains(';')).for_each(|note| eprintln!("{note}"));
        let write = status.deployment.as_ref().and_then(|it| it.write.as_ref());
        peak_rss_bytes = peak_rss_bytes.max(write.map_or(0, |it| it.agent_peak_rss_bytes));
    }
    let (first, last) = times.iter().min().zip(times.iter().max()).context("no machines")?;
    let seconds = last.duration_since(*first)?.as_secs_f64();
    Ok(Measured { machines, seconds, copies, peak_rss_bytes })
}
