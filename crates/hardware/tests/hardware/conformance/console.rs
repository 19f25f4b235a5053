//! Serial consoles, by `ipmitool` against OpenIPMI's simulator.

use std::time::Duration;

use bessemer_hardware::redfish::Redfish;
use bessemer_hardware::{Bmc, SerialConsole};
use bessemer_testkit::redfish::{RedfishBmc, RedfishSimulator, SYSTEM};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::ipmi::Peer;

const LIMIT: Duration = Duration::from_secs(60);

/// Asserts that the next bytes are `expected`.
pub(crate) async fn assert_reads(mut from: impl AsyncRead + Unpin, expected: &str) {
    let mut heard = vec![0; expected.len()];
    timeout(LIMIT, from.read_exact(&mut heard)).await.expect(expected).unwrap();
    assert_eq!(String::from_utf8_lossy(&heard), expected);
}

/// Closes a console, and waits until the BMC has released it.
pub(crate) async fn end(SerialConsole { line, end }: SerialConsole) {
    drop(line);
    timeout(LIMIT, end).await.unwrap().unwrap().unwrap();
}

/// The machine's side of its serial port, once the BMC has connected to it.
fn serial_port(peer: &Peer) -> TcpStream {
    let (serial_port, _) = peer.bmc.serial_port.accept().unwrap();
    serial_port.set_nonblocking(true).unwrap();
    TcpStream::from_std(serial_port).unwrap()
}

#[tokio::test]
async fn console_is_exclusive_and_forwards_all_input() {
    let peer = Peer::start();
    let machine = peer.ready().await;
    let mut serial_port = serial_port(&peer);
    let mut first = machine.serial_console(false).await.unwrap();
    serial_port.write_all(b"login: ").await.unwrap();
    assert_reads(&mut first.line, "login: ").await;
    first.line.write_all(b"~.\r~?~~").await.unwrap();
    assert_reads(&mut serial_port, "~.\r~?~~").await;

    let refused = machine.serial_console(false).await.unwrap_err();
    assert!(!refused.is_retryable());
    assert!(refused.to_string().contains("another program has it open"), "{refused}");
    let mut second = machine.serial_console(true).await.unwrap();
    serial_port.write_all(b"again").await.unwrap();
    assert_reads(&mut second.line, "again").await;
    end(first).await;
    end(second).await;
    // A closed console needs no takeover.
    end(machine.serial_console(false).await.unwrap()).await;
}

/// A Redfish BMC whose system has this `SerialConsole`.
fn redfish(told: Value) -> RedfishBmc {
    bessemer_runtime::install_tls_provider();
    let bmc = RedfishSimulator::start(1).unwrap().bmcs()[0].clone();
    bmc.bend(SYSTEM, "/SerialConsole", told);
    bmc
}

#[tokio::test]
async fn finds_console_through_redfish() {
    let peer = Peer::start();
    peer.ready().await;
    let mut serial_port = serial_port(&peer);
    let open = async |told: Value, has_ipmi_keys: bool| {
        let mut info = json!({"redfish_address": redfish(told).address, "redfish_username": "admin", "redfish_password": "secret"});
        // With these, IPMI is tried whatever the BMC lists.
        if has_ipmi_keys {
            (info["ipmi_address"], info["ipmi_cipher_suite"]) = ("127.0.0.1".into(), "3".into());
        }
        let machine = Redfish::default().machine(info.as_object().unwrap()).unwrap();
        machine.serial_console(false).await
    };
    let port = peer.bmc.port;
    let told = json!({"IPMI": {"ServiceEnabled": true, "Port": port}, "SSH": {"Port": 22}});
    let mut console = open(told, true).await.unwrap();
    serial_port.write_all(b"login: ").await.unwrap();
    assert_reads(&mut console.line, "login: ").await;
    end(console).await;
    for (told, offered) in [
        (
            json!({"SSH": {"ServiceEnabled": true}, "IPMI": {"ServiceEnabled": false}}),
            "SSH; for SSH, set driver_info.console_ssh_command to the BMC's attach command",
        ),
        (Value::Null, "no serial console"),
    ] {
        let refused = open(told, false).await.unwrap_err();
        assert!(!refused.is_retryable());
        assert!(refused.to_string().ends_with(&format!("the BMC offers {offered}")), "{refused}");
    }
}
