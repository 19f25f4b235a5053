//! The requests that a scope saves, and those that it must not.

use std::sync::Arc;

use bessemer_hardware::redfish::{Machine, Redfish};
use bessemer_hardware::{Bmc, BootDevice, Scope, unclaimed};
use parking_lot::Mutex;
use serde_json::json;

use super::server::{CD, ISO, SYSTEM, Server};

type Requests = Arc<Mutex<Vec<String>>>;

fn observed(server: &Server, redfish: &Redfish) -> (Machine, Requests) {
    let requests = Requests::default();
    let seen = Arc::clone(&requests);
    let mut machine = server.machine_with(redfish, json!({}));
    machine.enter(Scope::default().observed_by(move |it| {
        seen.lock().push(it.request.to_owned());
    }));
    (machine, requests)
}

#[tokio::test]
async fn later_work_reads_only_the_state_of_the_machine() {
    let server = Server::start();
    let redfish = Redfish::new(Some(ISO.to_owned()));
    observed(&server, &redfish).0.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
    let (machine, requests) = observed(&server, &redfish);
    machine.identity().await.unwrap();
    machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap();
    let requests = requests.lock().clone();
    let is_state = |path: &str| path == SYSTEM || path.contains("/VirtualMedia/");
    assert!(requests.iter().filter_map(|it| it.strip_prefix("GET ")).all(is_state), "{requests:?}");
    assert_eq!(server.shows(CD, "/Image"), ISO);
}

#[tokio::test]
async fn identity_is_always_read_and_serves_the_change_that_follows() {
    let server = Server::start();
    let (machine, requests) = observed(&server, &Redfish::default());
    machine.identity().await.unwrap();
    server.bend(SYSTEM, "/UUID", json!("another"));
    requests.lock().clear();
    assert_eq!(machine.identity().await.unwrap().uuid, "another");
    machine.power_on(&unclaimed).await.unwrap();
    assert!(machine.is_on().await.unwrap());
    let methods: Vec<_> = requests.lock().iter().map(|it| it[..4].to_owned()).collect();
    assert_eq!(methods, ["GET ", "POST", "GET "]);
}

#[tokio::test]
async fn reading_is_repeated_after_a_pause() {
    let server = Server::start();
    let (machine, _) = observed(&server, &Redfish::default());
    assert!(!machine.is_on().await.unwrap());
    server.bend(SYSTEM, "/PowerState", json!("On"));
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    assert!(machine.is_on().await.unwrap());
}
