//! An idle machine's recorded power state follows its BMC.

use std::time::Duration;

use bessemer_proto::v1::{CreateNodeRequest, GetStatusRequest, NodeSpec, NodeStatus, PowerState};
use bessemer_testkit::redfish::{Mishap, Mishaps, RedfishBmc, RedfishSimulator, SYSTEM};
use bessemer_testkit::{Cluster, Options, prost_struct, verb, wait_for};
use serde_json::{Value, json};

const CONFIG: &str =
    "[power_sync]\ninterval_seconds = 1\ntries = 2\nrecovery_seconds = 1\nforce = false\n";

/// The timeout for detecting a change; the BMC is polled every second.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn until(
    cluster: &Cluster,
    what: &str,
    is_so: impl Fn(&NodeStatus) -> bool,
) -> NodeStatus {
    wait_for(what, LIMIT, async || {
        let node = cluster.node("m1").await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap_or_default();
        if is_so(&status) { Ok(status) } else { Err(format!("{status:?}")) }
    })
    .await
    .unwrap()
}

/// A node `m1` with this BMC, `manageable`.
pub(crate) async fn managed(cluster: &Cluster, bmc: &RedfishBmc) {
    let driver_info = prost_struct([("redfish_address", bmc.address.as_str())]);
    let spec = NodeSpec {
        driver: "redfish".to_owned(),
        driver_info: Some(driver_info),
        ..NodeSpec::default()
    };
    let request = CreateNodeRequest {
        name: "m1".to_owned(),
        spec: Some(spec),
        ..CreateNodeRequest::default()
    };
    cluster.client.create_node(request).await.unwrap();
    cluster.client.manage_node(verb("m1")).await.unwrap();
    cluster.until_state("m1", "manageable").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn records_external_power_changes_and_faults_while_bmc_is_unreachable() {
    let options = Options { conductor_config: CONFIG.to_owned(), ..Options::site() };
    let mut cluster = Cluster::start(&options).await.unwrap();
    let bmc = RedfishSimulator::start(1).unwrap().bmcs()[0].clone();
    managed(&cluster, &bmc).await;
    let revision = async |cluster: &Cluster| {
        cluster.client.get_status(GetStatusRequest {}).await.unwrap().revision
    };
    let looks = || bmc.service().requests.iter().filter(|line| line.ends_with(SYSTEM)).count();

    // Polls without a change produce no events.
    let (before, looked) = (revision(&cluster).await, looks());
    wait_for("more looks", LIMIT, async || {
        let new = looks() - looked;
        if new >= 3 { Ok(()) } else { Err(new.to_string()) }
    })
    .await
    .unwrap();
    assert_eq!(revision(&cluster).await, before);

    bmc.bend(SYSTEM, "/PowerState", json!("On"));
    let (on, off) = (i32::from(PowerState::On), i32::from(PowerState::Off));
    until(&cluster, "power that is on", |status| status.power_state == on).await;
    let events = cluster.events("m1").await.unwrap();
    let record = String::from_utf8_lossy(&events.last().unwrap().record).into_owned();
    assert!(record.contains(r#""data":{"state":"on","cause":"outside"}"#), "{record}");

    bmc.service().mishaps = Some(Mishaps::new(100, &[Mishap::Unavailable], 0));
    let status = until(&cluster, "maintenance", |status| status.maintenance).await;
    assert_eq!(status.fault, "power failure");
    let reason = &status.maintenance_reason;
    assert!(
        reason.contains(&bmc.address) && reason.contains("503 Service Unavailable"),
        "{reason}"
    );
    bmc.service().mishaps = None;
    let status = until(&cluster, "end of maintenance", |status| !status.maintenance).await;
    assert_eq!((status.fault.as_str(), status.last_error.as_str()), ("", ""));
    assert_eq!(bmc.shows(SYSTEM, "/PowerState"), "On", "nobody has switched it back");

    let config = cluster.home().join("conductor-0.toml");
    let forcing =
        std::fs::read_to_string(&config).unwrap().replace("force = false", "force = true");
    std::fs::write(&config, forcing).unwrap();
    cluster.conductors[0].restart().unwrap();
    cluster.ready(1).await.unwrap();
    bmc.bend(SYSTEM, "/PowerState", json!("Off"));
    wait_for("machine that is on again", LIMIT, async || {
        let state = bmc.shows(SYSTEM, "/PowerState");
        if state == "On" { Ok(()) } else { Err(state.to_string()) }
    })
    .await
    .unwrap();
    let status = until(&cluster, "power that is on again", |status| status.power_state == on).await;
    assert_ne!(status.target_power_state, off);
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_from_before_the_identity_was_confirmed_is_not_recorded() {
    let options = Options { conductor_config: CONFIG.to_owned(), ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let bmc = RedfishSimulator::start(1).unwrap().bmcs()[0].clone();
    let serial = json!("SN0001");
    bmc.bend(SYSTEM, "/UUID", Value::Null);
    bmc.bend(SYSTEM, "/SerialNumber", serial.clone());
    managed(&cluster, &bmc).await;
    let reads = || bmc.service().requests.iter().filter(|line| line.ends_with(SYSTEM)).count();
    let await_reads = async |count: usize| {
        let goal = reads() + count;
        let check = async || if reads() >= goal { Ok(()) } else { Err(reads().to_string()) };
        wait_for("more readings", LIMIT, check).await.unwrap();
    };
    let version = cluster.node("m1").await.unwrap().version;

    // The address leads to a running machine without an identity, until the conductor asks again.
    bmc.bend(SYSTEM, "/SerialNumber", Value::Null);
    bmc.bend(SYSTEM, "/PowerState", json!("On"));
    await_reads(2).await;
    bmc.bend(SYSTEM, "/PowerState", json!("Off"));
    bmc.bend(SYSTEM, "/SerialNumber", serial);
    await_reads(6).await;
    assert_eq!(cluster.node("m1").await.unwrap().version, version);
}
