//! BMC faults. Each leads to a successful retry, or to an error that names the BMC, the request and
//! the response.

use std::time::Duration;

use bessemer_hardware::redfish::Redfish;
use bessemer_hardware::{Bmc, BootDevice, unclaimed};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time;

use super::server::{CD, ISO, SYSTEM, Server, refusal, retry};

const RESET: &str = "POST /redfish/v1/Systems/1/Actions/ComputerSystem.Reset";

fn login() -> Value {
    json!({"redfish_username": "admin", "redfish_password": "secret"})
}

#[tokio::test]
async fn retries_busy_bmc() {
    let server = Server::start();
    server.fail("GET /redfish/v1/Systems/1", 500, "");
    server.fail(RESET, 503, &refusal("the BMC is starting"));
    server.fail(RESET, 429, "");
    server.fail(RESET, 409, &refusal("another operation is running"));
    let machine = server.machine();
    let (done, passing) = retry(async || machine.power_on(&unclaimed).await).await;
    done.unwrap();
    let bmc = &server.address;
    assert_eq!(
        passing,
        [
            format!("BMC {bmc}: GET {SYSTEM}: 500 Internal Server Error"),
            format!("BMC {bmc}: {RESET}: 503 Service Unavailable: the BMC is starting"),
            format!("BMC {bmc}: {RESET}: 429 Too Many Requests"),
            format!("BMC {bmc}: {RESET}: 409 Conflict: another operation is running"),
        ]
    );
}

#[tokio::test]
async fn every_request_of_a_boot_may_fail_once() {
    let server = Server::start();
    server.bend(CD, "/Inserted", json!(true));
    server.bend(CD, "/Image", json!("http://elsewhere/other.iso"));
    for line in ["POST", "GET /redfish/v1/Systems/1/V", "POST", "PATCH", "GET /redfish/v1/"] {
        server.fail(line, 502, "");
    }
    let machine = server.machine();
    let (done, passing) =
        retry(async || machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await).await;
    done.unwrap();
    assert_eq!(passing.len(), 5, "{passing:?}");
    assert_eq!(server.shows(CD, "/Image"), ISO);
    assert_eq!(server.shows(SYSTEM, "/Boot/BootSourceOverrideTarget"), "Cd");
}

#[tokio::test]
async fn ignores_refusal_if_state_is_reached() {
    let server = Server::start();
    // The power button is pressed between the read and the request.
    server.fail(RESET, 400, &refusal("the system is on already"));
    let machine = server.machine();
    let race = || -> futures::future::BoxFuture<'_, ()> {
        server.bend(SYSTEM, "/PowerState", json!("On"));
        unclaimed()
    };
    machine.power_on(&race).await.unwrap();
    server.fail(RESET, 400, &refusal("never"));
    let error = machine.power_off(&unclaimed).await.unwrap_err();
    assert!(!error.is_retryable());
    assert!(error.to_string().ends_with(": 400 Bad Request: never"), "{error}");
}

#[tokio::test]
async fn forces_off_hung_shutdown() {
    let server = Server::start();
    server.bend(SYSTEM, "/PowerState", json!("PoweringOff"));
    server.machine().power_off(&unclaimed).await.unwrap();
    assert!(server.orders()[0].contains("ForceOff"), "{:?}", server.orders());
    assert_eq!(server.shows(SYSTEM, "/PowerState"), "Off");
}

/// Adds a second to the runtime's clock every 20 ms. A clock that stays paused would jump to the
/// timeout of each request, because the simulator runs on another thread.
async fn speed_up_clock() {
    loop {
        time::sleep(Duration::from_millis(20)).await;
        time::pause();
        time::advance(Duration::from_secs(1)).await;
        time::resume();
    }
}

