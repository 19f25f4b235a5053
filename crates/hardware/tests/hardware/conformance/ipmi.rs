//! Hardware type `ipmi`, by `ipmitool` against OpenIPMI's simulator.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_hardware::ipmi::{Ipmi, Machine};
use bessemer_hardware::{Bmc, BootDevice, BootMode, NetworkProtocol, unclaimed};
use bessemer_testkit::{IpmiSimulator, wait_for};
use serde_json::{Value, json};

use super::contract;

const START_LIMIT: Duration = Duration::from_secs(120);

const ONCE_BY_PXE: BootDevice =
    BootDevice::Network { protocol: NetworkProtocol::Pxe, lasting: false };

/// A chassis script that stores its state in files, and shuts down immediately on request.
const CHASSIS: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case "$2" in
    set) case "$3" in shutdown) echo 0 > power ;; identify) echo "$4 $5" > identify ;; *) echo "$4" > "$3" ;; esac ;;
    get) echo "$3:$(cat "$3")" ;;
esac
"#;

pub(crate) struct Peer {
    pub(crate) bmc: IpmiSimulator,
    home: tempfile::TempDir,
}

impl Peer {
    pub(crate) fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("power"), "0").unwrap();
        fs::write(home.path().join("boot"), "none").unwrap();
        let bmc = IpmiSimulator::start(home.path(), CHASSIS, "secret").unwrap();
        Self { bmc, home }
    }

    fn machine(&self, change: Value) -> Machine {
        let mut info = json!({
            "ipmi_address": "127.0.0.1", "ipmi_port": self.bmc.port, "ipmi_username": "admin",
            // The simulator has no suite 17.
            "ipmi_password": "secret", "ipmi_cipher_suite": "3",
        });
        info.as_object_mut().unwrap().extend(change.as_object().cloned().unwrap());
        let ipmi = Ipmi { program: PathBuf::from("ipmitool") };
        ipmi.machine(info.as_object().unwrap()).unwrap()
    }

    /// Waits until the BMC responds, and returns its machine.
    pub(crate) async fn ready(&self) -> Machine {
        let machine = self.machine(json!({}));
        wait_for(
            "answer of ipmi_sim; apt-get install openipmi ipmitool",
            START_LIMIT,
            async || {
                machine
                    .is_on()
                    .await
                    .map_err(|error| format!("{error} {}", self.bmc.process.last_words()))
            },
        )
        .await
        .unwrap();
        machine
    }
}

#[tokio::test]
async fn ipmi_driver_meets_contract() {
    let peer = Peer::start();
    let machine = peer.ready().await;
    contract::holds(&machine, ONCE_BY_PXE, async || {
        // The simulator's word for "force boot from the default hard drive" is `default`.
        match fs::read_to_string(peer.home.path().join("boot")).unwrap().trim() {
            "pxe" => ONCE_BY_PXE,
            "default" => BootDevice::Disk,
            other => panic!("boots from {other}"),
        }
    })
    .await;
}

#[tokio::test]
async fn sets_indicator_over_ipmi() {
    let peer = Peer::start();
    // The interval in seconds, and the flag for an indefinite one.
    let told = || fs::read_to_string(peer.home.path().join("identify")).unwrap();
    contract::sets_indicator(&peer.ready().await, async || told().trim() != "0 0").await;
}

