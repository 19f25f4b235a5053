//! The actions of Dell's iDRAC.

use bessemer_hardware::{Bmc, Upkeep, unclaimed};
use serde_json::{Value, json};

use super::server::{ISO, SYSTEM, Server, refusal};

const MANAGER: &str = "/redfish/v1/Managers/1";
const IMPORT: &str = "POST /redfish/v1/Managers/1/Import";

fn idrac() -> Server {
    let server = Server::start();
    server.bend(SYSTEM, "/Manufacturer", json!("Dell Inc."));
    let import = json!({"target": format!("{MANAGER}/Import")});
    let actions = json!({"Oem": {"#OemManager.ImportSystemConfiguration": import}});
    server.bend(MANAGER, "/Actions", actions);
    server
}

#[tokio::test]
async fn import_leaves_the_power_as_it_is() {
    for (power, expected) in [("Off", json!("Off")), ("On", Value::Null)] {
        let server = idrac();
        server.bend(SYSTEM, "/PowerState", json!(power));
        server.fail(IMPORT, 200, "{}");
        server.fail(IMPORT, 200, "{}");
        server.machine().set_boot_iso(ISO, None, false, &unclaimed).await.unwrap();
        server.machine().eject_media(None, &unclaimed).await.unwrap();
        let orders = server.orders();
        let imports = orders.iter().filter_map(|it| it.strip_prefix(IMPORT));
        let states = imports.map(|it| serde_json::from_str::<Value>(it).unwrap());
        let states: Vec<_> = states.map(|it| it["HostPowerState"].clone()).collect();
        assert_eq!(states, [expected.clone(), expected]);
    }
}

#[tokio::test]
async fn ejection_starts_no_machine_for_pending_jobs() {
    let server = idrac();
    server.machine().set_virtual_media(Some(ISO), &unclaimed).await.unwrap();
    server.fail(IMPORT, 400, &refusal("LC068: a job is pending"));
    server.machine().eject_media(None, &unclaimed).await.unwrap();
    assert_eq!(server.media(), [""; 0]);
    assert!(server.orders().iter().all(|it| !it.contains("Reset")), "{:?}", server.orders());
}

#[tokio::test]
async fn job_queue_is_read_at_either_link() {
    let service = format!("{MANAGER}/JobService");
    let jobs = format!("{MANAGER}/Jobs");
    let dell =
        json!({"Dell": {"DellJobService": {"@odata.id": service}, "Jobs": {"@odata.id": jobs}}});
    for (place, links) in [("/Oem", dell.clone()), ("/Links", json!({"Oem": dell}))] {
        let server = idrac();
        server.bend(MANAGER, place, links);
        let action = json!({"#DellJobService.DeleteJobQueue": {"target": service}});
        server.bend(&service, "/Actions", action);
        server.bend(&jobs, "/Members", json!([]));
        server.fail("POST", 200, "{}");
        server.machine().maintain(Upkeep::ClearJobs, &unclaimed).await.unwrap();
        assert_eq!(server.service().requests.back(), Some(&format!("GET {jobs}")), "{place}");
    }
}