#[tokio::test]
async fn fails_if_accepted_power_change_has_no_effect() {
    let server = Server::start();
    server.service().is_stuck = true;
    // The clock also runs fast while a request is under way.
    let timeouts = json!({"redfish_connect_timeout": 600, "redfish_request_timeout": 600});
    let machine = server.machine_with(&Redfish::new(None), timeouts);
    let started = time::Instant::now();
    tokio::spawn(speed_up_clock());
    let error = machine.power_on(&unclaimed).await.unwrap_err();
    assert!(started.elapsed() >= Duration::from_secs(600));
    assert!(error.is_retryable());
    let bmc = &server.address;
    let expected = format!("BMC {bmc}: {RESET}: accepted, but 600 s later PowerState is not On");
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
async fn web_server_in_place_of_a_bmc_gets_advice() {
    let server = Server::start();
    server.fail("GET", 404, "<html>Not Found</html>");
    let error = server.machine().is_on().await.unwrap_err();
    assert!(error.to_string().contains("check that this is the address of the BMC"), "{error}");
}

#[tokio::test]
async fn retries_missing_values_but_not_invalid_ones() {
    let server = Server::start();
    let machine = server.machine();
    let bmc = server.address.clone();
    server.bend(SYSTEM, "/PowerState", Value::Null);
    let error = machine.is_on().await.unwrap_err();
    assert!(error.is_retryable());
    assert_eq!(
        error.to_string(),
        format!("BMC {bmc}: GET {SYSTEM}: the answer has no `PowerState`")
    );

    server.bend(SYSTEM, "/PowerState", json!({"Value": 1}));
    let error = machine.is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    let expected = "`PowerState` of the answer is {\"Value\":1}, not text";
    assert_eq!(error.to_string(), format!("BMC {bmc}: GET {SYSTEM}: {expected}"));

    server.bend(SYSTEM, "/PowerState", json!("Off"));
    server.bend(SYSTEM, "/Actions", json!({}));
    let error = machine.power_on(&unclaimed).await.unwrap_err();
    assert!(
        error.to_string().ends_with("has no `Actions.#ComputerSystem.Reset.target`"),
        "{error}"
    );

    server.bend("/redfish/v1/Systems", "/Members", json!([]));
    let error = machine.is_on().await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().ends_with("there is no system"), "{error}");

    server.fail("GET", 200, "<html>starting</html>");
    let error = machine.is_on().await.unwrap_err();
    assert!(error.is_retryable());
    let expected = "GET /redfish/v1/: 200 OK, but no JSON object: <html>starting</html>; no \
                    Redfish service answers here: check that this is the address of the BMC";
    assert!(error.to_string().starts_with(&format!("BMC {bmc}: {expected}")), "{error}");

    server.fail("GET", 200, &"x".repeat(5 * 1024 * 1024));
    let error = machine.is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    assert!(error.to_string().ends_with("an answer of more than 4194304 bytes"), "{error}");
}

#[tokio::test]
async fn unreachable_bmc_is_retryable() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    drop(listener);
    let info = json!({"redfish_address": address});
    Server::start();
    let machine = Redfish::default().machine(info.as_object().unwrap()).unwrap();
    let error = machine.is_on().await.unwrap_err();
    assert!(error.is_retryable());
    let error = error.to_string();
    assert!(error.starts_with(&format!("BMC {address}: GET /redfish/v1/: ")), "{error}");
    assert!(error.contains("Connection refused"), "{error}");
}

#[tokio::test]
async fn reuses_session_and_renews_lost_one() {
    let server = Server::start();
    server.service().has_login = true;
    let redfish = Redfish::default();
    for _ in 0..3 {
        server.machine_with(&redfish, login()).is_on().await.unwrap();
    }
    assert_eq!(server.service().logins, 1);
    server.service().token = None;
    server.machine_with(&redfish, login()).power_on(&unclaimed).await.unwrap();
    assert_eq!(server.service().logins, 2);
}

