//! Power, and the source of the next boot.

use std::time::{Duration, Instant};

use bessemer_hardware::NetworkProtocol;
use serde_json::json;

use super::super::server::{ISO, SYSTEM};
use super::mock::{Call, IMPORT, MANAGER, Mock, ROOT, TASK, link, refuse, refuse_first, reply};
use super::{Outcome, Row, fails_with, shows, succeeds};

const TARGET: &str = "/Boot/BootSourceOverrideTarget";
const TARGETS: &str = "/Boot/BootSourceOverrideTarget@Redfish.AllowableValues";
const SETTINGS: &str = "/redfish/v1/Systems/1/Settings";
const RESET_INFO: &str = "/redfish/v1/Systems/1/ResetActionInfo";

fn boots_cd(bmc: &Mock, outcome: &Outcome) -> bool {
    outcome.is_ok() && bmc.shows(SYSTEM, TARGET) == "Cd"
}

fn is_on(bmc: &Mock, outcome: &Outcome) -> bool {
    outcome.is_ok() && bmc.shows(SYSTEM, "/PowerState") == "On"
}

fn add_settings(bmc: &Mock, boot: &serde_json::Value) {
    bmc.put(SETTINGS, json!({"Boot": boot}));
    bmc.bend(SYSTEM, "/@Redfish.Settings", json!({"SettingsObject": link(SETTINGS)}));
}

fn need_whole_boot_object(bmc: &Mock) {
    bmc.on("PATCH", SYSTEM, |sent, _| {
        (sent.body["Boot"].as_object()?.len() < 3).then(|| refuse(400, "PropertyMissing"))?
    });
}

