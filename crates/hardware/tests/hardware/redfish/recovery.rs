//! BMCs that restart, redirect, or send damaged text.

use bessemer_hardware::redfish::Redfish;
use bessemer_hardware::{Bmc, BootDevice, unclaimed};
use serde_json::json;

use super::server::{CD, ISO, SYSTEM, Server, refusal, retry};

const READ_SYSTEM: &str = "GET /redfish/v1/Systems/1";

#[tokio::test]
async fn missing_resource_is_retried_if_it_was_served_before() {
    let server = Server::start();
    let machine = server.machine();
    machine.is_on().await.unwrap();
    server.fail(READ_SYSTEM, 404, "<html>Not Found</html>");
    let (done, retried) = retry(async || machine.is_on().await).await;
    assert_eq!((done, retried.len()), (Ok(false), 1));
    assert!(retried[0].contains("may be restarting"), "{retried:?}");
}

#[tokio::test]
async fn new_path_is_retried_if_the_system_is_missing_too() {
    let server = Server::start();
    let machine = server.machine();
    let restart = || -> futures::future::BoxFuture<'_, ()> {
        server.fail("POST", 404, "<html>Not Found</html>");
        server.fail(READ_SYSTEM, 404, "<html>Not Found</html>");
        unclaimed()
    };
    assert!(machine.power_on(&restart).await.unwrap_err().is_retryable());
    server.fail("POST", 404, "<html>Not Found</html>");
    assert!(!machine.power_on(&unclaimed).await.unwrap_err().is_retryable());
}

#[tokio::test]
async fn rejected_login_that_has_worked_is_not_repeated_at_once() {
    let server = Server::start();
    let login = json!({"redfish_username": "root", "redfish_password": "password", "redfish_auth_type": "basic"});
    let machine = server.machine_with(&Redfish::default(), login);
    machine.is_on().await.unwrap();
    server.fail(READ_SYSTEM, 401, "");
    // The BMC would accept the second request.
    for _ in 0..2 {
        let error = machine.is_on().await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
        assert!(error.to_string().contains("redfish_password); the next login is in"), "{error}");
    }
}

#[tokio::test]
async fn stale_medium_is_ejected_after_a_refused_insertion() {
    let server = Server::start();
    server.bend(CD, "/Image", json!("http://elsewhere/old.iso"));
    server.fail("POST", 500, &refusal("an image server is connected already"));
    server.machine().set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap();
    assert_eq!(server.shows(CD, "/Image"), ISO);
    assert!(server.orders().iter().any(|it| it.contains("EjectMedia")), "{:?}", server.orders());
}

#[tokio::test]
async fn refused_image_is_named_by_its_server() {
    let server = Server::start();
    server.fail("POST", 400, &refusal("the image cannot be found"));
    let error =
        server.machine().set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap_err();
    assert!(error.to_string().contains("from http://images.example; "), "{error}");
}

#[tokio::test]
async fn forced_power_off_is_sent_to_a_machine_that_seems_off() {
    let server = Server::start();
    server.fail("POST", 409, &refusal("the system is off already"));
    server.machine().force_off(&unclaimed).await.unwrap();
    server.machine().force_off(&unclaimed).await.unwrap();
    assert!(server.orders().iter().any(|it| it.contains("ForceOff")), "{:?}", server.orders());
    assert_eq!(server.shows(SYSTEM, "/PowerState"), "Off");
}