#[tokio::test]
async fn falls_back_to_basic_auth_unless_forbidden() {
    let server = Server::start();
    server.service().has_login = true;
    let sessions = "POST /redfish/v1/SessionService/Sessions";
    let redfish = Redfish::default();
    server.fail(sessions, 503, &refusal("there are too many sessions"));
    server.machine_with(&redfish, login()).is_on().await.unwrap();
    server.machine_with(&redfish, login()).is_on().await.unwrap();
    assert_eq!(server.orders().len(), 1, "it is not tried again");

    server.fail(sessions, 503, &refusal("there are too many sessions"));
    let mut only_sessions = login();
    only_sessions["redfish_auth_type"] = json!("session");
    let error = server.machine_with(&redfish, only_sessions).is_on().await.unwrap_err();
    assert!(error.is_retryable());
    assert!(error.to_string().ends_with("Unavailable: there are too many sessions"), "{error}");

    let mut only_basic = login();
    only_basic["redfish_auth_type"] = json!("basic");
    server.machine_with(&redfish, only_basic).is_on().await.unwrap();
    assert_eq!(server.service().logins, 0);
}

#[tokio::test]
async fn tries_wrong_password_once_and_masks_it() {
    let server = Server::start();
    server.service().has_login = true;
    let info = json!({"redfish_username": "admin", "redfish_password": "hunter2"});
    let redfish = Redfish::default();
    let machine = server.machine_with(&redfish, info);
    let error = machine.is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    assert_eq!(server.orders().len(), 1);
    let shown = format!("{error} {error:?} {machine:?} {redfish:?}");
    assert!(error.is_login_rejected(), "{shown}");
    // The BMC's text repeats the password, and a mask would show its place.
    assert!(!shown.contains("wrong password"), "{shown}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[tokio::test]
async fn login_that_is_rejected_with_400_is_not_sent_again() {
    let server = Server::start();
    server.service().has_login = true;
    let body = json!({"error": {"@Message.ExtendedInfo": [{"MessageId": "iLO.2.8.UnauthorizedLoginAttempt"}]}});
    server.fail("POST", 400, &body.to_string());
    let info = json!({"redfish_username": "admin", "redfish_password": "hunter2"});
    let error = server.machine_with(&Redfish::default(), info).is_on().await.unwrap_err();
    assert!(error.is_login_rejected(), "{error}");
    assert!(server.service().account.rejected.is_empty());
}

#[tokio::test]
async fn masks_iso_token_echoed_by_bmc() {
    let server = Server::start();
    server.fail("POST", 400, &refusal(&format!("cannot fetch {ISO}")));
    let machine = server.machine();
    let error = machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap_err();
    let shown = format!("{error} {error:?} {machine:?}");
    assert!(!shown.contains("s3same"), "{shown}");
    assert!(shown.contains("cannot fetch http://images.example/deploy.iso?******"), "{shown}");
}

#[tokio::test]
async fn reports_missing_deploy_iso() {
    let server = Server::start();
    let machine = server.machine_with(&Redfish::default(), json!({}));
    let error = machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap_err();
    assert!(!error.is_retryable());
    let expected = "driver_info.deploy_iso is missing, and the conductor's configuration has neither ramdisk_dir in [http] nor deploy_iso in [redfish]";
    assert_eq!(error.to_string(), expected);
    assert!(server.orders().is_empty());
    // The node's ISO overrides the conductor's.
    let redfish = Redfish::new(Some("http://images.example/site.iso".to_owned()));
    let machine = server.machine_with(&redfish, json!({"deploy_iso": ISO}));
    machine.set_boot_device(BootDevice::Ramdisk, &unclaimed).await.unwrap();
    assert_eq!(server.shows(CD, "/Image"), ISO);
}

#[tokio::test]
async fn never_sends_token_to_another_server() {
    let other = Server::start();
    let server = Server::start();
    server.service().has_login = true;
    server.service().redirect = Some(other.address.clone());
    let error = server.machine_with(&Redfish::default(), login()).is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    assert!(error.to_string().contains("307 Temporary Redirect"), "{error}");
    assert!(other.service().requests.is_empty());

    let server = Server::start();
    let elsewhere = json!({"@odata.id": format!("{}/redfish/v1/Systems", other.address)});
    server.bend("/redfish/v1/", "/Systems", elsewhere);
    let error = server.machine().is_on().await.unwrap_err();
    assert!(error.to_string().ends_with("the path leads to another server"), "{error}");
    assert!(other.service().requests.is_empty());
}

#[tokio::test]
async fn reopens_immediately_lost_session() {
    let server = Server::start();
    server.service().has_login = true;
    for _attempt in 0..2 {
        server.fail("GET /redfish/v1/Systems", 401, "");
    }
    let machine = server.machine_with(&Redfish::new(None), login());
    let (on, passing) = retry(async || machine.is_on().await).await;
    assert!(!on.unwrap());
    let [lost] = passing.as_slice() else { panic!("{passing:?}") };
    assert!(lost.ends_with("401 Unauthorized, to a session that was just opened"), "{lost}");
}

#[tokio::test]
async fn handles_concurrently_inserted_medium() {
    for (image, expected) in [(ISO, None), ("http://elsewhere/other.iso", Some("another medium"))] {
        let server = Server::start();
        let machine = server.machine();
        // An earlier request takes effect between the read and this request.
        let race = || -> futures::future::BoxFuture<'_, ()> {
            server.bend(CD, "/Image", json!(image));
            server.bend(CD, "/Inserted", json!(true));
            unclaimed()
        };
        let outcome = machine.set_boot_device(BootDevice::Ramdisk, &race).await;
        match expected {
            None => outcome.unwrap(),
            Some(words) => {
                let error = outcome.unwrap_err();
                assert!(error.is_retryable() && error.to_string().contains(words), "{error}");
            }
        }
    }
}

#[tokio::test]
async fn inventory_leaves_out_broken_storage_but_waits_for_a_busy_bmc() {
    let server = Server::start();
    let request = "GET /redfish/v1/Systems/1/Storage";
    server.bend(SYSTEM, "/Storage", json!({"@odata.id": "/redfish/v1/Systems/1/Storage"}));
    for status in [503, 500, 500, 500] {
        server.fail(request, status, "");
    }
    let machine = server.machine();
    assert!(machine.partial_inventory().await.unwrap_err().is_retryable());
    let (_, errors) = machine.partial_inventory().await.unwrap();
    assert_eq!(errors, [format!("{request}: 500 Internal Server Error")]);
}

#[tokio::test]
async fn reads_task_at_own_address_whatever_host_it_names() {
    let server = Server::start();
    let task = "/redfish/v1/TaskService/Tasks/7";
    server.bend(task, "/TaskState", json!("Exception"));
    for host in ["https://192.0.2.118:443", "//bmc.internal"] {
        let started = json!({"@odata.id": format!("{host}{task}"), "TaskState": "New"});
        server.fail("POST", 202, &started.to_string());
        let error = server.machine().set_boot_iso(ISO, None, false, &unclaimed).await.unwrap_err();
        let expected = format!("BMC {}: GET {task}: the task ended as Exception", server.address);
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}

#[tokio::test]
async fn refused_override_counts_only_if_the_bmc_shows_it() {
    for (status, shown, is_done) in [(400, "Hdd", true), (500, "Hdd", true), (400, "Pxe", false)] {
        let server = Server::start();
        server.bend(SYSTEM, "/Boot/BootSourceOverrideTarget", json!(shown));
        server.bend(SYSTEM, "/Boot/BootSourceOverrideEnabled", json!("Continuous"));
        for _ in 0..4 {
            server.fail("PATCH", status, &refusal("no property was changed"));
        }
        let result = server.machine().set_boot_device(BootDevice::Disk, &unclaimed).await;
        assert_eq!(result.is_ok(), is_done, "{result:?}");
        assert_eq!(server.orders().len() == 1, is_done, "a fallback would undo it");
    }
}

#[tokio::test]
async fn override_by_firmware_entry_is_neither_right_nor_wrong() {
    let server = Server::start();
    server.bend(SYSTEM, "/Boot/BootSourceOverrideEnabled", json!("Once"));
    for (shown, expected) in [("Cd", Some(true)), ("Hdd", Some(false)), ("UefiBootNext", None)] {
        server.bend(SYSTEM, "/Boot/BootSourceOverrideTarget", json!(shown));
        assert_eq!(server.machine().boots_from(BootDevice::Ramdisk).await.unwrap(), expected);
    }
}
