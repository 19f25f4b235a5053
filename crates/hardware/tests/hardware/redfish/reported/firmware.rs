//! Firmware updates, their tasks, and BIOS settings.

use bessemer_testkit::redfish::BIOS;
use serde_json::{Value, json};

use super::super::server::SYSTEM;
use super::mock::{Call, MANAGER, Mock, ROOT, TASK, link, refuse, reply, started};
use super::{Row, shows, succeeds};

const CHASSIS: &str = "/redfish/v1/Chassis/1";

/// An update starts a task, whose polls get these responses, and then 404.
fn update_with(bmc: &Mock, polls: Vec<(u16, Value)>) {
    bmc.has_firmware();
    bmc.on("POST", "SimpleUpdate", |_, _| started(TASK));
    let mut polls = polls.into_iter();
    bmc.on("GET", TASK, move |_, _| polls.next().and_then(|(status, body)| reply(status, &body)));
}

fn add_chassis(bmc: &Mock) {
    bmc.has_firmware();
    bmc.put(CHASSIS, json!({}));
    bmc.bend(SYSTEM, "/Links/Chassis", json!([link(CHASSIS)]));
}

pub(super) const ROWS: &[Row] = &[
    Row {
        source: "Ironic 3a4034759",
        behaviour: "a BMC with several systems needs the system as the target of an update",
        arrange: |bmc| {
            let system = bmc.shows(SYSTEM, "");
            bmc.collect(ROOT, "Systems", &[("1", system.clone()), ("2", system)]);
            bmc.configure("redfish_system_id", SYSTEM);
            bmc.has_firmware();
        },
        calls: &[Call::Update("bios")],
        is_right: |bmc, outcome| {
            outcome.is_ok() && bmc.bodies("POST", "SimpleUpdate")[0]["Targets"] == json!([SYSTEM])
        },
    },
    Row {
        source: "sushy-tools 2.2.0",
        behaviour: "a BMC with one system refuses an update without a target",
        arrange: |bmc| {
            bmc.has_firmware();
            let mut refusal = reply(400, &json!({"error": {"message": "Missing Targets."}}));
            bmc.on("POST", "SimpleUpdate", move |_, _| refusal.take());
        },
        calls: &[Call::Update("bios")],
        is_right: |bmc, outcome| {
            outcome.is_ok() && bmc.bodies("POST", "SimpleUpdate")[1]["Targets"] == json!([SYSTEM])
        },
    },
    Row {
        source: "sushy 5.14.0",
        behaviour: "a Dell job waits for a restart in the state `UserIntervention`",
        arrange: |bmc| {
            let dell = json!({"Dell": {"JobState": "UserIntervention"}});
            update_with(bmc, vec![(202, json!({"TaskState": "Running", "Oem": dell})); 3]);
        },
        calls: &[Call::Update("bios")],
        is_right: |_, outcome| shows(outcome, "staged: Some"),
    },
    Row {
        source: "sushy 5.14.0",
        behaviour: "a Dell job ends in the state `RebootFailed`",
        arrange: |bmc| {
            bmc.be_idrac("7.10.30.00");
            let service = format!("{MANAGER}/DellJobService");
            let action = json!({"target": format!("{service}/DeleteJobQueue")});
            bmc.put(&service, json!({"Actions": {"#DellJobService.DeleteJobQueue": action}}));
            bmc.collect(MANAGER, "Jobs", &[("JID_1", json!({"JobState": "RebootFailed"}))]);
            let jobs = bmc.shows(MANAGER, "/Jobs");
            let dell = json!({"DellJobService": link(&service), "Jobs": jobs});
            bmc.bend(MANAGER, "/Links", json!({"Oem": {"Dell": dell}}));
            bmc.on("POST", "DeleteJobQueue", |_, _| reply(200, &json!({})));
            let mut polls = 0..3;
            bmc.on("GET", "JID_1", move |_, _| {
                polls.next().map_or_else(|| refuse(400, ""), |_| None)
            });
        },
        calls: &[Call::ClearJobs],
        is_right: succeeds,
    },
    Row {
        source: "Ironic 2159959",
        behaviour: "the task of an update vanishes, which is no proof of success",
        arrange: |bmc| update_with(bmc, vec![(202, json!({"TaskState": "Running"}))]),
        calls: &[Call::Update("bios")],
        is_right: |_, outcome| shows(outcome, "is_confirmed: false"),
    },
    Row {
        source: "Ironic 2136089, 2141565",
        behaviour: "a monitor has status 200 while its task runs, and 202 when it has ended",
        arrange: |bmc| {
            let polls = [(200, "New"), (200, "Running"), (202, "Completed")];
            update_with(bmc, polls.map(|it| (it.0, json!({"TaskState": it.1}))).to_vec());
        },
        calls: &[Call::Update("bios")],
        is_right: |bmc, outcome| {
            shows(outcome, "is_confirmed: true") && bmc.bodies("GET", TASK).len() == 3
        },
    },
    Row {
        source: "Ironic 2136088, 2145063, 2146248",
        behaviour: "an update is staged at once, and its task says that it needs a restart",
        arrange: |bmc| {
            let messages = json!([{"MessageId": "Update.1.0.AwaitToActivate"}]);
            update_with(bmc, vec![(202, json!({"TaskState": "Starting", "Messages": messages}))]);
        },
        calls: &[Call::Update("nic:1")],
        is_right: |_, outcome| shows(outcome, "staged: Some"),
    },
    Row {
        source: "Ironic 2130990, bba3041cc",
        behaviour: "an iLO refuses to list network adapters until a system runs",
        arrange: |bmc| {
            add_chassis(bmc);
            bmc.collect(CHASSIS, "NetworkAdapters", &[]);
            bmc.on("GET", "/NetworkAdapters", |_, _| refuse(400, "ResourceNotReady"));
        },
        calls: &[Call::Firmware],
        is_right: |_, outcome| shows(outcome, "System BIOS"),
    },
    Row {
        source: "Ironic 2137364",
        behaviour: "the id of a network adapter changes with each boot",
        arrange: |bmc| {
            add_chassis(bmc);
            let controllers = json!([{"FirmwarePackageVersion": "4.5"}]);
            let adapter =
                json!({"Model": "BCM57414", "SerialNumber": "MY42", "Controllers": controllers});
            bmc.collect(CHASSIS, "NetworkAdapters", &[("DE080000", adapter)]);
        },
        calls: &[Call::Firmware],
        is_right: |_, outcome| {
            shows(outcome, r#"former_name: Some("nic:MY42")"#)
                && shows(outcome, r#" name: "nic:BCM57414""#)
        },
    },
    Row {
        source: "Ironic story 2011154",
        behaviour: "a Supermicro withholds Secure Boot without a licence",
        arrange: |bmc| {
            bmc.has_firmware();
            bmc.on("GET", "/SecureBoot", |_, _| refuse(403, "SMC.1.0.OemLicenseNotPassed"));
        },
        calls: &[Call::Firmware, Call::SystemInfo],
        is_right: |_, outcome| shows(outcome, "secure_boot: None"),
    },
    Row {
        source: "Ironic 2157002",
        behaviour: "the pending BIOS settings always list every setting",
        arrange: |bmc| {
            bmc.has_firmware();
            bmc.bend(&format!("{BIOS}/Settings"), "/Attributes", bmc.shows(BIOS, "/Attributes"));
        },
        calls: &[Call::SetBios, Call::PowerOn, Call::Firmware],
        is_right: |_, outcome| shows(outcome, r#""NumCores": Number(4)"#),
    },
    Row {
        source: "Ironic 2095486",
        behaviour: "a bound in the BIOS registry needs all 32 bits",
        arrange: |bmc| {
            bmc.has_firmware();
            let bound = "/RegistryEntries/Attributes/0/UpperBound";
            bmc.bend(&format!("{BIOS}/Registry"), bound, json!(u32::MAX));
        },
        calls: &[Call::Registry],
        is_right: |_, outcome| shows(outcome, "4294967295"),
    },
];