#[tokio::test]
async fn unsupported_ipmi_operation_fails_permanently() {
    let peer = Peer::start();
    let machine = peer.machine(json!({}));
    let http = BootDevice::Network { protocol: NetworkProtocol::UefiHttp, lasting: false };
    for (device, words) in [(BootDevice::Ramdisk, "virtual media"), (http, "over HTTP")] {
        let error = machine.set_boot_device(device, &unclaimed).await.unwrap_err();
        assert!(!error.is_retryable());
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[tokio::test]
async fn ipmi_errors_name_bmc_request_and_answer() {
    let peer = Peer::start();
    let address = format!("127.0.0.1:{}", peer.bmc.port);
    peer.ready().await;

    let unconfigured = peer.machine(json!({"ipmi_cipher_suite": null}));
    unconfigured.is_on().await.expect("it falls back to suite 3");
    let no_suite = peer.machine(json!({"ipmi_cipher_suite": 17}));
    let error = no_suite.power_on(&unclaimed).await.unwrap_err();
    assert!(!error.is_retryable());
    let error = error.to_string();
    assert!(
        error.starts_with(&format!("BMC {address}: ipmitool chassis power status: ")),
        "{error}"
    );
    assert!(error.ends_with("another driver_info.ipmi_cipher_suite may work"), "{error}");

    let stranger = peer.machine(json!({"ipmi_password": "hunter2"}));
    let error = stranger.is_on().await.unwrap_err();
    assert!(!error.is_retryable(), "a retry could lock the account: {error}");
    let error = format!("{error:?} {error}");
    assert!(error.contains("see driver_info.ipmi_password"), "{error}");
    assert!(!error.contains("hunter2") && !format!("{stranger:?}").contains("hunter2"));
}

#[tokio::test]
async fn ignored_power_request_fails_and_leaks_no_ipmitool() {
    let home = tempfile::tempdir().unwrap();
    let pid_file = home.path().join("pid");
    let program = home.path().join("ipmitool");
    // Records its PID and hangs, like `ipmitool` with a BMC that drops every packet.
    let script = format!(
        "#!/bin/sh\necho $$ > {0}.new\nmv {0}.new {0}\nexec sleep 1000\n",
        pid_file.display()
    );
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let info = json!({"ipmi_address": "10.0.0.1"});
    let machine = Ipmi { program }.machine(info.as_object().unwrap()).unwrap();
    let started = wait_for("start", START_LIMIT, async || {
        fs::read_to_string(&pid_file).map_err(|error| error.to_string())
    });
    let pid = tokio::select! {
        answer = machine.is_on() => panic!("{answer:?}"),
        pid = started => pid.unwrap(),
    };
    wait_for("end of a dropped ipmitool", START_LIMIT, async || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
        let gone = stat.is_empty() || stat.contains(") Z ");
        if gone { Ok(()) } else { Err(stat) }
    })
    .await
    .unwrap();
}

#[test]
fn invalid_driver_info_names_key_and_value() {
    let ipmi = Ipmi { program: PathBuf::from("ipmitool") };
    for (info, expected) in [
        (json!({}), "driver_info.ipmi_address is missing"),
        (
            json!({"ipmi_address": "a", "ipmi_port": "70000"}),
            "driver_info.ipmi_port `70000` is not a number in its range",
        ),
        (
            json!({"ipmi_address": "a", "ipmi_priv_level": "ROOT"}),
            "driver_info.ipmi_priv_level `ROOT` is not one of ADMINISTRATOR, OPERATOR, USER and CALLBACK",
        ),
        (
            json!({"ipmi_address": "a", "ipmi_password": 7}),
            "driver_info.ipmi_password `******` is not text; in JSON, text is in quotes",
        ),
    ] {
        let error = ipmi.machine(info.as_object().unwrap()).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
}

#[tokio::test]
async fn missing_ipmitool_error_names_package() {
    let ipmi = Ipmi { program: PathBuf::from("/nonexistent/ipmitool") };
    let info = json!({"ipmi_address": "10.0.0.1"});
    let machine = ipmi.machine(info.as_object().unwrap()).unwrap();
    let error = machine.is_on().await.unwrap_err();
    assert!(!error.is_retryable());
    assert!(error.to_string().contains("it is in the package of the same name"));
}

/// The simulator does not keep the mode's bit, so a script stands in for `ipmitool`. It logs its
/// arguments, and keeps the flags.
#[tokio::test]
async fn requests_state_the_boot_mode_and_the_bridge() {
    let home = tempfile::tempdir().unwrap();
    let program = home.path().join("ipmitool");
    let script = r#"#!/bin/sh
cd "$(dirname "$0")"
echo "$*" >> log
case "$*" in
    *"raw 0x00 0x08 0x05 "*) echo "$*" | sed 's/.*0x08 0x05 //; s/0x//g' > flags ;;
    *"raw 0x00 0x09 0x05 "*) echo " 01 05 $(cat flags)" ;;
esac
"#;
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let info = json!({
        "ipmi_address": "127.0.0.1", "ipmi_cipher_suite": "3",
        "ipmi_bridging": "single", "ipmi_target_channel": "7", "ipmi_target_address": "0x72",
    });
    let ipmi = Ipmi { program };
    let flags = home.path().join("flags");
    for (before, known, expected) in [
        ("00 00", Some(BootMode::Bios), "c0 08"),
        ("00 00", None, "e0 08"),
        ("80 04", None, "c0 08"),
        ("80 04", Some(BootMode::Uefi), "e0 08"),
    ] {
        fs::write(&flags, before).unwrap();
        let machine = ipmi.machine(info.as_object().unwrap()).unwrap().with_boot_mode(known);
        machine.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
        assert_eq!(&fs::read_to_string(&flags).unwrap()[..5], expected, "{before} {known:?}");
    }
    let log = fs::read_to_string(home.path().join("log")).unwrap();
    assert!(log.lines().all(|line| line.contains("-b 0x07 -t 0x72")), "{log}");
}

#[tokio::test]
async fn supermicro_gets_its_own_boot_byte_for_a_uefi_disk() {
    let home = tempfile::tempdir().unwrap();
    let program = home.path().join("ipmitool");
    let script = r#"#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
    *"mc info") echo "Manufacturer ID           : $(cat manufacturer)" ;;
    *"raw 0x00 0x08 0x05"*) echo "$*" | sed 's/.*0x08 0x05 //; s/0x//g' > flags ;;
    *"raw 0x00 0x09 0x05"*) echo " 01 05 $(cat flags)" ;;
esac
"#;
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    for (manufacturer, expected) in [("10876", "e0 24"), ("674", "e0 08")] {
        fs::write(home.path().join("manufacturer"), manufacturer).unwrap();
        let info = json!({"ipmi_address": "10.0.0.1"});
        let machine = Ipmi { program: program.clone() }.machine(info.as_object().unwrap()).unwrap();
        let machine = machine.with_boot_mode(Some(BootMode::Uefi));
        machine.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
        let flags = fs::read_to_string(home.path().join("flags")).unwrap();
        assert!(flags.starts_with(expected), "{manufacturer}: {flags}");
    }
}