pub(super) const ROWS: &[Row] = &[
    Row {
        source: "Ironic 2143027",
        behaviour: "a Dell server has an AMI BMC, without Dell's actions",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/Manufacturer", json!("Dell Inc."));
            bmc.bend(ROOT, "/Vendor", json!("AMI"));
            bmc.bend(MANAGER, "/FirmwareVersion", json!("13.06.10"));
            need_whole_boot_object(bmc);
        },
        calls: &[Call::BootIso],
        is_right: boots_cd,
    },
    Row {
        source: "sushy faaf6cb",
        behaviour: "an iDRAC 10 serves the job of an import only after some seconds",
        arrange: |bmc| {
            bmc.be_idrac("1.20.70.50");
            bmc.put(TASK, json!({"TaskState": "Exception", "Messages": [{"Message": "locked"}]}));
            let due = Instant::now() + Duration::from_secs(9);
            bmc.on("GET", TASK, move |_, _| (Instant::now() < due).then(|| refuse(404, "None"))?);
        },
        calls: &[Call::BootIso],
        is_right: |_, outcome| fails_with(outcome, "locked"),
    },
    Row {
        source: "Ironic 8acd96fb2",
        behaviour: "the versions of an iDRAC 10 start again at 1, and `Cd` is not its virtual CD",
        arrange: |bmc| bmc.be_idrac("1.20.70.50"),
        calls: &[Call::BootIso],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.bodies("POST", IMPORT).len() == 1,
    },
    Row {
        source: "sushy 2111528",
        behaviour: "the target of an import must be a list",
        arrange: |bmc| {
            bmc.be_idrac("1.20.70.50");
            bmc.on("POST", IMPORT, |sent, _| {
                let is_text = sent.body["ShareParameters"]["Target"].is_string();
                is_text.then(|| refuse(400, "ActionParameterValueTypeError"))?
            });
        },
        calls: &[Call::BootIso],
        is_right: succeeds,
    },
    Row {
        source: "sushy 595ffbc, 5.11.0",
        behaviour: "a Supermicro with OpenBMC allows `Cd` and `UsbCd`, and boots only by `UsbCd`",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/Manufacturer", json!("Supermicro"));
            bmc.bend(MANAGER, "/Model", json!("OpenBmc"));
            bmc.bend(SYSTEM, TARGETS, json!(["None", "Cd", "UsbCd", "Hdd"]));
        },
        calls: &[Call::BootIso],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SYSTEM, TARGET) == "UsbCd",
    },
    Row {
        source: "sushy 11ff4bc",
        behaviour: "`HttpBootUri` is in the settings object, and the override in the system",
        arrange: |bmc| {
            bmc.bend(SYSTEM, TARGETS, json!(["UefiHttp"]));
            add_settings(bmc, &json!({"HttpBootUri": null}));
        },
        calls: &[Call::BootIsoByHttp],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SETTINGS, "/Boot/HttpBootUri") == ISO,
    },
    Row {
        source: "sushy 5.13.0",
        behaviour: "an iDRAC 10 refuses any request with `HttpBootUri`",
        arrange: |bmc| {
            bmc.bend(SYSTEM, TARGETS, json!(["UefiHttp"]));
            bmc.on("PATCH", SYSTEM, |sent, _| {
                sent.body["Boot"].get("HttpBootUri").and_then(|_| refuse(400, "PropertyUnknown"))
            });
        },
        calls: &[Call::BootNetwork(NetworkProtocol::UefiHttp)],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SYSTEM, TARGET) == "UefiHttp",
    },
    Row {
        source: "sushy 2121895",
        behaviour: "the override is only in the settings object",
        arrange: |bmc| {
            add_settings(bmc, &bmc.shows(SYSTEM, "/Boot"));
            bmc.bend(SYSTEM, "/Boot", json!({}));
        },
        calls: &[Call::BootIso],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.shows(SETTINGS, TARGET) == "Cd",
    },
    Row {
        source: "Ironic 2136275",
        behaviour: "an iLO refuses a boot device while the machine is in POST",
        arrange: |bmc| {
            bmc.on(
                "PATCH",
                SYSTEM,
                refuse_first(2, 400, "iLO.2.25.UnableToModifyDuringSystemPOST"),
            );
        },
        calls: &[Call::BootIso],
        is_right: boots_cd,
    },
    Row {
        source: "Ironic 2073518, 2141405",
        behaviour: "a Lenovo needs target, duration and mode in each request",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/Manufacturer", json!("Lenovo"));
            need_whole_boot_object(bmc);
        },
        calls: &[Call::BootIso, Call::BootInstalled],
        is_right: |bmc, outcome| {
            outcome.is_ok() && bmc.shows(SYSTEM, "/Boot/BootSourceOverrideEnabled") == "Disabled"
        },
    },
    Row {
        source: "Ironic 2053064",
        behaviour: "a disk override makes a Lenovo restore its old UEFI entries",
        arrange: |bmc| bmc.bend(SYSTEM, "/Manufacturer", json!("Lenovo")),
        calls: &[Call::BootInstalled],
        is_right: |bmc, outcome| outcome.is_ok() && bmc.orders().is_empty(),
    },
    Row {
        source: "sushy 5.14.0",
        behaviour: "the reset types are in an `ActionInfo` that cannot be read",
        arrange: |bmc| {
            let target = format!("{SYSTEM}/Actions/ComputerSystem.Reset");
            let action = json!({"target": target, "@Redfish.ActionInfo": RESET_INFO});
            bmc.bend(SYSTEM, "/Actions/#ComputerSystem.Reset", action);
            bmc.on("GET", RESET_INFO, |_, _| refuse(500, "InternalError"));
        },
        calls: &[Call::PowerOn],
        is_right: is_on,
    },
    Row {
        source: "Ironic 2162995",
        behaviour: "an iDRAC 10 refuses to power on for a while after a power-off",
        arrange: |bmc| {
            bmc.on("POST", ".Reset", refuse_first(3, 409, "ActionParameterValueConflict"));
        },
        calls: &[Call::PowerOn],
        is_right: is_on,
    },
    Row {
        source: "Ironic 3e778ef95",
        behaviour: "a power-off is refused, because the machine has just gone off",
        arrange: |bmc| {
            bmc.bend(SYSTEM, "/PowerState", json!("On"));
            bmc.on("POST", ".Reset", |_, bmc| {
                bmc.bend(SYSTEM, "/PowerState", json!("Off"));
                reply(400, &json!({"error": {"message": "it is off already"}}))
            });
        },
        calls: &[Call::PowerOff],
        is_right: succeeds,
    },
    Row {
        source: "Ironic a601115ab",
        behaviour: "a system has no `BootProgress`",
        arrange: |bmc| bmc.bend(SYSTEM, "/PowerState", json!("On")),
        calls: &[Call::BootStatus],
        is_right: |_, outcome| shows(outcome, "is_on: true, stage: None"),
    },
];
