//! The core's costs for the firmware of a large fleet. Prints a row for each figure.

use std::hint::black_box;
use std::time::{Duration, Instant};

use bessemer_domain::conductor::Registration;
use bessemer_domain::firmware::queries::by_model;
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::model::ids::{ClusterId, CommandId, ConductorId, Incarnation, NodeId};
use bessemer_domain::node::NodeSpec;
use bessemer_domain::plan::template::TemplateSpec;
use bessemer_domain::rollout::{KeyLimit, RolloutOptions, RolloutSpec, RolloutWork};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::{Command, CommandBody, FeatureLevel, State, Timestamp};
use serde_json::json;
use uuid::Uuid;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const NODES: u32 = 10_000;
const RACKS: u32 = 250;

/// The counts of an iDRAC 9.
const SETTINGS: usize = 450;
const COMPONENTS: usize = 25;

/// The settings that the baseline names.
const NAMED: usize = 20;

const RUNBOOK: &str = "CUSTOM_BASELINE";

struct Cluster {
    state: State,
    commands: u128,
}

impl Cluster {
    /// Returns the size of the command's events.
    fn apply(&mut self, body: CommandBody) -> Result<usize> {
        self.commands += 1;
        let id = CommandId::new(Uuid::from_u128(self.commands));
        let (outcome, events) = self.state.apply(&Command::new(id, "", Timestamp::default(), body));
        outcome?;
        Ok(events.iter().map(|it| it.bytes.len()).sum())
    }

    fn snapshot_bytes(&self) -> Result<usize> {
        Ok(serde_json::to_vec(&self.state)?.len())
    }
}

fn node(number: u32) -> NodeId {
    NodeId::new(Uuid::from_u128(number.into()))
}

fn setting(index: usize) -> String {
    format!("ProcessorSetting{index}")
}

/// Two settings and the name of a network card are the machine's own.
fn reading(number: u32) -> Firmware {
    let mut firmware = Firmware::default();
    firmware.bios.extend((2..SETTINGS).map(|it| (setting(it), "Enabled".into())));
    firmware.bios.insert("SystemServiceTag".to_owned(), format!("T{number:06}").into());
    firmware.bios.insert("AssetTag".to_owned(), format!("A{number:06}").into());
    let names = (2..COMPONENTS).map(|it| format!("Backplane controller {it}"));
    let names = names.chain(["bios".to_owned(), format!("nic:{number:012}")]);
    firmware.components.extend(names.map(|name| FirmwareComponent {
        name,
        version: "1.0".into(),
        ..Default::default()
    }));
    firmware
}

fn runbook() -> Result<TemplateSpec> {
    let image = json!({"component": "bios", "url": "http://mirror/bios", "version": "2.0"});
    let settings = (2..2 + NAMED).map(|it| json!({"name": setting(it), "value": "Enabled"}));
    let settings: Vec<_> = settings.collect();
    let steps = json!([
        {"step": "firmware.update", "priority": 60, "args": {"settings": [image]}},
        {"step": "bios.apply_configuration", "priority": 50, "args": {"settings": settings}},
    ]);
    Ok(serde_json::from_value(json!({"kind": "runbook", "name": RUNBOOK, "steps": steps}))?)
}

fn fleet(conductor: &ConductorId, incarnation: Incarnation) -> Result<Cluster> {
    let mut cluster = Cluster { state: State::default(), commands: 0 };
    let cluster_id = ClusterId::new(Uuid::nil());
    let feature_level = FeatureLevel::CURRENT;
    cluster.apply(CommandBody::InitialiseCluster { cluster_id, feature_level })?;
    let registration = Box::new(Registration {
        incarnation,
        conductor_group: String::new(),
        hardware_types: ["fake".to_owned()].into_iter().collect(),
        address: "http://conductor".to_owned(),
        settings: Default::default(),
    });
    cluster.apply(CommandBody::RegisterConductor { conductor: conductor.clone(), registration })?;
    for number in 0..NODES {
        let mut spec = Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() });
        spec.traits.insert(RUNBOOK.parse()?);
        spec.extra.insert("rack".to_owned(), (number / (NODES / RACKS)).into());
        let node = node(number);
        cluster.apply(CommandBody::CreateNode {
            node,
            name: None,
            spec,
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        })?;
        cluster.apply(CommandBody::MakeAvailable { node })?;
    }
    let spec = Box::new(runbook()?);
    cluster.apply(CommandBody::CreateTemplate { template: Uuid::nil().into(), spec })?;
    let values = [("firmware.baselines".to_owned(), Some(RUNBOOK.to_owned()))].into();
    cluster.apply(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] })?;
    Ok(cluster)
}

fn time<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = Instant::now();
    (black_box(work()), start.elapsed())
}

fn main() -> Result<()> {
    let conductor = ConductorId::try_new("c1")?;
    let incarnation = Incarnation::new(Uuid::nil());
    let mut cluster = fleet(&conductor, incarnation)?;
    let before = cluster.snapshot_bytes()?;
    let mut event_bytes = 0;
    let mut applying = Duration::ZERO;
    for number in 0..NODES {
        let command = CommandBody::SyncFirmware {
            node: node(number),
            conductor: conductor.clone(),
            incarnation,
            recorded: None,
            firmware: Some(Box::new(reading(number))),
        };
        let (bytes, took) = time(|| cluster.apply(command));
        event_bytes += bytes?;
        applying += took;
    }
    let megabytes = |bytes: usize| bytes as f64 / 1e6;
    println!(
        "first readings: {:.0} MB of events, applied in {applying:.1?}",
        megabytes(event_bytes)
    );
    println!("growth of the snapshot: {:.1} MB", megabytes(cluster.snapshot_bytes()? - before));

    let state = cluster.state.clone();
    let (count, took) = time(|| state.nodes().filter_map(|it| state.drift(it)).count());
    println!("drift of {count} nodes: {took:.0?}");
    println!("the fleet's report: {:.0?}", time(|| by_model(&state, state.nodes(), None, false)).1);

    let mut options = RolloutOptions::default();
    options.runbooks.push(runbook()?);
    options.key_limits.push(KeyLimit::new("extra.rack".parse()?, 1));
    options.waits_for_release = true;
    let rollout = Uuid::nil().into();
    let create = CommandBody::CreateRollout {
        rollout,
        spec: Box::new(RolloutSpec::new(RolloutWork::Runbooks)),
        nodes: (0..NODES).map(node).collect(),
        image_bytes: None,
        options,
    };
    let (bytes, took) = time(|| cluster.apply(create));
    println!("start of a rollout: {:.1} MB of events, applied in {took:.0?}", megabytes(bytes?));
    let (outcome, took) =
        time(|| cluster.apply(CommandBody::ReleaseTurn { rollout, node: node(0) }));
    println!("release of a node: {took:.1?}");
    outcome.map(drop)
}
