//! Resources with missing or unusual parts.

use serde_json::{Value, json};

use super::super::server::SYSTEM;
use super::mock::{Call, Mock, ROOT, link, refuse, reply};
use super::{Row, shows, succeeds};

const STORAGE: &str = "/redfish/v1/Systems/1/Storage/1";

/// A RAID controller with two drives and an empty bay, beside a subsystem without volumes.
fn add_storage(bmc: &Mock) {
    let sizes = [json!(1_u64 << 40), json!(1_u64 << 40), Value::Null];
    let mut drives = Vec::new();
    for (bay, size) in sizes.into_iter().enumerate() {
        let path = format!("{STORAGE}/Drives/{bay}");
        bmc.put(&path, json!({"CapacityBytes": size, "SerialNumber": format!("S{bay}")}));
        drives.push(link(&path));
    }
    bmc.collect(SYSTEM, "Storage", &[("1", json!({"Drives": drives})), ("2", json!({}))]);
    bmc.collect(STORAGE, "Controllers", &[("0", json!({"SupportedRAIDTypes": ["RAID1"]}))]);
    bmc.collect(STORAGE, "Volumes", &[]);
}

pub(super) const ROWS: &[Row] = &[
    Row {
        source: "Ironic 2146585",
        behaviour: "the serial number that a Dell's firmware reports is in `SKU`",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/Manufacturer", json!("Dell Inc."));
            bmc.bend(SYSTEM, "/SerialNumber", json!("CN747510"));
            bmc.bend(SYSTEM, "/SKU", json!("B5R4VD3"));
        },
        calls: &[Call::SystemInfo],
        is_right: |_, outcome| shows(outcome, "B5R4VD3"),
    },
    Row {
        source: "sushy 2131954",
        behaviour: "a GPU baseboard is a system without `Boot` and `Actions`",
        arrange: |bmc| {
            let systems = [("HGX", json!({"PowerState": "On"})), ("1", bmc.shows(SYSTEM, ""))];
            bmc.collect(ROOT, "Systems", &systems);
        },
        calls: &[Call::PowerOn],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SYSTEM, "/PowerState") == "On",
    },
    Row {
        source: "sushy 5.10.0",
        behaviour: "a collection lists a member that does not exist",
        arrange: |bmc| {
            bmc.collect(SYSTEM, "LogServices", &[("FDR", Value::Null), ("SEL", json!({}))]);
            let entry = json!({"Message": "a fan has failed"});
            bmc.collect(&format!("{SYSTEM}/LogServices/SEL"), "Entries", &[("1", entry)]);
        },
        calls: &[Call::Health],
        is_right: |_, outcome| shows(outcome, "a fan has failed"),
    },
    Row {
        source: "sushy 033287f, Ironic 2143955",
        behaviour: "MAC addresses are empty, malformed or in upper case",
        arrange: |bmc| {
            let addresses = [("1", ""), ("2", "N/A"), ("3", "52:54:00:AB:CD:EF")];
            let interfaces = addresses.map(|(id, it)| (id, json!({"MACAddress": it})));
            bmc.collect(SYSTEM, "EthernetInterfaces", &interfaces);
        },
        calls: &[Call::Inventory],
        is_right: |_, outcome| {
            shows(outcome, "52:54:00:ab:cd:ef")
                && outcome.as_ref().is_ok_and(|it| it.matches("mac_address").count() == 1)
        },
    },
    Row {
        source: "sushy 2150858, Ironic 2070485, 2151881",
        behaviour: "storage has an empty bay, linked controllers, and a part without volumes",
        arrange: add_storage,
        calls: &[Call::Inventory],
        is_right: |_, outcome| {
            shows(outcome, "S0") && shows(outcome, "S1") && !shows(outcome, "S2")
        },
    },
    Row {
        source: "Ironic 2132936",
        behaviour: "the largest volume is refused if the request has a size",
        arrange: |bmc| {
            add_storage(bmc);
            bmc.on("POST", "/Volumes", |sent, _| match sent.body.get("CapacityBytes") {
                Some(_) => refuse(400, "UnsupportedOperation"),
                None => reply(201, &json!({})),
            });
        },
        calls: &[Call::CreateMirror],
        is_right: |bmc, it| succeeds(bmc, it) && bmc.bodies("POST", "/Volumes").len() == 1,
    },
];
